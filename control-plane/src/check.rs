//! Checks that need the machine itself, for `control-plane check` and for the start.
//!
//! It binds each listening address for a moment, except those that this node holds because it runs.

use std::fs;
use std::io;
use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use mesh_host::running::Running;
use mesh_host::service::without_trace;
use mesh_storage::seal::PublicKey;

use crate::config::{CaKey, Config};
use crate::dns::signer::Signer;
use crate::dns::{self, DnsConfig};
use crate::pki::{self, Authority};
use crate::problem::Problem;
use crate::rescue::SealOptions;
use crate::tls::Credentials;

/// Returns everything that keeps this node from starting.
pub fn check(config: &Config, now: SystemTime) -> Vec<Problem> {
    let mut problems = Vec::new();
    problems.extend(credentials(config, now).err());
    problems.extend(authority(config).err());
    problems.extend(sealing(config).err());
    let dir = &config.node.data_dir;
    problems.extend(without_trace(dir, || data_dir(dir)).err());
    let running = Running::find("node", dir);
    // Where the node holds the port itself, any free one shows that the address is this machine's.
    let free =
        |at: SocketAddr| if running.holds_tcp(at) { SocketAddr::new(at.ip(), 0) } else { at };
    if let Some(ca) = &config.ca {
        problems.extend(listen("ca.listen", free(ca.listen)).err());
    }
    problems.extend(listen("api.listen", free(config.api)).err());
    problems.extend(listen("admin.listen", free(config.admin)).err());
    if let Some(all) = &config.dns {
        // The key and each address are checked by themselves, so that no problem hides another.
        problems.extend(dns(&DnsConfig { listen: Vec::new(), ..all.clone() }).err());
        for address in &all.listen {
            let one = DnsConfig { listen: vec![free(*address)], dnssec_key: None, ..all.clone() };
            problems.extend(dns(&one).err());
        }
    }
    problems
}

/// Returns the files that the node reads at its start, each with its key.
pub fn files(config: &Config) -> Vec<(&'static str, PathBuf)> {
    let ca_key = config.ca.as_ref().and_then(|ca| match &ca.key {
        CaKey::File(key) => Some(key),
        CaKey::Signer(_) => None,
    });
    let files = [
        ("tls.ca", Some(&config.tls.ca)),
        ("tls.cert", Some(&config.tls.cert)),
        ("tls.key", Some(&config.tls.key)),
        ("ca.key", ca_key),
        ("backup.seal_with", config.backup.as_ref().and_then(|backup| backup.seal_with.as_ref())),
        ("dns.dnssec_key", config.dns.as_ref().and_then(|dns| dns.dnssec_key.as_ref())),
    ];
    files.into_iter().filter_map(|(key, path)| Some((key, path?.clone()))).collect()
}

/// Returns the node's certificate, if it may use it now.
pub fn credentials(config: &Config, now: SystemTime) -> Result<Credentials, Problem> {
    let credentials = Credentials::load(&config.tls)?;
    credentials.check_for(config, now)?;
    Ok(credentials)
}

/// Returns the certificate signer of a node with `[ca]`. An external signer is not contacted, because the
/// node must start without it.
pub fn authority(config: &Config) -> Result<Option<pki::signer::Signer>, Problem> {
    let Some(ca) = &config.ca else { return Ok(None) };
    let authority = match &ca.key {
        CaKey::File(key) => Authority::load(&config.tls.ca, key)?,
        CaKey::Signer(socket) => return Ok(Some(pki::signer::Signer::At(socket.clone()))),
    };
    if authority.mesh() == config.node.mesh {
        return Ok(Some(pki::signer::Signer::Here(Box::new(authority))));
    }
    let what = format!(
        "belongs to mesh \"{}\", but this node is in mesh \"{}\"",
        authority.mesh(),
        config.node.mesh
    );
    Err(Problem::new("ca.key", what, "use the key of this mesh's CA"))
}

