//! Descriptions of paths and decisions in short sentences, for operators.

use proto::time::{Duration, Instant};

use super::choice::Candidate;
use super::explain::{Change, ChangeReason, PathReport, PeerReport};
use super::health::{DOWN_AFTER, Health};
use super::route::{Hop, Route};
use crate::bgp::{Drain, Reason};

impl PeerReport {
    /// Says which path carries media, why, which would be next, and how good each is.
    pub fn explain(&self, now: Instant) -> Vec<String> {
        let Some(route) = &self.route else {
            return vec![format!("No path to {} is up.", self.peer)];
        };
        let mut lines = vec![self.lead(route, now), self.fallback(route, now)];
        // What is about to happen comes before what might.
        let at = if self.contender.is_some() { 1 } else { lines.len() + self.paths.len() };
        let mut paths: Vec<&PathReport> = self.paths.iter().collect();
        paths.sort_by_key(|path| {
            let hop = Some(&path.sending.hop);
            (hop != Some(&route.primary), hop != self.next.as_ref())
        });
        lines.extend(paths.into_iter().map(|path| describe(path, route, now)));
        lines.insert(at, self.outlook(route, now));
        lines.push(self.legend());
        lines
    }

    /// The newest change comes first.
    pub fn history(&self, now: Instant) -> Vec<String> {
        let changes = self.changes.iter().rev();
        changes
            .map(|change| format!("{} ago: {}.", span(now - change.at), describe_change(change)))
            .collect()
    }

    fn lead(&self, route: &Route, now: Instant) -> String {
        let mut line = format!("Media for {} has used {}", self.peer, name(&route.primary));
        if let Some(moved) = &self.moved {
            line += &format!(" for {}, because {}", span(now - moved.at), moved_because(moved));
        }
        let Some((why, since)) = self.repaired.filter(|_| is_repaired(route)) else {
            return line + ".";
        };
        let because = repaired_because(why, &route.primary);
        format!("{line}. For {} {}, because {because}.", span(now - since), repairs(route))
    }

    fn fallback(&self, route: &Route, now: Instant) -> String {
        let primary = self.paths.iter().find(|path| path.sending.hop == route.primary);
        let health = primary.map(|path| path.sending.health);
        match (&self.next, health) {
            (None, _) => format!(
                "No other path to {0} works now: if this one fails, calls to {0} have no audio until a path recovers.",
                self.peer
            ),
            (Some(next), Some(Health::Suspect(since))) => format!(
                "The standby is {}: media moves there in {} unless {} responds.",
                name(next),
                span((since + DOWN_AFTER) - now),
                name(&route.primary),
            ),
            (Some(next), _) if route.copy.as_ref() == Some(next) => format!(
                "The standby is {}: media moves there if {} does not respond for {}.",
                name(next),
                name(&route.primary),
                span(DOWN_AFTER),
            ),
            (Some(next), _) => {
                let primary = name(&route.primary);
                let silence = span(DOWN_AFTER);
                let begins = |copies: &Hop| {
                    format!(
                        "If {primary} does not respond in time, packets are duplicated on {}",
                        name(copies)
                    )
                };
                match &self.beside {
                    Some(copies) if copies != next => format!(
                        "{}; after {silence} without a response, media moves to the best \
                         working path, currently {}.",
                        begins(copies),
                        name(next),
                    ),
                    _ => format!(
                        "{}; after {silence} without a response, media moves there.",
                        begins(next)
                    ),
                }
            }
        }
    }

    /// Describes what would move media although the primary works.
    fn outlook(&self, route: &Route, now: Instant) -> String {
        if let Some((hop, at)) = &self.contender {
            let returns = route.primary.via.is_some() && hop.via.is_none();
            let how = if returns { "direct and no worse" } else { "better" };
            let hop = capital(&name(hop));
            let wait = span(*at - now);
            return format!("{hop} is {how}: media moves there in {wait} if that lasts.");
        }
        let direct = match route.primary.via {
            Some(_) => ", and to a direct one that is no worse",
            None => "",
        };
        format!(
            "Media also moves to a path that is clearly better for 5 s (R at least 4 higher, and either \
             10 ms shorter or half the loss){direct}."
        )
    }

