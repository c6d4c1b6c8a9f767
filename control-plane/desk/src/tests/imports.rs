//! The files that people have, as contacts, leads and do-not-call lists.

use std::io::{Cursor, Write as _};

use desk_operations::campaigns::outcomes::Outcome;
use desk_platform::now;
use serde_json::{Value, json};

use super::contacts::import;
use super::site::{OTHER_PHONE, PHONE, Reply, Site};

on_both!(
    no_number_becomes_another,
    every_import_reads_each_way_of_saving_a_table,
    a_list_blocks_every_reading,
    lists_are_read_as_registries_and_programs_write_them,
    headings_of_other_languages_and_products_are_known,
    optional_values_are_converted_or_left_out,
    bad_rows_can_be_skipped,
    colleagues_may_share_a_switchboard,
    the_country_suggests_the_encoding,
    a_preview_shows_the_layout_and_follows_a_mapping,
    hidden_rows_need_a_choice,
    an_area_code_is_not_dropped,
    a_list_blocks_the_reading_of_its_own_country,
    a_mobile_or_an_address_is_one_person,
    a_row_with_only_numbers_of_others_is_skipped,
    rows_and_cells_have_limits,
    a_quoted_cell_may_have_lines_with_delimiters,
    a_list_without_headings_may_have_further_columns,
    the_lines_of_a_workbooks_cell_are_its_values,
);

const MOBILE: &str = "+4915112345678";

pub(super) fn zip(files: &[(&str, &str)]) -> Vec<u8> {
    let mut archive = zip::ZipWriter::new(Cursor::new(Vec::new()));
    for (name, text) in files {
        archive.start_file(*name, zip::write::SimpleFileOptions::default()).unwrap();
        archive.write_all(text.as_bytes()).unwrap();
    }
    archive.finish().unwrap().into_inner()
}

impl Site {
    async fn preview(&self, options: &str, file: impl Into<Vec<u8>>) -> Value {
        let line = format!("POST /v1/contact-import-previews?{options}");
        self.api.send_bytes(&line, file.into()).await.ok()
    }

    pub(super) async fn upload_list(&self, options: &str, file: impl Into<Vec<u8>>) -> Reply {
        self.api.send_bytes(&format!("PUT /v1/do-not-call-lists/own?{options}"), file.into()).await
    }

    pub(super) async fn profile(&self, query: &str) -> Value {
        self.search(query).await[0]["profile"].take()
    }
}

async fn every_import_reads_each_way_of_saving_a_table(site: Site) {
    type Encode = fn(&str) -> Vec<u8>;
    let utf8: Encode = |text| text.into();
    let with_bom: Encode = |text| format!("\u{feff}{text}").into();
    let latin1: Encode = |text| text.chars().map(|c| c as u8).collect();
    let utf16: Encode =
        |text| format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    let ways = [
        (",", "", utf8, "+49 30 2312591#", "2020-11-23"),
        (";", "Export vom März;;\r\n;;\r\n", latin1, "030/2312591#", "23.11.2020"),
        ("\t", "Export\r\n", utf16, "49302312591#", "11/23/2020"),
        ("|", "", with_bom, "302312591#.0", "23 Nov 2020"),
    ];
    site.campaign("a", "hours = '0-24'", &format!("phone\n{MOBILE}")).await;
    for (index, (separator, title, encode, phone, day)) in ways.into_iter().enumerate() {
        let send = async |line: &str, rows: String| {
            let rows = rows.replace(',', separator).replace('\n', "\r\n");
            let file = encode(&(title.to_owned() + &rows.replace('#', &index.to_string())));
            site.api.send_bytes(line, file).await.ok()
        };
        let number = format!("+49302312591{index}");
        let people = |name| format!("name,phone,consent\n{name},{phone},{day}\n");
        send("POST /v1/contact-imports?country=DE", people("Jürgen")).await;
        assert_eq!(site.profile(&number).await["name"], "Jürgen", "{separator}");
        send("PUT /v1/do-not-call-lists/own?country=DE", people("Jürgen")).await;
        let leads = send("POST /v1/campaigns/a/leads?country=DE", people("Jörg")).await;
        assert!(leads["added"] == 1 && leads["notes"].to_string().contains("list own"), "{leads}");
        assert_eq!(site.profile(&number).await["name"], "Jörg", "{separator}");

        send("POST /v1/user-imports", "email,name,roles\nu#@example.com,Bärbel #,agent\n".into())
            .await;
        let users = site.api.get("/v1/users").await.to_string();
        assert!(users.contains(&format!("Bärbel {index}")), "{users}");
        send(
            "POST /v1/article-imports",
            "name,language,title,body\na#,de,Rückgabe,Gebühr\n".into(),
        )
        .await;
        let article = site.api.get(&format!("/v1/articles/a{index}")).await.to_string();
        assert!(article.contains("Rückgabe") && article.contains("Gebühr"), "{article}");
    }
}

