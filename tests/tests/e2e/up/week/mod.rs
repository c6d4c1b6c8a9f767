//! A company's first week, in which everybody follows the manual. Only the SRE has a shell.

mod administrator;
mod agent;
mod company;
mod customer;
mod privacy_officer;
mod sre;
mod supervisor;

use anyhow::Result;

use self::company::Company;
use crate::machine::run_apart;

#[test]
fn long_a_company_goes_from_an_empty_host_to_an_erasure_after_a_restore() {
    run_apart(
        "up::week::long_a_company_goes_from_an_empty_host_to_an_erasure_after_a_restore",
        async {
            let mut company = Company::new().await?;
            let outcome = week(&mut company).await;
            if outcome.is_err() {
                company.print_state().await;
            }
            outcome
        },
    );
}

async fn week(company: &mut Company) -> Result<()> {
    // Monday
    let link = sre::start_the_first_host(company)?;
    sre::connect_the_carrier(company)?;

    // Tuesday
    administrator::add_a_queue_and_hours(company, &link).await?;
    administrator::add_colleagues(company).await?;
    administrator::publish_a_menu(company).await?;
    administrator::add_a_mailbox_and_a_widget(company).await?;
    administrator::write_an_article(company).await?;
    administrator::prepare_a_campaign(company).await?;

    // Wednesday
    agent::take_a_call(company).await?;
    supervisor::start_the_campaign(company).await?;
    agent::talk_to_the_lead(company).await?;
    agent::take_over_from_the_bot(company).await?;
    agent::answer_an_email(company).await?;
    supervisor::read_the_reports(company).await?;
    sre::compare_with_the_cdrs(company).await?;

    // Thursday
    sre::add_two_regions(company).await?;
    sre::move_to_postgresql(company).await?;
    sre::test_the_outbound_failover(company)?;
    sre::turn_on_backups(company)?;
    agent::begin_another_call(company).await?;
    supervisor::begin_a_chat(company).await?;
    sre::lose_the_first_region(company).await?;
    for host in ["iad1", "sin1"] {
        agent::keep_talking(company).await?;
        sre::drain_for_maintenance(company, host)?;
    }
    agent::finish_the_call(company).await?;
    supervisor::finish_the_chat(company).await?;

    // Friday
    sre::restore_on_an_empty_host(company).await?;
    supervisor::find_the_history(company).await?;
    privacy_officer::export_the_customer(company).await?;
    privacy_officer::erase_the_customer(company).await?;
    sre::check_the_erased_cdrs(company)
}
