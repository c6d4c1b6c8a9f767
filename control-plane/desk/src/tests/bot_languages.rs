//! The bot's greetings, translations and changes of language.

use serde_json::{Value, json};

use super::bot_customer::{Customer, site_with_bot};
use super::providers::mock;
use super::site::Site;

#[tokio::test]
async fn a_short_question_without_spaces_finds_its_article_by_words() {
    let site = Site::start(false).await;
    site.channel("chat", "", "bot = true").await;
    for (name, title, text) in [
        ("returns/zh", "如何退货退款", "签收后七天内可以申请。"),
        ("invoice/zh", "如何开具发票", "在订单详情页填写抬头。"),
        ("fee/ja", "送料について", "全国一律500円です。"),
        ("cancel/th", "การยกเลิกคำสั่งซื้อ", "กดปุ่มยกเลิกก่อนร้านจัดส่ง"),
    ] {
        site.article(name, title, text, "public").await;
    }
    for (number, line) in (1..).zip([
        ["我想退款", "如何退货退款"],
        ["你好请问一下我想要退货应该怎么弄呢", "如何退货退款"],
        ["能开票吗", "如何开具发票"],
        ["送料はいくらですか", "送料について"],
        ["อยากยกเลิกได้ไหมครับ", "การยกเลิกคำสั่งซื้อ"],
    ]) {
        Customer::chat(&site, number).talk(&[line]).await;
    }
    let reply = Customer::chat(&site, 9).say("我可以在这里吃饭吗").await;
    assert!(!reply.contains("如何"), "{reply}");
}

#[tokio::test]
async fn an_untranslated_article_is_translated_or_else_sent_as_it_is() {
    let site = site_with_bot().await;
    site.article("hours/zh", "营业时间", "九点到五点。", "public").await;
    site.article("esim/en", "eSIM", "Scan the code.", "public").await;
    let (url, log) = mock(|_, seen| match seen.len() {
        0 => (200, json!({ "translatedText": "电子卡" })),
        1 => (200, json!({ "translatedText": "请扫描二维码。" })),
        _ => (400, Value::Null),
    })
    .await;
    site.put("engine/translation", &format!("url = '{url}'"), None).await.ok();
    site.api.get("/v1/engines").await;
    for (number, title, text) in [(1, "电子卡", "请扫描二维码。"), (2, "eSIM", "Scan the code.")]
    {
        let lines = [["在吗", "自动助手"], ["eSIM", title], [title, text]];
        let answer = Customer::chat(&site, number).talk(&lines).await;
        assert_eq!(answer.contains("机器翻译"), number == 1, "{answer}");
    }
    assert!(log.lock().unwrap().iter().all(|request| request.contains(r#""target":"zh"#)));
}

#[tokio::test]
async fn a_greeting_gets_a_greeting_in_its_language_and_a_question_after_it_the_answer() {
    let site = site_with_bot().await;
    site.article("warranty/zh", "保修期", "整机保修一年。", "public").await;
    for (number, line) in (1..).zip([
        ["Hiii there!", "How can I help"],
        ["在吗", "有什么可以帮您"],
        ["halo", "Ada yang bisa saya bantu"],
        ["Selamat petang", "pembantu automatik"],
        ["chao shop", "Tôi có thể giúp gì"],
        ["สวัสดีครับ", "มีอะไรให้ช่วย"],
        ["こんにちは", "ご用件"],
        ["नमस्ते जी", "क्या मदद"],
        ["السلام عليكم ورحمة الله", "كيف يمكنني"],
        ["Bonjour madame", "Comment puis-je"],
        ["Oi, bom dia", "Como posso ajudar"],
        ["Buenas tardes", "En qué puedo"],
        ["Guten Tag", "Wie kann ich helfen"],
        ["Hello there, good morning team! Lost card", "Block it"],
        ["亲，在吗？保修期多久", "保修一年"],
        ["在不在保修期", "保修一年"],
    ]) {
        Customer::chat(&site, number).talk(&[line]).await;
    }
    let lines =
        [["你好", "可以帮您"], ["在吗", "可以帮您"], ["在吗", "人工"], ["客服在吗", "转接"]];
    Customer::chat(&site, 99).talk(&lines).await;
    let reply = Customer::chat(&site, 98).say("Hi-Fi").await;
    assert!(!reply.contains("How can I help"), "{reply}");
}

#[tokio::test]
async fn a_complaint_that_no_article_answers_goes_to_a_person() {
    let site = site_with_bot().await;
    for (number, text) in (1..).zip(["我要投诉！", "苦情があります", "Complaint!", "Beschwerde"])
    {
        let mut customer = Customer::chat(&site, number);
        customer.say(text).await;
        let note = customer.note().await;
        assert!(note.contains("wants to complain"), "{text}: {note}");
    }
}

#[tokio::test]
async fn a_conversation_follows_a_clear_change_of_language_and_nothing_less() {
    let site = Site::start(false).await;
    site.channel("chat", "", "").await;
    let mut customer = Customer::chat(&site, 1);
    for (text, language) in [
        ("我的订单还没有到", "zh"),
        ("ok thanks", "zh"),
        ("iPhone 15 Pro Max Silicone Case", "zh"),
        (
            "好的\n\nOn Monday, Support wrote:\n> Where is the parcel that you have sent to us?",
            "zh",
        ),
        ("Sorry, where is my parcel?", "en"),
        ("王小明", "en"),
        ("北京市朝阳区建国路88号", "en"),
        ("محمد عبد الله", "en"),
        ("أين طلبي؟", "ar"),
        ("Hola, ¿dónde está mi pedido?", "es"),
        ("ขอคืนเงินได้ไหมครับ", "th"),
        ("返品したいです", "ja"),
        ("注文番号確認", "ja"),
        ("Saya mau tanya, pesanan saya belum sampai", "id"),
        ("我想申请退款", "zh"),
    ] {
        customer.say(text).await;
        let id = site.newest_conversation().await;
        assert_eq!(site.conversation(&id).await["language"], language, "{text}");
    }
}

#[tokio::test]
async fn choosing_the_title_of_an_untranslated_article_keeps_the_language() {
    let site = Site::start(false).await;
    site.channel("chat", "", "bot = true").await;
    let title = "How can I get the eSIM for my phone?";
    site.article("hours/zh", "营业时间", "九点到五点。", "public").await;
    site.article("esim/en", title, "Scan the code.", "public").await;
    let lines = [["在吗", "自动助手"], ["eSIM", title], [title, "这对您有帮助吗"]];
    Customer::chat(&site, 1).talk(&lines).await;
}
