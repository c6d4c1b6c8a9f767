//! dnsmasq as the name server of `example.com` and `example.net`.

use std::net::IpAddr;
use std::time::Duration;

use anyhow::Result;
use chaos::process::Process;
use chaos::wait::eventually;

use crate::host::Host;

/// Returns the command line that serves these records, each as `NAME,ADDRESS` or `NAME,IPV4,IPV6`.
pub fn command(address: IpAddr, records: &[&str]) -> Vec<String> {
    let line = format!(
        "/usr/sbin/dnsmasq --no-daemon --conf-file=/dev/null --no-resolv --no-hosts --bind-interfaces \
         --listen-address={address} --local=/example.com/example.net/"
    );
    let records = records.iter().map(|record| format!("--host-record={record}"));
    line.split(' ').map(str::to_owned).chain(records).collect()
}

/// Starts it on a host, and returns once it answers.
pub async fn start(host: &Host, address: &str, records: &[&str]) -> Result<Process> {
    let words = command(address.parse()?, records);
    let words = Vec::from_iter(words.iter().map(String::as_str));
    let process = Process::start(host.recipe(&format!("dnsmasq-{address}"), &words))?;
    let ask = format!("dig +tries=1 +time=1 @{address} example.com");
    eventually("dnsmasq answers", Duration::from_secs(30), async || Ok(host.run(&ask).ok()))
        .await?;
    Ok(process)
}
