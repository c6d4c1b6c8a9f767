//! What `up` does for notifications: it stores the receivers for the whole mesh, and starts this host's notifier.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use control_core::object::Object as _;
use control_core::object::notifications::RECEIVERS_MAX;
use meshctl_client::mesh::Mesh;
use meshctl_client::objects;
use meshctl_client::table::note;
use meshctl_client::values::Read;
use meshctl_client::write::Write;
use proto::control::NotificationSettings;

use super::{Run, systemd};
use crate::config::{Host, Role};
use crate::notifications::fetch;
use crate::notifications::receiver::{Receiver, email, names, smtp_url, web_url};

const HEADING: &str = "Notifications, for the whole mesh (a secret can be given as @FILE)";
const NONE: &str = "none";

/// They have no parsers, because clap would repeat a refused secret.
#[derive(clap::Args)]
#[group(skip)]
pub(super) struct Flags {
    /// Report each problem and its end to this webhook or e-mail address, or stop that with `none`; repeatable. Slack
    /// and ntfy are known by their names, or by slack+ or ntfy+ before the URL, and others get JSON
    #[arg(long, value_name = "URL|EMAIL", help_heading = HEADING)]
    notify: Vec<String>,
    /// Mail server for those addresses: smtp://USER:PASSWORD@HOST:587 with STARTTLS, or smtps://
    #[arg(long, value_name = "URL", help_heading = HEADING)]
    notify_smtp: Option<String>,
    /// Sender of those e-mails [default: the first address]
    #[arg(long, value_name = "EMAIL", help_heading = HEADING)]
    notify_from: Option<String>,
    /// Request this URL every minute, for a monitor that reports when that stops, or `none`
    #[arg(long, value_name = "URL", help_heading = HEADING)]
    heartbeat: Option<String>,
}

/// What the flags replace in the stored settings.
#[derive(Default)]
pub(super) struct Change {
    receivers: Option<Vec<String>>,
    smtp_url: Option<String>,
    from: Option<String>,
    heartbeat_url: Option<String>,
}

/// Replaces `@FILE` with its lines, except comments. Returns each value with the place that an error names.
fn expand(flag: &str, value: &str) -> Result<Vec<(String, String)>> {
    let Some(file) = value.strip_prefix('@') else {
        return Ok(vec![(flag.to_owned(), value.to_owned())]);
    };
    let text = meshctl_client::text::read(Path::new(file)).context(flag.to_owned())?;
    let lines = (1..).zip(text.lines().map(str::trim));
    let lines = lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#'));
    let place =
        |(number, line): (u32, &str)| (format!("{flag}: {file} line {number}"), line.into());
    let lines = Vec::from_iter(lines.map(place));
    ensure!(!lines.is_empty(), "{flag}: {file} is empty");
    Ok(lines)
}

/// Returns an empty text for `none`.
fn one_url(
    flag: &str,
    value: Option<&str>,
    parse: fn(&str) -> Result<url::Url>,
) -> Result<Option<String>> {
    let Some(value) = value.filter(|value| *value != NONE) else {
        return Ok(value.map(|_| String::new()));
    };
    let text = Vec::from_iter(expand(flag, value)?.into_iter().map(|(_, line)| line)).join(" ");
    parse(&text).context(flag.to_owned())?;
    Ok(Some(text))
}

fn addresses(receivers: &[String]) -> impl Iterator<Item = String> {
    receivers.iter().filter_map(|text| match Receiver::parse(text) {
        Ok(Receiver::Email(address)) => Some(address),
        _ => None,
    })
}

impl Flags {
    /// `known` is this host's copy of the settings, by which a missing mail server is noticed before anything changes.
    pub(super) fn parse(&self, known: &NotificationSettings) -> Result<Change> {
        let change = Change {
            receivers: (!self.notify.is_empty()).then(|| self.parse_receivers()).transpose()?,
            smtp_url: one_url("--notify-smtp", self.notify_smtp.as_deref(), smtp_url)?,
            from: self.notify_from.as_deref().map(email).transpose().context("--notify-from")?,
            heartbeat_url: one_url("--heartbeat", self.heartbeat.as_deref(), web_url)?,
        };
        change.apply(known, "").map(|_| change)
    }

    /// With `--dir`, the command keeps running.
    pub(super) fn warn_of_visible_urls(&self) {
        let mut values = self.notify.iter().chain(&self.notify_smtp).chain(&self.heartbeat);
        if values.any(|value| value.contains("://")) {
            note(
                "warning: every user of this machine can read these URLs in the process list: put each \
                 flag's value into a file, as in --notify @FILE",
            );
        }
    }

    fn parse_receivers(&self) -> Result<Vec<String>> {
        let mut receivers = Vec::new();
        for value in self.notify.iter().filter(|_| self.notify != [NONE]) {
            for (place, text) in expand("--notify", value)? {
                ensure!(text != NONE, "--notify none must be the only --notify");
                Receiver::parse(&text).context(place)?;
                if !receivers.contains(&text) {
                    receivers.push(text);
                }
            }
        }
        ensure!(
            receivers.len() <= RECEIVERS_MAX,
            "--notify takes at most {RECEIVERS_MAX} receivers"
        );
        Ok(receivers)
    }
}

impl Change {
    pub(super) const fn is_given(&self) -> bool {
        self.receivers.is_some()
            || self.smtp_url.is_some()
            || self.from.is_some()
            || self.heartbeat_url.is_some()
    }