async fn no_number_becomes_another(site: Site) {
    for (options, file, read) in [
        ("country=DE", "phone\n4915112345678", MOBILE),
        ("country=DE", "phone\n3023125901.0", PHONE),
        ("without_plus=true", "phone\n33612345678", "+33612345678"),
        ("country=US", "phone_code\tphone_number\n44\t2079460142", "+442079460142"),
        ("", "phone_code,phone_number,country_code\n1,2025550123,USA", OTHER_PHONE),
        ("country=DE", "Phone,Country\n020 7946 0142,United Kingdom", "+442079460142"),
        ("country=DE", "Phone,Country\n984-512-3456,India", "+919845123456"),
        ("country=DE", "Vorwahl;Telefon\n030;23125901", PHONE),
        ("country=DE", "Vorwahl;Telefon\n030;030 23125901", PHONE),
        ("country=DE", "Vorwahl;Telefon\n030;3023125901", PHONE),
        ("country=DE", "Vorwahl;Handy\n030;0151 12345678", MOBILE),
        ("country=BR", "DDD;Celular\n11;961234567", "+5511961234567"),
        ("country=GB", "name,phone,DDI\nA,07911 123456,02079460142", "+447911123456"),
        ("country=DE", "Number,Name,Phone\n3041234567,A,0151 12345678", MOBILE),
        ("country=DE", "Number,Name\n0151 12345678,A", MOBILE),
        ("country=DE", "phone\n030 23125901 ext. 12", PHONE),
    ] {
        assert_eq!(
            site.preview(options, file).await["numbers"][0]["read"],
            json!([read]),
            "{file}"
        );
    }
    let ambiguous = import(&site, "country=DE", "phone\n33612345678").await;
    ambiguous.refused(400, "line 2: phone may be +4933612345678 or +33612345678");
    let result = import(&site, "country=US", "phone\n4792123456").await.ok();
    assert!(result["notes"][0].as_str().unwrap().contains("valid in two countries"));
}

async fn a_list_blocks_every_reading(site: Site) {
    let result = site.upload_list("country=DE", "phone\n4915112345678\n33612345678").await.ok();
    assert!(result["numbers"] == 3 && result["notes"][0].as_str().unwrap().starts_with("line 3"));
    site.campaign(
        "a",
        "hours = '0-24'",
        &[MOBILE, "+33612345678", "+4933612345678", PHONE].join("\n"),
    )
    .await;
    assert_eq!(site.ring("a", now(), Outcome::Answered).await, [PHONE]);
    for cell in ["03023125*", "030 23125900-99", "23125901"] {
        site.upload_list("country=DE", format!("phone\n{cell}")).await.refused(400, "line 2");
    }
}

