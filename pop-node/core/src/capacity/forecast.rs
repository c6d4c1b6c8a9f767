//! What the loss of some POPs would do to the others, by the rules of `takeover`.
//!
//! Calls that end during the takeover are ignored, so the result is slightly pessimistic.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Standby {
    pub pop: String,
    /// The carrier is known not to accept it.
    pub is_ruled_out: bool,
    /// It has the lost POP's addresses, or the peer is a browser: no carrier gets a re-INVITE.
    pub is_unpaced: bool,
}

/// Answered legs that would fail over in the same way.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LegGroup {
    pub trunk: String,
    /// The POP of the other leg, which may be the same. `None` for a call with an app.
    pub other_leg: Option<String>,
    /// Those that have the checkpoint, in the order in which they take over.
    pub standbys: Vec<Standby>,
    /// In relayed calls.
    pub cost: usize,
}

/// A POP's answer to the capacity query.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct PopLoad {
    pub calls: usize,
    pub max_calls: usize,
    /// How many more calls it would take over, what they may cost, and how many legs can have a port.
    pub free_calls: usize,
    pub free_cost: usize,
    pub free_ports: Option<usize>,
    /// Re-INVITEs a second to each trunk that is not in `mesh_rates`.
    pub takeover_rate: u32,
    /// The POPs with the same site share that rate.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub site: String,
    /// Re-INVITEs a second from all POPs together, by trunk.
    pub mesh_rates: BTreeMap<String, f64>,
    pub legs: Vec<(LegGroup, usize)>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct Survivor {
    /// After the takeover.
    pub calls: usize,
    pub max_calls: usize,
    pub legs_taken: usize,
    /// It would pass calls on, or end them.
    pub is_full: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct Forecast {
    /// Answered calls with a leg at a lost POP.
    pub calls_affected: usize,
    pub calls_without_room: usize,
    /// No surviving standby that the carrier accepts has their checkpoint.
    pub calls_without_standby: usize,
    pub survivors: BTreeMap<String, Survivor>,
    /// From the fencing decision to the last re-INVITE, by trunk.
    pub seconds: BTreeMap<String, f64>,
}

/// The legs of a group that no standby has taken yet.
struct PendingLegs<'a> {
    group: &'a LegGroup,
    legs: f64,
    /// The share of a call that one leg is: a half if both are lost.
    calls_per_leg: f64,
    standbys: std::vec::IntoIter<&'a Standby>,
}

impl<'a> PendingLegs<'a> {
    fn new(pop: &str, group: &'a LegGroup, legs: usize, is_live: impl Fn(&str) -> bool) -> Self {
        let other = group.other_leg.as_deref().filter(|other| !is_live(other));
        let mut standbys = Vec::from_iter(&group.standbys);
        if let Some(other) = other.filter(|other| *other != pop) {
            // Only those after the other leg's POP hold both legs, and they pass none on.
            let after = standbys.iter().position(|it| it.pop == other).map_or(0, |at| at + 1);
            standbys = Vec::from_iter(standbys.into_iter().skip(after).find(|it| is_live(&it.pop)));
        }
        standbys.retain(|standby| is_live(&standby.pop));
        let calls_per_leg = if other.is_some() { 0.5 } else { 1.0 };
        Self { group, legs: legs as f64, calls_per_leg, standbys: standbys.into_iter() }
    }

    /// Returns what one leg needs at a POP. Beside its other leg it is not another call.
    fn need(&self, pop: &str) -> Room {
        let calls =
            if self.group.other_leg.as_deref() == Some(pop) { 0.0 } else { self.calls_per_leg };
        [calls, calls + self.group.cost.saturating_sub(1) as f64, 1.0]
    }
}

/// Calls, cost and media ports.
type Room = [f64; 3];

#[derive(Default)]
struct TakeoverLoad {
    room: Room,
    is_full: bool,
    reinvites: BTreeMap<String, f64>,
}

