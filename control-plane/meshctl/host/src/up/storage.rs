//! `up --database` and `--files`: moves desk's data to PostgreSQL and a bucket.
//!
//! desk.toml changes in one step after `desk copy` has verified the copy, so an interrupted run leaves desk on the
//! originals, and the next one copies again.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use serde::Deserialize;
use url::Url;

use super::{Run, systemd};
use crate::config::{Layout, Role};

const HEADING: &str = "Storage of desk";
const PASSWORD: &str = "PGPASSWORD";
/// desk's unit cannot see these, although `desk copy` can.
const HIDDEN_DIRECTORIES: [&str; 5] = ["/home", "/root", "/run/user", "/tmp", "/var/tmp"];

#[derive(Args, Clone, Default)]
#[group(skip)]
pub(crate) struct Storage {
    /// Copy desk's database to an empty one in PostgreSQL, and use whichever of these servers is writable;
    /// the password may be in PGPASSWORD
    #[arg(long, value_name = "URL,…", help_heading = HEADING)]
    database: Option<String>,
    /// Copy desk's files to a bucket, and use it; the credentials come from the AWS_* variables
    #[arg(long, value_name = "s3://BUCKET/PREFIX", value_parser = bucket, help_heading = HEADING)]
    files: Option<String>,
}

/// The keys of desk.toml that say where the data is.
#[derive(Deserialize, Default, PartialEq)]
#[serde(default)]
pub struct DeskConfig {
    database: Vec<String>,
    files: String,
    recordings: Option<Recordings>,
    replication: Option<toml::Table>,
    pub(crate) residency: Residency,
}

#[derive(Deserialize, Default, PartialEq)]
#[serde(default)]
pub(crate) struct Residency {
    pub(crate) regions: Vec<String>,
}

#[derive(Deserialize, PartialEq)]
struct Recordings {
    place: String,
}

impl DeskConfig {
    pub fn load(layout: &Layout) -> Result<Self> {
        let path = layout.config(Role::Desk);
        // The parser's message might quote a password.
        let config = toml::from_str(&Layout::read_owned(&path)?).ok();
        config.with_context(|| format!("{} is not valid: see `desk check`", path.display()))
    }

    pub fn has_postgres(&self) -> bool {
        self.database.iter().any(|url| url.starts_with("postgres"))
    }

    pub const fn is_replicated(&self) -> bool {
        self.replication.is_some()
    }

    pub fn has_bucket(&self) -> bool {
        self.files.starts_with("s3://")
    }

    pub const fn has_recordings(&self) -> bool {
        self.recordings.is_some()
    }

    pub fn has_recordings_in_directory(&self) -> bool {
        self.recordings.as_ref().is_some_and(|it| !it.place.starts_with("s3://"))
    }
}

type Variables = BTreeMap<String, String>;

impl Storage {
    pub(super) const fn is_given(&self) -> bool {
        self.database.is_some() || self.files.is_some()
    }

    /// Returns the URLs without their password, and the credentials. clap would repeat a wrong URL in its message.
    pub(super) fn parse(&self) -> Result<(Vec<String>, Variables)> {
        let is_wanted = |name: &str| {
            self.files.is_some() && name.starts_with("AWS_")
                || self.database.is_some() && (name == PASSWORD || name.starts_with("PGSSL"))
        };
        let all = std::env::vars_os().filter_map(|(name, value)| {
            Some((name.into_string().ok()?, value.into_string().ok()?))
        });
        let mut variables: Variables = all.filter(|(name, _)| is_wanted(name)).collect();
        let mut urls = Vec::new();
        let mut passwords = Vec::new();
        // A password may have a comma too.
        for text in self.database.iter().flat_map(|all| {
            Vec::from_iter(all.replace(",postgres", "\npostgres").split('\n').map(str::to_owned))
        }) {
            let is_valid =
                |url: &Url| ["postgres", "postgresql"].contains(&url.scheme()) && url.has_host();
            let mut url = Url::parse(&text).ok().filter(is_valid).context(
                "--database must be like postgres://USER@HOST/DATABASE, with a whole URL for each server",
            )?;
            ensure!(
                url.query_pairs().all(|(name, _)| name != "password"),
                "--database has password= among its options, where other users could see it: use PGPASSWORD"
            );
            passwords.extend(url.password().map(percent_decode));
            let _has_host = url.set_password(None);
            urls.push(url.into());
        }
        passwords.dedup();
        ensure!(
            passwords.len() < 2,
            "--database has several passwords: its servers must be replicas"
        );
        variables.extend(passwords.pop().map(|password| (PASSWORD.to_owned(), password)));
        for (name, value) in &variables {
            ensure!(
                !value.contains(['\'', '"', '\n', '\r']),
                "{name} has a quote or a line break, which desk.env cannot hold: choose another"
            );
        }
        Ok((urls, variables))
    }
}

