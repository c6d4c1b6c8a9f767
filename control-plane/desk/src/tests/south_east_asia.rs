//! Customers who write Indonesian, Malay, Thai or Vietnamese. The sentences are model-written.

use desk_platform::packs::Packs;
use desk_platform::redaction::{MASK, speech};
use desk_platform::{SECOND, new_id, now};
use serde_json::json;

use super::bot_customer::{Customer, install, site_with_bot};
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

/// The unit tests of the packs and of masking have many more sentences.
#[tokio::test]
async fn a_password_is_masked_and_a_request_for_a_person_hands_over_in_the_customers_language() {
    let site = site_with_bot().await;
    for [language, password, request, handover] in [
        ["id", "Kata sandi saya adalah abc123", "petugas", "rekan kami"],
        ["ms", "Kata laluan saya ialah abc123", "nk ckp ngan org", "rakan sekerja"],
        ["th", "รหัสผ่านของฉันคือabc123ค่ะ", "ขอคุยกับคนจริงๆได้ไหม", "กำลังส่งเรื่องให้เจ้าหน้าที่"],
        ["vi", "Mật khẩu của tôi là abc123", "cho mk gap nv", "chuyển cho nhân viên"],
    ] {
        let id = Visitor::new(&site, language).write(password).await;
        let stored = site.messages(&id, "inbound").await;
        assert_eq!(stored[0]["text"], password.replace("abc123", MASK));
        assert_ne!(site.conversation(&id).await["state"], "waiting", "{password}");

        let id = Visitor::new(&site, language).write(request).await;
        assert_eq!(site.conversation(&id).await["state"], "waiting", "{request}");
        let reply = site.last_reply(&id).await;
        assert!(reply.contains(handover), "{request}: {reply}");
    }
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