/// Returns for each resource the share of the demand that fits.
fn shares(load: &PopLoad, taken: &Room, wanted: &Room) -> Room {
    let free = [load.free_calls, load.free_cost, load.free_ports.unwrap_or(usize::MAX)];
    let mut shares = [1.0; 3];
    for (((share, free), taken), wanted) in shares.iter_mut().zip(free).zip(taken).zip(wanted) {
        *share = ((free as f64 - taken).max(0.0) / wanted).min(1.0);
    }
    shares
}

fn add(sum: &mut Room, need: Room, legs: f64) {
    sum.iter_mut().zip(need).for_each(|(sum, need)| *sum += need * legs);
}

/// POPs that are not in `pops` count as lost, but their own calls are unknown.
pub fn forecast(pops: &BTreeMap<String, PopLoad>, lost: &BTreeSet<String>) -> Forecast {
    let is_live = |pop: &str| pops.contains_key(pop) && !lost.contains(pop);
    let groups = pops.iter().filter(|(pop, _)| !is_live(pop)).flat_map(|(pop, load)| {
        load.legs.iter().map(move |(group, legs)| PendingLegs::new(pop, group, *legs, is_live))
    });
    let mut pending = Vec::from_iter(groups);
    let calls = |pending: &PendingLegs<'_>| pending.legs * pending.calls_per_leg;
    let affected: f64 = pending.iter().map(calls).sum();
    let is_stranded =
        |it: &mut PendingLegs<'_>| it.standbys.as_slice().first().is_none_or(|it| it.is_ruled_out);
    let stranded: f64 = pending.extract_if(.., is_stranded).map(|it| calls(&it)).sum();
    let mut taken: BTreeMap<&str, TakeoverLoad> = BTreeMap::new();
    let mut without_room = 0.0;
    while !pending.is_empty() {
        let mut offers: BTreeMap<&str, Vec<(&Standby, PendingLegs<'_>)>> = BTreeMap::new();
        for mut legs in pending.drain(..) {
            match legs.standbys.next().filter(|standby| !standby.is_ruled_out) {
                Some(standby) => offers.entry(&standby.pop).or_default().push((standby, legs)),
                None => without_room += calls(&legs),
            }
        }
        for (pop, offers) in offers {
            let Some(load) = pops.get(pop) else { continue };
            pending.extend(taken.entry(pop).or_default().take(load, offers));
        }
    }
    let survivor = |(pop, load): (&String, &PopLoad)| {
        let (room, is_full) =
            taken.get(pop.as_str()).map(|it| (it.room, it.is_full)).unwrap_or_default();
        let [calls, _, legs_taken] = room.map(whole);
        (
            pop.clone(),
            Survivor { calls: load.calls + calls, max_calls: load.max_calls, legs_taken, is_full },
        )
    };
    Forecast {
        calls_affected: whole(affected),
        calls_without_room: whole(without_room),
        calls_without_standby: whole(stranded),
        survivors: pops.iter().filter(|(pop, _)| is_live(pop)).map(survivor).collect(),
        seconds: reinvite_seconds(pops, &taken),
    }
}

impl TakeoverLoad {
    /// Takes the same share of every group, and returns what is left of them.
    fn take<'a>(
        &mut self,
        load: &PopLoad,
        offers: Vec<(&Standby, PendingLegs<'a>)>,
    ) -> Vec<PendingLegs<'a>> {
        let mut wanted = Room::default();
        offers.iter().for_each(|(standby, it)| add(&mut wanted, it.need(&standby.pop), it.legs));
        let shares = shares(load, &self.room, &wanted);
        let mut declined = Vec::new();
        for (standby, mut pending) in offers {
            let need = pending.need(&standby.pop);
            let limits = shares.into_iter().zip(need).filter(|(_, need)| *need > 0.0);
            let share = limits.map(|(share, _)| share).fold(1.0, f64::min);
            add(&mut self.room, need, pending.legs * share);
            if !standby.is_unpaced {
                *self.reinvites.entry(pending.group.trunk.clone()).or_default() +=
                    pending.legs * share;
            }
            if share < 1.0 {
                self.is_full = true;
                pending.legs *= 1.0 - share;
                declined.push(pending);
            }
        }
        declined
    }
}

