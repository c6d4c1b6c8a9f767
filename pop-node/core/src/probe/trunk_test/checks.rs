//! The checks that a test call reports besides its verdict: DNS, TLS, OPTIONS, codecs and NAT.
//!
//! A topic that the call did not exercise has no check.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use pop_media::codec::Codec;
use pop_sip::sip::{Method, Response, Status, is_public};

use super::{TestReport, TestVerdict};
use crate::call::{Input, Leg, SipInput};
use crate::health::Fault;
use crate::resources::{ResolveError, TlsSummary};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Grade {
    Ok,
    /// Calls may work all the same.
    Warning,
    /// It stopped the call.
    Failed,
}

impl Grade {
    /// Returns the name for programs.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Warning => "warning",
            Self::Failed => "failed",
        }
    }
}

#[derive(Debug, Clone)]
pub struct Check {
    /// `dns`, `tls`, `options`, `codecs`, `nat` or `auth`.
    pub topic: &'static str,
    pub grade: Grade,
    /// What was found, and for a warning what to do.
    pub finding: String,
}

/// Observations that only the checks need.
#[derive(Debug, Clone, Default)]
pub(super) struct Observations {
    /// What the host's name resolved to.
    pub(super) addresses: Vec<SocketAddr>,
    /// An outcome is `None` while its ping is under way.
    pub(super) pings: BTreeMap<SocketAddr, Option<Result<Status, Fault>>>,
    /// Where the peer's media came from, and the address in its description.
    pub(super) media_source: Option<SocketAddr>,
    media_described: Option<SocketAddr>,
    /// Our address as our Via has it, and as the peer saw it (RFC 3581).
    sent_by: Option<IpAddr>,
    received: Option<IpAddr>,
    contact: Option<IpAddr>,
    taken: Vec<Codec>,
    has_keys: bool,
    has_tones: bool,
}

impl Observations {
    pub(super) fn note_input(&mut self, input: &Input) {
        match input {
            // Later names are those of media.
            Input::Resolved(Ok(found)) if self.pings.is_empty() => self.addresses.clone_from(found),
            Input::Sip(SipInput::Response { response, .. })
                if response.method() == Some(Method::Invite) =>
            {
                self.note_response(response);
            }
            _ => {}
        }
    }

    fn note_response(&mut self, response: &Response) {
        let ip = |text: &str| text.trim_matches(['[', ']']).parse::<IpAddr>().ok();
        if let Some(via) = response.headers.via() {
            self.sent_by = ip(via.host.as_str());
            self.received = via.params.get("received").and_then(ip).or(self.received);
        }
        // Behind a proxy the Contact need not be within our reach.
        if response.is_success() && response.headers.record_routes().is_empty() {
            self.contact = response.headers.contact().and_then(|contact| contact.uri.host_ip());
        }
    }

    pub(super) fn note_leg(&mut self, leg: &Leg) {
        if let Some(remote) = &leg.media.remote {
            self.taken = remote.codecs.iter().map(|format| format.codec).collect();
            self.has_keys = !remote.telephone_events.is_empty();
            self.has_tones = leg.media.treatment.inband_dtmf;
            if std::mem::replace(&mut self.media_described, remote.rtp) != remote.rtp {
                self.media_source = None;
            }
        }
    }
}

type Finding = (Grade, String);

impl TestReport {
    /// Returns the findings, in the order in which a call meets their topics.
    pub fn checks(&self) -> Vec<Check> {
        let mut all = vec![("dns", self.check_dns()), ("tls", self.check_tls())];
        all.extend(
            self.observed
                .pings
                .iter()
                .map(|(at, got)| ("options", Some(self.check_ping(*at, *got)))),
        );
        all.extend([("codecs", self.check_codecs()), ("nat", self.check_own_address())]);
        all.extend([("nat", self.check_contact()), ("nat", self.check_media_source())]);
        let is_open = proto::profile::trusts_address_alone(&self.order.trunk);
        let warn = || (Grade::Warning, format!("its calls are {}", proto::profile::ADDRESS_ALONE));
        all.push(("auth", is_open.then(warn)));
        let check = |(topic, found): (&'static str, Option<Finding>)| {
            found.map(|(grade, finding)| Check { topic, grade, finding })
        };
        all.into_iter().filter_map(check).collect()
    }

