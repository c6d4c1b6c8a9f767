//! The formatting of articles: imported from HTML, shown as a page, and sent as plain text.

use desk_platform::markdown::{article_to_html, to_text};
use serde_json::json;

use super::site::{Reply, Site};

async fn import(site: &Site, url: &str, body: &str) -> Reply {
    let file = format!("title,html_url,body\nA,{url},\"{}\"", body.replace('"', "\"\""));
    site.api.send_bytes("POST /v1/article-imports", file.into()).await
}

/// Returns the stored text.
async fn convert(site: &Site, url: &str, body: &str) -> String {
    import(site, url, body).await.ok();
    site.api.items("/v1/articles/a").await[0]["text"].as_str().unwrap().to_owned()
}

async fn check_conversions(site: &Site, url: &str, pairs: &[(&str, &str)]) {
    let mut wrong = Vec::new();
    for (body, wanted) in pairs {
        let found = convert(site, url, body).await;
        wrong.extend((found != *wanted).then(|| format!("{body:?} became {found:?}")));
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[tokio::test]
async fn html_keeps_its_structure() {
    let pairs = [
        (
            "<H3>1. <b>Pack</b></H3>\n\n    <P>One\n  two<BR>three<p>Four&nbsp;&euro;</p><hr>",
            "### 1. Pack\n\nOne two\nthree\n\nFour €\n\n---",
        ),
        (
            "<ol start=9><li><p>Open</p><ul><li>a<li>b</ul><li>Close<p>Then</p></ol>",
            "9. Open\n   - a\n   - b\n10. Close\n\n    Then",
        ),
        (
            "<ul><li>a</li><ol><li>b</li></ol></ul><ol><li>c</ol><ol><li>d</ol>",
            "- a\n  1. b\n\n1. c\n\n1) d",
        ),
        (
            "<p>Run <code>a_b `c`</code>:</p><pre><code>if a &lt; b:\n\n    # c\n</code></pre>",
            "Run `` a_b `c` ``:\n\n```\nif a < b:\n\n    # c\n```",
        ),
        (
            "<blockquote><p>a</p><p>b</p></blockquote><script>x()</script><style>p{}</style>",
            "> a\n>\n> b",
        ),
        (
            "<p><b>注意：</b>请<em> now </em><b>a</b><b>b</b> <del>20</del> 10<sup>2</sup></p>",
            "**注意：** 请 *now* **ab** ~~20~~ 10^2",
        ),
        ("<div><b><p>a</p></b><o:p>b</o:p><!-- c --></div>", "a\n\nb"),
        (
            "<table><caption>Fees</caption><tr><td><b>To</b><td><b>Kind</b><td><b>Fee</b><tr><td rowspan=2>EU<td>a|b<td><p>7</p><p>8</p><tr><td colspan=2>Free</table>",
            "Fees\n\n| To | Kind | Fee |\n| --- | --- | --- |\n| EU | a\\|b | 7<br>8 |\n| EU | Free | Free |",
        ),
        (
            "<table><tbody><tr><td>Weight</td><td>2 kg</td></tr></tbody></table>",
            "|  |  |\n| --- | --- |\n| Weight | 2 kg |",
        ),
        ("<table><tr><td><h2>Note</h2><p>Text</p></td></tr></table>", "## Note\n\nText"),
    ];
    check_conversions(&Site::start(false).await, "", &pairs).await;
}

#[tokio::test]
async fn links_and_images_keep_only_safe_addresses() {
    let site = Site::start(false).await;
    let pairs = [
        (
            "<p>Go!<a href='https://a.example/b (c)?d=1&amp;e'>[x] </a>y</p>",
            "Go\\![\\[x\\]](https://a.example/b%20%28c%29?d=1&e) y",
        ),
        (
            "<p><a href='/hc/2'><img src='//cdn.example/a.png'></a></p>",
            "[![a.png](https://cdn.example/a.png)](https://old.example/hc/2)",
        ),
        (
            "<p><img alt='Label' src='/files/images/1'> <a href='#top'>Top</a></p>",
            "![Label](/files/images/1) Top",
        ),
        (
            "<p><a href='mailto:a@b.example'>Write</a> or <a href='tel:+4930123'>call</a></p>",
            "[Write](mailto:a@b.example) or call (+4930123)",
        ),
        ("<p><a href='https://a.example/'>https://a.example/</a></p>", "<https://a.example/>"),
        (
            "<div><iframe src='https://v.example/1'></iframe></div>",
            "[https://v.example/1](https://v.example/1)",
        ),
        (
            "<p><a href=' JaVa&#9;script:x()'>a</a> <a href='vbscript:x'>b</a> <img alt=c src='data:image/png;base64,AA' onerror=x()></p>",
            "a b c",
        ),
    ];
    check_conversions(&site, "https://old.example/hc/1", &pairs).await;
    let body = "<p><a href='/hc/2'>a</a><a href='javascript&amp;#58;x'>b</a><img src='https://a.example/c'></p>";
    let notes = import(&site, "", body).await.ok()["notes"].to_string();
    for note in ["a relative address", "is left out", "shown as a link"] {
        assert!(notes.contains(note), "{notes}");
    }
    assert_eq!(convert(&site, "", body).await, "[a](/hc/2)b![c](https://a.example/c)");
}

#[tokio::test]
async fn an_embedded_image_is_stored_once() {
    let site = Site::start(false).await;
    let gif = "data:image/gif;base64,R0lGODlh";
    let text = convert(&site, "", &format!("<p><img src='{gif}'></p>")).await;
    let path = text.strip_prefix("![](").unwrap().trim_end_matches(')');
    assert_eq!(site.anybody.ask(&format!("GET {path}")).await.bytes, b"GIF89a");
    assert_eq!(convert(&site, "", &format!("![a]({gif})")).await, format!("![a]({path})"));
    let lazy = "<p><img src='data:image/gif;base64,R0lGODdh' data-src='https://a.example/b'></p>";
    assert_eq!(convert(&site, "", lazy).await, "![b](https://a.example/b)");
    let large = format!("<p><img alt=a src='{gif}{}'></p>", "AAAA".repeat(600_000));
    assert!(import(&site, "", &large).await.ok()["notes"].to_string().contains("is left out"));
    assert_eq!(site.rows("article_image").await.len(), 1);
}

#[tokio::test]
async fn no_imported_script_or_attribute_reaches_a_page() {
    let site = Site::start(false).await;
    let harmless = ["p>", "/p>", "br />", "/a>", "a href=\"https://a.example/\">"];
    for body in [
        "<p onclick='x()'>a<script>x()</script><svg onload=x()></svg></p>",
        "a <script>x() <img src=x: onerror=x()>",
        "a <script src=https://a.example/>",
        "<p>&lt;script&gt;x()&lt;/script&gt; [a](javascript:x())</p>",
        "a<br>&lt;img src=x onerror=x()&gt; [a](javascript:x())",
        "<p><a href='https://a.example/' onmouseover=x() style=b>a</a></p>",
        "<p>a<iframe src='javascript:x()' srcdoc='<script>x()</script>'></iframe></p>",
        "<p><a href='data:text/html;base64,PHNjcmlwdD4='>a</a><object data=b></object></p>",
        "<p><img alt=a src='data:image/png;base64,PHN2ZyBvbmxvYWQ9eCgpPg=='></p>",
        "[a](JaVa&#x09;Script:x()) <javascript:x()> ![b](data:image/svg+xml,c) [d](//a.example)",
        "[a][b]\n\n[b]: vbscript:x",
    ] {
        for text in [body.to_owned(), convert(&site, "", body).await] {
            let html = article_to_html(&text);
            let mut tags = html.split('<').skip(1);
            assert!(tags.all(|tag| harmless.iter().any(|it| tag.starts_with(it))), "{html}");
        }
    }
}

#[tokio::test]
async fn markdown_with_a_few_tags_keeps_its_lines_and_code() {
    let code = "Use `<br>` or `&amp;`:\n\n```html\n<p>a</p>\n```\n\n    <b>b</b>\n\nDial <number>, see <https://a.example?a&copy=1>";
    let table = "| a | b |\n|---|---|\n| 1<br>2 | 3 |";
    let pairs: [(&str, &str); 6] = [
        (code, code),
        (&format!("{code}<br/>\nEnd"), &format!("{code}\nEnd")),
        (&format!("<b>Fees</b>\n\n{table}"), &format!("**Fees**\n\n{table}")),
        (
            "<p>Intro</p>\n## Steps\n1. *a*\n   - <a href='https://a.example/'>b</a>",
            "Intro\n\n## Steps\n1. *a*\n   - [b](https://a.example/)",
        ),
        ("<details><summary>More</summary>\n\n- a\n- b\n\n</details>", "More\n\n- a\n- b"),
        ("Use the <b> tag if a < b", "Use the <b> tag if a < b"),
    ];
    check_conversions(&Site::start(false).await, "", &pairs).await;
}

#[tokio::test]
async fn the_text_of_html_is_not_read_as_markdown() {
    let site = Site::start(false).await;
    for text in [
        "5. May",
        "- 5 °C",
        "# 1",
        "> 5",
        "*a* _b_ `c` a_b",
        "[a](b) ~~c~~",
        "<b> &amp; a\\.b",
        "*21*5#",
    ] {
        let escaped = desk_platform::markdown::escape(text);
        let markdown = convert(&site, "", &format!("<p>{escaped}</p>")).await;
        assert_eq!(article_to_html(&markdown), format!("<p>{escaped}</p>\n"));
        assert_eq!(to_text(&markdown), text);
    }
}

#[tokio::test]
async fn html_of_any_depth_and_size_is_converted_or_refused() {
    let site = Site::start(false).await;
    let deep = format!("{}Deep</div>", "<div><blockquote><b>".repeat(2_000));
    assert!(convert(&site, "", &deep).await.contains("Deep"));
    let merged = format!(
        "<table><tr>{}{}</table>",
        "<td colspan=99 rowspan=9999>a".repeat(99),
        "<tr>".repeat(9_999)
    );
    import(&site, "", &merged).await.refused(400, "text must have 1 to 20000 characters");
    import(&site, "", &"<p>a</p>".repeat(60_000)).await.refused(400, "its text is too long");
}

#[tokio::test]
async fn a_table_is_a_table_on_pages_and_lines_in_an_answer() {
    let site = Site::start(false).await;
    let text = "Fees:\n\n| # | **To** | Fee |\n|---|---|--:|\n| 1 | [EU](https://a.example/) | 7<br>8 |\n| 2 | a\\|b |\n\nSee https://a.example/a_b.";
    let article =
        json!({ "title": "Fees", "text": text, "purpose": "public", "is_published": true });
    site.api.send("PUT /v1/articles/fees/en", article).await.ok();
    let page = site.anybody.ask("GET /help/en/fees").await.text();
    let (_, agent) = site.user("ann", json!({ "roles": ["agent"] })).await;
    let preview = agent.send("POST /v1/article-previews", json!({ "text": text })).await.ok();
    for html in [page.as_str(), preview["html"].as_str().unwrap()] {
        for part in
            ["<th><strong>To", "<td class=\"right\">7<br />", "<td>a|b</td>", "a_b</a>.</p>"]
        {
            assert!(html.contains(part), "{part}: {html}");
        }
    }
    assert_eq!(
        to_text(text),
        "Fees:\n\n#: 1; To: EU (https://a.example/); Fee: 7 / 8\n#: 2; To: a|b\n\nSee https://a.example/a_b."
    );
    let without_headings = "|  |  |\n| --- | --- |\n| Weight | 2 kg |";
    assert!(!article_to_html(without_headings).contains("<th>"));
    assert_eq!(to_text(without_headings), "Weight; 2 kg");
    assert_eq!(to_text("Run:\n\n```sh\nls *.a\n```\n\n[a](javascript:b)"), "Run:\n\nls *.a\n\na");
    let unlinked = "3~5 or ~7~, `https://a.example` https://bank.example@b.example";
    assert!(["<a", "<del"].iter().all(|it| !article_to_html(unlinked).contains(it)));
    let plain = r"\\server\a C:\b\*.txt";
    assert_eq!(to_text(plain), plain);
}
