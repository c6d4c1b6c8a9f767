//! Files of articles.

use serde_json::{Value, json};

use super::imports::workbook_of;
use super::site::{Reply, Site};

on_both!(
    paragraphs_with_commas_and_quotes_stay_one_article,
    translations_follow_their_source,
    html_becomes_markdown_and_titles_become_names,
    columns_set_the_category_and_publish,
    only_a_public_article_with_a_clear_status_is_published,
    a_workbook_keeps_its_paragraphs_and_row_numbers,
    a_bad_row_is_named_and_nothing_is_imported,
    a_number_does_not_replace_or_translate_another_article,
    replacing_a_public_article_is_noted,
    a_description_is_the_text_only_if_there_is_no_other,
    a_url_is_that_of_the_page_and_stays_if_none_is_given,
);

async fn import(site: &Site, options: &str, file: &str) -> Reply {
    site.api.send_bytes(&format!("POST /v1/article-imports?{options}"), file.into()).await
}

/// Returns a field of each language.
async fn read(site: &Site, name: &str, field: &str) -> Value {
    site.api
        .items(&format!("/v1/articles/{name}"))
        .await
        .iter()
        .map(|it| it[field].clone())
        .collect()
}

async fn paragraphs_with_commas_and_quotes_stay_one_article(site: Site) {
    let text =
        "We are open:\nMonday, Tuesday, Friday, and \"late\" on Saturday.\n\nCall +49 30 23125901.";
    let quoted = text.replace('"', "\"\"").replace('\n', "\r\n");
    let file =
        format!("Title,Body,Questions\r\nOpening hours,\"{quoted}\",\"When?\nOpen, today?\"\r\n");
    assert_eq!(import(&site, "dry_run=true", &file).await.ok()["created"], 1);
    assert!(site.rows("article").await.is_empty());
    import(&site, "", &file).await.ok();
    for (field, value) in [
        ("text", text),
        ("questions", "When?\nOpen, today?"),
        ("purpose", "internal"),
        ("language", "en"),
    ] {
        assert_eq!(read(&site, "opening-hours", field).await, json!([value]));
    }
    let found = site.api.send("POST /v1/article-searches", json!({ "query": "Saturday" })).await;
    assert_eq!(found.ok()["items"][0]["article"]["name"], "opening-hours");
    for open in ["A,\"One\nMonday, Friday\n", "A,\"One\nB,\"Two\n"] {
        let file = format!("title,text\n{open}");
        import(&site, "skip_bad_rows=true", &file).await.refused(400, "line 2: it has a quote");
    }
}

async fn translations_follow_their_source(site: Site) {
    let head = "name,language,title,text,purpose,questions\n";
    let first = "hours,English,Hours,9 to 5,public,When?\nhours,de,Zeiten,9 bis 17,\nhours,es,Horario,9 a 17,";
    import(&site, "", &format!("{head}{first}")).await.ok();
    let second = "hours,de,Zeiten,8 bis 17\nhours,es,Horario,9 a 17\nhours,en,Hours,8 to 5";
    assert_eq!(import(&site, "", &format!("{head}{second}")).await.ok()["updated"], 3);
    for (field, values) in [
        ("language", json!(["en", "de", "es"])),
        ("is_stale", json!([false, false, true])),
        ("purpose", json!(["public", "public", "public"])),
        ("questions", json!(["When?", "", ""])),
    ] {
        assert_eq!(read(&site, "hours", field).await, values);
    }
}

async fn html_becomes_markdown_and_titles_become_names(site: Site) {
    let html = "<h2>Returns &amp; refunds</h2><ul><li>Pack <b>it</b></li><li>Send it</li></ul>";
    let file = format!("Name,Content\nRückgabe?,{html}\n退货,if a < b\n退款,Soon");
    let result = import(&site, "", &file).await.ok();
    assert!(result["notes"].to_string().contains("line 2: HTML becomes Markdown"), "{result}");
    let text = "## Returns & refunds\n\n- Pack **it**\n- Send it";
    assert_eq!(read(&site, "ruckgabe", "text").await, json!([text]));
    assert_eq!(import(&site, "", &file).await.ok()["updated"], 3);
    assert!(site.rows("article").await.iter().any(|row| row["text"] == "if a < b"));
    import(&site, "", "name,title,body\nOur shops,Our shops,Two").await.ok();
    assert_eq!(read(&site, "our-shops", "text").await, json!(["Two"]));
}

async fn a_bad_row_is_named_and_nothing_is_imported(site: Site) {
    site.article("c/en", "C++", "Stored", "public").await;
    let head = "title,text,name,language,purpose\nOne,Text,one,en,internal\n";
    for (row, cause) in [
        ("Two", "it has no text"),
        (",Text", "it has no title"),
        ("Two,Text,two words", "name must be"),
        ("Two,Text,,Klingon", "language must be"),
        ("Two,Text,,,everybody", "purpose must be"),
        ("One,Again", "it is the article one in en, as line 2 is"),
        ("Eins,Text,one,de,public", "its purpose differs from line 2"),
        ("Eins,Text,One.,de", "the name One. is almost that of the article one"),
        ("C#,Text", "the article c has another title"),
        ("Two,Text,,,,and more", "column 6 has no heading"),
    ] {
        import(&site, "", &format!("{head}{row}")).await.refused(400, &format!("line 3: {cause}"));
    }
    import(&site, "", "title\nOne").await.refused(400, "a column title and a column text");
    assert_eq!(site.rows("article").await.len(), 1);
}

