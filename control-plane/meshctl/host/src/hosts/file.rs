//! The host file, which `hosts add` writes and `join` reads. It holds keys, so no message quotes it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::Path;

use anyhow::{Context as _, Result, anyhow, ensure};
use meshctl_client::table::note;
use serde::{Deserialize, Serialize};

use super::named_file::NamedFile;
use crate::config::{Host, Layout, Role, Settings, named_paths};
use crate::probe::Target;
use crate::up::database::certificates::Keys;
use crate::up::storage::DeskConfig;

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct HostFile {
    /// Without the addresses, which only the host can find.
    pub(crate) settings: Settings,
    /// The address at which the other hosts expect it.
    pub(crate) public: IpAddr,
    pub(crate) ca: String,
    /// Join tokens for the nodes that the mesh does not know yet.
    pub(crate) tokens: BTreeMap<Role, String>,
    pub(crate) ca_key: Option<String>,
    /// The key and certificate for root's meshctl.
    pub(crate) operator: Option<String>,
    /// The public key that seals backups, so that one recovery key opens those of all hosts.
    pub(crate) recovery: Option<String>,
    /// The files of the proxy's directory, by name.
    pub(crate) proxy: BTreeMap<String, String>,
    pub(crate) desk: Option<DeskFiles>,
    /// 0.4.0 refuses a file that has this or the next.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) forwarding_key: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) database: Option<Keys>,
    /// The listeners of the other hosts that are up.
    pub(crate) targets: Vec<Target>,
    /// That of the menu, with which the host tests its way to desk. 0.4.0 refuses a file that has it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) reach: Vec<String>,
    /// What remains to be done after joining.
    pub(crate) advice: Vec<String>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct DeskFiles {
    pub(crate) config: String,
    pub(crate) environment: Option<String>,
    pub(crate) identity: String,
    /// The files of desk's directory that its configuration names.
    pub(crate) named: BTreeMap<String, String>,
    /// The others that its configuration, its variables or a URL name. 0.4.0 refuses a file that has any.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) outside: Vec<NamedFile>,
}

impl HostFile {
    pub(crate) fn read(path: &Path) -> Result<Self> {
        let text = meshctl_client::text::read(path)?;
        ensure!(
            !text.trim().is_empty(),
            "there is no host file in the input: see the message of `meshctl hosts add`"
        );
        let file: Self = serde_json::from_str(&text).map_err(|_| {
            anyhow!(
                "this is not a complete file from `meshctl hosts add`: run that again, with the same \
                 version of Voxmesh on both hosts. Files from `meshctl init` are for `meshctl setup`"
            )
        })?;
        let mut names = file.proxy.keys().chain(file.desk.iter().flat_map(|it| it.named.keys()));
        ensure!(names.all(|name| is_plain(name)), "the host file is damaged: create it again");
        Ok(file)
    }
}

impl DeskFiles {
    pub(super) fn collect(host: &Host, identity: String) -> Result<Self> {
        let layout = &host.layout;
        let home = layout.home(Role::Desk);
        let config = Layout::read_owned(&layout.config(Role::Desk))?;
        let mut table: toml::Table = config.parse().ok().context("desk.toml is not valid")?;
        table.remove("control");
        table.remove("replication");
        if !DeskConfig::load(layout)?.has_postgres() {
            table.remove("database");
        }
        let mut named = BTreeMap::new();
        let mut outside = Vec::new();
        let table = toml::Value::Table(table);
        let variables = layout.environment(Role::Desk)?;
        let values = strings(&table).into_iter().chain(variables.iter().map(|(_, it)| it.as_str()));
        let own = strings(&table).into_iter().chain([crate::up::database::SHARED_ENVIRONMENT]);
        let own = own.map(|value| home.join(value));
        for path in BTreeSet::from_iter(own.chain(values.flat_map(named_paths))) {
            let name = path.strip_prefix(&home).ok().and_then(Path::to_str);
            match name.filter(|name| is_plain(name)) {
                _ if !path.is_file() => {}
                Some(name) => drop(named.insert(name.to_owned(), Layout::read_owned(&path)?)),
                None => match NamedFile::read(layout, &path, &outside) {
                    Ok(file) => outside.push(file),
                    Err(why) => note(&format!(
                        "warning: desk.toml or desk.env names {}, but {why:#}: copy it to the new host yourself",
                        path.display()
                    )),
                },
            }
        }
        let path = layout.environment_file(Role::Desk);
        let environment = path.exists().then(|| meshctl_client::text::read(&path)).transpose()?;
        Ok(Self { config, environment, identity, named, outside })
    }
}

fn is_plain(name: &str) -> bool {
    Path::new(name).file_name().is_some_and(|last| last == name)
}

fn strings(value: &toml::Value) -> Vec<&str> {
    match value {
        toml::Value::String(text) => vec![text],
        toml::Value::Array(all) => all.iter().flat_map(strings).collect(),
        toml::Value::Table(all) => all.values().flat_map(strings).collect(),
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn a_new_host_gets_the_files_that_a_variable_or_a_url_names() {
        let root = tempfile::tempdir().unwrap();
        let host =
            Host { layout: Layout { dir: Some(root.path().join("host")) }, ..Host::example() };
        let layout = &host.layout;
        layout.create_home(Some(Role::Desk)).unwrap();
        let dir = root.path().join("private");
        mesh_host::durable::create_dir(&dir, 0o700).unwrap();
        let [ca, key, own, large] = ["ca.der", "client key", "own", "large"].map(|it| dir.join(it));
        for file in [&ca, &key, &own] {
            fs::write(file, [0xff, 0]).unwrap();
        }
        fs::File::create(&large).unwrap().set_len(4 << 20).unwrap();
        let at = dir.display();
        let config = format!("database = ['postgres://db/desk?sslkey={at}/client%20key']");
        fs::write(layout.config(Role::Desk), config).unwrap();
        let variables =
            format!("PGSSLROOTCERT={at}/ca.der\nA={at}/own\nB={at}/large\nC={at}/../private/own\n");
        fs::write(layout.environment_file(Role::Desk), variables).unwrap();
        let text =
            serde_json::to_string(&DeskFiles::collect(&host, String::new()).unwrap()).unwrap();

        fs::remove_dir_all(&dir).unwrap();
        fs::create_dir(&dir).unwrap();
        fs::write(&own, "the new host's").unwrap();
        let files: DeskFiles = serde_json::from_str(&text).unwrap();
        assert_eq!(files.outside.len(), 3);
        files.outside.iter().for_each(|file| file.install(layout).unwrap());
        for file in [ca, key] {
            assert_eq!(fs::read(&file).unwrap(), [0xff, 0]);
            assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        }
        assert_eq!(fs::read_to_string(own).unwrap(), "the new host's");
    }
}