/// Returns the archive's encryption settings, if configured.
pub fn sealing(config: &Config) -> Result<Option<SealOptions>, Problem> {
    let path = config.backup.as_ref().and_then(|backup| backup.seal_with.as_deref());
    let key = path.map(PublicKey::read).transpose().map_err(|error| {
        let fix = "use the .pub file that `meshctl control keygen` wrote";
        Problem::new("backup.seal_with", format!("cannot be used ({error:#})"), fix)
    })?;
    Ok(key.map(|key| SealOptions { key, signer: config.tls.clone() }))
}

/// Creates the directory and checks that it is writable. A full disk is not a configuration error: a node
/// that holds data still starts, and recovers when space is freed.
pub fn data_dir(dir: &Path) -> Result<(), Problem> {
    let probe = dir.join("writable.probe");
    let written = mesh_host::durable::create_dir(dir, 0o777).and_then(|()| fs::write(&probe, b"x"));
    // Remove the probe even if the write failed.
    let removed = fs::remove_file(&probe);
    let written = match written {
        Err(error) if is_full(&error) && dir.is_dir() => {
            tracing::warn!(dir = %dir.display(), "the disk is full: writes that grow the state are refused until space is freed");
            return Ok(());
        }
        written => written.and(removed),
    };
    written.map_err(|error| {
        let what = format!("{} is not writable ({error})", dir.display());
        let fix = "create it and make the user that runs control-plane its owner";
        Problem::new("node.data_dir", what, fix)
    })
}

fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// Listens on an address.
pub fn listen(field: &str, address: SocketAddr) -> Result<TcpListener, Problem> {
    let listener = TcpListener::bind(address);
    let listener = listener.and_then(|l| l.set_nonblocking(true).map(|()| l));
    listener.map_err(|error| unusable(field, address, &error))
}

/// Returns the sockets DNS is served on, and the key of its zone.
pub fn dns(config: &DnsConfig) -> Result<dns::Ready, Problem> {
    let zone = &config.settings.zone;
    let load = |path: &PathBuf| Signer::load("dns.dnssec_key", path, zone);
    let signer = config.dnssec_key.as_ref().map(load).transpose()?;
    let udp = |address: SocketAddr| {
        let socket = UdpSocket::bind(address)?;
        socket.set_nonblocking(true).map(|()| socket)
    };
    let both = |address: &SocketAddr| {
        let tcp = listen("dns.listen", *address)?;
        let udp = udp(*address).map_err(|error| unusable("dns.listen", *address, &error))?;
        Ok((udp, tcp))
    };
    let sockets = config.listen.iter().map(both).collect::<Result<_, _>>()?;
    Ok(dns::Ready { sockets, signer })
}

fn unusable(field: &str, address: SocketAddr, error: &io::Error) -> Problem {
    let (what, fix) = match error.kind() {
        io::ErrorKind::AddrInUse => (
            "is taken by another process",
            "stop that process (`ss -ltnp` shows it) or choose another port",
        ),
        io::ErrorKind::AddrNotAvailable => {
            ("is not an address of this machine", "choose one that `ip address` shows")
        }
        io::ErrorKind::PermissionDenied => {
            ("cannot be bound by this user", "choose a port above 1023")
        }
        _ => return Problem::new(field, format!("{address} cannot be used ({error})"), FIX),
    };
    Problem::new(field, format!("{address} {what}"), fix)
}

const FIX: &str = "choose another address";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_taken_port_is_named() {
        let taken = listen("api.listen", "127.0.0.1:0".parse().unwrap()).unwrap();
        let address = taken.local_addr().unwrap();
        let error = listen("api.listen", address).unwrap_err().to_string();
        assert!(
            error.starts_with(&format!("api.listen {address} is taken by another process: stop")),
            "{error}"
        );
        let error =
            listen("api.listen", "192.0.2.1:7000".parse().unwrap()).unwrap_err().to_string();
        assert!(error.contains("is not an address of this machine"), "{error}");
    }

    #[test]
    fn a_directory_that_cannot_be_is_named() {
        let dir = tempfile::tempdir().unwrap();
        data_dir(&dir.path().join("new/deep")).unwrap();
        let file = dir.path().join("file");
        fs::write(&file, "x").unwrap();
        let error = data_dir(&file.join("below")).unwrap_err().to_string();
        assert!(
            error.starts_with("node.data_dir ") && error.contains("is not writable"),
            "{error}"
        );
    }
}
