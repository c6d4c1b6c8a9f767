//! The public help centre.

use serde_json::{Value, json};

use super::site::Site;

on_both!(
    only_published_articles_are_readable,
    a_search_confirms_no_word_of_a_text_that_its_reader_cannot_open,
    a_search_finds_the_spellings_of_each_language,
    an_article_carries_no_script_and_no_foreign_image,
    pages_have_the_name_and_the_chat_and_the_widget_begins_with_five_articles,
);

async fn put(site: &Site, id: &str, mut article: Value) {
    for (key, value) in [("title", id), ("text", "Text"), ("purpose", "public")] {
        article.as_object_mut().unwrap().entry(key).or_insert(value.into());
    }
    site.api.send(&format!("PUT /v1/articles/{id}"), article).await.ok();
}

async fn only_published_articles_are_readable(site: Site) {
    let get = async |path: &str| site.anybody.ask(&format!("GET /help{path}")).await;
    site.sql("INSERT INTO article (id, name, language, purpose, title, text, questions, is_source, is_stale, version, updated_at) \
        VALUES ('old/en', 'old', 'en', 'public', 'Secret of 0.3.0', 'Parcels', '', 1, 0, 1, 0)").await;
    put(&site, "bot/en", json!({ "title": "Secret for the bot", "text": "Parcels" })).await;
    put(&site, "staff/en", json!({ "title": "Secret of staff", "text": "Parcels", "purpose": "internal", "is_published": true })).await;
    get("/en").await.refused(404, "does not exist");
    get("?embedded=1&language=de-AT").await.refused(200, "noch keine Artikel");
    let returns = json!({ "title": "Returns", "text": "Send **parcels** back.", "category": "Orders", "is_published": true });
    put(&site, "returns/en", returns.clone()).await;
    put(
        &site,
        "returns/ar",
        json!({ "title": "الإرجاع", "text": "أعد الطرد", "is_published": true }),
    )
    .await;
    put(&site, "returns/de", json!({ "title": "Secret translation" })).await;
    site.channel(
        "chat",
        "",
        "color = '#0a7'\nhelp_centre = true\norigins = ['https://shop.example']",
    )
    .await;

    for (path, part) in [
        ("/en", "Orders</h2>"),
        ("/en/", "Orders</h2>"),
        ("/en/returns/", "<strong>parcels</strong>"),
        ("/en?q=parcel", "/help/en/returns"),
        ("/en?q=unicorn", "No article"),
        ("/en/returns", "<strong>parcels</strong>"),
        ("/en/returns", "--brand:#0a7"),
        ("/ar/returns", r#"lang="ar" dir="rtl""#),
        ("/en?embedded=1", "/help/en/returns?embedded=1"),
        ("/sitemap.xml", "/help/ar/returns</loc>"),
    ] {
        let page = get(path).await;
        page.refused(200, part);
        let html = page.text().replacen("<script src=\"/widget.js\"", "", 1);
        assert!(
            ["Secret", "/de", "<script", "/old", "/staff"].iter().all(|it| !html.contains(it)),
            "{path}"
        );
    }
    let policy = get("/en").await.headers["content-security-policy"].clone();
    assert!(policy.to_str().unwrap().ends_with("frame-ancestors 'self' https://shop.example"));
    let arabic =
        site.anybody.with("accept-language", "de-CH, ar-EG;q=0.8").send_head("GET /help", 0).await;
    arabic.refused(307, "location: /help/ar");
    for path in ["/en/old", "/en/bot", "/en/staff", "/de/returns", "/de", "/en/none", "/xx/returns"]
    {
        assert_eq!(get(path).await.status, 404, "{path}");
    }

    put(&site, "returns/en", json!({ "text": "Keep them." })).await;
    get("/ar/returns").await.refused(200, "Keep them.");
    for purpose in ["internal", "public"] {
        put(&site, "returns/de", json!({ "purpose": purpose })).await;
        assert_eq!([get("/en/returns").await.status, get("/ar/returns").await.status], [404; 2]);
    }
}

async fn a_search_confirms_no_word_of_a_text_that_its_reader_cannot_open(site: Site) {
    for (name, text) in [("a/en", "Parcels"), ("b/en", "Refunds")] {
        put(&site, name, json!({ "text": text, "is_published": true })).await;
    }
    let search_pages = async || {
        let mut pages = Vec::new();
        for query in ["Fusion", "Fusion&embedded=1", "parcels+refunds"] {
            pages.push(site.anybody.ask(&format!("GET /help/en?q={query}")).await.text());
        }
        pages
    };
    // The bot answers, offers or hands over by this score.
    let score = async || {
        let query = json!({ "query": "parcels merger", "purpose": "public" });
        site.api.send("POST /v1/article-searches", query).await.ok()["items"][0]["score"].take()
    };
    let before = (search_pages().await, score().await);
    assert!(before.1.is_number() && before.0[2].contains("/help/en/a"));
    for purpose in ["internal", "reply"] {
        let article = json!({ "text": "Parcels after the merger", "purpose": purpose });
        put(&site, &format!("{purpose}/en"), article).await;
    }
    assert_eq!(score().await, before.1);
    assert_eq!(search_pages().await, before.0, "the order tells which word staff use");
    put(&site, "a/de", json!({ "text": "Fusion" })).await;
    assert_eq!(search_pages().await, before.0);
    put(&site, "a/de", json!({ "text": "Fusion", "is_published": true })).await;
    assert!(search_pages().await[0].contains("/help/en/a"));
}

async fn a_search_finds_the_spellings_of_each_language(site: Site) {
    for (language, title, query) in [
        ("it", "Stato dell'ordine", "ordine"),
        ("fr", "Annulation", "l’annulation"),
        ("tr", "Kırık ürün", "KIRIK"),
        ("ar", "استرجاع فاتورة", "بالفاتوره"),
        ("he", "זמני המשלוח", "למשלוח"),
        ("vi", "Đổi hàng", "doi"),
        ("id", "Cek resi", "resinya"),
        ("th", "วิธีขอคืนเงิน", "คืนเงิน"),
    ] {
        let article = json!({ "title": title, "is_published": true });
        put(&site, &format!("in-{language}/{language}"), article).await;
        let query = String::from_iter(query.bytes().map(|byte| format!("%{byte:02X}")));
        let page = site.anybody.ask(&format!("GET /help/{language}?q={query}")).await;
        page.refused(200, &format!("/help/{language}/in-{language}"));
    }
}

async fn an_article_carries_no_script_and_no_foreign_image(site: Site) {
    let upload =
        async |bytes: &[u8]| site.api.send_bytes("POST /v1/article-images", bytes.into()).await;
    upload(b"<svg onload='alert(1)'/>").await.refused(400, "PNG");
    let path = upload(b"GIF89a").await.ok()["path"].as_str().unwrap().to_owned();
    assert_eq!(site.anybody.ask(&format!("GET {path}")).await.headers["content-type"], "image/gif");
    let text = format!(
        "<script>alert(1)</script>\n\n[a](javascript:alert(1)) ![b](https://other.example/b.png) <img src=x onerror=alert(1)> \
         ![c\"onload=\"alert(1)]({path}) ![d](/files/images/../../v1/me) [e](/help/en/other)"
    );
    let hostile = "\"><script>alert(1)</script>";
    put(
        &site,
        "a/en",
        json!({ "title": hostile, "category": hostile, "text": text, "is_published": true }),
    )
    .await;
    for page in ["en/a", "en", "en?q=%22%3E%3Cscript%3Ealert(1)", "en?q=%22+onfocus=%22alert(1)"] {
        let html = site.anybody.ask(&format!("GET /help/{page}")).await.text();
        assert!(
            ["<script", "javascript:", "\"onload", "value=\"\" onfocus"]
                .iter()
                .all(|it| !html.contains(it)),
            "{html}"
        );
        assert_eq!(html.matches("<img").count(), usize::from(page == "en/a"), "{html}");
        assert!(
            page != "en/a"
                || (html.contains(&format!("<img src=\"{path}\""))
                    && html.contains("href=\"/help/en/other\""))
        );
    }
}

async fn pages_have_the_name_and_the_chat_and_the_widget_begins_with_five_articles(site: Site) {
    for number in 1..=6 {
        let text = "## Heading\n\nSend **parcels** <back>.\n\nMore";
        put(&site, &format!("a{number}/en"), json!({ "text": text, "is_published": true })).await;
    }
    let get = async |path: &str| site.anybody.ask(&format!("GET /help/en{path}")).await;
    site.channel("chat", "", "").await;
    let plain = get("/a1").await.text();
    assert!(!plain.contains("<script") && !plain.contains("Chat with us"), "{plain}");

    site.channel("chat", "", "title = 'Tea & <Co>'\nhelp_centre = true").await;
    let page = get("/a1").await;
    page.refused(200, ">Tea &amp; &lt;Co&gt;</b>");
    let policy = page.headers["content-security-policy"].to_str().unwrap();
    let nonce = policy.split("script-src 'nonce-").nth(1).unwrap().split('\'').next().unwrap();
    page.refused(200, &format!(r#"data-channel="chat" nonce="{nonce}""#));
    assert!(!get("/a1").await.text().contains(nonce));

    let first = get("?embedded=1").await;
    first.refused(200, "<small>Send parcels &lt;back&gt;.</small>");
    first.refused(200, r#"?embedded=1&amp;all=1">All articles (6)"#);
    assert!(first.text().matches("<li>").count() == 5 && !first.text().contains("<script"));
    assert_eq!(get("?embedded=1&all=1").await.text().matches("<li>").count(), 6);
}
