//! What `up` prints at its end, and instead of acting in a dry run.

use std::fmt::Write as _;

use anyhow::{Context as _, Result};
use meshctl_client::table::table;
use serde::Serialize;
use serde_json::json;

use super::Run;
use super::services::output;
use crate::config::{Certificate, Host, Layout, Port, Role, Settings};
use crate::connection::default_config;

#[derive(Serialize)]
pub(crate) struct Rule {
    protocol: &'static str,
    ports: String,
    from: &'static str,
    purpose: &'static str,
}

/// What the firewall must admit.
pub(crate) fn firewall(host: &Host) -> Vec<Rule> {
    let has_proxy = matches!(host.settings.certificate, Certificate::Proxy { .. });
    let browsers = if has_proxy { "your proxy" } else { "anywhere" };
    let others = "your other hosts, if any";
    let all = [
        (Port::Http, "TCP", "anywhere", "certificates, and the redirect to HTTPS"),
        (Port::Web, "TCP", browsers, "the workspace"),
        (Port::Media, "UDP", "anywhere", "audio"),
        (Port::Sip, "UDP, TCP", "your carriers", "SIP"),
        (Port::SipTls, "TCP", "your carriers", "SIP over TLS"),
        (Port::MemberSip, "UDP, TCP", "your carriers", "SIP of the further members"),
        (Port::MemberSipTls, "TCP", "your carriers", "SIP over TLS of the further members"),
        (Port::Control, "TCP", others, "the control plane"),
        (Port::Join, "TCP", others, "joining"),
        (Port::Overlay, "UDP", others, "calls between hosts"),
        (Port::AppsOverlay, "UDP", others, "menus and queues between hosts"),
        (Port::MemberOverlay, "UDP", others, "calls of the further members between hosts"),
        (Port::Postgres, "TCP", others, "desk's database"),
        (Port::Etcd, "TCP", others, "electing its primary"),
        (Port::Patroni, "TCP", others, "its failover"),
    ];
    let is_open = |port: Port| host.uses(port) && !host.listen(port).ip().is_loopback();
    let rules = all.into_iter().filter(|(port, ..)| is_open(*port));
    let rule = |(port, protocol, from, purpose)| {
        let last = match port {
            Port::Media => *host.media_ports(host.last_pop()).end(),
            Port::MemberSip | Port::MemberSipTls | Port::MemberOverlay => {
                host.listen_as(host.last_pop(), port).port()
            }
            _ => host.port(port),
        };
        let last = (last > host.port(port)).then(|| format!("-{last}"));
        Rule {
            protocol,
            ports: format!("{}{}", host.port(port), last.unwrap_or_default()),
            from,
            purpose,
        }
    };
    rules.map(rule).collect()
}

pub(crate) fn firewall_text(rules: &[Rule]) -> String {
    if rules.is_empty() {
        return String::new();
    }
    let row =
        |rule: &Rule| [rule.protocol, &rule.ports, rule.from, rule.purpose].map(Into::into).into();
    let rows: Vec<Vec<String>> = rules.iter().map(row).collect();
    let text = table(&["PROTOCOL", "PORT", "FROM", "FOR"], &rows);
    text.lines()
        .fold("Your firewall must admit:\n".to_owned(), |all, line| all + "  " + line + "\n")
}

/// The start of a sentence.
pub(crate) fn running(host: &Host) -> String {
    let Settings { id, mesh, .. } = &host.settings;
    match host.url() {
        Some(url) => format!("Voxmesh is running at {url}"),
        None => format!("Voxmesh is running as {id} of the mesh {mesh}"),
    }
}

