//! The addresses of a name, as other machines and as this machine's programs see them.
//!
//! The two differ for a host's own name: cloud images put it into /etc/hosts with the private address or with
//! 127.0.1.1, and systemd-resolved answers it with the local addresses.

use std::net::{IpAddr, Ipv4Addr, ToSocketAddrs as _};
use std::time::Duration;

use hickory_resolver::TokioResolver;
use hickory_resolver::config::{LookupIpStrategy, ResolveHosts, ResolverConfig};
use hickory_resolver::net::runtime::TokioRuntimeProvider;
use hickory_resolver::system_conf::parse_resolv_conf;

const RESOLV_CONF: &str = "/etc/resolv.conf";
/// The servers to which systemd-resolved forwards.
const UPSTREAM_RESOLV_CONF: &str = "/run/systemd/resolve/resolv.conf";
const RESOLVED_STUB: IpAddr = IpAddr::V4(Ipv4Addr::new(127, 0, 0, 53));
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(8);

/// Returns the name's DNS records. Without any, it asks the system, because a private network may have its names
/// only in /etc/hosts.
pub(crate) fn records(name: &str) -> Vec<IpAddr> {
    if let Ok(address) = name.parse() {
        return vec![address];
    }
    // The caller's thread may already be inside a runtime.
    let run = || meshctl_client::mesh::local_runtime().ok()?.block_on(query(name, LOOKUP_TIMEOUT));
    let found = std::thread::scope(|scope| scope.spawn(run).join().ok()?);
    let mut all = found.unwrap_or_else(|| local_view(name));
    all.retain(|ip| !ip.is_loopback());
    all.sort();
    all
}

/// Returns the addresses to which this machine's programs connect.
pub(crate) fn local_view(name: &str) -> Vec<IpAddr> {
    (name, 0).to_socket_addrs().into_iter().flatten().map(|address| address.ip()).collect()
}

fn name_servers() -> Option<ResolverConfig> {
    let read = |path| Some(parse_resolv_conf(mesh_host::text::read(path).ok()?).ok()?.0);
    let system = read(RESOLV_CONF.as_ref())?;
    let is_stub = system.name_servers().iter().any(|server| server.ip == RESOLVED_STUB);
    is_stub.then(|| read(UPSTREAM_RESOLV_CONF.as_ref())).flatten().or(Some(system))
}

/// Asks only the name servers, and returns `None` if they know no address.
pub async fn query(name: &str, timeout: Duration) -> Option<Vec<IpAddr>> {
    let provider = TokioRuntimeProvider::default();
    let mut builder = TokioResolver::builder_with_config(name_servers()?, provider);
    builder.options_mut().use_hosts_file = ResolveHosts::Never;
    builder.options_mut().ip_strategy = LookupIpStrategy::Ipv4AndIpv6;
    let resolver = builder.build().ok()?;
    let found = tokio::time::timeout(timeout, resolver.lookup_ip(format!("{name}."))).await;
    Some(found.ok()?.ok()?.iter().collect())
}
