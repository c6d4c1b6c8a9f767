//! Which files of a host go into its backup.

use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use rustix::fs::{Mode, OFlags};
use tar::{EntryType, Header};

use super::archive::{self, Writer};
use super::data_dirs::{self, Backup, Entry};
use super::{Other, acl, key};
use crate::config::{Certificate, Config, Host, Layout, Role, named_paths};

/// A larger file beside `host.toml`, or one that a configuration names, is neither a key nor a setting.
const SETTING_BYTES_MAX: u64 = 8 << 20;
/// The lists of learned hosts, which would lead a restored host to the old ones.
const CACHES: [&str; 3] = ["members.json", "control-nodes.json", "pops.json"];

pub(crate) struct Contents<'a> {
    host: &'a Host,
    pub(crate) others: Vec<Other>,
    pub(crate) left_out: Vec<String>,
    /// What the mesh's and desk's own backups replace, the backups themselves, and the copy of the certificate.
    excluded: Vec<PathBuf>,
    data_dirs: Vec<(PathBuf, &'static [Entry])>,
    /// The user and group of each service's directory.
    owners: Vec<(Role, u32, u32)>,
}

impl<'a> Contents<'a> {
    /// `stores` are the places of the mesh's recordings.
    pub(crate) fn find(host: &'a Host, stores: &[String], target: Option<&Path>) -> Result<Self> {
        let layout = &host.layout;
        host.roles().try_for_each(|role| layout.check_home(role))?;
        let owner = |role| layout.home(role).metadata().ok().map(|it| (role, it.uid(), it.gid()));
        let mut contents = Self {
            host,
            others: Vec::new(),
            left_out: Vec::new(),
            excluded: target
                .map(Path::to_owned)
                .into_iter()
                .chain([super::home(layout), layout.sip_certificate()])
                .collect(),
            data_dirs: Vec::new(),
            owners: host.roles().filter(|_| layout.is_system()).filter_map(owner).collect(),
        };
        for role in host.roles().filter(|role| *role != Role::Signer) {
            contents.read_config(role, &Config::read(layout, role)?);
        }
        for role in host.roles() {
            contents.read_environment(&layout.environment(role)?, role == Role::Desk);
        }
        contents
            .read_environment(&Layout::read_environment(&super::environment_file(layout))?, false);
        if let Certificate::Files { cert, key } = &host.settings.certificate {
            [cert, key].into_iter().for_each(|path| contents.add_file(path, false));
        }
        for store in stores {
            match Path::new(store.trim_start_matches("file://")) {
                // `up` creates it again.
                dir if dir == layout.default_recordings() && !layout.has_default_recordings() => {}
                dir if dir.is_dir() => contents.add_other(dir, false),
                _ if store.starts_with("s3://") => {
                    contents.left_out.push(format!("recordings in {store}"));
                }
                _ => {
                    contents.left_out.push(format!("recordings in {store}, which this host lacks"))
                }
            }
        }
        contents.name_undeclared()?;
        Ok(contents)
    }

    /// Tells the operator of files in a `data_dir` that are not the node's.
    fn name_undeclared(&mut self) -> Result<()> {
        for (data, table) in &self.data_dirs {
            for path in list(data)?.into_iter().chain(list(&data.join("apps"))?) {
                let is_known = data_dirs::find(table, path.strip_prefix(data)?).is_some()
                    || is_transient(&path)
                    || self.is_elsewhere(&path);
                if !is_known {
                    self.left_out.push(format!("{}, which is not from Voxmesh", path.display()));
                }
            }
        }
        Ok(())
    }

    fn read_config(&mut self, role: Role, config: &Config) {
        let home = self.host.layout.home(role);
        match role {
            Role::Control => {
                let data = config.path("node.data_dir", "");
                // A restore writes the database only where there is no directory yet.
                self.excluded.extend(data.clone());
                self.data_dirs.extend(data.map(|data| (data, data_dirs::CONTROL)));
            }
            Role::Pop | Role::Member(_) => {
                let data = config.path("pop.data_dir", "").filter(|data| !data.starts_with(&home));
                for dir in data.iter().chain(&config.path("apps.prompts", "")) {
                    self.add_other(dir, false);
                }
                let data = config.path("pop.data_dir", "").unwrap_or(home.join("data"));
                self.data_dirs.push((data, data_dirs::POP));
            }
            Role::Desk => {
                self.excluded
                    .extend(config.path("files", "files").into_iter().chain([home.join("files")]));
                for database in
                    config.path("database", "").into_iter().chain([home.join("desk.sqlite")])
                {
                    let file = |end| format!("{}{end}", database.display()).into();
                    self.excluded.extend::<[PathBuf; 3]>(["", "-wal", "-shm"].map(file));
                }
                // An administrator may have turned it on, and desk then downloads it again.
                self.excluded.push(home.join("model/model.safetensors"));
                if let Some(model) = config.path("engines.embeddings.path", "") {
                    let weights = model.join("model.safetensors");
                    self.left_out.push(format!("{}: see `desk model fetch`", weights.display()));
                    self.excluded.push(weights);
                }
                self.excluded.push(home.join("model/model.safetensors.partial"));
            }
            Role::Signer | Role::Gateway | Role::Proxy | Role::Notifier => {}
        }
        config.absolute_paths().iter().for_each(|path| self.add_file(path, role == Role::Desk));
    }

