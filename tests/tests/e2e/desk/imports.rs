//! The import dialog, with files that need the user's decisions.

use anyhow::Result;
use chaos::lab::desk::Desk;
use chaos::peers::browser::{Browser, BrowserOptions, Engine, Page};
use serde_json::{Value, json};
use tempfile::TempDir;
use tests::console::{go, shows};
use tests::desk::{Api, init_alone};

use super::page::{cancel_file_picker, choose_file, click, fill, import, open};
use crate::console::pages::inspect;
use crate::run;

/// The sheets Totals and Customers. Of the two customers, the first is in a hidden row.
pub(crate) const WORKBOOK: &[u8] = include_bytes!("filtered.xlsx");
/// 王小明 in GBK.
const GBK_FILE: &[u8] = b"name,phone\n\xcd\xf5\xd0\xa1\xc3\xf7,+8613800138000\n";
const WITH_TOTAL: &str = "Wer,phone\nCustomer 1,030 23125901\nSumme,2\n";
const IS_BLOCKED: &str = "document.querySelector('[aria-busy=false]') && document.querySelector('dialog [type=submit]').disabled";

struct Office {
    page: Page,
    api: Api,
    _browser: Browser,
    _desk: Desk,
    _dir: TempDir,
}

impl Office {
    async fn start() -> Result<Self> {
        let dir = tempfile::tempdir()?;
        let mut desk = init_alone(dir.path(), "127.0.0.1:8445", " --country DE").await?;
        desk.serve().await?;
        let api = Api::new(&desk).await?;
        let browser = BrowserOptions::new(Engine::Chromium).start(dir.path()).await?;
        let page = open(&browser, &desk.link().await?).await?;
        Ok(Self { page, api, _browser: browser, _desk: desk, _dir: dir })
    }

    async fn begin(&self, path: &str, button: &str, file: impl AsRef<[u8]>) -> Result<()> {
        go(&self.page, path).await?;
        click(&self.page, button).await?;
        choose_file(&self.page, file).await
    }

    async fn choose(&self, option: &str, value: &str) -> Result<()> {
        fill(&self.page, &format!("dialog [name={option}]"), value).await
    }

    async fn skip_bad_rows(&self) -> Result<()> {
        self.page.wait_for(IS_BLOCKED).await?;
        self.page.run("document.querySelector('[name=skip_bad_rows]').click()").await
    }

    async fn finish(&self, result: &str) -> Result<()> {
        import(&self.page, result).await?;
        click(&self.page, "Done").await
    }

    async fn find_name(&self, number: &str) -> Result<Value> {
        let found = self.api.send("POST /v1/contact-searches", &json!({ "query": number })).await?;
        Ok(found["items"][0]["profile"]["name"].clone())
    }
}

#[test]
fn contacts_are_imported_after_the_user_has_corrected_how_their_files_are_read() {
    run(async {
        let office = Office::start().await?;
        map_columns_and_skip_a_row(&office).await?;
        choose_the_headings_and_the_country(&office).await?;
        choose_a_sheet_and_skip_its_hidden_row(&office).await?;

        office.begin("/contacts", "Import", GBK_FILE).await?;
        shows(&office.page, "Choose the encoding of its language").await?;
        office.choose("encoding", "GBK").await?;
        shows(&office.page, "王小明").await?;
        office.finish("1 contact was created").await?;
        assert_eq!(office.find_name("+8613800138000").await?, "王小明");
        Ok(())
    });
}

async fn map_columns_and_skip_a_row(office: &Office) -> Result<()> {
    let page = &office.page;
    let file = "Kundenliste\n\nKunde;Draht;Notiz\nCustomer 1;030 23125901;<x-stranger>\n\
        Customer 2;33612345678;\nSumme;2;\n";
    office.begin("/contacts", "Import", file).await?;
    shows(page, "choose the column that has: Phone / E-mail.*Detected: UTF-8.*Detected: Line 3")
        .await?;
    page.wait_for(IS_BLOCKED).await?;
    office.choose("column-1", "name").await?;
    office.choose("column-2", "phone").await?;
    shows(page, r"1 of 3.*030 23125901\s+\+493023125901.*Unclear: \+4933612345678 / \+33612345678")
        .await?;
    inspect(page, "desk-import-preview").await?;
    office.choose("without_plus", "true").await?;
    shows(page, r"2 of 3.*Rows that cannot be imported.*6\s+Draht").await?;
    office.skip_bad_rows().await?;
    page.run("document.querySelector('dialog [type=submit]').scrollIntoView()").await?;
    inspect(page, "desk-import-problems").await?;
    import(page, r"2 contacts were created.*left out: 1.*6\s+Draht.*line 3 names the columns")
        .await?;
    inspect(page, "desk-import-result").await?;
    assert_eq!(office.find_name("+33612345678").await?, "Customer 2");
    click(page, "Done").await
}

