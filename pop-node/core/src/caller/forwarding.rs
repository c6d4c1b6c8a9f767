//! Who forwarded a call: Diversion (RFC 5806), History-Info (RFC 7044), and either from the other
//! (RFC 7544). Only public numbers are kept, so no extension or host of a peer gets out.

use pop_sip::sip::{HeaderName, Headers, NameAddr, Request, Scheme, Text, Uri};
use proto::call::Forwarding;

use super::{addresses, is_private};
use crate::dialplan::DialPlan;

const DIVERSION: &str = "Diversion";
const HISTORY_INFO: &str = "History-Info";
/// Maximum number of entries read from a header. Telephone networks allow five forwardings.
const ENTRIES_MAX: usize = 16;
const UNKNOWN: (&str, &str) = ("unknown", "404");
/// Diversion reasons and their causes (RFC 4458). The first match counts, either way.
const REASONS: [(&str, &str); 12] = [
    UNKNOWN,
    ("unconditional", "302"),
    ("user-busy", "486"),
    ("no-answer", "408"),
    ("deflection", "480"),
    ("deflection", "487"),
    ("unavailable", "503"),
    ("time-of-day", "404"),
    ("do-not-disturb", "404"),
    ("follow-me", "404"),
    ("out-of-service", "404"),
    ("away", "404"),
];

fn by_reason(reason: &str) -> (&'static str, &'static str) {
    let reason = reason.trim_matches('"');
    REASONS.into_iter().find(|(name, _)| name.eq_ignore_ascii_case(reason)).unwrap_or(UNKNOWN)
}

/// The earliest comes first. Of the two headers the more detailed one counts, and privacy from both.
pub(super) fn read(request: &Request, plan: DialPlan<'_>, hides_all: bool) -> Vec<Forwarding> {
    let mut steps = read_diversion(&request.headers, plan);
    let mut others = read_history(&request.headers, plan);
    if steps.is_empty() && others.is_empty() {
        return steps;
    }
    // Some carriers, such as Twilio, add an entry with the called number to every call.
    if let Some(called) = plan.read_called(&plan.find_called(request), |_| false) {
        steps.retain(|step| step.number != called.as_str());
        others.retain(|step| step.number != called.as_str());
    }
    if others.len() > steps.len() {
        std::mem::swap(&mut steps, &mut others);
    }
    for step in &mut steps {
        step.withheld |=
            hides_all || others.iter().any(|other| other.withheld && other.number == step.number);
    }
    steps
}

fn read_diversion(headers: &Headers, plan: DialPlan<'_>) -> Vec<Forwarding> {
    let step = |entry: NameAddr| {
        let counter = entry.params.get("counter").and_then(|text| text.parse::<u32>().ok());
        Some(Forwarding {
            number: plan.read_caller(&entry.uri)?.as_str().to_owned(),
            reason: by_reason(entry.params.get("reason").unwrap_or_default()).0.to_owned(),
            withheld: is_private(&entry),
            counter: counter.unwrap_or(1).clamp(1, 99),
        })
    };
    let mut steps: Vec<_> =
        addresses(headers, DIVERSION).take(ENTRIES_MAX).filter_map(step).collect();
    steps.reverse();
    steps
}

/// A forwarding shows at its target, by a `cause` or by `mp`, which names the entry that forwarded. Older
/// peers (RFC 4244) only put a Reason into the entry before it.
fn read_history(headers: &Headers, plan: DialPlan<'_>) -> Vec<Forwarding> {
    let entries: Vec<NameAddr> = addresses(headers, HISTORY_INFO).take(ENTRIES_MAX).collect();
    let step = |(before, target): (&NameAddr, &NameAddr)| {
        // These mark another address of the same user, and a hop that changed nothing.
        if target.params.has("rc") || target.params.has("np") {
            return None;
        }
        let parent = target.params.get("mp");
        let parent = parent.and_then(|index| {
            entries.iter().find(|entry| entry.params.get("index") == Some(index))
        });
        let source = parent.unwrap_or(before);
        let escaped = source.uri.headers.as_deref().map_or("", Text::as_str).to_ascii_lowercase();
        let escaped = escaped.replace("%3d", "=");
        let cause =
            target.uri.params.get("cause").or_else(|| escaped.split_once("cause=")?.1.get(..3));
        // 380 is the translation of a service number (RFC 8119).
        if (cause.is_none() && parent.is_none()) || cause == Some("380") {
            return None;
        }
        let (reason, _) =
            REASONS.into_iter().find(|(_, code)| Some(*code) == cause).unwrap_or(UNKNOWN);
        Some(Forwarding {
            number: plan.read_caller(&source.uri)?.as_str().to_owned(),
            reason: reason.to_owned(),
            withheld: escaped.contains("privacy=") && !escaped.contains("privacy=none"),
            counter: 1,
        })
    };
    entries.iter().zip(entries.iter().skip(1)).filter_map(step).collect()
}

/// A forwarding as a trunk may see it.
pub(super) struct Step<'a> {
    pub(super) uri: Uri,
    pub(super) reason: &'a str,
    pub(super) counter: u32,
    pub(super) withheld: bool,
}

pub(super) fn write_diversion(steps: &[Step<'_>], headers: &mut Headers) {
    for Step { uri, reason, counter, withheld } in steps.iter().rev() {
        let (reason, _) = by_reason(reason);
        let privacy = if *withheld { ";privacy=full" } else { "" };
        let value = format!("<{uri}>;reason={reason};counter={counter}{privacy}");
        headers.push(HeaderName::new(DIVERSION), value);
    }
}

pub(super) fn write_history(steps: &[Step<'_>], target: &Uri, headers: &mut Headers) {
    let mut uris = steps.iter().map(|step| history_uri(&step.uri, step.withheld));
    let Some(first) = uris.next() else { return };
    headers.push(HeaderName::new(HISTORY_INFO), format!("<{first}>;index=1"));
    let mut parent = "1".to_owned();
    for (step, mut uri) in steps.iter().zip(uris.chain([history_uri(target, false)])) {
        uri.params.set("cause", Some(Text::from_static(by_reason(step.reason).1)));
        headers
            .push(HeaderName::new(HISTORY_INFO), format!("<{uri}>;index={parent}.1;mp={parent}"));
        parent.push_str(".1");
    }
}

/// Only a SIP URI has room for a cause and for privacy.
fn history_uri(uri: &Uri, withheld: bool) -> Uri {
    let mut uri = uri.clone();
    if uri.scheme == Scheme::Tel {
        uri = Uri::sip_host(uri.user(), "unknown.invalid", None);
        uri.params.set("user", Some(Text::from_static("phone")));
    }
    uri.headers = withheld.then(|| Box::new(Text::from_static("Privacy=history")));
    uri
}
