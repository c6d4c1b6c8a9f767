//! Validation of `[media]`.

use std::net::IpAddr;
use std::ops::RangeInclusive;

use pop_core::pop::MediaAddresses;

use super::ConfigError;
use super::file::{Media, OneOrMore};

pub(super) fn media_addresses(
    table: &'static str,
    key: &'static str,
    values: &OneOrMore,
) -> Result<MediaAddresses, ConfigError> {
    let values = values.all();
    let parsed = values.iter().map(|value| media_address(table, key, value));
    let addresses = match parsed.collect::<Result<Vec<_>, _>>()?.as_slice() {
        [one] => Some(MediaAddresses::from(*one)),
        [one, other] => MediaAddresses::from(*one).with(*other),
        _ => None,
    };
    addresses.ok_or_else(|| ConfigError::Value {
        table,
        key,
        problem: format!("is {values:?}"),
        fix: "write one address, or one of each family, such as [\"192.0.2.1\", \"2001:db8::1\"]",
    })
}

fn media_address(
    table: &'static str,
    key: &'static str,
    value: &str,
) -> Result<IpAddr, ConfigError> {
    let refused = |problem| ConfigError::Value {
        table,
        key,
        problem,
        fix: "write the IP address carriers send RTP to, such as \"192.0.2.1\"",
    };
    let address: IpAddr =
        value.parse().map_err(|_| refused(format!("is {value:?}, not an IP address")))?;
    if address.is_unspecified() {
        return Err(refused(format!("is {value:?}, which cannot be used in SDP")));
    }
    Ok(address)
}

pub(super) fn media_dscp(value: u8) -> Result<u8, ConfigError> {
    let problem = format!("is {value}, but a DSCP has six bits");
    let fix = "give 0 to 63: 46 is expedited forwarding, 0 marks nothing";
    let refused = ConfigError::Value { table: "media", key: "dscp", problem, fix };
    if value < 64 { Ok(value) } else { Err(refused) }
}

/// More threads would only compete for cores.
const THREADS_MAX: u8 = 64;

/// By default there are as many as leave half of the cores to signaling, QUIC and the kernel.
pub(super) fn media_threads(value: Option<u8>) -> Result<u8, ConfigError> {
    let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let default = u8::try_from(cores / 2).unwrap_or(THREADS_MAX).clamp(1, THREADS_MAX);
    let threads = value.unwrap_or(default);
    let problem = format!("is {threads}");
    let fix = "give 1 to 64: about one for 1,500 calls, and no more than there are cores";
    let refused = ConfigError::Value { table: "media", key: "threads", problem, fix };
    if (1..=THREADS_MAX).contains(&threads) { Ok(threads) } else { Err(refused) }
}

pub(super) fn media_ports(media: &Media) -> Result<RangeInclusive<u16>, ConfigError> {
    let refused = |key, problem: &str, fix| {
        Err(ConfigError::Value { table: "media", key, problem: problem.to_owned(), fix })
    };
    match (&media.ports, media.shared_port) {
        (Some(ports), None) => port_range(ports),
        (None, Some(port)) if port >= 1024 && port.is_multiple_of(2) => {
            let others = 2 * u16::from(media_threads(media.threads)? - 1);
            match (port + 1).checked_add(others) {
                Some(last) => Ok(port..=last),
                None => refused(
                    "shared_port",
                    &format!("is {port}, which leaves no port for each media thread"),
                    "write a lower one: each of [media] threads takes two",
                ),
            }
        }
        (None, Some(port)) => refused(
            "shared_port",
            &format!("is {port}"),
            "write an even port from 1024 up; RTCP takes the next one",
        ),
        (Some(_), Some(_)) => refused(
            "shared_port",
            "is given together with ports",
            "keep ports for a pair of ports a leg, or shared_port for one pair for all legs",
        ),
        (None, None) => refused(
            "ports",
            "is missing",
            "write ports = \"20000-29999\", or shared_port = 20000 for one port for all calls",
        ),
    }
}

fn port_range(value: &str) -> Result<RangeInclusive<u16>, ConfigError> {
    let refused = || ConfigError::Value {
        table: "media",
        key: "ports",
        problem: format!("is {value:?}"),
        fix: "write an even first and an odd last port from 1024 up, such as \"20000-29999\" \
              (RTP even, RTCP odd)",
    };
    let (first, last) = value.split_once('-').ok_or_else(refused)?;
    let first: u16 = first.trim().parse().map_err(|_| refused())?;
    let last: u16 = last.trim().parse().map_err(|_| refused())?;
    if first < 1024 || first >= last || !first.is_multiple_of(2) || last.is_multiple_of(2) {
        return Err(refused());
    }
    Ok(first..=last)
}

pub(super) fn opus_complexity(value: Option<u8>) -> Result<Option<u8>, ConfigError> {
    match value {
        Some(value) if value > 10 => Err(ConfigError::Value {
            table: "media",
            key: "opus_complexity",
            problem: format!("is {value}"),
            fix: "give 0 (least CPU) to 10 (best quality), or leave it out to follow the load",
        }),
        value => Ok(value),
    }
}