    fn legend(&self) -> String {
        let [lower, higher] = &self.ends;
        let relayed = self.paths.iter().any(|path| path.sending.hop.via.is_some());
        let via = if relayed { "; via X: relayed by POP X" } else { "" };
        format!(
            "Path A-B: upstream A of {lower} and upstream B of {higher}, counted from 0{via}. \
             Duplication sends each packet twice, on a second path or later on the same one. R \
             is the call quality rating from delay, jitter and loss (ITU-T G.107): 80 or more is \
             good, below 60 is poor."
        )
    }
}

fn describe(path: &PathReport, route: &Route, now: Instant) -> String {
    let hop = &path.sending.hop;
    let role = if *hop == route.primary {
        " (in use)"
    } else if route.copy.as_ref() == Some(hop) {
        " (duplicates)"
    } else {
        ""
    };
    format!("Path {hop}{role}: {}.", state(path, now))
}

fn state(path: &PathReport, now: Instant) -> String {
    let Candidate { health, connected, heard, drain, risk, .. } = &path.sending;
    let against: Vec<String> = path.against.iter().map(|why| why.sentence(now)).collect();
    let against = against.join("; ");
    let works = match health {
        Health::Down(since) => {
            let why = match (connected, heard) {
                (false, _) => "disconnected",
                (true, false) => "not responding",
                (true, true) => "responding again, usable after 3 s",
            };
            return format!("down for {}, {why}", span(now - *since));
        }
        Health::Suspect(since) if *heard => {
            return format!("responding again after an interruption {} ago", span(now - *since));
        }
        Health::Suspect(since) => return format!("no response for {}", span(now - *since)),
        Health::Unmeasured => "not measured yet",
        Health::Good if path.against.iter().any(|why| matches!(why, Reason::Withdrawn(_))) => {
            "still responding"
        }
        // The limits are those of the legend.
        Health::Good if path.sending.r_factor() >= 80.0 => "good",
        Health::Good if path.sending.r_factor() >= 60.0 => "fair",
        Health::Good => "poor",
    };
    let figures = figures(&path.sending);
    match (*drain > Drain::No, against.is_empty()) {
        (true, _) => format!("used only as a last resort, because {against}; {works}, {figures}"),
        (false, true) => format!("{works}, {figures}"),
        (false, false) if *risk > 0.0 => {
            let counted = path.sending.r_factor() - risk;
            format!("{works}, {figures}, counted as {counted:.0}: {against}")
        }
        (false, false) => format!("{works}, {figures}; {against}"),
    }
}

fn figures(path: &Candidate) -> String {
    let milliseconds = |duration: Duration| duration.as_secs_f64() * 1_000.0;
    let rtt = path.rtt.map_or("no round trip yet".to_owned(), |rtt| {
        format!("round trip {:.0} ms", milliseconds(rtt))
    });
    let jitter = milliseconds(path.jitter);
    let loss = path.loss * 100.0;
    format!("{rtt}, jitter {jitter:.0} ms, loss {loss:.1} %, R {:.0}", path.r_factor())
}

/// Describes a change without its time.
fn describe_change(change: &Change) -> String {
    let route = &change.route;
    let primary = &change.route.primary;
    let from = change.before.as_ref().map(|before| format!(" from {}", name(&before.primary)));
    let copied = change.before.as_ref().is_some_and(is_repaired);
    let moved = || {
        let from = from.unwrap_or_default();
        let ended = if copied && !is_repaired(route) { " and duplication stopped" } else { "" };
        format!("media moved{from} to {}{ended}, because {}", name(primary), moved_because(change))
    };
    let because = repaired_because(change.repaired, primary);
    match (change.moves(), &route.copy, route.again) {
        (true, Some(copy), _) if change.repaired == ChangeReason::Both => {
            format!("{}; {} briefly carried duplicates", moved(), name(copy))
        }
        (true, None, None) => moved(),
        (true, ..) => format!("{}; {}, because {because}", moved(), repairs_began(route)),
        (false, None, None) => format!("duplication stopped, because {because}"),
        (false, ..) => format!("{}, because {because}", repairs_began(route)),
    }
}