    fn read_environment(&mut self, variables: &[(String, String)], is_for_desk: bool) {
        for (name, value) in variables {
            for path in named_paths(value) {
                if path.is_dir() && name.contains("CERT") {
                    self.left_out.push(format!("{}, the directory of {name}", path.display()));
                }
                self.add_file(&path, is_for_desk);
            }
        }
    }

    /// Adds a file that a setting names, unless it is among the host's own.
    fn add_file(&mut self, path: &Path, is_for_desk: bool) {
        let layout = &self.host.layout;
        let is_own = path.parent() == Some(layout.root())
            || self.host.roles().any(|role| path.starts_with(layout.home(role)));
        match path.metadata().ok().filter(|found| found.is_file() && !is_own) {
            Some(_) if self.excluded.iter().any(|excluded| excluded == path) => {}
            Some(found) if found.len() <= SETTING_BYTES_MAX => self.add_other(path, is_for_desk),
            Some(_) => {
                self.left_out.push(format!("{}, which is larger than 8 MiB", path.display()))
            }
            None => {}
        }
    }

    fn add_other(&mut self, path: &Path, is_for_desk: bool) {
        let is_plain = path.strip_prefix("/").is_ok_and(archive::is_plain);
        if let Some(known) = self.others.iter_mut().find(|other| other.path == path) {
            known.is_for_desk |= is_for_desk;
        } else if is_plain && !self.host.layout.root().starts_with(path) {
            let desk = self.owners.iter().find(|(role, ..)| *role == Role::Desk);
            let has_acl_for_desk =
                desk.is_some_and(|(_, user, _)| acl::is_shared_with(path, *user));
            self.others.push(Other { path: path.to_owned(), is_for_desk, has_acl_for_desk });
        } else {
            let path = path.display();
            self.left_out.push(format!("{path}, which has .. in its path or contains host.toml"));
        }
    }

    pub(crate) fn write(&mut self, writer: &mut Writer<'_, impl Write>) -> Result<()> {
        let layout = &self.host.layout;
        for path in list(layout.root())? {
            let name = path.file_name().unwrap_or_default();
            let is_setting =
                path.metadata().is_ok_and(|it| it.is_file() && it.len() <= SETTING_BYTES_MAX);
            let is_backup = path.extension().is_some_and(|end| end == "backup");
            // The manifest has the settings.
            if is_setting && !is_backup && name != key::PRIVATE && path != layout.settings() {
                self.add_tree(writer, &Path::new("root").join(name), &path)?;
            }
        }
        for role in self.host.roles() {
            self.add_tree(writer, &Path::new("home").join(role.name()), &layout.home(role))?;
        }
        for other in self.others.clone() {
            self.add_parents(writer, &other)?;
            self.add_tree(writer, &other.entry(), &other.path)?;
        }
        Ok(())
    }

    fn add_parents(&self, writer: &mut Writer<'_, impl Write>, other: &Other) -> Result<()> {
        for (entry, dir) in other.entry().ancestors().zip(other.path.ancestors()).skip(1) {
            let Ok(found) = dir.metadata() else { continue };
            let mut header = self.header(&found)?;
            // The archive has no sticky bit, without which anybody could replace the files.
            header.set_mode(found.mode() & 0o775);
            writer.add(entry, header, io::empty())?;
        }
        Ok(())
    }

    pub(crate) fn add_tree(
        &mut self,
        writer: &mut Writer<'_, impl Write>,
        entry: &Path,
        top: &Path,
    ) -> Result<()> {
        let mut paths = vec![top.to_owned()];
        while let Some(path) = paths.pop() {
            if !self.is_wanted(&path, top) {
                continue;
            }
            // A service could replace one of its files with a link, or with a pipe that blocks.
            let links = if path == top { OFlags::empty() } else { OFlags::NOFOLLOW };
            let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC | links;
            let file = match rustix::fs::open(&path, flags, Mode::empty()) {
                Err(rustix::io::Errno::NOENT | rustix::io::Errno::NXIO) => continue,
                Err(rustix::io::Errno::LOOP) => {
                    self.left_out.push(format!("{}, which is a link", path.display()));
                    continue;
                }
                file => {
                    File::from(file.with_context(|| format!("{} cannot be read", path.display()))?)
                }
            };
            let found = file.metadata()?;
            if found.is_dir() {
                paths.extend(list(&path)?.into_iter().rev());
            }
            if found.is_dir() || found.is_file() {
                let name = entry.join(path.strip_prefix(top)?);
                let added = writer.add(&name, self.header(&found)?, file);
                added.with_context(|| format!("{} cannot be copied", path.display()))?;
            }
        }
        Ok(())
    }