/// Checks that a service can open the files of TLS that the URLs and the variables name.
fn check_tls_files(urls: &[String], variables: &Variables, is_system: bool) -> Result<()> {
    let urls = Vec::from_iter(urls.iter().filter_map(|url| Url::parse(url).ok()));
    let options = urls.iter().flat_map(|url| url.query_pairs().into_owned());
    for (name, value) in options.chain(variables.clone()) {
        let option = name.trim_start_matches("PG").to_lowercase();
        let is_file = ["sslrootcert", "sslcert", "sslkey"].contains(&option.as_str());
        let path = Path::new(&value);
        let is_hidden = is_system && HIDDEN_DIRECTORIES.iter().any(|it| path.starts_with(it));
        ensure!(
            !is_file || path.is_absolute() && !is_hidden,
            "{name}: desk's service cannot open {value}: put the file in /etc/voxmesh, and give its whole path"
        );
    }
    Ok(())
}

fn percent_decode(text: &str) -> String {
    let text = text.replace('+', "%2B").replace('&', "%26").replace('=', "%3D");
    url::form_urlencoded::parse(text.as_bytes()).map(|(text, _)| text).collect()
}

fn bucket(text: &str) -> Result<String> {
    let is_valid = Url::parse(text).is_ok_and(|url| url.scheme() == "s3" && url.has_host());
    ensure!(is_valid, "expected a bucket such as s3://acme-desk/eu");
    Ok(text.trim_end_matches('/').to_owned())
}

/// Returns what identifies a database, whatever the user and the options are.
fn place(url: &str) -> Option<(String, u16, String)> {
    let url = Url::parse(url).ok()?;
    Some((url.host_str()?.to_owned(), url.port().unwrap_or(5432), url.path().to_owned()))
}

