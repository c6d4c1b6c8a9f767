//! The agent's work.

use anyhow::{Result, ensure};
use tests::console::shows;
use tests::desk::CUSTOMER;
use tests::desk::widget::{FRAME, type_into, widget_shows, write};

use super::administrator::ARTICLE;
use super::company::{Company, leave, open, reply};
use super::customer::{EMAIL, NAME, TEXTS};
use crate::desk::campaigns::finish_call;
use crate::desk::page::{click, fill, open_row, submit};

async fn answer(Company { agent, customer, .. }: &Company, caller: &str) -> Result<()> {
    customer.call().await?;
    shows(agent, &format!("Call from {caller}.*Ringing.*billing")).await?;
    click(agent, "Answer").await?;
    shows(agent, "On call").await?;
    customer.talk_with(agent).await
}

pub(super) async fn take_a_call(company: &Company) -> Result<()> {
    let Company { agent, customer, .. } = company;
    click(agent, "Start taking calls").await?;
    shows(agent, "Waiting for a call").await?;
    answer(company, &format!(r"\{CUSTOMER}")).await?;
    click(agent, "Add a name").await?;
    submit(agent, "week-contact", &[("name", NAME), ("emails", EMAIL)]).await?;
    shows(agent, &format!("Call from {NAME}")).await?;
    fill(agent, ".composer textarea", TEXTS[0]).await?;
    click(agent, "Save note").await?;
    shows(agent, &format!("Note by Anna.*{}", TEXTS[0])).await?;
    customer.phone.hang_up_all();
    shows(agent, "Wrap-up ends").await?;
    click(agent, "Done").await
}

pub(super) async fn talk_to_the_lead(Company { agent, customer, .. }: &Company) -> Result<()> {
    shows(agent, "Call to Visible customer · renewals.*On call").await?;
    customer.talk_with(agent).await?;
    finish_call(agent, "Sale").await?;
    customer.await_hang_up().await
}

pub(super) async fn take_over_from_the_bot(
    Company { agent, customer, .. }: &Company,
) -> Result<()> {
    let visitor = &customer.page;
    visitor.click("#voxmesh-chat").await?;
    type_into(visitor, "[autocomplete=name]", NAME).await?;
    type_into(visitor, "[type=email]", EMAIL).await?;
    visitor.run(&format!("{FRAME}.querySelector('form button').click()")).await?;
    write(visitor, TEXTS[1], ARTICLE).await?;
    write(visitor, "I want a real person", "passing this on to a colleague").await?;

    click(agent, "Accept").await?;
    shows(agent, &format!("{ARTICLE}.*asked for a person.*Likely match")).await?;
    click(agent, "Merge").await?;
    shows(agent, TEXTS[0]).await?;
    reply(agent, "Your parcel leaves today.").await?;
    widget_shows(visitor, "Your parcel leaves today.").await?;
    click(agent, "Resolve").await?;
    widget_shows(visitor, "The chat has ended").await
}

pub(super) async fn answer_an_email(Company { agent, mail, .. }: &Company) -> Result<()> {
    mail.send(&format!("From: {EMAIL}\nSubject: March\n\n{}", TEXTS[2])).await?;
    open_row(agent, "March").await?;
    shows(agent, &format!("{}.*{}", TEXTS[2], TEXTS[0])).await?;
    reply(agent, "We have refunded it.").await?;
    let answer = mail.wait_for("We have refunded it.").await?;
    ensure!(answer.contains(EMAIL) && answer.contains("Subject: Re: March"), "{answer}");
    click(agent, "Resolve").await?;
    shows(agent, "You have no conversations").await
}

pub(super) async fn begin_another_call(company: &Company) -> Result<()> {
    open(&company.agent, "/").await?;
    // The page learns the new hosts only when it is loaded.
    company.agent.reload().await?;
    shows(&company.agent, "Waiting for a call").await?;
    answer(company, NAME).await
}

pub(super) async fn keep_talking(Company { agent, customer, .. }: &Company) -> Result<()> {
    customer.talk_with(agent).await
}

pub(super) async fn finish_the_call(Company { agent, customer, .. }: &Company) -> Result<()> {
    customer.talk_with(agent).await?;
    shows(agent, "On call").await?;
    click(agent, "End call").await?;
    customer.await_hang_up().await?;
    leave(agent).await
}
