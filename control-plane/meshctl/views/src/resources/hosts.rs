//! The hosts of `meshctl hosts list`, and control nodes without a POP, with what runs on them.

use std::time::SystemTime;

use anyhow::Result;
use futures_util::future::{join, join_all};
use meshctl_client::mesh::Mesh;
use meshctl_client::sites::{first_member, host_of};
use meshctl_host::probe::ask_desk;
use meshctl_proxy::certificates::{Defect, validity};
use meshctl_proxy::config::normalize;
use proto::control::Pop;
use proto::identity::certified_name;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use url::Url;

use super::View;
use super::findings::{Examination, SECONDS};
use super::poll::{Missing, list_missing};
use crate::doctor::gather::{Facts, Member, PopStatus};
use crate::doctor::web::fetch_certificate;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ListHosts {}

#[derive(Serialize, JsonSchema)]
pub(super) struct HostList {
    hosts: Vec<HostSummary>,
    missing: Vec<Missing>,
}

#[derive(Default, Serialize, JsonSchema)]
struct HostSummary {
    /// The id of its POP, or else the name of its control node.
    id: String,
    region: String,
    address: String,
    roles: Vec<HostRole>,
    /// Its POP is the standby of a pair with another host.
    standby: bool,
    /// The time until the first certificate of its nodes expires.
    certificate_seconds: Option<i64>,
    /// Where browsers reach it.
    url: Option<String>,
    /// The time until the certificate at that URL expires.
    web_certificate_seconds: Option<i64>,
    /// What is wrong with that certificate, or why the gateway did not get it.
    web_problem: Option<String>,
    /// Null if the host takes no daily backups, or its POP does not answer.
    backup: Option<HostBackup>,
}

#[derive(Serialize, JsonSchema)]
struct HostRole {
    name: HostRoleName,
    is_up: bool,
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum HostRoleName {
    Pop,
    Apps,
    Voter,
    Learner,
    Signer,
    Desk,
}

#[derive(Serialize, JsonSchema)]
struct HostBackup {
    /// The time since the last complete one began.
    age_seconds: Option<u64>,
    /// `backup_failed`, `backup_skipped` or `backup_overdue`.
    finding: Option<&'static str>,
}

impl View for ListHosts {
    const PATH: &'static str = "/v1/hosts";
    const SUMMARY: &'static str = "List hosts with their roles, certificates and last backup";
    type Response = HostList;

    async fn get(self, mesh: &Mesh) -> Result<HostList> {
        let Examination { poll, facts, .. } = Examination::run(mesh, SECONDS, None).await?;
        let pops = poll.pops().zip(&facts.pops).map(|(pop, site)| describe(pop, site, &facts));
        let mut hosts: Vec<HostSummary> = Vec::new();
        for (host, pop) in join_all(pops).await.into_iter().zip(poll.pops()) {
            let first = first_member(pop, poll.pops());
            match hosts.iter_mut().find(|it| first.is_some_and(|(first, _)| first.pop_id == it.id))
            {
                Some(first) => {
                    first.standby &= host.standby;
                    first.roles.extend(host.roles);
                }
                None => hosts.push(host),
            }
        }
        for member in &facts.members {
            let address = host_of(&member.address);
            if let Some(host) = hosts.iter_mut().find(|host| host.address == address) {
                host.add_control_node(member);
                continue;
            }
            let mut host = HostSummary {
                id: member.name.clone(),
                region: member.region.clone(),
                address: address.to_owned(),
                ..HostSummary::default()
            };
            host.add_control_node(member);
            hosts.push(host);
        }
        for backup in facts.backups() {
            let Some(host) = hosts.iter_mut().find(|host| host.id == backup.pop) else { continue };
            let finding = backup.judge().map(|finding| finding.code);
            host.backup =
                Some(HostBackup { age_seconds: backup.last_backup_age_seconds(), finding });
        }
        Ok(HostList { hosts, missing: list_missing(facts.missing) })
    }
}

async fn describe(pop: &Pop, site: &PopStatus, facts: &Facts) -> HostSummary {
    let certificate = site.facts.as_ref().and_then(|report| report.certificate.as_ref());
    let mut host = HostSummary {
        id: pop.pop_id.clone(),
        region: pop.region.clone(),
        address: host_of(&pop.overlay_address).to_owned(),
        roles: vec![HostRole { name: HostRoleName::Pop, is_up: !site.is_lost }],
        standby: pop.standby,
        certificate_seconds: certificate.map(|certificate| certificate.left_seconds),
        url: Some(pop.web_url.clone()).filter(|url| !url.is_empty()),
        ..HostSummary::default()
    };
    let apps = facts.app_nodes.iter().filter(|node| certified_name(&node.name) == pop.pop_id);
    host.roles.extend(apps.map(|node| HostRole { name: HostRoleName::Apps, is_up: !node.is_lost }));
    if let Ok(url) = Url::parse(&pop.web_url)
        && !site.is_lost
    {
        let ((), desk) = join(host.add_web_certificate(&url), ask_desk(&pop.web_url)).await;
        // The proxy of a host without desk answers 404.
        let desk = desk.ok().filter(|status| status.is_success() || status.is_server_error());
        host.roles
            .extend(desk.map(|it| HostRole { name: HostRoleName::Desk, is_up: it.is_success() }));
    }
    host
}

impl HostSummary {
    fn add_control_node(&mut self, member: &Member) {
        let name = if member.is_learner { HostRoleName::Learner } else { HostRoleName::Voter };
        self.roles.push(HostRole { name, is_up: member.role.is_some() });
        let Some(report) = &member.facts else { return };
        if report.issues_certificates {
            self.roles.push(HostRole { name: HostRoleName::Signer, is_up: true });
        }
        let left = report.certificate.iter().map(|certificate| certificate.left_seconds);
        self.certificate_seconds = left.chain(self.certificate_seconds).min();
    }

    async fn add_web_certificate(&mut self, url: &Url) {
        if url.scheme() != "https" {
            return;
        }
        let name = normalize(url.host_str().unwrap_or_default());
        match fetch_certificate(&name, url.port().unwrap_or(443), &name).await {
            Ok(leaf) => {
                let now = SystemTime::now();
                self.web_certificate_seconds = validity(&leaf).map(|it| it.left(now));
                self.web_problem = Defect::find(&leaf, &name, now).map(|it| it.describe(&name));
            }
            Err(error) => {
                self.web_problem = Some(format!("The gateway cannot reach {name}: {error:#}"))
            }
        }
    }
}
