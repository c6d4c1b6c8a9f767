//! The company's servers, providers and browser tabs.

use anyhow::Result;
use chaos::peers::browser::{Browser, Page};
use chaos::peers::postgres::Postgres;
use chaos::process::Process;
use tests::cloud::Cloud;
use tests::console;
use tests::desk::mail::MailServer;

use super::customer::Customer;
use crate::console::pages::load_axe;
use crate::desk::page::{click, fill};
use crate::up::backups::start_bucket;
use crate::up::hosts::NAME;
use crate::up::{PASSWORD, set_password};

pub(super) struct Company {
    pub administrator: Page,
    pub agent: Page,
    pub supervisor: Page,
    pub privacy_officer: Page,
    pub customer: Customer,
    pub mail: MailServer,
    pub database: Postgres,
    /// The variables that lead to the S3 server.
    pub s3: String,
    _s3_server: Process,
    browser: Browser,
    pub cloud: Cloud,
}

impl Company {
    pub(super) async fn new() -> Result<Self> {
        let cloud = Cloud::new().await?;
        let (mail, database, (s3_server, s3), browser) = tokio::try_join!(
            MailServer::start_alone(),
            Postgres::start(),
            start_bucket(cloud.dir(), "198.51.100.1"),
            cloud.browser(),
        )?;
        // Each server trusts these roots from its boot.
        cloud.run(&format!("cat {} >> root.pem", mail.ca().display()))?;
        cloud.publish("mail.example.com", 993)?;
        cloud.publish("mail.example.com", 587)?;
        cloud.publish("db.example.com", database.port)?;
        Ok(Self {
            administrator: console::open_private(&browser).await?,
            agent: console::open_private(&browser).await?,
            supervisor: console::open_private(&browser).await?,
            privacy_officer: console::open_private(&browser).await?,
            customer: Customer::new(&cloud, console::open_private(&browser).await?).await?,
            mail,
            database,
            s3,
            _s3_server: s3_server,
            browser,
            cloud,
        })
    }

    /// Logs in with a new browser profile, which has no old DNS record in its cache.
    pub(super) async fn log_in(&self, role: &str) -> Result<Page> {
        let page = console::open_private(&self.browser).await?;
        page.navigate(&format!("https://{NAME}/")).await?;
        fill(&page, ".login [name=email]", &format!("{role}@example.com")).await?;
        fill(&page, ".login [name=password]", PASSWORD).await?;
        click(&page, "Log in").await?;
        console::shows(&page, "Contacts").await.map(|()| page)
    }

    /// Prints what everybody sees, and the end of each journal.
    pub(super) async fn print_state(&self) {
        let text = "[location, ...[window, ...Array.from(window)].map((it) => it.document.body.innerText)].join('\\n')";
        let staff = [&self.administrator, &self.agent, &self.supervisor, &self.privacy_officer];
        for page in staff.into_iter().chain([&self.customer.page]) {
            println!("{}\n", page.eval::<String>(text).await.unwrap_or_default());
        }
        for server in self.cloud.servers() {
            let journal = self.cloud.on(server, "journalctl -n 40; meshctl doctor || :");
            println!("{}", journal.unwrap_or_default());
        }
    }
}

pub(super) async fn accept_link(page: &Page, link: &str) -> Result<()> {
    page.navigate(link).await?;
    console::finish_login(page).await?;
    set_password(page).await?;
    load_axe(page).await
}

/// Saves the CPU time of a tab that nobody looks at.
pub(super) async fn leave(page: &Page) -> Result<()> {
    page.navigate("data:text/html,").await
}

/// Clicks the links of the navigation that lead to a path, so the user's role must show them.
pub(super) async fn open(page: &Page, path: &str) -> Result<()> {
    if path.starts_with("/settings/") {
        page.click("nav a[href='/settings']").await?;
    }
    page.click(&format!("nav a[href='{path}']")).await
}

pub(super) async fn search(page: &Page, words: &str, result: &str) -> Result<()> {
    page.click("button.search").await?;
    fill(page, "#search-field", "").await?;
    console::shows(page, "All words must occur").await?;
    fill(page, "#search-field", words).await?;
    console::shows(page, result).await
}

pub(super) async fn reply(page: &Page, text: &str) -> Result<()> {
    fill(page, ".composer textarea", text).await?;
    click(page, "Send").await
}