impl Run<'_> {
    pub(super) fn finish(&mut self, is_adopted: bool) -> Result<()> {
        let host = &self.host;
        let is_first = !self.state.is_finished;
        let link = (is_first && host.has_workspace()).then(|| self.login_link()).transpose()?;
        let running = running(host);
        let rules = firewall(host);
        let mut text = format!("{running}, and nothing had to be restarted.");
        if self.has_started || is_first {
            text = format!("\n{running}.\n\n");
            text.extend((!rules.is_empty()).then(|| firewall_text(&rules) + "\n"));
            text += &self.next_steps(link.as_deref())?;
        } else if is_adopted {
            text += &format!("\n\n{}", self.next_steps(None)?);
        }
        if let Some(backups) = self.describe_backups() {
            let reminder =
                crate::recovery::key::reminder(&host.layout).filter(|it| !text.contains(it));
            text = format!("{backups}\n{}{text}", reminder.map(|it| it + "\n").unwrap_or_default());
        }
        if let Some(notifications) = self.notifications.describe() {
            text = format!("{notifications}\n{text}");
        }
        let document = json!({
            "url": host.url(), "link": link, "console_url": host.console_url(), "firewall": rules,
            "address": host.settings.address, "public": host.settings.addresses().advertised(),
            "config": host.layout.operator_config(), "changed": self.has_started,
        });
        self.printer.done(&document, text.trim_end())?;
        self.state.is_finished = true;
        self.save_state()
    }

    fn login_link(&self) -> Result<String> {
        let mut command = self.command(Role::Desk)?;
        command.arg("--config").arg(self.host.layout.config(Role::Desk));
        output(command.args(["link", "--", self.host.settings.admin()?]))
            .context("desk link failed")
    }

    fn next_steps(&self, link: Option<&str>) -> Result<String> {
        let Host { layout, settings } = &self.host;
        if !self.host.has_operator() {
            return Ok(advise_without_operator(&self.host));
        }
        let quoted = |path: std::path::PathBuf| {
            format!("'{}'", path.display().to_string().replace('\'', r"'\''"))
        };
        let mut text = String::new();
        if !layout.is_system() {
            text += "It runs until you press Ctrl-C.\n";
        }
        let is_found = Layout::installed().as_ref() == Some(layout)
            && default_config().is_none_or(|other| !other.exists() || !settings.has_centre());
        if !is_found {
            let config = quoted(layout.operator_config());
            writeln!(
                text,
                "For other meshctl commands, first run:\n  export VOXMESH_CONFIG={config}"
            )?;
        }
        if settings.has_centre() {
            text += "To add a carrier:\n  meshctl connect --host HOST --source ADDRESS --number NUMBER\n";
        } else if self.host.has(Role::Pop) {
            writeln!(
                text,
                "To add a carrier:\n  meshctl trunks put NAME --pop {} --host HOST --source ADDRESS --may-call own",
                settings.id
            )?;
        }
        if !settings.has_centre() && layout.is_system() && self.host.has(Role::Signer) {
            text += "To add a host:\n  meshctl hosts add ID --region REGION --public IP | ssh root@IP meshctl join -\n";
        }
        match self.host.console_url() {
            Some(url) => writeln!(
                text,
                "To open the operators' console, once console.{} points here too:\n  \
                 meshctl console --at {url} --user {}",
                settings.name(),
                settings.admin()?
            )?,
            None => text += "To open the operators' console:\n  meshctl console\n",
        }
        if settings.certificate == Certificate::SelfSigned {
            text +=
                "The certificate is self-signed, so each browser asks once whether to trust it.\n";
        }
        text += &super::backups::advise(&self.host);
        if layout.load_notifications().receivers.is_empty() {
            text += "To be told of problems:\n  meshctl up --notify URL|EMAIL\n";
        }
        text.extend(crate::recovery::key::reminder(layout).map(|reminder| reminder + "\n"));
        let config =
            layout.dir.as_ref().map(|_| format!(" --config {}", quoted(layout.config(Role::Desk))));
        if self.host.has_workspace() {
            write!(
                text,
                "For a new login link:\n  desk{} link {}",
                config.unwrap_or_default(),
                settings.admin()?
            )?;
        }
        if let Some(link) = link {
            write!(
                text,
                "\n\nLog in and click \"Test call\". This link works once, within a day:\n  {link}"
            )?;
        }
        Ok(text)
    }

    pub(super) async fn show_plan(&mut self) -> Result<()> {
        self.check_requirements().await?;
        let mut steps = Vec::new();
        let mut restart = self.state.restart.clone();
        if Settings::load(&self.host.layout)?.as_ref() != Some(&self.host.settings) {
            steps.push(format!("write {}", self.host.layout.settings().display()));
        }
        for role in self.configured() {
            let path = self.config_path(role).display().to_string();
            let Some(update) = self.update_of(role)? else {
                steps.push(format!("create {path}"));
                continue;
            };
            self.report_conflicts(role, &update.conflicts);
            restart.extend(role.filter(|_| !update.changes.is_empty()));
            steps.extend(update.changes.iter().map(|change| format!("change {path}: {change}")));
        }
        let mut is_beside_other = false;
        for role in self.host.services().collect::<Vec<_>>() {
            let layout = &self.host.layout;
            let is_others = !layout.is_system() && super::running::find(layout, role).is_some();
            is_beside_other |= is_others;
            let verb = if is_others || self.is_running(role)? { "restart" } else { "start" };
            let is_needed = verb == "start" || restart.contains(&role);
            steps.extend(is_needed.then(|| format!("{verb} {}", role.unit())));
        }
        if !self.state.has_objects && self.host.has_workspace() {
            steps.push(format!(
                "create a queue, the menu {} and their roles",
                self.host.settings.menu()
            ));
        }
        steps.extend(
            self.storage
                .is_given()
                .then(|| "stop desk and copy its data, unless it is there".into()),
        );
        steps.extend(
            self.notifications.is_given().then(|| "store the notification settings".into()),
        );
        if is_beside_other && !steps.is_empty() {
            self.printer
                .hint("to apply this, first stop the running `meshctl up`, which ends all calls");
        }
        let rules = firewall(&self.host);
        let text = match steps.is_empty() {
            true => "nothing would change".to_owned(),
            false => format!(
                "This would:\n  {}\n\n{}",
                steps.join("\n  "),
                firewall_text(&rules).trim_end()
            ),
        };
        self.printer.done(&json!({ "steps": steps, "firewall": rules }), &text)
    }
}

fn advise_without_operator(host: &Host) -> String {
    let id = &host.settings.id;
    match host.has(Role::Control) && host.has(Role::Pop) {
        true => format!(
            "To use meshctl and take backups here, run this on a host with the CA key:\n  \
             meshctl hosts add {id} | ssh root@{} meshctl join -",
            host.settings.addresses().advertised()
        ),
        false => "Run other meshctl commands on a host with the CA key.".to_owned(),
    }
}
