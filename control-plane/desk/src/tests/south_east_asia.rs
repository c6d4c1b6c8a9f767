//! Customers who write Indonesian, Malay, Thai or Vietnamese. The sentences are model-written.

use desk_platform::packs::Packs;
use desk_platform::redaction::{MASK, speech};
use desk_platform::{SECOND, new_id, now};
use serde_json::json;

use super::bot_dialogues::{Customer, install};
use super::site::{PHONE, Site};

/// A chat on a page in some language.
struct Visitor<'a> {
    site: &'a Site,
    secret: String,
    page: &'a str,
}

impl<'a> Visitor<'a> {
    fn new(site: &'a Site, page: &'a str) -> Self {
        Self { site, secret: format!("Bearer {}", new_id().replace('-', "")), page }
    }

    /// Returns the conversation's id.
    async fn write(&self, text: &str) -> String {
        // Keeps within the rate of new visitors.
        desk_platform::advance_clock(30 * SECOND);
        let route = format!("POST /chat/chat/messages?language={}", self.page);
        let client = self.site.anybody.with("authorization", &self.secret);
        client.send(&route, json!({ "id": new_id(), "text": text })).await.ok();
        self.site.run_jobs(now() + SECOND).await;
        self.site.newest_conversation().await
    }
}

async fn site_with_bot() -> Site {
    let site = Site::start(false).await;
    install(&site).await;
    site
}

/// The language, a part of the bot's handover, requests for a person, and other messages.
const REQUESTS: [[&str; 4]; 4] = [
    [
        "id",
        "rekan kami",
        "Saya ingin berbicara dengan petugas layanan pelanggan|mau ngomong sama orang dong|bs sambungin ke cs?|\
         Paket saya hilang. Tolong hubungkan saya langsung dengan adminnya|ada CS?|petugas|gak mau sama bot",
        "Saya lupa kata sandi|Halo admin, berapa ongkirnya?|Berapa biaya admin?|Saya mau jadi agen|\
         Kemarin sudah bicara dengan petugas|Tidak perlu sambungkan ke CS|Bisa hubungi petugas pengiriman?",
    ],
    [
        "ms",
        "rakan sekerja",
        "Saya ingin bercakap dengan pegawai khidmat pelanggan|nak cakap dgn manusia|nk ckp ngan org|\
         Boleh sambungkan saya kepada ejen?|ejen",
        "Saya terlupa kata laluan|Saya nak jadi ejen|Tak perlu sambung ke ejen|Cukup untuk dua orang?",
    ],
    [
        "th",
        "กำลังส่งเรื่องให้เจ้าหน้าที่",
        "ต้องการติดต่อเจ้าหน้าที่ค่ะ|ขอคุยกับคนจริงๆได้ไหม|ของยังไม่มาเลยขอคุยกับแอดมินหน่อยครับ|ขอสาย จนท.|\
         ช่วยโอนสายไปยังพนักงานที|มีเจ้าหน้าที่อยู่ไหมคะ|เจ้าหน้าที่",
        "ลืมรหัสผ่านค่ะ|พนักงานส่งของมากี่โมง|ขอติดต่อพนักงานส่งของ|แอดมินคะค่าส่งเท่าไหร่|ไม่ต้องโอนสายให้เจ้าหน้าที่|ขอบคุณแอดมิน",
    ],
    [
        "vi",
        "chuyển cho nhân viên",
        "Tôi muốn nói chuyện với nhân viên tư vấn|cho em gặp người thật với ạ|toi muon noi chuyen voi nguoi that|\
         cho mk gap nv|Dạ, kết nối giúp mình tới tổng đài viên|duoc gap truc tiep CSKH khong|có nhân viên không|nhân viên",
        "Tôi quên mật khẩu|toi quen mat khau|Cho tôi liên hệ nhân viên giao hàng|Nhân viên báo hết hàng|\
         Không cần gặp nhân viên|Tôi muốn đổi người nhận",
    ],
];