    fn check_dns(&self) -> Option<Finding> {
        let host = &self.order.trunk.host;
        let all: Vec<_> = self.observed.addresses.iter().map(SocketAddr::to_string).collect();
        let found = format!("{host} is {}", all.join(", "));
        Some(match self.unresolved {
            Some(ResolveError::NotFound) if self.order.trunk.port != 0 => {
                let why = "has no A or AAAA record; SRV records count only without --port";
                (Grade::Failed, format!("{host} {why}"))
            }
            Some(ResolveError::NotFound) => (
                Grade::Failed,
                format!("no NAPTR, SRV, A or AAAA record of {host} leads to an address"),
            ),
            Some(_) => (Grade::Failed, format!("no name server answers for {host}")),
            None if all.is_empty() => return None,
            None if self.flow.is_none() => {
                (Grade::Failed, found + "; this POP can use none of them")
            }
            None => (Grade::Ok, found),
        })
    }

    fn check_tls(&self) -> Option<Finding> {
        Some(match self.handshake.clone()? {
            Ok(TlsSummary { text, warning: None }) => (Grade::Ok, text),
            Ok(TlsSummary { text, warning: Some(why) }) => {
                (Grade::Warning, format!("{text}; {why}"))
            }
            Err(text) => (Grade::Failed, text),
        })
    }

    fn check_ping(&self, address: SocketAddr, outcome: Option<Result<Status, Fault>>) -> Finding {
        let took_call = self.response.is_some() && self.flow.is_some_and(|f| f.remote == address);
        let wrong = match outcome {
            Some(Ok(status)) => return (Grade::Ok, format!("{address} answers with {status}")),
            Some(Err(Fault::Silent)) if took_call => {
                "ignores OPTIONS, so only failed calls reveal an outage: enable OPTIONS replies there".to_owned()
            }
            Some(Err(fault)) => format!("{fault}: ask whether it is in service and allows this POP's address"),
            None => "had not answered when the call ended".to_owned(),
        };
        (Grade::Warning, format!("{address} {wrong}"))
    }

    fn check_codecs(&self) -> Option<Finding> {
        let names =
            |codecs: &[Codec]| codecs.iter().map(|c| c.name()).collect::<Vec<_>>().join(", ");
        let offered = names(&super::offered(&self.order.trunk));
        let taken = names(&self.observed.taken);
        if self.verdict() == TestVerdict::NoCommonMedia {
            return Some((
                Grade::Failed,
                format!("the peer accepted no codec of our offer ({offered})"),
            ));
        }
        let found = (!taken.is_empty()).then(|| format!("of {offered} it accepts {taken}"))?;
        Some(if self.observed.has_keys {
            (Grade::Ok, found + ", and DTMF as telephone events")
        } else if self.observed.has_tones {
            (Grade::Ok, found + ", and DTMF is taken to be tones")
        } else {
            let lack = ", but no telephone events, so DTMF may not arrive: enable RFC 4733 on the \
                peer, or set media.inband_dtmf=true if it knows only tones";
            (Grade::Warning, found + lack)
        })
    }

    fn check_own_address(&self) -> Option<Finding> {
        self.response.as_ref()?;
        let is_peer_public = self.flow.is_some_and(|flow| is_public(flow.remote.ip()));
        Some(match (self.observed.sent_by, self.observed.received) {
            (Some(advertised), Some(observed)) if advertised != observed.to_canonical() => {
                let fix =
                    format!("set advertise = \"{observed}\" in [sip] and [media] of that POP");
                (
                    Grade::Warning,
                    format!("the POP advertises {advertised}, but the peer sees {observed}: {fix}"),
                )
            }
            (_, Some(observed)) => (Grade::Ok, format!("the peer sees the POP at {observed}")),
            (Some(advertised), None) if is_peer_public && !is_public(advertised) => (
                Grade::Warning,
                format!(
                    "the POP advertises the private address {advertised} to a peer on the internet, so \
                     calls would be silent: set advertise to its public address in [sip] and [media]"
                ),
            ),
            (_, None) => {
                (Grade::Ok, "the peer reports no address other than the advertised one".into())
            }
        })
    }

    fn check_contact(&self) -> Option<Finding> {
        let contact = self.observed.contact?;
        let peer = self.flow?.remote.ip();
        let fix = "if it is behind a router, set sip.keep_alive_seconds";
        (contact != peer).then(|| {
            (Grade::Warning, format!("the peer is at {peer}, but its Contact is {contact}: {fix}"))
        })
    }

    fn check_media_source(&self) -> Option<Finding> {
        let source = self.observed.media_source?;
        let described = self.observed.media_described?;
        let fix = "it may receive no audio until it sends some; configure its public address there";
        (source != described).then(|| {
            (Grade::Warning, format!("its audio comes from {source}, not {described}: {fix}"))
        })
    }
}