async fn a_number_does_not_replace_or_translate_another_article(site: Site) {
    site.article("1/en", "Opening hours", "9 to 5", "public").await;
    let head = "id,title,text,language,purpose\n";
    for (row, cause) in [
        ("1,Discounts,Up to 30 %", "line 2: the article 1 has another title"),
        ("1,Rabatte,Bis 30 %,de", "line 2: the article 1 is public"),
    ] {
        import(&site, "", &format!("{head}{row}")).await.refused(400, cause);
    }
    assert_eq!(read(&site, "1", "text").await, json!(["9 to 5"]));
    let own = format!("{head}1,Opening hours,8 to 5\n1,Zeiten,8 bis 17,de,public");
    import(&site, "", &own).await.ok();
    assert_eq!(read(&site, "1", "text").await, json!(["8 to 5", "8 bis 17"]));
}

async fn replacing_a_public_article_is_noted(site: Site) {
    site.article("hours/en", "Hours", "Text", "public").await;
    site.article("shifts/en", "Shifts", "Text", "internal").await;
    let retitled = "line 2: it replaces an article with another title";
    let public = "line 2: the article stays public, so the bot may send this text to customers";
    for (row, notes) in [
        ("hours,en,Breaks,Other", vec![retitled, public]),
        ("hours,de,Pausen,Anders", vec![public]),
        ("hours,en,Hours,Other,public", vec![]),
        ("hours,en,Hours,Text", vec![]),
        ("shifts,en,Breaks,Other", vec![retitled]),
    ] {
        let file = format!("name,language,title,text,purpose\n{row}");
        assert_eq!(import(&site, "dry_run=true", &file).await.ok()["notes"], json!(notes), "{row}");
    }
}

async fn a_description_is_the_text_only_if_there_is_no_other(site: Site) {
    for (options, head, text) in [
        ("", "title,description,body", "Third"),
        ("", "title,body,description", "Second"),
        ("", "title,description,author", "Second"),
        ("columns=2=text", "title,description,body", "Second"),
        ("columns=3=ignore", "title,description,body", "Second"),
    ] {
        import(&site, options, &format!("{head}\nOne,Second,Third")).await.ok();
        assert_eq!(read(&site, "one", "text").await, json!([text]), "{options} {head}");
    }
}

async fn a_url_is_that_of_the_page_and_stays_if_none_is_given(site: Site) {
    let page = "https://example.com/help/1";
    let file = format!("title,body,url,html_url\nOne,Text,https://example.com/api/1.json,{page}");
    import(&site, "", &file).await.ok();
    let result = import(&site, "", "title,text,link\nOne,Other,/help/1").await.ok();
    assert!(result["notes"].to_string().contains("line 2: a url that is not like"), "{result}");
    site.article("one/en", "One", "Third", "public").await;
    assert_eq!(read(&site, "one", "url").await, json!([page]));
}

async fn columns_set_the_category_and_publish(site: Site) {
    for (index, (head, yes, no)) in [
        ("section,Category Name,draft", "FAQ,Orders,false", "FAQ,Orders,TRUE"),
        ("parent_id,collection,state", "7,Orders,published", "7,Orders,draft"),
        ("分类,是否发布", "Orders,是", "Orders,否"),
        ("Folder,published,status", "Orders,1,Live", "Orders,1,Archived"),
    ]
    .into_iter()
    .enumerate()
    {
        for (cells, status) in [(yes, 200), (no, 404)] {
            import(
                &site,
                "",
                &format!("name,title,body,purpose,{head}\na{index},A,Text,public,{cells}"),
            )
            .await
            .ok();
            assert_eq!(
                site.anybody.ask(&format!("GET /help/en/a{index}")).await.status,
                status,
                "{head}"
            );
            assert_eq!(read(&site, &format!("a{index}"), "category").await, json!(["Orders"]));
        }
    }
    let head = "name,language,title,text,category,published\n";
    import(&site, "", &format!("{head}a0,de,A,Eins,,")).await.ok();
    import(&site, "", &format!("{head}a0,en,A,Other,,yes\na0,de,A,Eins,Bestellungen,yes"))
        .await
        .ok();
    for (field, values) in [
        ("category", json!(["Orders", "Bestellungen"])),
        ("is_published", json!([true, true])),
        ("is_stale", json!([false, true])),
    ] {
        assert_eq!(read(&site, "a0", field).await, values);
    }
}

async fn only_a_public_article_with_a_clear_status_is_published(site: Site) {
    for (row, note) in [
        ("Staff,Text,,published", "its purpose is not public"),
        ("Staff,Text,internal,published", "its purpose is not public"),
        ("Staff,Text,public,1", "whether it is published is not read"),
    ] {
        let result = import(&site, "", &format!("title,text,purpose,status\n{row}")).await.ok();
        assert!(result["notes"].to_string().contains(note), "{result}");
        assert_eq!(read(&site, "staff", "is_published").await, json!([false]));
    }
}

async fn a_workbook_keeps_its_paragraphs_and_row_numbers(site: Site) {
    let text = "## Steps\n\n1. Pack \"it\"\n2. Send it\n\n\tcode";
    let file =
        workbook_of(&["title|text|questions", &format!("Returns|{text}|How?\nWhere?"), "Empty"]);
    let result =
        site.api.send_bytes("POST /v1/article-imports?skip_bad_rows=true", file).await.ok();
    assert_eq!(result["problems"], json!(["line 3: it has no text"]));
    assert_eq!(read(&site, "returns", "text").await, json!([text]));
    assert_eq!(read(&site, "returns", "questions").await, json!(["How?\nWhere?"]));
}