async fn lists_are_read_as_registries_and_programs_write_them(site: Site) {
    let registry = "202,5550123\r\n202,5550124\r\n";
    let files: [Vec<u8>; 4] = [
        registry.into(),
        zip(&[("2026-12-1_202.txt", registry)]),
        "phone,added\n2025550123,2026-11-02 10:15:00\n2025550124,11/02/2026 9:15 PM".into(),
        "Record ID,Phone,Alt Phone\n12025550199,2025550123,(202) 555-0124".into(),
    ];
    for file in files {
        assert_eq!(site.upload_list("country=US", file).await.ok()["numbers"], 2);
        assert!(site.is_listed(OTHER_PHONE).await);
    }
    site.upload_list("", registry).await.ok();
    site.upload_list("country=DE&dry_run=true", registry).await.refused(400, "US registry");
    site.upload_list("dry_run=true", zip(&[("a", "1"), ("b", "2")])).await.refused(400, "2 files");
    let line = "POST /v1/do-not-call-list-previews";
    let preview = site.api.send_bytes(line, format!("{PHONE}\nTotal: 1").into()).await.ok();
    assert_eq!(json!([preview["rows"], preview["problems"][0]["line"]]), json!([1, 2]));
    assert_eq!(site.api.items("/v1/do-not-call-lists").await[0]["problem"], Value::Null);
}

async fn headings_of_other_languages_and_products_are_known(site: Site) {
    for headings in [
        "Vorname;Nachname;E-Mail;Telefonnummer;Handy",
        "Prénom;Nom;Courriel;Numéro de téléphone;Portable",
        "Nombre;Apellidos;Correo electrónico;Teléfono fijo;Móvil",
        "First Name;姓名;邮箱;联系电话;手机号码",
        "First Name;Last Name;Email;Phone Number;Mobile Phone Number",
        "FirstName;LastName;Email;HomePhone;OtherPhone",
        "Given Name;Family Name;E-mail 1 - Value;Phone 1 - Value;Phone 2 - Value",
        "first_name;last_name;email;phone_number;alt_phone",
    ] {
        let file = format!(
            "{headings};Phone 1 - Label;Fax\nJo;Roe;jo@example.com;030 23125901;0151 12345678;Work;030 23125999"
        );
        import(&site, "country=DE", file).await.ok();
        let Value::Object(mut contact) = site.search(MOBILE).await.remove(0) else { panic!() };
        let profile = contact["profile"].take();
        assert_eq!(
            json!([profile["name"], profile["emails"], profile["phones"]]),
            json!(["Jo Roe", ["jo@example.com"], [PHONE, MOBILE]]),
            "{headings}"
        );
        let id = contact["id"].as_str().unwrap();
        site.api.send(&format!("PUT /v1/contacts/{id}"), json!({ "profile": {} })).await.ok();
    }
}

async fn optional_values_are_converted_or_left_out(site: Site) {
    for (zone, stored) in [
        ("Eastern Time (US & Canada)", "America/New_York"),
        ("(GMT+01:00) Berlin", "Europe/Berlin"),
        ("america_slash_los_angeles", "America/Los_Angeles"),
    ] {
        import(&site, "", format!("phone,time_zone,locale\n{PHONE},{zone},German")).await.ok();
        let profile = site.profile(PHONE).await;
        assert_eq!(json!([profile["time_zone"], profile["language"]]), json!([stored, "de"]));
    }
    let file = format!(
        "phone,mobile,email,time zone,notes{}\n{OTHER_PHONE} x7,12,nobody,Moon,{}{}",
        ",more".repeat(60),
        "long ".repeat(300),
        ",1".repeat(60)
    );
    let notes = import(&site, "", file).await.ok()["notes"].to_string();
    for part in
        ["mobile is left", "email is left", "time zone is left", "notes is left", "first 50"]
    {
        assert!(notes.contains(part), "{part}: {notes}");
    }
    let fields = &site.profile(OTHER_PHONE).await["fields"];
    assert!(fields["phone extension"] == "7" && fields.as_object().unwrap().len() == 50);
}

async fn bad_rows_can_be_skipped(site: Site) {
    let file = "name,phone,email\nA,030 23125901,\nB,,\nMailbox,3311,\nC,n/a,c@example.com\n\
        \"D,0151 12345679,\nname,phone,email\n\nE,0151 12345678,\nTotal: 6,,";
    import(&site, "country=DE", file).await.refused(400, "skip_bad_rows");
    let result = import(&site, "country=DE&skip_bad_rows=true", file).await.ok();
    let problems = result["problems"].as_array().unwrap().iter();
    let lines = Vec::from_iter(problems.map(|it| it.as_str().unwrap().split(':').next()));
    assert_eq!(
        json!([result["created"], lines]),
        json!([3, ["line 3", "line 4", "line 6", "line 10"]])
    );
}

