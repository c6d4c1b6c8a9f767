//! The supervisor's work.

use anyhow::Result;
use chaos::wait::eventually;
use tests::console::shows;
use tests::desk::widget::{widget_shows, write};

use super::company::{Company, leave, open, reply, search};
use super::customer::{NAME, TEXTS};
use crate::desk::page::{click, open_row};
use crate::machine::TIMEOUT;

pub(super) async fn start_the_campaign(Company { supervisor, .. }: &Company) -> Result<()> {
    open(supervisor, "/campaigns").await?;
    shows(supervisor, "renewals").await?;
    click(supervisor, "Start").await?;
    shows(supervisor, "Running").await
}

pub(super) async fn read_the_reports(Company { supervisor, .. }: &Company) -> Result<()> {
    open(supervisor, "/reports").await?;
    // Midnight may have passed.
    click(supervisor, "7 days").await?;
    // Each channel has one customer, who was answered and did not abandon.
    let channels = ["Calls", "E-mail", "Chat"].map(|name| format!(r"{name}\s+1\s+1\s+0\s"));
    shows(supervisor, &channels.join(".*")).await?;
    shows(supervisor, r"Incoming calls\s+1\s.*Outbound, answered\s+1\s+Not answered: 0").await
}

/// The only agent is on a call, so the chat waits in the inbox.
pub(super) async fn begin_a_chat(Company { supervisor, customer, .. }: &Company) -> Result<()> {
    write(&customer.page, "A human, please", "A human, please").await?;
    open(supervisor, "/inbox/all").await?;
    open_row(supervisor, NAME).await?;
    click(supervisor, "Take").await?;
    shows(supervisor, r"Owner\s+(You|Sven)").await?;
    reply(supervisor, "How can I help?").await?;
    widget_shows(&customer.page, "How can I help?").await
}

pub(super) async fn finish_the_chat(Company { supervisor, customer, .. }: &Company) -> Result<()> {
    write(&customer.page, "Are you still there?", "Are you still there?").await?;
    // Chromium keeps the lost host's address for a minute.
    let has_arrived =
        async || Ok(shows(supervisor, "How can I help.*Are you still there").await.ok());
    eventually("the message arrives", 2 * TIMEOUT, has_arrived).await?;
    reply(supervisor, "Yes, from another region.").await?;
    widget_shows(&customer.page, "Yes, from another region.").await?;
    leave(supervisor).await?;
    leave(&customer.page).await
}

pub(super) async fn find_the_history(company: &mut Company) -> Result<()> {
    company.supervisor = company.log_in("supervisor").await?;
    search(&company.supervisor, "refunded", "We have refunded it").await?;
    search(&company.supervisor, "charged", TEXTS[0]).await?;
    read_the_reports(company).await
}