/// The values 0 and `false` must reach desk.
async fn choose_the_headings_and_the_country(office: &Office) -> Result<()> {
    office.begin("/contacts", "Import", "Customer 3,612345679\n").await?;
    shows(&office.page, "Detected: No headings").await?;
    for (option, value) in [
        ("heading_row", "0"),
        ("column-2", "phone"),
        ("column-1", "name"),
        ("country", "FR"),
        ("without_plus", "false"),
    ] {
        office.choose(option, value).await?;
        office.page.wait_for("document.querySelector('[aria-busy=false]')").await?;
    }
    let has_both = "(it) => /heading_row=0/.test(it.name) && /without_plus=false/.test(it.name)";
    office
        .page
        .wait_for(&format!("performance.getEntriesByType('resource').some({has_both})"))
        .await?;
    office.finish("1 contact was created").await?;
    assert_eq!(office.find_name("+33612345679").await?, "Customer 3");
    Ok(())
}

async fn choose_a_sheet_and_skip_its_hidden_row(office: &Office) -> Result<()> {
    office.begin("/contacts", "Import", WORKBOOK).await?;
    shows(&office.page, "has several sheets").await?;
    office.choose("sheet", "Customers").await?;
    shows(&office.page, "has hidden rows or columns").await?;
    inspect(&office.page, "desk-import-hidden").await?;
    office.choose("skip_hidden", "false").await?;
    shows(&office.page, "2 of 2").await?;
    office.choose("skip_hidden", "true").await?;
    shows(&office.page, "1 of 1").await?;
    office.finish("1 contact was created").await?;
    assert_eq!(office.find_name("+493023125911").await?, Value::Null);
    assert_eq!(office.find_name("+493023125912").await?, "Visible customer");
    Ok(())
}

#[test]
fn skipping_rows_is_agreed_to_only_under_the_current_preview() {
    run(async {
        let office = Office::start().await?;
        let page = &office.page;
        office.begin("/contacts", "Import", WITH_TOTAL).await?;
        office.skip_bad_rows().await?;
        let delay =
            "(...all) => new Promise((go) => (window.resume = go)).then(() => send(...all))";
        page.run(&format!("[window.send = fetch, window.fetch = {delay}]")).await?;
        office.choose("column-1", "name").await?;
        page.wait_for("document.querySelector('dialog [aria-busy=true]') && window.resume").await?;
        let consent = "document.querySelector('[name=skip_bad_rows]')";
        page.run(&format!("[{consent}.click(), window.fetch = send, resume()]")).await?;
        page.wait_for("document.querySelector('dialog [aria-busy=false]')").await?;
        page.wait_for(&format!("!{consent}.checked")).await
    });
}

#[test]
fn cancelling_the_file_picker_keeps_the_file_and_its_columns() {
    run(async {
        let office = Office::start().await?;
        let page = &office.page;
        office.begin("/contacts", "Import", WITH_TOTAL).await?;
        office.choose("column-1", "name").await?;
        cancel_file_picker(page).await?;
        office.skip_bad_rows().await?;
        office.finish("1 contact was created").await?;
        assert_eq!(office.find_name("+493023125901").await?, "Customer 1");
        Ok(())
    });
}

#[test]
fn lists_users_and_articles_are_imported_in_the_same_dialog() {
    run(async {
        let office = Office::start().await?;
        let page = &office.page;
        office.begin("/campaigns", "Upload a list", "phone\n33612345678\n2.02555E+9\n").await?;
        office.choose("name", "national").await?;
        shows(page, r"\+4933612345678, \+33612345678.*lost digits.*may then call").await?;
        office.skip_bad_rows().await?;
        inspect(page, "desk-import-list").await?;
        office.finish("Numbers on the list national: 2.*left out: 1").await?;

        let users = "Name,E-Mail,Role,Skills\nAgent 1,one@example.com,,billing:80\n\
            Customer 1,two@example.com,End-user,\n";
        office.begin("/settings", "Import", users).await?;
        shows(page, r"1 of 2.*3\s+the role End-user must be").await?;
        office.skip_bad_rows().await?;
        inspect(page, "desk-import-users").await?;
        office.finish("1 user was created.*login link").await?;
        shows(page, r"Agent 1\s+one@example.com\s+Agent\s+billing 80").await?;
        inspect(page, "desk-users-imported").await?;

        let articles = "Topic,Body\nOpening hours,\"From nine to five.\nNot on Sundays.\"\n";
        office.begin("/knowledge", "Import", articles).await?;
        shows(page, "choose the column that has: Title").await?;
        office.choose("column-1", "title").await?;
        office.finish("1 article was created").await?;
        shows(page, "Opening hours").await?;
        inspect(page, "desk-articles-imported").await?;
        click(page, "Opening hours").await?;
        shows(page, r"From nine to five.\nNot on Sundays").await
    });
}