async fn colleagues_may_share_a_switchboard(site: Site) {
    let file = format!("name,phone,mobile\nAnn,{PHONE},{MOBILE}\nBob,{PHONE},+4915112345679");
    assert_eq!(import(&site, "", file.as_str()).await.ok()["created"], 2);
    assert_eq!(site.profile("Ann").await["fields"], json!({ "shared phone": PHONE }));
    site.campaign("a", "hours = '0-24'", &file).await;
    assert_eq!(site.ring("a", now(), Outcome::Answered).await, [MOBILE, "+4915112345679"]);

    for rows in [
        format!("Cy,{OTHER_PHONE},+12025550101,\n"),
        format!("Di,{OTHER_PHONE},+12025550102,\n"),
        format!("Ed,{PHONE},,ed@example.com\nFay,{PHONE},,fay@example.com"),
    ] {
        let result = import(&site, "", format!("name,phone,mobile,email\n{rows}")).await.ok();
        assert_eq!(result["updated"], 0, "{rows}");
    }
    assert_eq!(site.rows("contact").await.len(), 6);
}

async fn the_country_suggests_the_encoding(site: Site) {
    for (encoding, country, name) in [
        (encoding_rs::GBK, "CN", "王小明"),
        (encoding_rs::SHIFT_JIS, "JP", "山田太郎"),
        (encoding_rs::WINDOWS_1251, "RU", "Иван"),
        (encoding_rs::WINDOWS_1250, "PL", "Łukasz"),
        (encoding_rs::UTF_8, "CN", "李四"),
    ] {
        let file = encoding.encode(&format!("name,phone\n{name},{PHONE}")).0.into_owned();
        import(&site, &format!("country={country}"), file).await.ok();
        assert_eq!(site.profile(PHONE).await["name"], name);
    }
    let file = encoding_rs::GBK.encode(&format!("name,phone\n张三,{PHONE}")).0.into_owned();
    import(&site, "", file.clone()).await.refused(400, "set encoding");
    assert_eq!(site.preview("encoding=gbk", file).await["columns"][0]["examples"][0], "张三");
}

async fn a_preview_shows_the_layout_and_follows_a_mapping(site: Site) {
    let titled = format!("Customers, as of 2026-12-01\n\nname;phone\nJo;{PHONE}");
    assert_eq!(site.preview("", titled.as_str()).await["heading_row"], 3);
    assert_eq!(import(&site, "dry_run=true", titled).await.ok()["created"], 1);

    let file = "Export\nWer;Draht;ID\nJo;030 23125901;7\nAl;12;8";
    let unmapped = site.preview("country=DE", file).await;
    assert!(unmapped["problem"].is_string() && unmapped["heading_row"] == 2);
    let column =
        json!({ "position": 1, "heading": "Wer", "field": "custom", "examples": ["Jo", "Al"] });
    assert_eq!(unmapped["columns"][0], column);
    let options = "country=DE&columns=1=name,draht=phone,ID=ignore";
    let line = format!("POST /v1/lead-import-previews?{options}");
    let mapped = site.api.send_bytes(&line, file.into()).await.ok();
    let number =
        json!({ "line": 3, "written": ["030 23125901"], "read": [PHONE], "other_readings": [] });
    assert_eq!(
        json!([
            mapped["encoding"],
            mapped["rows"],
            mapped["numbers"][0],
            mapped["problems"][0]["line"]
        ]),
        json!(["UTF-8", 1, number, 4])
    );
    assert!(site.rows("contact").await.is_empty());

    import(&site, "columns=Fon=phone", file).await.refused(400, "which the file lacks");
    import(&site, "columns=2=fon", file).await.refused(400, "do_not_call");
    import(&site, "columns=1=name,2=phone", format!("Jo,{PHONE}")).await.ok();
    assert_eq!(site.profile(PHONE).await["name"], "Jo");
}