/// Says why media left a path for another.
fn moved_because(change: &Change) -> String {
    let to = &change.route.primary;
    let Some(from) = change.before.as_ref().map(|before| &before.primary) else {
        return "it was the first to respond".to_owned();
    };
    let find = |hop: &Hop| change.candidates.iter().find(|candidate| candidate.hop == *hop);
    let left = find(from);
    let taken = find(to);
    let from = name(from);
    let percent = left.map_or(0.0, |left| left.loss * 100.0);
    match change.why {
        ChangeReason::First => format!("{from} had not responded yet"),
        ChangeReason::Gone => format!("{from} no longer exists"),
        ChangeReason::Down if left.is_some_and(|left| !left.connected) => {
            format!("{from} was disconnected")
        }
        ChangeReason::Down => format!("{from} stopped responding"),
        ChangeReason::Drained => match left.map(|left| left.drain) {
            Some(Drain::Withdrawn) => format!("BGP withdrew the route of {from}"),
            Some(Drain::Invalid) => format!("the route of {from} is RPKI-invalid"),
            _ => format!("{from} was being drained"),
        },
        ChangeReason::Lossy => format!("{from} lost {percent:.0} % of the packets"),
        _ if change.before.as_ref().is_some_and(|b| b.primary.via.is_some())
            && to.via.is_none() =>
        {
            format!("it is direct and no worse than {from}")
        }
        _ => {
            let r = |path: Option<&Candidate>| path.map_or(0.0, Candidate::r_factor);
            let (new, old) = (r(taken), r(left));
            format!("it was better than {from} for 5 s (R {new:.0}, not {old:.0})")
        }
    }
}

fn is_repaired(route: &Route) -> bool {
    route.copy.is_some() || route.again.is_some()
}

/// Describes the current duplication, as a clause that follows "For 3 s".
fn repairs(route: &Route) -> String {
    match (&route.copy, route.again) {
        (Some(copy), _) => format!("packets have been duplicated on {}", name(copy)),
        (None, Some(again)) => format!("each packet has been resent {}", after(again)),
        (None, None) => String::new(),
    }
}

fn repairs_began(route: &Route) -> String {
    match (&route.copy, route.again) {
        (Some(copy), _) => format!("duplication started on {}", name(copy)),
        (None, Some(again)) => format!("duplication started on the same path, {}", after(again)),
        (None, None) => String::new(),
    }
}

fn after(again: Duration) -> String {
    format!("{} ms later", again.as_millis())
}

/// Describes why duplication started or stopped.
fn repaired_because(why: ChangeReason, primary: &Hop) -> String {
    let primary = name(primary);
    match why {
        ChangeReason::Both => "media had just moved".to_owned(),
        ChangeReason::First => format!("{primary} was not measured yet"),
        ChangeReason::Suspect => format!("{primary} did not respond in time"),
        ChangeReason::SomeLoss => format!("{primary} lost a few packets"),
        ChangeReason::Loss => format!("{primary} lost packets"),
        ChangeReason::Shaky => format!("BGP changed the route of {primary}"),
        _ => format!("{primary} was good"),
    }
}

/// Names a hop for use within a sentence.
fn name(hop: &Hop) -> String {
    let article = if hop.via.is_some() { "the " } else { "" };
    format!("{article}path {hop}")
}

fn capital(text: &str) -> String {
    let mut letters = text.chars();
    letters.next().map_or(String::new(), |first| first.to_uppercase().chain(letters).collect())
}

fn span(duration: Duration) -> String {
    match duration.as_secs() {
        0..10 => format!("{:.1} s", duration.as_secs_f64()),
        seconds @ 10..120 => format!("{seconds} s"),
        seconds @ 120..7_200 => format!("{} min", seconds / 60),
        seconds => format!("{} h", seconds / 3_600),
    }
}
