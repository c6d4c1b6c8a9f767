//! The hosts of a new mesh, from flags or prompts.

use std::io::{self, Write as _};
use std::net::IpAddr;
use std::str::FromStr;

use anyhow::{Context, Error, Result, anyhow, bail, ensure};
use mesh_host::service::Service;
use mesh_identity::first::{Addresses, public_address};
use meshctl_client::values::label;

#[derive(Clone, Debug)]
pub(super) struct Host {
    /// Also the id of its POP.
    pub(super) name: String,
    pub(super) region: String,
    pub(super) address: IpAddr,
    public: Option<IpAddr>,
    only: Option<Service>,
}

impl Host {
    pub(super) fn addresses(&self) -> Addresses {
        Addresses::new(self.address, self.public)
    }

    pub(super) fn advertised(&self) -> IpAddr {
        self.addresses().advertised()
    }

    pub(super) fn runs(&self, service: Service) -> bool {
        self.only.is_none_or(|only| only == service)
    }
}

impl FromStr for Host {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let words: Vec<&str> = text.split([',', ' ']).filter(|word| !word.is_empty()).collect();
        let (name, region, address, only) = match *words.as_slice() {
            [name, region, address] => (name, region, address, None),
            [name, region, address, "control"] => (name, region, address, Some(Service::Control)),
            [name, region, address, "pop"] => (name, region, address, Some(Service::Pop)),
            _ => bail!(
                "expected NAME,REGION,ADDRESS, such as fra1,eu,192.0.2.1, optionally followed by \
                 ,pop or ,control"
            ),
        };
        let (address, public) =
            address.split_once('=').map_or((address, None), |(a, b)| (a, Some(b)));
        let parse = |text| public_address(text).map_err(|why| anyhow!("\"{text}\": {why}"));
        let public = public.map(parse).transpose()?;
        let ip = address.parse::<IpAddr>().ok().filter(|ip| !ip.is_unspecified());
        let address = ip.with_context(|| {
            format!(
                "\"{address}\" is not a host's IP address: use one that `ip address` shows on that host"
            )
        })?;
        ensure!(
            public.is_none_or(|public| public.is_ipv4() == address.is_ipv4()),
            "the local and the public address must both be IPv4 or both be IPv6"
        );
        let name = label(name)?;
        ensure!(name != "ca", "the name \"ca\" is reserved for the CA's files: choose another");
        Ok(Self { name, region: label(region)?, address, public, only })
    }
}

#[derive(Clone, Debug)]
pub(super) struct Location {
    pub(super) host: String,
    /// The value of `[pop] location`.
    pub(super) toml: String,
}

impl FromStr for Location {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let read = || {
            let (host, place) = text.split_once('=')?;
            // A city may contain commas.
            let mut parts = place.rsplitn(3, ',').map(str::trim);
            let longitude: f64 = parts.next()?.parse().ok()?;
            let latitude: f64 = parts.next()?.parse().ok()?;
            Some((host, parts.next()?, latitude, longitude))
        };
        let (host, city, latitude, longitude) = read()
            .context("expected NAME=CITY,LATITUDE,LONGITUDE, such as fra1=Frankfurt,50.11,8.68")?;
        mesh_identity::first::location(city, latitude, longitude)
            .map_err(|problem| anyhow!("it {problem}"))?;
        let city = toml::Value::from(city);
        let toml = format!("{{ city = {city}, latitude = {latitude}, longitude = {longitude} }}");
        Ok(Self { host: host.to_owned(), toml })
    }
}

pub(super) fn check_locations(hosts: &[Host], locations: &[Location]) -> Result<()> {
    for Location { host: name, .. } in locations {
        ensure!(
            hosts.iter().any(|host| host.name == *name && host.runs(Service::Pop)),
            "--location names {name:?}, but no such host runs a POP"
        );
        let count = locations.iter().filter(|other| other.host == *name).count();
        ensure!(count == 1, "{name} has {count} locations: give one");
    }
    Ok(())
}

/// Rejects a list of hosts that cannot form a mesh.
pub(super) fn check(hosts: &[Host]) -> Result<()> {
    for (index, host) in hosts.iter().enumerate() {
        check_new(host, hosts.split_at(index).0)?;
    }
    let voters = hosts.iter().filter(|host| host.runs(Service::Control)).count();
    ensure!(
        [1, 3, 5, 7].contains(&voters),
        "{voters} hosts would be control nodes, but a mesh has 1, 3, 5 or 7: add a host, or \
         append ,pop to the hosts that only carry calls"
    );
    Ok(())
}

fn check_new(host: &Host, earlier: &[Host]) -> Result<()> {
    // Hosts in different private networks may have the same local address.
    for (name, address) in earlier.iter().map(|other| (&other.name, other.advertised())) {
        ensure!(*name != host.name, "two hosts are called {name}: host names must be unique");
        ensure!(
            address != host.advertised(),
            "{name} already has the address {address}: each host needs its own"
        );
    }
    Ok(())
}

/// Prompts for hosts until an empty line ends a valid list.
pub(super) fn query_all() -> Result<Vec<Host>> {
    writeln!(
        io::stderr(),
        "Give name, region and address of each host, such as: fra1 eu 192.0.2.1\n\
         Behind NAT, add the public address: fra1 eu 10.0.0.5=203.0.113.5\n\
         Each becomes a control node and a POP, unless you add \"control\" or \"pop\".\n\
         Three control nodes survive the loss of one. An empty line ends the list."
    )?;
    let mut hosts: Vec<Host> = Vec::new();
    loop {
        let answer = prompt(&format!("Host {}", hosts.len() + 1), |line| {
            if line.is_empty() {
                return check(&hosts).map(|()| None);
            }
            let host: Host = line.parse()?;
            check_new(&host, &hosts).map(|()| Some(host))
        })?;
        match answer {
            Some(host) => hosts.push(host),
            None => return Ok(hosts),
        }
    }
}

/// Prompts until `read` accepts the answer.
pub(super) fn prompt<T>(question: &str, read: impl Fn(&str) -> Result<T>) -> Result<T> {
    loop {
        write!(io::stderr(), "{question}: ")?;
        let line = meshctl_client::text::read_answer()?;
        let has_ended = line.is_empty();
        match read(line.trim()) {
            Ok(answer) => return Ok(answer),
            Err(_) if has_ended => {
                bail!("the input ended early: answer the prompts, or use --mesh and --host")
            }
            Err(error) => writeln!(io::stderr(), "  {error}")?,
        }
    }
}
