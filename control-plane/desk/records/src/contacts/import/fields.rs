//! The headings of contacts' columns, in the common languages and products.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::contacts::consent::{CONSENT, Topic};
use crate::table;
use crate::table::values::{Vocabulary, letters};

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "ImportField")]
pub enum Field {
    Name,
    FirstName,
    LastName,
    Company,
    Phone,
    CallingCode,
    AreaCode,
    Country,
    Email,
    Language,
    TimeZone,
    Tags,
    Vip,
    Minor,
    Consent,
    DoNotCall,
    Custom,
    Ignore,
}

const fn words(text: &'static str) -> Vocabulary {
    Vocabulary::new(text)
}

static HEADINGS: [(Field, Vocabulary); 11] = [
    (
        Field::Name,
        words(
            "name fullname displayname contactname customername nombre nombrecompleto nom nomcomplet nome \
             nomecompleto naam имя фио 姓名 名称 名稱 全名 客户姓名 客戶姓名 氏名 名前 お名前 이름 성명 \
             الاسم nama namalengkap namapenuh họtên họvàtên tênkháchhàng ชื่อ \
             ชื่อนามสกุล ชื่อลูกค้า 联系人 联系人姓名 聯絡人",
        ),
    ),
    (
        Field::FirstName,
        words(
            "firstname givenname forename vorname prénom primeironome voornaam 名 名字 namadepan الاسمالأول \
             billingfirstname",
        ),
    ),
    (
        Field::LastName,
        words(
            "lastname familyname surname nachname familienname apellido apellidos nomdefamille sobrenome \
             apelido cognome achternaam фамилия 姓 姓氏 苗字 성 namabelakang นามสกุล اسمالعائلة \
             billinglastname",
        ),
    ),
    (
        Field::Company,
        words(
            "company companyname organization organisation organizationname accountname associatedcompany \
             firma unternehmen empresa société entreprise azienda bedrijf компания 公司 公司名称 公司名稱 \
             单位 单位名称 会社 会社名 회사 회사명 perusahaan syarikat côngty บริษัท الشركة defaultaddresscompany \
             billingcompany organización compañía",
        ),
    ),
    (
        Field::CallingCode,
        words(
            "phonecode countrycode phonecountrycode callingcode countrycallingcode dialcode diallingcode \
             dialingcode ländervorwahl landesvorwahl indicatif indicatifpays códigodepaís ddi 国家代码 國碼 国番号",
        ),
    ),
    (Field::AreaCode, words("areacode vorwahl ortsvorwahl códigodeárea ddd 区号 區碼 市外局番")),
    (
        Field::Language,
        words(
            "language locale preferredlanguage sprache idioma langue lingua taal 语言 語言 言語 언어 bahasa",
        ),
    ),
    (Field::TimeZone, words("timezone zeitzone zonahoraria fuseauhoraire fusohorário 时区 時區")),
    (
        Field::Tags,
        words(
            "tags tag labels groupmembership etiquetas étiquettes schlagwörter 标签 標籤 タグ 태그",
        ),
    ),
    (Field::Vip, words("vip isvip")),
    (Field::Minor, words("minor isminor minderjährig menor mineur 未成年")),
];

static PHONE: Vocabulary = words(
    "phone telephone tel mobile mob cell cellular msisdn contactnumber contactno telefon handy mobil rufnummer \
     festnetz teléfono móvil celular portable telefone telemóvel cellulare telefoon mobiel gsm телефон \
     мобильный 电话 電話 手机 手機 座机 携帯 전화 휴대폰 휴대전화 핸드폰 هاتف الهاتف جوال الجوال telepon \
     代表電話 telp ponsel hp handphone điệnthoại diđộng sđt โทรศัพท์ เบอร์โทร มือถือ",
);
static EMAIL: Vocabulary = words(
    "email mail correo courriel почта 邮箱 邮件 郵箱 電子郵件 電子信箱 電郵 メール eメール 이메일 메일 emel อีเมล \
     البريدالإلكتروني adressedemessagerie",
);
static QUALIFIERS: Vocabulary = words(
    "s number no nr num value address home work business office other alt alternate alternative primary \
     secondary main direct daytime evening contact customer private personal nummer adresse privat \
     geschäftlich büro número de fijo fixe fixo electrónico номер رقم default billing haupt weiteres \
     dirección del trabajo particular principal otro bureau domicile autre endereço comercial residencial \
     alamat địachỉ เบอร์ หมายเลข nomor nombor số 号码 号 联系 电子 地址 移动 商务 住宅 家庭 工作 办公 公司 单位 主要 其他 备用 \
     號碼 聯絡 連絡 電子 行動 商務 住家 辦公 番号 アドレス 会社 勤務先 自宅 通常 その他 の \
     번호 전자 주소 근무처 근무지 회사 집 기본 기타",
);
static COUNTRY: Vocabulary =
    words("country land país pays paese страна 国家 國家 国 국가 negara quốcgia ประเทศ الدولة");
