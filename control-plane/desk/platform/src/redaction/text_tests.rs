//! In these texts, `«` and `»` mark what is masked. All else must stay.

use std::time::Instant;

use super::history::{mask_answer, mask_continuation, mask_split_card};
use super::text::{mask, mask_cards};
use super::{MASK, html, speech};
use crate::packs::Packs;

fn packs() -> Packs {
    Packs::parse(&[], &[]).unwrap()
}

fn unmarked(marked: &str) -> String {
    marked.replace(['«', '»'], "")
}

fn masked(marked: &str) -> String {
    let parts = marked.split(['«', '»']).enumerate();
    parts.map(|(index, part)| if index % 2 == 0 { part } else { MASK }).collect()
}

#[track_caller]
fn check_with(mask: impl Fn(&str) -> String, texts: &[&str]) {
    let results = texts.iter().map(|text| (text, mask(&unmarked(text))));
    let wrong = Vec::from_iter(results.filter(|(text, result)| *result != masked(text)));
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[track_caller]
fn check(texts: &[&str]) {
    let packs = packs();
    check_with(|text| mask(text, &packs), texts);
}

#[test]
fn card_numbers_are_masked_as_people_type_them() {
    check(&[
        "Use «4111 1111 1111 1111» please",
        "«3782 822463 10005»",
        "«4111\u{a0}1111 - 1111\n1111»",
        "«41 11 11 11 11 11 11 11»",
        "卡号«４１１１１１１１１１１１１１１１»谢谢",
        "«٤١١١ ١١١١ ١١١١ ١١١١»",
        "«4111,1111,1111,1111»",
        "Pay the invoice with «5555, 5555, 5555, 4444».",
        "«4111/1111/1111/1111» or «3782 / 822463 / 10005»",
        "«4111、1111、1111、1111»",
        "My card number, with a typo, is «4111 1111 1111 1112»",
        "«4111 1111 1111 1112» is my card number",
        "Here is my card number.\n\n«4111 1111 1111 1112»",
        "Kartennummer «4111,1111,1111,1112»",
    ]);
}

#[test]
fn the_numbers_beside_a_card_number_stay() {
    check(&[
        "order 77 «4111111111111111».",
        "+44 20 7946 0958\n«4111 1111 1111 1111»",
        "«4111 1111 1111 1111»\n030 1234567",
        "«4111 1111 1111 1111» 202 555 0123",
        "https://example.com/123 «4111 1111 1111 1111»",
        "DE89 3704 0044 0532 0130 00 «4111111111111111»",
        "«4111 1111 1111 1111» 49.99 on 12/27/2026, order 1234",
        "«4111 1111 1111 1111», 250 EUR",
        "«4111 1111 1111 1111» was charged 120 times at 10:30",
    ]);
}

#[test]
fn numbers_that_pass_the_checksum_by_chance_stay() {
    check(&[
        "Call +49 30 2312 5901 0004",
        "IBAN DE89 4111 1111 1111 1111 00",
        "https://example.com/parcel/4111111111111111",
        "example.com/track/4111/1111/1111/1111",
        "4111111111111111@example.org",
        "9400 4111 1111 1111 1111 55",
        "Orders 4111, 1111, 1111, 1111",
        "Phone: 4222222222222",
        "411-1111111-1111113",
        "IMEI 490154203237518, order 4111111111111112, on 2027-01-31 10.30",
        "",
    ]);
}

#[test]
fn the_expiry_date_and_the_code_beside_a_card_number_are_masked() {
    let without_words = [
        "«4111-1111-1111-1111» «12 27»",
        "«4111 1111 1111 1111» «12/27» «123»",
        "«4111111111111111», «123», «3/2028»",
        "«4111111111111111»|«12|27|123»",
        "«4111/1111/1111/1111»/«12/27»",
        "«3782 822463 10005»\nAna Example\n«09/29»\n«1234»",
        "«4111 1111 1111 1111» exp «12/27» code «123»",
        "Valid to «12/27», Visa «4111 1111 1111 1111»",
    ];
    check(&without_words);
    check_with(mask_cards, &without_words);
    check(&[
        "«4111 1111 1111 1111» expires «1227», CVV2 «123»",
        "«4111 1111 1111 1111», card verification code «123»",
        "«4111 1111 1111 1111», gültig bis «12.27», Prüfnummer «123»",
        "«4111 1111 1111 1111» 有効期限«2027年12»月",
        "It expires 12/27, and I have 123 of them",
    ]);
}

#[test]
fn passwords_are_masked() {
    check(&[
        "CVV «123», thanks",
        "my PASSWORD is «hunter2» now",
        "My password is «12.03.1987»",
        "my password is «12345678» 2 days ago",
        "My password is «0123456789».",
        "My password was probably «123456»",
        "My password? It's «P@ssw0rd»",
        "I changed my password to «123456»",
        "The password for the router is «48291377»",
        "The password for the invoice is «Tr0ub4dor»",
        "The password for ana1987@example.org is «Tr0ub4dor»",
        "«hunter2» is my password",
        "Password:\n«sunshine»\nOrder: 10482",
        "https://example.com/login?password=«hunter2»&order=10482",
        "Passwort: «sonne»",
        "Mein Kennwort lautet «SonnenSchein»",
        "Mi contraseña es «123456»",
        "Mon mot de passe : «soleil75»",
        "A minha senha é «123456»",
        "كلمة المرور هي «abc123»",
        "मेरा पासवर्ड «abc123» है",
        "パスワードは«abc123»です",
        "密码是«abc123»。",
    ]);
}

#[test]
fn a_trigger_leaves_ordinary_data_alone() {
    check(&[
        "I forgot my password. How do I reset it?",
        "My password is wrong",
        "Password: not working",
        "I forgot my password, so I write.\n\nThe tracking number is 00340434161094042557.",
        "Where is 4000123456789012?\n\n--\nWe never ask for your password or card number.",
        "I forgot my password.\nWhere is 4000 1234 5678 9012?",
        "Please reset the password for ana1987@example.org today.",
        "Password reset for order 10482",
        "Forgot password #48213",
        "Password reset INV-2291",
        "I lost my password and my order number is 4000123456789012",
        "Wrong card number on invoice RE20270042",
        "Card details for order 302-1234567-1234565",
        "I forgot my password, username is ana1987",
        "Forgot your password? Call 0800 123456",
        "Send the password to +49 171 2345678",
        "Send the password to 01712345678",
        "Reset your password: https://example.com/r/a1B2c3",
        "Forgot your password? See example.com/help2 or www.example24.com",
        "https://example.com/password/reset?id=12345 10482",
        "I changed my password on 2027-01-31 at 10:30",
        "My password expired 31.01.2027",
        "After I gave my card details $49.99 were taken",
        "My password is 100% right on my iPhone",
        "Password:\nOrder: 10482",
        "Passwort vergessen, Bestellnummer 4000123456789012, Tel. 030 1234567",
        "Olvidé mi contraseña y mi número de pedido es 10482",
        "Mot de passe oublié pour la commande n° 10482",
        "Esqueci a senha e o meu pedido é 10482",
        "نسيت كلمة المرور ورقم الطلب هو 10482",
        "पासवर्ड भूल गया ऑर्डर नंबर 10482",
        "パスワードを忘れましたが注文番号は10482です",
        "密码忘了订单号是4000123456789012",
    ]);
}

#[test]
fn codes_are_masked_after_their_triggers() {
    check(&[
        "PIN «1234»",
        "The PIN for my card is «1234».",
        "passcode: «a1b2c3»",
        "My passcode is «482 913»",
        "OTP «482913», order 10482",
        "The verification code is «G-482913»",
        "«482913» is your verification code",
        "Der Bestätigungscode lautet «482913»",
        "El código de verificación es «482913»",
        "Le code de vérification est «482913»",
        "O código de verificação é «482913»",
        "رمز التحقق «٤٨٢٩١٣»",
        "सत्यापन कोड «482913» है",
        "認証コードは«482913»です",
        "动态码«482913»",
        "รหัสยืนยัน«๔๘๒๙๑๓»",
        "OTP: not received",
        "No OTP for order 482913",
        "Send the OTP to 98765 43210",
        "My PIN was blocked on 12.03.2027",
        "A new PIN 1000 EUR?",
        "The 8-pin 1200W cable",
    ]);
}

/// The sentences are model-written.
#[test]
fn the_secrets_of_south_east_asia_are_masked_and_ordinary_data_stays() {
    let languages = [
        "Kata sandi saya adalah «rahasia123»|password saya «123456»|passwordnya «Budi1987» kak|pw: «kucing99»|\
         user budi pass: «kucing99»|sandi baru saya «48291377»|PIN saya «482913»|kode OTP-nya «482913»|\
         «482913» adalah kode verifikasi Anda|kode keamanan kartu saya «123»|\
         NIK saya «3171 2345 6789 0001», pesanan 10482|Saya lupa kata sandi|\
         Lupa password, nomor pesanan saya 10482|Lupa kata sandi padahal sudah bayar Rp150.000|\
         OTP tidak masuk ke 081234567890|Nik 10482|pass gw «Rahasia123»|sandi «Rahasia123»|\
         sandinya «48291377»|Sandi 10482",
        "Kata laluan saya ialah «rahsia123»|katalaluan: «bungaraya»|password sy «Ali@1990»|\
         nombor PIN saya «482913»|Kod TAC «482913»|kod keselamatan «123»|No IC saya «900101-14-5678»|\
         Saya terlupa kata laluan|Lupa kata laluan untuk tempahan 10482|Lupa kata laluan, dah bayar RM150|\
         password dia «123456»|tac «482913»",
        "รหัสผ่านของฉันคือ«abc123»ค่ะ|รหัสผ่านคือ«123456»|พาสเวิร์ด «Somchai99»|\
         เปลี่ยนรหัสผ่านเป็น«482913»แล้ว|รหัส OTP คือ «482913»|รหัสยืนยัน«๔๘๒๙๑๓»|เลขหลังบัตร «123» ครับ|\
         เลขบัตรประชาชน «1-2345-67890-12-1»|ลืมรหัสผ่านค่ะ|ลืมรหัสผ่านหมายเลขคำสั่งซื้อคือ10482|\
         รหัสสินค้าคือ AB1234|รหัสไปรษณีย์ 10110|เลขบัตรสมาชิก 482913|ลืมรหัสผ่าน 1500 บาทยังอยู่ไหม|\
         พาส «Abc12345»|รหัสคือ«abc12345»|รหัสผ่านเรา «123456»|otp ค่ะ «482913»|รหัสคือ AB1234",
        "Mật khẩu của tôi là «hoa12345»|mat khau cua toi la «123456»|mk: «Lan@1990»|\
         pass của em là «hoa12345» ạ|Tôi đã đổi mật khẩu thành «482913»|Mã OTP là «482913»|\
         ma xac thuc «482913»|«482913» là mã xác thực của bạn|mã bảo mật «123»|\
         Số CCCD của tôi là «001099012345»|Tôi quên mật khẩu|quen mat khau, ma don hang la 10482|\
         Quên mật khẩu, đã trả 150.000đ|Máy có pin 5000mAh không?|mk «123456»|tk lan90 mk «Lan@1990»|\
         mk em là «Abc12345»|pass «Abc12345»|đơn của mk là 10482|mk mới đặt 10482|mk mới mua iphone15",
        // The words of these packs apply to all languages.
        "So the 10482 parcel is late|My season pass 2027 is lost|«482913» es tu código de verificación|\
         «482913» es la clave de acceso|Michael Kors MK 5076|My bus pass 12345678 is lost",
    ];
    check(&Vec::from_iter(languages.iter().flat_map(|all| all.split('|'))));
}

#[test]
fn identity_numbers_are_masked() {
    check(&[
        "SSN «078-05-1120»",
        "身份证号码是«110105194912310021»",
        "マイナンバーは«123456789012»です",
        "رقم الهوية «1012345678»",
        "आधार नंबर «2345 6789 0123» है",
        "Mon numéro de sécurité sociale est «1 85 05 78 006 084 36»",
        "Steuer-ID: «86095742719»",
        "Mi cédula es «1020304050»",
        "CCCD «001099012345» 10482",
        "身份证丢了，订单号是400012345678",
        "Nik 0123456789",
        "Nik 202 555 0123",
    ]);
}

#[test]
fn code_triggers_do_not_apply_to_speech() {
    let text = "How do I change my PIN or passcode?";
    assert_eq!(speech::read(text, &packs(), "en").1, text);
}

#[test]
fn ibans_are_masked_only_with_the_setting() {
    let texts = [
        "Refund to «DE89 3704 0044 0532 0130 00» 49.99 EUR",
        "«gb29nwbk60161331926819», thanks",
        "IBAN:«FR14 2004 1010 0505 0001 3M02 606».",
        "账号«NL91-ABNA-0417-1643-00»谢谢",
        "DE88 3704 0044 0532 0130 00 and parcel RR123456785DE",
    ];
    let mut packs = packs();
    assert_eq!(texts.map(|text| mask(&unmarked(text), &packs)), texts.map(unmarked));
    packs.masks_ibans = true;
    check_with(|text| mask(text, &packs), &texts);
}

#[test]
fn an_answer_is_masked_by_what_was_asked() {
    let packs = packs();
    let check =
        |question, texts: &[&str]| check_with(|it| mask_answer(it, question, &packs), texts);
    check(
        "Thanks for your order. What are your card number and password?",
        &[
            "it is «Tr0ub4dor»",
            "«123456»",
            "«4111 1111 1111 1112», I think, but let me look",
            "Thanks!",
            "Order 10482",
            "ana1987@example.org",
            "+49 171 2345678",
            "Never mind that. Where is 00340434161094042557?",
        ],
    );
    check(
        "What is your order number?\n\nWe never ask for your password.",
        &["10482", "INV-2291", "4000123456789012", "«hunter2»"],
    );
    check("Please send the verification code.", &["«482913»", "9876543210"]);
    check("What is your name?", &["hunter2"]);
    check("Hi Sandi, what is your order number?", &["10482"]);
    check("Bạn cho mk xin mã đơn nhé", &["10482"]);
}

#[test]
fn a_card_number_in_several_messages_is_masked_in_each() {
    let packs = packs();
    let order = "What are your order numbers?";
    for (question, messages) in [
        ("", &["«4111 1111»", "«1111 1111»"][..]),
        (order, &["First half «5555-5555»", "and then «5555-4444» «12/27», thanks"]),
        ("", &["«411111»", "«1111111111»"]),
        ("", &["«3782 822463»", "«10005»"]),
        ("", &["«4111»", "«1111»", "«1111»", "«1111»"]),
        ("", &["«4111 1111»", "«1111 1111»\n\n> «4111 1111»"]),
        ("", &["4111 1111", "1111 1112"]),
        ("", &["Order 41111111", "11111111"]),
        ("", &["41111111", "invoice 11111111"]),
        (order, &["41111111", "11111111"]),
    ] {
        let mut texts = Vec::from_iter(messages.iter().rev().map(|it| unmarked(it)));
        let earlier = Vec::from_iter(texts[1..].iter().map(String::as_str));
        if let Some(card) = mask_split_card(&texts[0], &earlier, question, &packs) {
            texts = [vec![card.text], card.earlier].concat();
        }
        assert_eq!(texts, Vec::from_iter(messages.iter().rev().map(|it| masked(it))));
    }
    check_with(
        |text| mask_continuation(text, None, &packs),
        &["«12/27» «123»", "«123»", "the rest is «1111 1111»", "Order 1234", "10482", "250 EUR"],
    );
    check_with(|text| mask_continuation(text, Some("The expiry date?"), &packs), &["«1227»"]);
    check_with(|text| mask_continuation(text, Some("Your postcode?"), &packs), &["1227"]);
}

#[test]
fn tags_and_entities_hide_no_card_number() {
    for (page, expected) in [
        ("<p><b>41111111</b>11111111</p>", "<p><b>••••</b></p>"),
        ("4111&nbsp;1111&#160;1111&#xA0;111&#49;", "••••&nbsp;&#160;&#xA0;"),
        ("<td>4111\n  <td>1111\n  <td>1111\n  <td>1111", "<td>••••\n  <td>\n  <td>\n  <td>"),
        ("<img alt=\"4111 1111 1111 1111\" width=\"100\">", "<img alt=\"••••\" width=\"100\">"),
    ] {
        assert_eq!(html::mask_cards(page), expected);
    }
    let link =
        format!("<a href=\"https://example.com/{}/4111111111111111\">1 < 2</a>", "a".repeat(300));
    assert_eq!(html::mask_cards(&link), link);
}

fn mask_in_every_way(text: &str, packs: &Packs) -> [String; 4] {
    mask_split_card(text, &[text], text, packs);
    [
        mask(text, packs),
        mask_answer(text, "Your password?", packs),
        mask_continuation(text, None, packs),
        html::mask_cards(text),
    ]
}

#[test]
fn masking_any_text_keeps_character_boundaries() {
    let packs = packs();
    let pieces = Vec::from_iter(
        "password|:| |密码|é|4111|１|\n|-|’|+|pin|。| is |=|https://|a@b.cd|order|,|12/27|<b>|&#49;|DE89|€|4111111111111111"
            .split('|'),
    );
    let mut seed = 1_usize;
    for _ in 0..1_500 {
        let mut pick = || {
            seed = seed * 48_271 % 0x7fff_ffff;
            pieces[seed % pieces.len()]
        };
        let text = String::from_iter((0..12).map(|_| pick()));
        let spoken = speech::read(&text, &packs, "zh").1;
        for masked in mask_in_every_way(&text, &packs).into_iter().chain([spoken]) {
            assert!(masked == text || masked.contains(MASK), "{text:?}");
        }
    }
}

#[test]
#[ignore = "measures time"]
fn masking_takes_linear_time() {
    let packs = packs();
    for piece in
        ["4111 ", "4111111111111111,", "password: ", "PIN is ", "a://pin=", "DE89", "<a", "卡号1"]
    {
        let time = |bytes: usize| {
            let text = piece.repeat(bytes / piece.len());
            let start = Instant::now();
            mask_in_every_way(&text, &packs);
            start.elapsed()
        };
        // Quadratic time would grow 256 times. A busy machine can spoil an attempt.
        assert!((0..3).any(|_| time(16_000) < 64 * time(1_000)), "{piece}");
    }
}

#[test]
fn a_card_number_is_found_anywhere_in_a_long_row_of_numbers() {
    for count in 245..260 {
        check_with(mask_cards, &[&format!("{}«4111 1111 1111 1111»", "7 ".repeat(count))]);
    }
}