#[tokio::test]
async fn a_request_for_a_person_hands_over_in_the_customers_language() {
    let site = site_with_bot().await;
    let english = ["en", "", "", "Can staff get a discount?|Can admin accounts be shared?"];
    let mut wrong = Vec::new();
    for [language, handover, requests, others] in REQUESTS.into_iter().chain([english]) {
        let requests = requests.split_terminator('|').map(|text| (text, true));
        for (text, is_request) in requests.chain(others.split('|').map(|text| (text, false))) {
            let id = Visitor::new(&site, language).write(text).await;
            let is_waiting = site.conversation(&id).await["state"] == "waiting";
            let reply = site.last_reply(&id).await;
            if is_waiting != is_request || (is_request && !reply.contains(handover)) {
                wrong.push(format!("{text}: {reply}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

/// `«` and `»` mark what is masked.
const SECRETS: [&str; 4] = [
    "Kata sandi saya adalah «rahasia123»|password saya «123456»|passwordnya «Budi1987» kak|pw: «kucing99»|\
     user budi pass: «kucing99»|sandi baru saya «48291377»|PIN saya «482913»|kode OTP-nya «482913»|\
     «482913» adalah kode verifikasi Anda|kode keamanan kartu saya «123»|NIK saya «3171 2345 6789 0001», pesanan 10482|\
     Saya lupa kata sandi|Lupa password, nomor pesanan saya 10482|Lupa kata sandi padahal sudah bayar Rp150.000|\
     OTP tidak masuk ke 081234567890|Nik 10482",
    "Kata laluan saya ialah «rahsia123»|katalaluan: «bungaraya»|password sy «Ali@1990»|nombor PIN saya «482913»|\
     Kod TAC «482913»|kod keselamatan «123»|No IC saya «900101-14-5678»|Saya terlupa kata laluan|\
     Lupa kata laluan untuk tempahan 10482|Lupa kata laluan, dah bayar RM150",
    "รหัสผ่านของฉันคือ«abc123»ค่ะ|รหัสผ่านคือ«123456»|พาสเวิร์ด «Somchai99»|เปลี่ยนรหัสผ่านเป็น«482913»แล้ว|รหัส OTP คือ «482913»|\
     รหัสยืนยัน«๔๘๒๙๑๓»|เลขหลังบัตร «123» ครับ|เลขบัตรประชาชน «1-2345-67890-12-1»|ลืมรหัสผ่านค่ะ|\
     ลืมรหัสผ่านหมายเลขคำสั่งซื้อคือ10482|รหัสสินค้าคือ AB1234|รหัสไปรษณีย์ 10110|เลขบัตรสมาชิก 482913|ลืมรหัสผ่าน 1500 บาทยังอยู่ไหม",
    "Mật khẩu của tôi là «hoa12345»|mat khau cua toi la «123456»|mk: «Lan@1990»|pass của em là «hoa12345» ạ|\
     Tôi đã đổi mật khẩu thành «482913»|Mã OTP là «482913»|ma xac thuc «482913»|«482913» là mã xác thực của bạn|\
     mã bảo mật «123»|Số CCCD của tôi là «001099012345»|Tôi quên mật khẩu|quen mat khau, ma don hang la 10482|\
     Quên mật khẩu, đã trả 150.000đ|Máy có pin 5000mAh không?",
];
/// The words of these packs apply to all languages.
const OTHER_LANGUAGES: &str = "So the 10482 parcel is late|My season pass 2027 is lost|\
    «482913» es tu código de verificación|«482913» es la clave de acceso";

#[tokio::test]
async fn secrets_are_masked_and_ordinary_data_stays() {
    let site = Site::start(false).await;
    site.channel("chat", "", "").await;
    let mut wrong = Vec::new();
    for marked in SECRETS.into_iter().chain([OTHER_LANGUAGES]).flat_map(|all| all.split('|')) {
        let id = Visitor::new(&site, "en").write(&marked.replace(['«', '»'], "")).await;
        let parts = marked.split(['«', '»']).enumerate();
        let masked = String::from_iter(parts.map(|(at, it)| if at % 2 == 0 { it } else { MASK }));
        let stored = &site.messages(&id, "inbound").await[0]["text"];
        if *stored != masked {
            wrong.push(format!("{marked}: {stored}"));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn a_spoken_card_number_is_secret() {
    let packs = Packs::parse(&[], &[]).unwrap();
    for (language, digits, sentence) in [
        ("id", "empat lima delapan ", "Saya pesan dua buah "),
        ("ms", "empat lima lapan ", "Saya pesan dua unit "),
        ("th", "สี่ห้าแปด", "สามารถส่งได้ไหม"),
        ("vi", "bốn năm tám ", "Tôi không mua nữa "),
    ] {
        let is_secret = |text: &str| speech::read(&text.repeat(4), &packs, language).0.is_secret();
        assert!(is_secret(digits) && !is_secret(sentence), "{language}");
    }
}

#[tokio::test]
async fn the_page_or_the_contact_decides_between_malay_and_indonesian() {
    const TEXT: &str = "Saya sudah membuat pembayaran semalam tetapi barang yang saya pesan masih belum \
        sampai ke rumah saya, dan saya tidak menerima sebarang maklumat daripada pihak kedai.";
    let site = Site::start(false).await;
    site.channel("chat", "", "").await;
    for (page, texts, expected) in [
        ("ms-MY", &[TEXT][..], "ms-MY"),
        ("ms", &["can you help me", TEXT], "ms"),
        ("ms", &["where is my parcel"], "en"),
        ("id", &[TEXT], "id"),
        ("en", &[TEXT], "id"),
        ("en", &["toi muon doi dia chi giao hang cua minh"], "vi"),
        ("en", &["cho mình hỏi"], "vi"),
        ("en", &["ค่าส่งเท่าไหร่"], "th"),
    ] {
        let visitor = Visitor::new(&site, page);
        let mut id = String::new();
        for text in texts {
            id = visitor.write(text).await;
        }
        assert_eq!(site.conversation(&id).await["language"], expected, "{page}: {texts:?}");
    }
    site.channel("twilio", "http://127.0.0.1:1", "").await;
    site.contact(json!({ "name": "A", "language": "ms", "phones": [PHONE] })).await;
    let id = site.write("twilio", TEXT).await;
    assert_eq!(site.conversation(&id).await["language"], "ms");
}

#[tokio::test]
async fn the_shipped_refund_flow_speaks_five_more_languages() {
    let site = site_with_bot().await;
    for (language, dialogue) in [
        (
            "id",
            "Saya mau refund>nomor pesanan|EX-104>kode pos|10115>59.9|iya kak>telah kami kembalikan",
        ),
        (
            "ms",
            "Saya nak refund>nombor pesanan|EX-104>poskod|10115>59.9|ya, betul>telah membayar balik",
        ),
        (
            "th",
            "ขอคืนเงินค่ะ>หมายเลขคำสั่งซื้อ|เลขEX-104ค่ะ>ไปรษณีย์|10115>59.9|ใช่ค่ะ ถูกต้องแล้วค่ะ ขอบคุณมากนะคะ>เราคืนเงิน",
        ),
        ("vi", "toi muon hoan tien>Mã đơn hàng|EX-104>bưu chính|10115>59.9|Đúng>đã hoàn tiền"),
        ("zh", "我要退款>订单号|EX-104>邮编|10115>59.9|是的>已退款"),
    ] {
        let visitor = Visitor::new(&site, language);
        for (text, expected) in dialogue.split('|').filter_map(|turn| turn.split_once('>')) {
            let reply = site.last_reply(&visitor.write(text).await).await;
            assert!(reply.contains(expected), "{text}: {reply}");
        }
    }
}

#[tokio::test]
async fn a_vietnamese_no_is_neither_a_yes_nor_a_zero() {
    let site = Site::start(false).await;
    let log = install(&site).await;
    // Without its diacritics, "đừng" (don't) looks like "đúng" (right).
    for answer in ["đừng", "dung", "dạ không ạ"] {
        let visitor = Visitor::new(&site, "vi");
        for text in ["Tôi muốn hoàn tiền", "EX-104", "10115", answer] {
            visitor.write(text).await;
        }
    }
    let requests = log.lock().unwrap().clone();
    assert!(requests.len() == 3 && requests.iter().all(|it| !it.contains("/refunds")));

    site.put("settings/workspace", "language = 'vi'", None).await.ok();
    let mut caller = Customer::call_with(&site, 1, "trợ lý tự động").await;
    let turns = [["Tôi muốn hoàn tiền", "Mã đơn"], ["một không bốn", "1 0 4"], ["không", "Mã đơn"]];
    caller.talk(&turns).await;
}
