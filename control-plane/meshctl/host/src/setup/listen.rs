//! Adapts the listeners in a host file's configuration to a pod, whose address is known only when it starts.
//!
//! What a node advertises stays as it is, and so does the list of raft members.

use std::net::IpAddr;

use anyhow::{Context, Result};
use clap::Args;
use toml_edit::{DocumentMut, Item, Value};

/// The tables and keys that name local addresses.
const LISTENERS: [(&str, &str); 11] = [
    ("api", "listen"),
    ("apps", "api"),
    ("apps", "centre"),
    ("apps", "listen"),
    ("bgp", "bmp_listen"),
    ("ca", "listen"),
    ("dns", "listen"),
    ("media", "address"),
    ("overlay", "listen"),
    ("phones", "listen"),
    ("sip", "listen"),
];

#[derive(Args)]
pub(super) struct Listen {
    /// Make the nodes listen on IP instead of the host file's address
    #[arg(long, value_name = "IP", requires = "dir")]
    address: Option<IpAddr>,
    /// Serve the nodes' metrics on IP instead of loopback, without authentication
    #[arg(long, value_name = "IP", requires = "dir")]
    metrics_address: Option<IpAddr>,
    /// Make the gateway serve plain HTTP, for a proxy that ends TLS
    #[arg(long, requires = "dir")]
    behind_proxy: bool,
}

impl Listen {
    pub(super) fn adapt_node(&self, config: &str, host_address: IpAddr) -> Result<String> {
        let mut config = parse(config)?;
        if let Some(address) = self.address {
            for (table, key) in LISTENERS {
                replace_at(&mut config, table, key, host_address, address);
            }
        }
        if let Some(address) = self.metrics_address {
            replace_at(&mut config, "admin", "listen", [127, 0, 0, 1].into(), address);
        }
        Ok(config.to_string())
    }

    pub(super) fn adapt_gateway(&self, config: &str) -> Result<String> {
        let mut config = parse(config)?;
        if self.behind_proxy {
            config.remove("tls");
            config.insert("behind_proxy", toml_edit::value(true));
        }
        Ok(config.to_string())
    }
}

fn parse(config: &str) -> Result<DocumentMut> {
    config.parse().context("a `config` in the host file is not valid TOML")
}

fn replace_at(config: &mut DocumentMut, table: &str, key: &str, old: IpAddr, new: IpAddr) {
    let table = config.as_table_mut().get_mut(table).and_then(Item::as_table_like_mut);
    match table.and_then(|table| table.get_mut(key)).and_then(Item::as_value_mut) {
        Some(Value::Array(values)) => values.iter_mut().for_each(|value| replace(value, old, new)),
        Some(value) => replace(value, old, new),
        None => {}
    }
}

/// Changes a value of the form `IP`, `IP:PORT` or `TRANSPORT:IP:PORT`.
fn replace(value: &mut Value, old: IpAddr, new: IpAddr) {
    let host = |ip: IpAddr| if ip.is_ipv6() { format!("[{ip}]:") } else { format!("{ip}:") };
    let Some(text) = value.as_str() else { return };
    if text.parse() == Ok(old) {
        *value = new.to_string().into();
    } else if let Some((transport, port)) = text.split_once(&host(old))
        && (transport.is_empty() || transport.ends_with(':'))
    {
        *value = format!("{transport}{}{port}", host(new)).into();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_listeners_on_the_hosts_address_move() {
        let config = |host: &str, bare: &str| {
            format!(
                "[sip]\nlisten = ['udp:{host}:5060', 'udp:110.0.0.1:5060', 'udp:10.0.0.10:5060']\n\
                 advertise = '10.0.0.1'\n[media]\naddress = '{bare}'\n[api]\nlisten = '{host}:7000'\n\
                 [admin]\nlisten = '127.0.0.1:9090'\n[[members]]\naddress = '10.0.0.1:7000'\n"
            )
        };
        let address = "fd00::2".parse().ok();
        let listen = Listen { address, metrics_address: None, behind_proxy: false };
        let moved = listen.adapt_node(&config("10.0.0.1", "10.0.0.1"), [10, 0, 0, 1].into());
        let read = |text: &str| text.parse::<toml::Table>().unwrap();
        assert_eq!(read(&moved.unwrap()), read(&config("[fd00::2]", "fd00::2")));
    }
}
