//! `meshctl desk replicate` on three hosts with 100 ms of round trip between them.
//!
//! A set-up takes minutes, so each test goes through several scenarios.

mod browsers;
mod certificates;
mod client;
mod conversion;
mod failover;
mod latency;
mod operation;
mod refusals;
mod replacement;
mod site;
mod writer;

use anyhow::Result;
use tests::container::Debian;

use self::site::Site;
use crate::machine::run_apart;

/// Runs a scenario on a first host that `up` has set up with these further flags.
fn run(test: &str, flags: &str, scenario: impl AsyncFnOnce(&mut Site) -> Result<()>) {
    run_on(Debian::default(), test, flags, scenario);
}

fn run_on(
    debian: Debian,
    test: &str,
    flags: &str,
    scenario: impl AsyncFnOnce(&mut Site) -> Result<()>,
) {
    run_apart(&format!("up::replication::{test}"), async {
        let mut site = Site::new(debian, flags).await?;
        scenario(&mut site).await.inspect_err(|_| site.print_journals())
    });
}

const OWN_NAME: &str = "--host-name fra1.voice.example.com";

#[test]
fn long_a_full_workspace_is_checked_replicated_and_operated() {
    run("long_a_full_workspace_is_checked_replicated_and_operated", "", async |site| {
        let loader = conversion::load_messages(site);
        site.add_host(1, 2)?;
        refusals::two_hosts_are_refused(site)?;
        site.add_host(1, 3)?;
        site.await_voters().await?;
        writer::join(loader)?;
        refusals::each_failed_check_names_its_fix(site)?;
        conversion::desk_stops_only_briefly(site).await?;
        latency::a_standby_answers_quickly(site)?;
        certificates::each_port_refuses_a_pop(site)?;
        certificates::renewal_causes_no_failover(site).await?;
        operation::commands_work_on_each_host(site)?;
        operation::the_active_desk_moves(site).await?;
        operation::settings_reach_each_host(site).await?;
        operation::health_reports_a_missing_standby(site).await?;
        operation::the_workspace_is_renamed(site).await
    });
}

#[test]
fn long_an_interrupted_command_completes_and_each_host_can_be_lost() {
    let name = "long_an_interrupted_command_completes_and_each_host_can_be_lost";
    run(name, OWN_NAME, async |site| {
        site.grow().await?;
        conversion::it_completes_after_each_interruption(site).await?;
        failover::lose_each_host(site).await
    });
}

#[test]
fn long_a_poor_network_causes_no_promotion() {
    run("long_a_poor_network_causes_no_promotion", OWN_NAME, async |site| {
        site.grow().await?;
        site.replicate().await?;
        failover::a_poor_network_causes_no_promotion(site).await
    });
}

#[test]
fn long_browsers_find_a_living_host_and_an_isolated_primary_rejoins() {
    let name = "long_browsers_find_a_living_host_and_an_isolated_primary_rejoins";
    run(name, OWN_NAME, async |site| {
        site.grow().await?;
        site.replicate().await?;
        browsers::pages_outlast_the_first_address(site).await?;
        failover::an_isolated_primary_acknowledges_nothing(site).await?;
        operation::a_standby_that_is_far_behind_is_copied_anew(site).await?;
        failover::lose(site, site.status()?.server("synchronous")?).await
    });
}

#[test]
fn long_hosts_are_upgraded_replaced_and_restored_on_debian_13() {
    let name = "long_hosts_are_upgraded_replaced_and_restored_on_debian_13";
    run_on(Debian::Trixie, name, OWN_NAME, async |site| {
        site.grow().await?;
        conversion::it_works_without_ssh(site).await?;
        operation::an_upgrade_causes_no_promotion(site).await?;
        let backup = replacement::back_up_and_erase(site).await?;
        replacement::replace_a_host_and_lose_another(site).await?;
        replacement::the_last_host_serves_alone(site)?;
        replacement::a_restore_repeats_the_erasure(site, &backup).await
    });
}
