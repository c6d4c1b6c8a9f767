//! Descriptions of paths and decisions in short sentences, for operators.

use proto::time::{Duration, Instant};

use super::choice::Candidate;
use super::explain::{Change, PathReport, PeerReport, Why};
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
        let mut line = format!("Media for {} has gone by {}", self.peer, name(&route.primary));
        if let Some(moved) = &self.moved {
            line += &format!(" for {}, as {}", span(now - moved.at), moved_because(moved));
        }
        let Some((why, since)) = self.repaired.filter(|_| is_repaired(route)) else {
            return line + ".";
        };
        let because = repaired_because(why, &route.primary);
        format!("{line}. For {} {}, as {because}.", span(now - since), repairs(route))
    }

    fn fallback(&self, route: &Route, now: Instant) -> String {
        let primary = self.paths.iter().find(|path| path.sending.hop == route.primary);
        let health = primary.map(|path| path.sending.health);
        match (&self.next, health) {
            (None, _) => format!(
                "No other path to {0} works now: if this one fails, too, calls to {0} are silent until one does.",
                self.peer
            ),
            (Some(next), Some(Health::Suspect(since))) => format!(
                "Next is {}: media moves there in {} if {} stays silent.",
                name(next),
                span((since + DOWN_AFTER) - now),
                name(&route.primary),
            ),
            (Some(next), _) if route.copy.as_ref() == Some(next) => format!(
                "Next is {}: media moves there when {} has been silent for {}.",
                name(next),
                name(&route.primary),
                span(DOWN_AFTER),
            ),
            (Some(next), _) => {
                let primary = name(&route.primary);
                let silence = span(DOWN_AFTER);
                let begins = |copies: &Hop| {
                    format!("If {primary} does not answer in time, copies go by {}", name(copies))
                };
                match &self.beside {
                    Some(copies) if copies != next => format!(
                        "{}; after {silence} of silence media moves to the best path that still answers, \
                         now {}.",
                        begins(copies),
                        name(next),
                    ),
                    _ => format!("{}; after {silence} of silence media moves there.", begins(next)),
                }
            }
        }
    }

    /// Says what moves media though the path in use works.
    fn outlook(&self, route: &Route, now: Instant) -> String {
        if let Some((hop, at)) = &self.contender {
            let returns = route.primary.via.is_some() && hop.via.is_none();
            let how = if returns { "direct and no worse" } else { "better" };
            let hop = capital(&name(hop));
            let wait = span(*at - now);
            return format!("{hop} is {how}: media moves there in {wait} if it stays so.");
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
        let via = if relayed { "; via X: POP X passes it on" } else { "" };
        format!(
            "Path A-B: upstream A of {lower} and upstream B of {higher}, counted from 0{via}. Copies: each packet \
             is sent twice, by a second path or later by the same one. R rates a call over the path by delay, \
             jitter and loss (ITU-T G.107): 80 and more is good, below 60 is poor."
        )
    }
}

