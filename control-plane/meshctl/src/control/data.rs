//! `meshctl control verify|backup|restore|recover`: data directories of control nodes, on the
//! machine they are on. Only a backup may also come from a running node.

use std::path::{Path, PathBuf};

use anyhow::Result;
use clap::{Args, Subcommand};
use control_plane::archive::store::Store;
use control_plane::archive::{Target, fetch};
use control_plane::config::Config;
use control_plane::rescue::{self, UnsealOptions};
use control_plane::signature::Trust;
use control_plane::wal::Owner;
use mesh_storage::seal::PrivateKey;
use meshctl_client::backup::{PendingBackup, sealing, target};
use meshctl_client::table::Printer;
use meshctl_host::connection::{self, Connection};
use proto::id::NodeId;
use serde_json::json;

/// The configuration path in the shipped systemd unit.
const INSTALLED: &str = "/etc/voxmesh/control-plane.toml";

#[derive(Subcommand)]
pub(crate) enum Data {
    /// Verify every record in a stopped node's data directory; changes nothing
    Verify {
        /// The node's data_dir
        #[arg(long, value_name = "DIR")]
        data_dir: PathBuf,
    },
    /// Back up the database from any running node or from a data directory
    Backup {
        /// New directory, file:///… or s3://bucket/prefix; the backup contains trunk passwords
        #[arg(long, value_name = "DIR|URL")]
        to: String,
        /// Read this local data_dir instead of contacting a node; the node may be running
        #[arg(long, value_name = "DIR")]
        data_dir: Option<PathBuf>,
        /// Encrypt with this public key (see `control keygen`) and sign with your certificate
        #[arg(long, value_name = "FILE")]
        seal_with: Option<PathBuf>,
    },
    /// Generate a key pair for encrypted backups: FILE.pub encrypts, FILE decrypts
    #[command(alias = "backup-key")]
    Keygen {
        /// Private key file to create
        file: PathBuf,
    },
    /// Restore a backup into a data directory, as a new cluster; run it for each voter, then start them
    Restore(Restore),
    /// Recover from the permanent loss of a quorum: first --plan, then --apply
    Recover(Recover),
}

#[derive(Args)]
pub(crate) struct Restore {
    /// A backup, or a node's continuous archive ([backup] target in its configuration)
    #[arg(long, value_name = "DIR|URL")]
    from: String,
    /// Restore an archive to exactly this revision [default: the newest]
    #[arg(long, value_name = "N")]
    to_revision: Option<u64>,
    /// The node's configuration file, instead of --data-dir, --mesh and --node; its [[members]] must list the
    /// voters
    #[arg(long, value_name = "FILE", conflicts_with_all = ["data_dir", "mesh", "node"])]
    node_config: Option<PathBuf>,
    /// The node's data_dir; must not exist
    #[arg(long, value_name = "DIR", required_unless_present = "node_config")]
    data_dir: Option<PathBuf>,
    /// Name of the mesh
    #[arg(long, required_unless_present = "node_config")]
    mesh: Option<String>,
    /// Node id
    #[arg(long, required_unless_present = "node_config")]
    node: Option<u64>,
    /// Ids of all voters [default: those in the backup]
    #[arg(long, value_delimiter = ',', value_name = "ID,…")]
    voters: Vec<u64>,
    /// Private key for an encrypted backup; unencrypted or unsigned data is then rejected
    #[arg(long, value_name = "FILE")]
    open_with: Option<PathBuf>,
    /// Expected signer of an encrypted backup, such as operator/anna [default: any control node]
    #[arg(long, value_name = "PRINCIPAL", requires = "open_with")]
    signed_by: Option<String>,
}

#[derive(Args)]
#[command(group(clap::ArgGroup::new("step").required(true).args(["plan", "apply"])))]
pub(crate) struct Recover {
    /// Inspect the surviving data directories and write a plan to this new file
    #[arg(long, value_name = "FILE")]
    plan: Option<PathBuf>,
    /// Apply this plan, which makes the chosen node the only voter
    #[arg(long, value_name = "FILE")]
    apply: Option<PathBuf>,
    /// Data directories of stopped nodes; with --apply, that of the chosen node
    #[arg(long, value_name = "DIR", required = true)]
    data_dir: Vec<PathBuf>,
}

impl Data {
    /// Whether it needs no control node.
    pub(crate) const fn is_offline(&self) -> bool {
        !matches!(self, Self::Backup { data_dir: None, .. })
    }
}

fn wait<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(work)
}

/// Returns the backup as a directory. One from a bucket is downloaded beside `data_dir`, and the second path
/// must then be removed.
fn fetched(
    from: &str,
    revision: Option<u64>,
    data_dir: &Path,
) -> Result<(PathBuf, Option<PathBuf>)> {
    match target("--from", from)? {
        Target::Directory(dir) => Ok((dir, None)),
        Target::Bucket { bucket, prefix } => {
            let to = data_dir.with_extension("fetched");
            anyhow::ensure!(!to.exists(), "{} already exists: remove it", to.display());
            let fetching = fetch::fetch(Store::open(&bucket, &prefix)?, revision, &to);
            if let Err(error) = wait(fetching) {
                let _ = std::fs::remove_dir_all(&to);
                return Err(error);
            }
            Ok((to.clone(), Some(to)))
        }
    }
}