impl Run<'_> {
    pub(super) fn move_storage(&mut self) -> Result<()> {
        if !self.storage.is_given() {
            return Ok(());
        }
        let layout = self.host.layout.clone();
        let (urls, variables) = self.storage.parse()?;
        check_tls_files(&urls, &variables, layout.is_system())?;
        let old = DeskConfig::load(&layout)?;
        let mut arguments = Vec::new();
        // A list with one of the servers in use names other replicas of the same database.
        let is_in_use = |url: &String| old.database.iter().any(|old| place(old) == place(url));
        if !urls.is_empty() && !urls.iter().any(is_in_use) {
            arguments.push(format!("--to={}", urls.join(",")));
        }
        let files = self.storage.files.clone().filter(|files| *files != old.files);
        arguments.extend(files.as_ref().map(|files| format!("--files={files}")));
        if !arguments.is_empty() {
            self.copy(&arguments, &variables)?;
        }
        self.store_variables(&variables)?;
        let text = Layout::read_owned(&layout.config(Role::Desk))?;
        let mut document: toml_edit::DocumentMut = text.parse()?;
        if !urls.is_empty() && urls != old.database {
            document.insert("database", toml_edit::value(toml_edit::Array::from_iter(urls)));
        }
        if let Some(files) = files {
            document.insert("files", toml_edit::value(files));
        }
        if document.to_string() != text {
            self.store(Some(Role::Desk), &document.to_string())?;
            let home = layout.home(Role::Desk);
            self.printer
                .hint(&format!("changed desk.toml; the originals stay in {}", home.display()));
        }
        Ok(())
    }

    /// Stops desk, and starts it again only if the copy fails.
    pub(crate) fn copy(&mut self, arguments: &[String], variables: &Variables) -> Result<()> {
        let was_running = self.is_running(Role::Desk)?;
        if was_running {
            self.printer.hint("stopping voxmesh-desk for the copy; calls and queues continue");
            systemd::stop(Role::Desk)?;
        }
        let mut command = self.command(Role::Desk)?;
        command.arg("--config").arg(self.host.layout.config(Role::Desk));
        let result =
            command.arg("copy").args(arguments).envs(variables).stderr(Stdio::inherit()).output();
        let result = result.context("desk cannot be run")?;
        let printed = String::from_utf8_lossy(&result.stdout);
        printed
            .lines()
            .filter(|line| line.starts_with("copied"))
            .for_each(|it| self.printer.hint(it));
        if !result.status.success() && was_running {
            systemd::restart(Role::Desk)?;
        }
        ensure!(
            result.status.success(),
            "desk keeps its old storage: correct the problem above, then run the command again"
        );
        Ok(())
    }

    /// Sets these variables in desk.env, and keeps its other lines.
    fn store_variables(&mut self, variables: &Variables) -> Result<()> {
        let path = self.host.layout.environment_file(Role::Desk);
        let old = if path.exists() { meshctl_client::text::read(&path)? } else { String::new() };
        let mut lines: Vec<String> = old.lines().map(str::to_owned).collect();
        for (name, value) in variables {
            let new = format!("{name}='{value}'");
            if !lines.contains(&new) {
                lines.retain(|line| line.split('=').next().map(str::trim) != Some(name.as_str()));
                lines.push(new);
            }
        }
        if lines.iter().eq(old.lines()) {
            return Ok(());
        }
        self.state.restart.insert(Role::Desk);
        self.save_state()?;
        // The old file may have been readable for everybody.
        let written = mesh_host::files::write(&path, (lines.join("\n") + "\n").as_bytes(), 0o600);
        written.with_context(|| format!("{} cannot be written", path.display()))?;
        self.printer.hint(&format!("stored the credentials in {}", path.display()));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(database: &str) -> Result<(Vec<String>, Variables)> {
        Storage { database: Some(database.into()), files: None }.parse()
    }

    #[test]
    fn files_of_tls_must_be_where_the_unit_sees_them() {
        let check = |path: &str, is_system| {
            let url = format!("postgres://desk@db1/desk?sslmode=verify-full&sslrootcert={path}");
            let variables = Variables::from([("PGSSLKEY".to_owned(), path.to_owned())]);
            let of_url = check_tls_files(&[url], &Variables::new(), is_system).is_ok();
            assert_eq!(of_url, check_tls_files(&[], &variables, is_system).is_ok(), "{path}");
            of_url
        };
        assert!(check("/etc/voxmesh/ca.pem", true) && check("/run/user/1/ca.pem", false));
        assert!(!check("/run/user/1/ca.pem", true) && !check("/tmp/ca.pem", true));
        assert!(!check("ca.pem", false));
    }

    #[test]
    fn the_password_leaves_the_urls_and_no_message_repeats_it() {
        let both =
            "postgres://desk:a,b+%40&=@db1/desk,postgres://desk:a,b+%40&=@db2/desk?sslmode=require";
        let (urls, variables) = parse(both).unwrap();
        assert_eq!(urls, ["postgres://desk@db1/desk", "postgres://desk@db2/desk?sslmode=require"]);
        assert_eq!(variables[PASSWORD], "a,b+@&=");
        for wrong in [
            "",
            "mysql://desk:secret@db1/desk",
            "postgres://desk@db1/desk?password=secret",
            "postgres://desk:secret@db1:1,db2:2/desk",
            "postgres://desk:secret%0A@db1/desk",
        ] {
            assert!(!parse(wrong).unwrap_err().to_string().contains("secret"), "{wrong}");
        }
    }
}
