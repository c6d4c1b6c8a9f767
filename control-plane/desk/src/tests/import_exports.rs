//! Contacts as Shopify, Outlook and Google Contacts export them.

use encoding_rs::{BIG5, EUC_KR, GBK, SHIFT_JIS, UTF_8};
use serde_json::json;

use super::contacts::import;
use super::site::{PHONE, Site};

on_both!(
    shopify_has_the_company_the_country_and_a_number_in_the_address,
    outlook_is_read_in_chinese_japanese_and_korean,
    the_usual_headings_of_other_languages_and_shops_are_known,
    a_number_has_the_country_of_its_own_address,
    an_east_asian_name_has_the_family_name_first,
    a_number_that_is_labelled_as_a_fax_is_not_called,
);

const MOBILE: &str = "+4915112345678";

async fn shopify_has_the_company_the_country_and_a_number_in_the_address(site: Site) {
    let file = "Customer ID,First Name,Last Name,Email,Accepts Email Marketing,Default Address Company,\
        Default Address Address1,Default Address Address2,Default Address City,Default Address Province Code,\
        Default Address Country Code,Default Address Zip,Default Address Phone,Phone,Accepts SMS Marketing,\
        Total Spent,Total Orders,Note,Tax Exempt,Tags\n\
        '7012345678901,Ann,Roe,ann@example.com,no,Mill Ltd,\"4, Mill Road\",,London,ENG,GB,N1 1AA,020 7946 0142,'+4915112345678,no,10.00,1,,no,\"a, b\"\n\
        '7012345678902,Bob,Roe,bob@example.com,yes,,,,,,US,'02101,(202) 555-0123,,no,0.00,0,,no,";
    let result = import(&site, "country=DE", file).await.ok();
    assert!(!result["notes"].to_string().contains("refuses"), "{result}");
    let ann = site.profile("ann@example.com").await;
    assert_eq!(
        json!([ann["company"], ann["phones"]]),
        json!(["Mill Ltd", [MOBILE, "+442079460142"]])
    );
    assert_eq!(site.profile("bob@example.com").await["phones"], json!(["+12025550123"]));
}

async fn outlook_is_read_in_chinese_japanese_and_korean(site: Site) {
    let row = "Ann,Roe,Mill,Germany,030 23125991,030 23125992,030 23125901,030 23125993,0151 12345678,\
        030 23125902,030 23125903,ann@example.com,SMTP,Ann (ann@example.com),roe@example.com,12,Bob";
    for (encoding, country, headings) in [
        (
            GBK,
            "CN",
            "名,姓,单位,商务地址 国家/地区,助理的电话,商务传真,商务电话 2,单位主要电话,移动电话,住宅电话,主要电话,\
            电子邮件地址,电子邮件类型,电子邮件显示名称,电子邮件 2 地址,商务地址 - 邮箱,经理姓名",
        ),
        (
            BIG5,
            "TW",
            "名字,姓氏,公司,住家 - 國家/地區,助理電話,商務傳真,商務電話,公司代表線,行動電話,住家電話 2,代表電話,\
            電子郵件地址,電子郵件類型,電子郵件顯示名稱,電子郵件 2 地址,公司地址郵政信箱,主管名稱",
        ),
        (
            SHIFT_JIS,
            "JP",
            "名,姓,会社名,国 (会社)/地域,秘書の電話,会社 FAX,会社電話,会社代表電話,携帯電話,自宅電話,その他の電話,\
            電子メール アドレス,電子メールの種類,電子メール表示名,電子メール 2 アドレス,会社住所私書箱,名前フリガナ",
        ),
        (
            EUC_KR,
            "KR",
            "이름,성,회사,근무지 국가/지역,비서 전화 번호,근무지 팩스,근무처 전화,회사 대표 전화,휴대폰,집 전화 번호,기본 전화,\
            전자 메일 주소,전자 메일 유형,전자 메일 표시 이름,전자 메일 2 주소,근무처 주소 사서함,관리자 이름",
        ),
        (
            UTF_8,
            "US",
            "First Name,Last Name,Company,Business Country/Region,Assistant's Phone,Business Fax,Business Phone,\
            Company Main Phone,Mobile Phone,Home Phone,Primary Phone,E-mail Address,E-mail Type,E-mail Display Name,\
            E-mail 2 Address,Business Address PO Box,Manager's Name",
        ),
    ] {
        let file = encoding.encode(&format!("{headings}\r\n{row}\r\n")).0.into_owned();
        let result = import(&site, &format!("country={country}"), file).await.ok();
        assert!(!result["notes"].to_string().contains("left out"), "{result}");
        let contact = site.search(MOBILE).await.remove(0);
        let profile = &contact["profile"];
        assert_eq!(
            json!([profile["name"], profile["company"], profile["phones"], profile["emails"]]),
            json!([
                "Ann Roe",
                "Mill",
                [PHONE, MOBILE, "+493023125902", "+493023125903"],
                ["ann@example.com", "roe@example.com"]
            ]),
            "{country}"
        );
        let id = contact["id"].as_str().unwrap();
        site.api.send(&format!("PUT /v1/contacts/{id}"), json!({ "profile": {} })).await.ok();
    }
}