static COUNTRY_QUALIFIERS: Vocabulary = words(
    "region code address default mailing billing business home other geschäftlich privat weiteres \
     地区 地址 商务 住宅 其他 地區 商務 住家 地域 会社 自宅 その他 지역 주소 근무지 집 기타",
);
/// Outlook's switchboards and post office boxes, which have the words of a number or an e-mail address.
static OTHER: Vocabulary =
    words("单位主要电话 会社代表電話 商务地址邮箱 住宅地址邮箱 其他地址邮箱");
static PLACES: [Vocabulary; 2] =
    [words("business geschäftlich 商务 商務 会社 근무"), words("home privat 住宅 住家 自宅 집")];
static LABEL: Vocabulary = words("label type typ tipo 类型 類型 种类 種類 유형");
static FAX: Vocabulary = words(
    "fax faks facsimile télécopie факс φαξ פקס فاكس 传真 傳真 ファックス ファクス 팩스 แฟกซ์ โทรสาร",
);
static CONSENT_QUALIFIERS: Vocabulary = words(
    "s has to for call phone telephone marketing telemarketing tcpa date given at on telefon werbe datum am \
     fecha de du 日期",
);
/// Headings of telephone numbers, unless a file has better ones.
static NUMBER: Vocabulary = words("number nummer número 号码");

pub(super) fn is_any_number(heading: &str) -> bool {
    NUMBER.has(&letters(heading))
}

/// Returns whether one column says what kind of number another has, as Google's `Phone 1 - Label` does.
pub(super) fn is_label_of(label: &str, phone: &str) -> bool {
    let stem = |heading: &str| {
        let mut words = heading.rsplitn(2, [' ', '_', '-']);
        let last = letters(words.next().unwrap_or_default());
        (words.next().unwrap_or_default().trim_end_matches([' ', '_', '-']).to_lowercase(), last)
    };
    let (label, kind) = stem(label);
    let (phone_stem, last) = stem(phone);
    LABEL.has(&kind)
        && (label == phone.to_lowercase() || (label == phone_stem && QUALIFIERS.has(&last)))
}

/// Returns whether two headings are both about the business, or both about the home.
pub(super) fn have_one_place(one: &str, other: &str) -> bool {
    PLACES.iter().any(|place| place.occurs_in(&letters(one)) && place.occurs_in(&letters(other)))
}

/// A label such as `Phone/Fax` is that of a number which can also be called.
pub(super) fn is_fax(label: &str) -> bool {
    FAX.occurs_in(&letters(label))
        && !label.split(|c: char| !c.is_alphabetic()).any(|word| PHONE.has(&letters(word)))
}

/// The number of a postal address, as in Shopify's exports, may be that of whoever receives the parcels.
pub(super) fn is_of_address(heading: &str) -> bool {
    letters(heading).contains("address")
}

impl table::Field for Field {
    const OTHER: Self = Self::Custom;

    fn of_heading(heading: &str) -> Self {
        let key = letters(heading);
        match HEADINGS.iter().find(|(_, words)| words.has(&key)) {
            Some((field, _)) => *field,
            None if OTHER.has(&key) => Self::Custom,
            None if COUNTRY.makes_up(&key, &COUNTRY_QUALIFIERS) => Self::Country,
            None if NUMBER.has(&key) || PHONE.makes_up(&key, &QUALIFIERS) => Self::Phone,
            None if EMAIL.makes_up(&key, &QUALIFIERS) => Self::Email,
            None if CONSENT.makes_up(&key, &CONSENT_QUALIFIERS) => Self::Consent,
            None if Topic::of(heading) == Topic::Refusal => Self::DoNotCall,
            None => Self::Custom,
        }
    }

    fn is_key(self) -> bool {
        matches!(self, Self::Phone | Self::Email)
    }
}
