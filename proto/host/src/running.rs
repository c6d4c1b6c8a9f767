//! Finds the ports held by a node that is already running, so that `check` can test a change beside
//! it: these ports will be free when it restarts.
//!
//! It is read from `/proc`, as `ss -p` does, and so it works for a node of any version. Sockets of
//! a service are shown to root only; to anybody else its ports are simply taken.

use std::fs;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

/// The states of sockets that wait for anybody, as `/proc/net` writes them.
const TCP_LISTEN: &str = "0A";
const UDP_UNCONNECTED: &str = "07";

/// The processes of one node.
#[derive(Debug)]
pub struct Running {
    /// What their descriptors lead to, such as `socket:[1234]`.
    open: Vec<PathBuf>,
}

impl Running {
    /// Finds what was started as `PROGRAM --config FILE`, where the file has this `data_dir` in `table`.
    pub fn find(table: &str, data_dir: &Path) -> Self {
        Self::matching(|process| data_dir_of(process, table).is_some_and(|dir| dir == data_dir))
    }

    /// Finds what was started as `meshctl COMMAND`, with this configuration file among its arguments.
    pub fn find_meshctl(command: &str, config: &Path) -> Self {
        let config = fs::canonicalize(config).ok();
        Self::matching(|process| {
            let line = fs::read_to_string(process.join("cmdline")).unwrap_or_default();
            let words: Vec<&str> = line.split(['\0', '=']).collect();
            let is_config = |word: &&str| {
                config.is_some() && fs::canonicalize(process.join("cwd").join(word)).ok() == config
            };
            words.first().is_some_and(|program| program.ends_with("meshctl"))
                && words.contains(&command)
                && words.iter().any(is_config)
        })
    }

    fn matching(is_wanted: impl Fn(&Path) -> bool) -> Self {
        let entries = |dir: PathBuf| fs::read_dir(dir).into_iter().flatten().flatten();
        let open = entries("/proc".into())
            .map(|process| process.path())
            .filter(|process| is_wanted(process))
            .flat_map(|process| entries(process.join("fd")))
            .filter_map(|descriptor| fs::read_link(descriptor.path()).ok());
        Self { open: open.collect() }
    }

    /// Whether this node, and nobody else, holds the port that a TCP listener there needs.
    pub fn holds_tcp(&self, address: SocketAddr) -> bool {
        self.holds("tcp", TCP_LISTEN, address)
    }

    /// The same for a UDP socket.
    pub fn holds_udp(&self, address: SocketAddr) -> bool {
        self.holds("udp", UDP_UNCONNECTED, address)
    }

    fn holds(&self, protocol: &str, state: &str, wanted: SocketAddr) -> bool {
        let family = if wanted.is_ipv6() { "6" } else { "" };
        let table = fs::read_to_string(format!("/proc/net/{protocol}{family}")).unwrap_or_default();
        let conflicts = |held: &SocketAddr| {
            let any = held.ip().is_unspecified() || wanted.ip().is_unspecified();
            held.port() == wanted.port() && (any || held.ip() == wanted.ip())
        };
        let sockets = table.lines().filter_map(|line| socket(line, state));
        let mut sockets = sockets.filter(|(held, _)| conflicts(held)).peekable();
        sockets.peek().is_some() && sockets.all(|(_, name)| self.open.contains(&name))
    }
}

fn data_dir_of(process: &Path, table: &str) -> Option<PathBuf> {
    let line = fs::read_to_string(process.join("cmdline")).ok()?;
    let (program, arguments) = line.trim_end_matches('\0').split_once('\0')?;
    let is_node = ["pop-node", "control-plane"].iter().any(|name| program.ends_with(name));
    let arguments = arguments.trim_start_matches("app\0").trim_start_matches("--supervised\0");
    let file = arguments.strip_prefix("--config")?.strip_prefix(['\0', '='])?;
    let file = Some(process.join("cwd").join(file)).filter(|file| is_node && file.is_file())?;
    let config: toml::Table = fs::read_to_string(file).ok()?.parse().ok()?;
    Some(config.get(table)?.get("data_dir")?.as_str()?.into())
}

/// Address and name of the socket in a line of `/proc/net/tcp` or its like, if it is in `state`.
fn socket(line: &str, state: &str) -> Option<(SocketAddr, PathBuf)> {
    let columns: Vec<&str> = line.split_whitespace().collect();
    if *columns.get(3)? != state {
        return None;
    }
    let (words, port) = columns.get(1)?.split_once(':')?;
    let mut bytes = Vec::new();
    for at in (0..words.len()).step_by(8) {
        bytes.extend(u32::from_str_radix(words.get(at..at + 8)?, 16).ok()?.to_ne_bytes());
    }
    let ip = match <[u8; 4]>::try_from(bytes) {
        Ok(four) => IpAddr::from(four),
        Err(bytes) => IpAddr::from(<[u8; 16]>::try_from(bytes).ok()?),
    };
    let address = SocketAddr::new(ip, u16::from_str_radix(port, 16).ok()?);
    Some((address, format!("socket:[{}]", columns.get(9)?).into()))
}