async fn the_usual_headings_of_other_languages_and_shops_are_known(site: Site) {
    for headings in [
        "Prénom,Société,Téléphone (bureau),Adresse de messagerie",
        "Nombre,Organización,Teléfono del trabajo,Dirección de correo electrónico",
        "Nome,Empresa,Telefone comercial,Endereço de email",
        "ชื่อ-นามสกุล,บริษัท,เบอร์โทรศัพท์,อีเมล",
        "Nama,Perusahaan,No. Telp,Alamat Email",
        "Tên khách hàng,Công ty,Số di động,Địa chỉ email",
        "联系人,公司名称,手机号码,电子邮箱",
        "billing_first_name,billing_company,billing_phone,billing_email",
    ] {
        let file = format!("{headings}\nAnn,Mill,{PHONE},ann@example.com");
        let notes = import(&site, "", file).await.ok()["notes"].to_string();
        assert!(!notes.contains("custom fields"), "{notes}");
    }
    import(&site, "", format!("名称,联系人,电话\nMill,Ann,{PHONE}")).await.ok();
    assert_eq!(site.profile(PHONE).await["fields"], json!({ "联系人": "Ann" }));
}

async fn a_number_has_the_country_of_its_own_address(site: Site) {
    let file = "Business Country/Region,Home Country/Region,Business Phone,Home Phone\n\
        United Kingdom,Germany,020 7946 0142,030 23125901";
    import(&site, "", file).await.ok();
    assert_eq!(site.profile(PHONE).await["phones"], json!(["+442079460142", PHONE]));
}

async fn an_east_asian_name_has_the_family_name_first(site: Site) {
    for (headings, cells, name) in [
        ("First Name,Last Name", "娜,欧阳", "欧阳娜"),
        ("First Name,Last Name", "太郎,佐々木", "佐々木太郎"),
        ("姓,名", "山田,さくら", "山田 さくら"),
        ("名字,名前", "山田,花子", "山田花子"),
        ("名字,姓氏", "志明,陳", "陳志明"),
        ("이름,성", "민준,김", "김민준"),
        ("Name,Given Name,Family Name", "小红 李,小红,李", "李小红"),
        ("Name,Given Name,Family Name", "李 小红,小红,李", "李 小红"),
        ("名,姓", "David,王", "David 王"),
        ("First Name,Last Name", "สมชาย,ใจดี", "สมชาย ใจดี"),
    ] {
        import(&site, "", format!("{headings},phone\n{cells},{PHONE}")).await.ok();
        assert_eq!(site.profile(PHONE).await["name"], name);
    }
    let users = "email,first name,last name\nu@example.com,小明,王";
    site.api.send_bytes("POST /v1/user-imports", users.into()).await.ok();
    assert!(site.api.get("/v1/users").await.to_string().contains("王小明"));
}

async fn a_number_that_is_labelled_as_a_fax_is_not_called(site: Site) {
    let head = "First Name,Phone 1 - Label,Phone 1 - Value,Phone 2 - Type,Phone 2 - Value";
    for label in [
        "Home Fax",
        "Fax geschäftlich",
        "Télécopie",
        "工作传真",
        "勤務先ＦＡＸ",
        "직장 팩스",
        "فاكس العمل",
    ] {
        let file = format!("{head}\nAnn,{label},+493023125999,Mobile,{MOBILE}");
        import(&site, "", file).await.ok();
        let profile = site.profile(MOBILE).await;
        assert_eq!(
            json!([profile["phones"], profile["fields"][label]]),
            json!([[MOBILE], "+493023125999"])
        );
    }
    let file =
        format!("{head}\nBob,Tel/Fax,{PHONE},Work Fax ::: Work,+493023125998 ::: +493023125902");
    import(&site, "", file.as_str()).await.ok();
    assert_eq!(site.profile(PHONE).await["phones"], json!([PHONE, "+493023125902"]));
    assert_eq!(site.upload_list("", file).await.ok()["numbers"], 3);
}