    fn is_elsewhere(&self, path: &Path) -> bool {
        self.others.iter().any(|other| other.path == path)
            || self.excluded.iter().any(|excluded| excluded == path)
    }

    fn is_wanted(&self, path: &Path, top: &Path) -> bool {
        let mut within = self.data_dirs.iter().filter(|(data, _)| data.starts_with(top));
        let declared = within
            .find_map(|(data, table)| Some(data_dirs::find(table, path.strip_prefix(data).ok()?)));
        let is_copied = matches!(declared, None | Some(Some(Backup::Copied | Backup::Nested)));
        (path == top || !self.is_elsewhere(path)) && is_copied && !is_transient(path)
    }

    fn header(&self, found: &Metadata) -> io::Result<Header> {
        let mut header = archive::header(if found.is_dir() { 0 } else { found.len() });
        if found.is_dir() {
            header.set_entry_type(EntryType::Directory);
        }
        header.set_mode(found.mode() & 0o777);
        header.set_mtime(found.mtime().max(0).unsigned_abs());
        for (role, uid, gid) in &self.owners {
            if *uid == found.uid() && *uid != 0 {
                header.set_username(role.user())?;
            }
            if *gid == found.gid() && *gid != 0 {
                header.set_groupname(role.user())?;
            }
        }
        Ok(header)
    }
}

fn is_transient(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    name == "lost+found"
        || name.ends_with(".new")
        || CACHES.iter().any(|cache| name.ends_with(cache))
}

/// Returns the sorted paths in a directory, which may be missing.
pub(crate) fn list(dir: &Path) -> Result<Vec<PathBuf>> {
    let read = || fs::read_dir(dir)?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>();
    let mut paths = match read() {
        Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
        paths => paths.with_context(|| format!("{} cannot be listed", dir.display()))?,
    };
    paths.sort();
    Ok(paths)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_has_the_files_that_only_a_variable_or_a_url_names() {
        let [root, elsewhere] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let host = Host { layout: Layout { dir: Some(root.path().into()) }, ..Host::example() };
        let layout = &host.layout;
        for role in host.roles() {
            fs::create_dir_all(layout.home(role)).unwrap();
            fs::write(layout.config(role), "").unwrap();
        }
        let files =
            ["client key.pem", "pg-ca.pem", "s3-ca.pem"].map(|it| elsewhere.path().join(it));
        files.iter().for_each(|file| fs::write(file, "").unwrap());
        let dir = elsewhere.path().display();
        let url = format!("postgres://desk@db/desk?sslmode=require&sslkey={dir}/client%20key.pem");
        fs::write(layout.config(Role::Desk), format!("database = ['{url}']")).unwrap();
        let variables =
            format!("PGSSLROOTCERT={dir}/pg-ca.pem\nSSL_CERT_DIR={dir}\nPGPASSWORD=/x\n");
        fs::write(layout.environment_file(Role::Desk), variables).unwrap();
        let variables = format!("SSL_CERT_FILE={dir}/s3-ca.pem\n");
        fs::write(super::super::environment_file(layout), variables).unwrap();

        let contents = Contents::find(&host, &[], None).unwrap();
        let found = contents.others.iter().map(|it| (it.path.clone(), it.is_for_desk));
        assert_eq!(
            Vec::from_iter(found),
            Vec::from_iter(files.into_iter().zip([true, true, false]))
        );
        assert_eq!(contents.left_out, [format!("{dir}, the directory of SSL_CERT_DIR")]);
    }

    #[test]
    fn a_backup_follows_the_declarations_and_names_what_has_none() {
        let root = tempfile::tempdir().unwrap();
        let host = Host { layout: Layout { dir: Some(root.path().into()) }, ..Host::example() };
        for role in host.roles() {
            fs::create_dir_all(host.layout.home(role)).unwrap();
            fs::write(host.layout.config(role), "node.data_dir = 'data'").unwrap();
        }
        let [pop, control] = [Role::Pop, Role::Control].map(|it| host.layout.home(it).join("data"));
        let copied = ["cdr.jsonl.1", "copies/sin1", "apps/recordings/a"].map(|it| pop.join(it));
        let left_out = [pop.join("outbox/a"), pop.join("apps/view.journal"), control.join("log")];
        let unknown = [control.join("notes"), pop.join("viewers"), pop.join("apps/notes")];
        let all = [&copied, &left_out, &unknown];
        all.into_iter().flatten().for_each(|dir| fs::create_dir_all(dir).unwrap());

        let contents = Contents::find(&host, &[], None).unwrap();
        let wanted = all.map(|it| it.each_ref().map(|path| contents.is_wanted(path, root.path())));
        assert_eq!(wanted, [[true; 3], [false; 3], [false; 3]]);
        let mut named = unknown.map(|it| format!("{}, which is not from Voxmesh", it.display()));
        named.sort();
        let mut found = contents.left_out;
        found.sort();
        assert_eq!(found, named);
    }
}