    fn apply(&self, old: &NotificationSettings, name: &str) -> Result<NotificationSettings> {
        let heartbeat_url = self.heartbeat_url.as_ref().unwrap_or(&old.heartbeat_url).clone();
        let receivers = self.receivers.as_ref().unwrap_or(&old.receivers).clone();
        if receivers.is_empty() {
            ensure!(
                self.smtp_url.as_ref().is_none_or(String::is_empty) && self.from.is_none(),
                "--notify-smtp and --notify-from need a receiver: add --notify EMAIL"
            );
            return Ok(NotificationSettings { heartbeat_url, ..<_>::default() });
        }
        let smtp_url = self.smtp_url.as_ref().unwrap_or(&old.smtp_url).clone();
        let first_address = addresses(&receivers).next();
        ensure!(
            first_address.is_none() || !smtp_url.is_empty(),
            "an e-mail address in --notify needs a mail server: add --notify-smtp smtp://USER:PASSWORD@HOST:587"
        );
        let was_default = addresses(&old.receivers).next().unwrap_or_default() == old.from;
        let chosen = self.from.clone().or_else(|| (!was_default).then(|| old.from.clone()));
        let from = chosen.or(first_address).unwrap_or_default();
        let name = name.to_owned();
        Ok(NotificationSettings { name, receivers, smtp_url, from, heartbeat_url })
    }

    /// Says what the flags have arranged.
    pub(super) fn describe(&self) -> Option<String> {
        Some(match names(self.receivers.as_ref()?).join(", ") {
            all if all.is_empty() => "Problems are reported to nobody.".to_owned(),
            all => format!(
                "Problems are reported to {all}. Nothing has tried them yet, so send a test message:\n  \
                 meshctl notifications test"
            ),
        })
    }
}

/// Starts the notifier of a host with systemd, which a host from 0.4.0 lacks.
pub fn start_unit(host: &Host) -> Result<()> {
    if !host.layout.is_system() || !host.has_operator() {
        return Ok(());
    }
    systemd::enable(Role::Notifier)?;
    if systemd::is_active(Role::Notifier)? { Ok(()) } else { systemd::restart(Role::Notifier) }
}

impl Run<'_> {
    pub(super) async fn arrange_notifications(&mut self, mesh: &Mesh) -> Result<()> {
        if self.notifications.is_given() {
            self.store_notifications(mesh)
                .await
                .context("the notification settings were not stored")?;
        }
        let Some(supervisor) = &mut self.supervisor else { return start_unit(&self.host) };
        if self.host.has_operator() && !supervisor.is_running(Role::Notifier) {
            supervisor.start(Role::Notifier)?;
        }
        Ok(())
    }

    async fn store_notifications(&self, mesh: &Mesh) -> Result<()> {
        let Host { layout, settings } = &self.host;
        ensure!(
            self.host.has_operator(),
            "give them on a host with a control node, such as the first"
        );
        let old = fetch(Read::default(), mesh)
            .await
            .context("they need a quorum, and this version on every host: see `meshctl health`")?;
        let name = settings.name.as_ref().unwrap_or(&settings.mesh);
        let new = self.notifications.apply(&old, name)?;
        if new != old {
            objects::put(new.to_any(), &Write::default(), mesh).await?;
        }
        layout.save_notifications(&new)
    }
}

#[cfg(test)]
mod tests {
    use clap::{Args as _, FromArgMatches as _};

    use super::*;

    fn after(lines: &[&str]) -> Result<NotificationSettings> {
        lines.iter().try_fold(NotificationSettings::default(), |old, line| {
            let command = Flags::augment_args(clap::Command::new("up"));
            let words = ["up"].into_iter().chain(line.split_whitespace());
            let flags = Flags::from_arg_matches(&command.try_get_matches_from(words)?)?;
            flags.parse(&old)?.apply(&old, "voice.example.com")
        })
    }

    #[test]
    fn each_flag_replaces_only_its_part() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "https://a.example/1\n\n# On call\nops@example.com\n").unwrap();
        let first = format!("--notify @{} --notify-smtp smtps://mail", file.path().display());
        let both = after(&[&first, "--heartbeat https://b.example/2", ""]).unwrap();
        assert_eq!(both.receivers, ["https://a.example/1", "ops@example.com"]);
        assert_eq!((&*both.from, &*both.heartbeat_url), ("ops@example.com", "https://b.example/2"));
        let other = after(&[&first, "--notify me@example.com"]).unwrap();
        assert_eq!((&*other.smtp_url, &*other.from), ("smtps://mail", "me@example.com"));
        let rotated =
            after(&[&first, "--notify-from a@b", "--notify-smtp smtps://new", "--notify me@c"]);
        let rotated = rotated.unwrap();
        assert_eq!((&*rotated.smtp_url, &*rotated.from), ("smtps://new", "a@b"));
        let off = after(&[&first, "--heartbeat https://b/2", "--notify none", "--heartbeat none"]);
        assert_eq!(off.unwrap(), NotificationSettings::default());
    }

    #[test]
    fn a_mistake_names_its_flag_and_no_secret() {
        for (line, expected) in [
            ("--notify ftp://a/secret", "--notify: expected a URL"),
            ("--notify none --notify https://a/secret", "must be the only"),
            ("--notify @/nowhere", "/nowhere"),
            ("--notify @Cargo.toml", "Cargo.toml line 1: expected"),
            ("--notify https://a/secret,https://b/secret", "repeat --notify"),
            ("--notify-smtp smtps://me:secret@mail", "add --notify EMAIL"),
            ("--notify ops@example.com", "add --notify-smtp"),
            ("--notify a@b --notify-smtp smtp://me:secret/1@mail", "--notify-smtp: expected"),
            ("--notify a@b --notify-smtp smtp://mail --notify-from me", "--notify-from"),
            ("--heartbeat example.com/secret", "--heartbeat: expected"),
        ] {
            let error = format!("{:#}", after(&[line]).unwrap_err());
            assert!(error.contains(expected) && !error.contains("secret"), "{line}: {error}");
        }
    }
}