pub(crate) fn run(command: &Data, given: &Connection, printer: &Printer) -> Result<()> {
    match command {
        Data::Verify { data_dir } => {
            let report = rescue::verify(data_dir)?;
            let sentence = format!(
                "{}: node {} of mesh \"{}\", {} rows at revision {}, {} log entries to index {} \
                 (term {}), all readable",
                data_dir.display(),
                report.node,
                report.mesh,
                report.rows,
                report.revision,
                report.entries,
                report.last_index,
                report.last_term,
            );
            printer.done(&report, &sentence)
        }
        Data::Keygen { file } => {
            let id = PrivateKey::create(file)?.public().id().to_string();
            let public = PrivateKey::public_path(file);
            let sentence = format!(
                "key {id}: give {} to [backup] seal_with and --seal-with. Keep {} away from the \
                 nodes, in two places: without it no backup opens",
                public.display(),
                file.display()
            );
            printer.done(&json!({ "id": id, "private": file, "public": public }), &sentence)
        }
        Data::Backup { data_dir, to, seal_with } => {
            let sealing = seal_with.as_ref().map(|key| sealing(key, connection::tls_files(given)?));
            let Some(data_dir) = data_dir else { anyhow::bail!("--data-dir is required") };
            let (manifest, summary) = wait(async {
                let pending = PendingBackup::begin(to, sealing.transpose()?).await?;
                let manifest = rescue::backup(data_dir, &pending.dir)?;
                let summary = pending.end(&manifest).await?;
                Ok((manifest, summary))
            })?;
            printer.done(&manifest, &summary)
        }
        Data::Restore(restore) => run_restore(restore, given, printer),
        Data::Recover(recover) => run_recover(recover, printer),
    }
}

fn run_restore(restore: &Restore, given: &Connection, printer: &Printer) -> Result<()> {
    let Restore { from, to_revision, node_config, data_dir, mesh, node, voters, .. } = restore;
    let file = node_config.as_deref().unwrap_or(Path::new(INSTALLED));
    let (dir, owner, config) = if let (Some(dir), Some(mesh), Some(node)) = (data_dir, mesh, node) {
        // Use the installed configuration only if it refers to this directory.
        let config = Config::load(file).ok().filter(|config| config.node.data_dir == *dir);
        (dir.clone(), Owner { mesh: mesh.clone(), node: NodeId(*node) }, config)
    } else {
        let config = Config::load(file)?;
        let owner = Owner { mesh: config.node.mesh.clone(), node: config.node.id };
        (config.node.data_dir.clone(), owner, Some(config))
    };
    let wanted = rescue::Voters { ids: voters, config: config.as_ref().map(|read| (file, read)) };
    let opening = restore.open_with.as_ref().map(|key| {
        let ca = match &config {
            Some(config) if given.ca.is_none() => config.tls.ca.clone(),
            _ => connection::ca_file(given)?,
        };
        anyhow::Ok(UnsealOptions {
            key: PrivateKey::read(key)?,
            trust: Trust::read(&ca)?,
            signed_by: restore.signed_by.clone(),
            scratch: dir.with_extension("opened"),
        })
    });
    let opening = opening.transpose()?;
    let (from, fetched) = fetched(from, *to_revision, &dir)?;
    let restored = rescue::restore(&from, &dir, &owner, wanted, *to_revision, opening.as_ref());
    if let Some(fetched) = fetched {
        std::fs::remove_dir_all(&fetched)?;
    }
    let manifest = restored?;
    let sentence = format!(
        "{}: node {} of a new cluster with the tables of revision {}; restore the other voters \
         from the same backup before any is started. [[members]] in the configuration of each \
         must list the nodes {}",
        dir.display(),
        owner.node,
        manifest.revision,
        rescue::id_list(if voters.is_empty() { &manifest.voters } else { voters })
    );
    printer.done(&manifest, &sentence)
}

fn run_recover(recover: &Recover, printer: &Printer) -> Result<()> {
    let (Some(file), None) = (&recover.plan, &recover.apply) else {
        let (Some(file), [dir]) = (&recover.apply, recover.data_dir.as_slice()) else {
            anyhow::bail!("--apply needs exactly one --data-dir, that of the node to keep");
        };
        let kept = rescue::apply_plan(file, dir)?;
        let sentence = format!(
            "{} is the only voter now (before: {}). List it alone in [[members]], start it, then \
             add new nodes. Destroy the data of the lost ones: together they would be a majority \
             of the old cluster",
            dir.display(),
            kept.display()
        );
        return printer.done(&json!({ "data_dir": dir, "kept": kept }), &sentence);
    };
    let plan = rescue::plan(&recover.data_dir)?;
    rescue::save_plan(&plan, file)?;
    let end = rescue::end_of(&plan.chosen);
    let sentence = format!(
        "{}: node {} has the longest log (index {}, term {}). {} entries are not known to be \
         committed and will be kept; entries that only lost nodes held are gone",
        file.display(),
        plan.chosen.node,
        end.index,
        end.term,
        plan.uncertain.len()
    );
    printer.done(&plan, &sentence)
}