fn reinvite_seconds(
    pops: &BTreeMap<String, PopLoad>,
    taken: &BTreeMap<&str, TakeoverLoad>,
) -> BTreeMap<String, f64> {
    let mesh_rates = BTreeMap::from_iter(pops.values().flat_map(|load| &load.mesh_rates));
    let mut by_sender = BTreeMap::<_, f64>::new();
    for (pop, taken) in taken {
        let own_rate = f64::from(pops.get(*pop).map_or(1, |load| load.takeover_rate.max(1)));
        let site = pops.get(*pop).map(|load| load.site.as_str()).filter(|site| !site.is_empty());
        for (trunk, legs) in &taken.reinvites {
            let (sender, rate) = match mesh_rates.get(trunk) {
                Some(rate) => (None, **rate),
                None => (Some(site.ok_or(*pop)), own_rate),
            };
            *by_sender.entry((trunk, sender)).or_default() += legs / rate;
        }
    }
    let mut seconds = BTreeMap::<_, f64>::new();
    for ((trunk, _), needed) in by_sender {
        let longest = seconds.entry(trunk.clone()).or_default();
        *longest = longest.max(needed);
    }
    seconds
}

fn whole(count: f64) -> usize {
    count.round() as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `legs` lists the POP of the other leg, the standbys and a count. `!` marks a POP that is ruled out.
    fn load(free_calls: usize, legs: &[(&str, &str, usize)]) -> PopLoad {
        let standby = |pop: &str| Standby {
            pop: pop.trim_matches(['!', '=']).to_owned(),
            is_ruled_out: pop.ends_with('!'),
            is_unpaced: pop.ends_with('='),
        };
        let group = |&(other, standbys, legs): &(&str, &str, usize)| {
            let standbys = standbys.split_whitespace().map(standby).collect();
            (LegGroup { trunk: "t".into(), other_leg: Some(other.into()), standbys, cost: 1 }, legs)
        };
        let legs = legs.iter().map(group).collect();
        PopLoad {
            calls: 10,
            free_calls,
            free_cost: usize::MAX,
            takeover_rate: 10,
            site: String::new(),
            legs,
            ..<_>::default()
        }
    }

    fn lose(lost: &str, pops: [PopLoad; 3]) -> Forecast {
        let pops = ["a", "b", "c"].map(str::to_owned).into_iter().zip(pops).collect();
        forecast(&pops, &lost.split(' ').map(str::to_owned).collect())
    }

    #[test]
    fn a_leg_needs_no_room_beside_its_other_leg_and_a_full_standby_passes_local_calls_on() {
        let a = load(0, &[("b", "b c", 50), ("a", "b c", 200)]);
        let forecast = lose("a", [a, load(40, &[]), load(45, &[])]);
        assert_eq!((forecast.calls_affected, forecast.calls_without_room), (150, 15));
        let b = &forecast.survivors["b"];
        assert_eq!((b.calls, b.legs_taken, b.is_full), (50, 130, true));
        assert_eq!(forecast.seconds["t"], 13.0);
    }

    #[test]
    fn a_call_that_loses_both_pops_goes_to_the_standby_of_both_legs() {
        let pops = [load(0, &[("b", "b c", 30)]), load(0, &[("a", "a c", 30)]), load(20, &[])];
        let forecast = lose("a b", pops);
        assert_eq!((forecast.calls_affected, forecast.calls_without_room), (30, 10));
    }

    #[test]
    fn ports_the_carriers_consent_and_its_rate_count() {
        let mut a = load(0, &[("b", "b", 100), ("c", "c!", 7), ("c", "", 3), ("c", "c=", 500)]);
        a.mesh_rates.insert("t".into(), 4.0);
        let b = PopLoad { free_ports: Some(80), ..load(0, &[]) };
        let forecast = lose("a", [a, b, load(0, &[])]);
        assert_eq!((forecast.calls_without_room, forecast.calls_without_standby), (20, 10));
        assert_eq!(forecast.seconds["t"], 20.0);
    }
}