fn describe(path: &PathReport, route: &Route, now: Instant) -> String {
    let hop = &path.sending.hop;
    let role = if *hop == route.primary {
        " (in use)"
    } else if route.copy.as_ref() == Some(hop) {
        " (copies)"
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
                (true, false) => "silent",
                (true, true) => "answers again, and may be used after 3 s of that",
            };
            return format!("down for {}, {why}", span(now - *since));
        }
        Health::Suspect(since) if *heard => {
            return format!("answers again after a silence {} ago", span(now - *since));
        }
        Health::Suspect(since) => return format!("silent for {}", span(now - *since)),
        Health::Unmeasured => "not measured yet",
        Health::Good if path.against.iter().any(|why| matches!(why, Reason::Withdrawn(_))) => {
            "still answers"
        }
        // The limits are those of the legend.
        Health::Good if path.sending.r_factor() >= 80.0 => "good",
        Health::Good if path.sending.r_factor() >= 60.0 => "fair",
        Health::Good => "poor",
    };
    let figures = figures(&path.sending);
    match (*drain > Drain::No, against.is_empty()) {
        (true, _) => format!("used only if there is no other, as {against}; {works}, {figures}"),
        (false, true) => format!("{works}, {figures}"),
        (false, false) if *risk > 0.0 => {
            let counted = path.sending.r_factor() - risk;
            format!("{works}, {figures}, taken as {counted:.0}: {against}")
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
        let ended = if copied && !is_repaired(route) { ", and copies ended" } else { "" };
        format!("media moved{from} to {}{ended}, as {}", name(primary), moved_because(change))
    };
    let because = repaired_because(change.repaired, primary);
    match (change.moves(), &route.copy, route.again) {
        (true, Some(copy), _) if change.repaired == Why::Both => {
            format!("{}; {} carried copies for a moment", moved(), name(copy))
        }
        (true, None, None) => moved(),
        (true, ..) => format!("{}; {}, as {because}", moved(), repairs_began(route)),
        (false, None, None) => format!("copies ended, as {because}"),
        (false, ..) => format!("{}, as {because}", repairs_began(route)),
    }
}

/// Says why media left a path for another.
fn moved_because(change: &Change) -> String {
    let to = &change.route.primary;
    let Some(from) = change.before.as_ref().map(|before| &before.primary) else {
        return "that was the first to answer".to_owned();
    };
    let find = |hop: &Hop| change.candidates.iter().find(|candidate| candidate.hop == *hop);
    let left = find(from);
    let taken = find(to);
    let from = name(from);
    let percent = left.map_or(0.0, |left| left.loss * 100.0);
    match change.why {
        Why::First => format!("{from} had not answered yet"),
        Why::Gone => format!("{from} is no longer there"),
        Why::Down if left.is_some_and(|left| !left.connected) => format!("{from} was disconnected"),
        Why::Down => format!("{from} fell silent"),
        Why::Drained => match left.map(|left| left.drain) {
            Some(Drain::Withdrawn) => format!("BGP withdrew the route of {from}"),
            Some(Drain::Invalid) => format!("RPKI does not allow the route of {from}"),
            _ => format!("{from} was to be drained"),
        },
        Why::Lossy => format!("{from} lost {percent:.0} % of the packets"),
        _ if change.before.as_ref().is_some_and(|b| b.primary.via.is_some())
            && to.via.is_none() =>
        {
            format!("that is direct and no worse than {from}")
        }
        _ => {
            let r = |path: Option<&Candidate>| path.map_or(0.0, Candidate::r_factor);
            let (new, old) = (r(taken), r(left));
            format!("that was better than {from} for 5 s (R {new:.0}, not {old:.0})")
        }
    }
}

fn is_repaired(route: &Route) -> bool {
    route.copy.is_some() || route.again.is_some()
}

/// Says what is sent twice, after "for 3 s".
fn repairs(route: &Route) -> String {
    match (&route.copy, route.again) {
        (Some(copy), _) => format!("each packet has also gone by {}", name(copy)),
        (None, Some(again)) => format!("each packet has been sent again {}", after(again)),
        (None, None) => String::new(),
    }
}

fn repairs_began(route: &Route) -> String {
    match (&route.copy, route.again) {
        (Some(copy), _) => format!("copies began on {}", name(copy)),
        (None, Some(again)) => format!("copies began on the same path, {}", after(again)),
        (None, None) => String::new(),
    }
}

fn after(again: Duration) -> String {
    format!("{} ms later", again.as_millis())
}

/// Says why things are sent twice, or no longer.
fn repaired_because(why: Why, primary: &Hop) -> String {
    let primary = name(primary);
    match why {
        Why::Both => "media had just moved".to_owned(),
        Why::First => format!("{primary} was not measured yet"),
        Why::Suspect => format!("{primary} did not answer in time"),
        Why::SomeLoss => format!("{primary} lost a few packets"),
        Why::Loss => format!("{primary} lost packets"),
        Why::Shaky => format!("BGP changed the route of {primary}"),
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