/// `rows` is the XML of its only sheet.
pub(super) fn workbook(rows: &str) -> Vec<u8> {
    let kind = "http://schemas.openxmlformats.org/officeDocument/2006/relationships";
    let link = |name: &str, target: &str| {
        format!(
            r#"<Relationships><Relationship Id="r1" Type="{kind}/{name}" Target="{target}"/></Relationships>"#
        )
    };
    zip(&[
        ("_rels/.rels", &link("officeDocument", "xl/workbook.xml")),
        ("xl/_rels/workbook.xml.rels", &link("worksheet", "worksheets/sheet1.xml")),
        (
            "xl/workbook.xml",
            &format!(
                r#"<workbook xmlns:r="{kind}"><sheets><sheet name="A" sheetId="1" r:id="r1"/></sheets></workbook>"#
            ),
        ),
        (
            "xl/worksheets/sheet1.xml",
            &format!("<worksheet><sheetData>{rows}</sheetData></worksheet>"),
        ),
    ])
}

async fn hidden_rows_need_a_choice(site: Site) {
    let row = |number: u32, hidden: u8, text: &str| {
        format!(
            r#"<row r="{number}" hidden="{hidden}"><c r="A{number}" t="inlineStr"><is><t>{text}</t></is></c></row>"#
        )
    };
    let rows = [row(1, 0, "phone"), row(2, 1, PHONE), row(3, 0, MOBILE)].concat();
    let workbook = workbook(&rows);
    import(&site, "", workbook.clone()).await.refused(400, r#""skip_hidden""#);
    for (skips, rows) in [(true, 1), (false, 2)] {
        assert_eq!(
            site.preview(&format!("skip_hidden={skips}"), workbook.clone()).await["rows"],
            rows
        );
    }
}

async fn an_area_code_is_not_dropped(site: Site) {
    for (row, cause) in [
        ("030,23125901-12", "may be +49302312590112 or +492312590112"),
        ("0176,02345678", "may be +4917602345678 or +492345678"),
    ] {
        import(&site, "country=DE", format!("Vorwahl,Telefon\n{row}")).await.refused(400, cause);
    }
}

async fn a_list_blocks_the_reading_of_its_own_country(site: Site) {
    site.upload_list("country=US", "phone,country\n6465550147,Germany").await.ok();
    assert!(site.is_listed("+16465550147").await && site.is_listed("+496465550147").await);
}

async fn a_mobile_or_an_address_is_one_person(site: Site) {
    for (shared, email, old, new) in [
        (MOBILE, "anna@example.com", "+493023125911", "+493023125912"),
        ("+4915112345679", "", "+493023125913", "+493023125914"),
        (PHONE, "a@example.com", "+493023125915", "+493023125916"),
    ] {
        let headings = "name,phone,mobile,email,DNC";
        let first = format!("Anna Schmidt,{old},{shared},{email},yes");
        let second = format!("Anna Müller,{new},{shared},{email},");
        let both = import(&site, "", format!("{headings}\n{first}\n{second}")).await;
        both.refused(400, "same contact as line 2");
        import(&site, "", format!("{headings}\n{first}")).await.ok();
        assert_eq!(import(&site, "", format!("{headings}\n{second}")).await.ok()["updated"], 1);
        site.campaign("a", "hours = '0-24'", new).await;
        assert!(site.dial("a", now()).await.unwrap().is_empty());
    }
}

async fn a_row_with_only_numbers_of_others_is_skipped(site: Site) {
    let file = format!("name,phone,mobile\nX,{PHONE},{MOBILE}\nY,{OTHER_PHONE},+12025550101");
    import(&site, "", file).await.ok();
    let carl = import(&site, "", format!("name,phone,alt phone\nCarl,{PHONE},{OTHER_PHONE}")).await;
    carl.refused(400, "line 2: each of its numbers belongs to another contact");
    assert_eq!(site.profile(OTHER_PHONE).await["name"], "Y");
}

async fn rows_and_cells_have_limits(site: Site) {
    let file = zip(&[("a.csv", &format!("email\n{}", "a@b.cc\n".repeat(1_000_001)))]);
    import(&site, "", file).await.refused(400, "more than 1,000,000 rows");
    let numbers = String::from_iter((0..2_000).map(|it| format!("+49302312{it:04};")));
    import(&site, "", format!("name,phone\nA,{numbers}")).await.refused(400, "too many numbers");
    let tags = String::from_iter((0..50_000).map(|it| format!("t{it};")));
    import(&site, "", format!("phone,tags\n{PHONE},{tags}")).await.ok();
    assert_eq!(site.profile(PHONE).await["tags"].as_array().unwrap().len(), 20);
}

async fn a_quoted_cell_may_have_lines_with_delimiters(site: Site) {
    for (file, address) in [
        (
            "name,address,phone\r\nAnn,\"Mill Road 4\r\nFloor 2, left, Berlin\",#\r\nBob,,@",
            "Mill Road 4\nFloor 2, left, Berlin",
        ),
        (
            "name;phone;address;note\nAnn;#;\"c/o \"\"Mill\"\"\n\na; b; c; d\"\nBob;@",
            "c/o \"Mill\"\n\na; b; c; d",
        ),
    ] {
        let file = file.replace('#', PHONE).replace('@', MOBILE);
        let result = import(&site, "", file).await.ok();
        assert!(!result["notes"].to_string().contains("look like rows"), "{result}");
        assert_eq!(site.profile(PHONE).await["fields"]["address"], address);
        assert_eq!(site.profile(MOBILE).await["name"], "Bob");
    }
    let wrapped = format!("phone,note\n{PHONE},\"Paid with 4111 1111\n1111 1111\"");
    import(&site, "", wrapped).await.ok();
    assert!(!site.profile(PHONE).await["fields"]["note"].to_string().contains("4111 1111"));
    let doubtful = format!("name,phone,note\nAnn,{PHONE},\"tall\nCy,{OTHER_PHONE},6 ft 2\"");
    let notes = import(&site, "", doubtful.as_str()).await.ok()["notes"].to_string();
    assert!(notes.contains("line 2: a quoted cell has lines that look like rows"), "{notes}");
    site.upload_list("", doubtful).await.refused(400, "note seems to have a number");
}

async fn a_list_without_headings_may_have_further_columns(site: Site) {
    for file in [
        "030 23125901,2026-11-02\n0151 12345678,2026-11-03 10:15",
        "02.11.2026;030 23125901;Beschwerde\n03.11.2026;0151 12345678;",
        "030 23125901\t20261102\n0151 12345678\t20261103",
        "030 23125901\n0151 12345678,23 Nov 2026 10:15 +0100",
        "030 23125901,mobile\n0151 12345678,email",
        "1,+493023125901,Ann\n2,+4915112345678,Bob",
        "Ann,030 23125901,0151 12345678",
    ] {
        assert_eq!(site.upload_list("country=DE", file).await.ok()["numbers"], 2, "{file}");
        assert!(site.is_listed(PHONE).await && site.is_listed(MOBILE).await, "{file}");
    }
    for split in ["030,23125901,2026-11-02", "+44,2079460142,web", "4,93023E+11"] {
        assert_eq!(site.upload_list("country=DE", split).await.status, 400, "{split}");
    }
}

/// Bars separate the cells of a row.
pub(super) fn workbook_of(rows: &[&str]) -> Vec<u8> {
    let cell = |text| format!("<c t='inlineStr'><is><t>{text}</t></is></c>");
    let row = |row: &&str| {
        format!("<row>{}</row>", String::from_iter(row.split('|').map(|it| cell(it.to_owned()))))
    };
    workbook(&String::from_iter(rows.iter().map(row)))
}

async fn the_lines_of_a_workbooks_cell_are_its_values(site: Site) {
    let rows = [
        "Full\nname|Own\nline|email",
        "Ann\nRoe|030 23125901\n0151 12345678|a@example.com\nb@example.com",
    ];
    import(&site, "country=DE&columns=Own%20line=phone", workbook_of(&rows)).await.ok();
    let profile = site.profile(PHONE).await;
    assert_eq!(
        json!([profile["name"], profile["phones"], profile["emails"]]),
        json!(["Ann Roe", [PHONE, MOBILE], ["a@example.com", "b@example.com"]])
    );
}
