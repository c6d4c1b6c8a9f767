//! Chooses the standbys of a half: the POP of the other half, and one that shares a region with neither,
//! or else no site.
//!
//! If the half's trunk does not list the POP of the other half, a POP that it lists comes first, since a
//! carrier may refuse any other address. The POP's heir or partner, if any, precedes them all: only it can continue
//! without a re-INVITE. A POP that the trunk rules out still guards if no other does, to end the call and
//! write its record.

use std::cmp::Reverse;

use proto::control::Pop;
use proto::id::{CallId, Epoch, PopId, TrunkId};

use super::Accepted;
use super::movability::lacks_tls;
use crate::random::hash;
use crate::view::View;

/// A POP that has no half of the call.
struct StandbyCandidate<'a> {
    id: &'a PopId,
    /// It may be gone soon, but is better than none.
    leaves: bool,
    /// It is in a region of the call.
    near: bool,
    /// It is in the region of this POP.
    home: bool,
    /// It is a member of a site of the call, and may be lost with it.
    in_site: bool,
    /// Both halves are at one site, and it could not take one with a TLS trunk.
    lacks_tls: bool,
    /// A carrier of the halves here is known not to accept it.
    ruled_out: bool,
    /// Number of carriers of the halves here whose trunks do not name it, and that may refuse its address.
    unlisting: usize,
    /// With rendezvous hashing, when a POP comes or goes, only its own share of the calls changes hands.
    score: Reverse<u64>,
}

/// The POP that has the half.
#[derive(Clone, Copy)]
pub(super) struct Chooser<'a> {
    pub(super) id: &'a PopId,
    pub(super) heir: Option<&'a PopId>,
    /// No POP outside its region guards, unless it has the other half.
    pub(super) at_home: bool,
}

pub(super) fn share_region(view: &View, one: &PopId, other: &PopId) -> bool {
    view.pop(one).map(|pop| &pop.region) == view.pop(other).map(|pop| &pop.region)
}

/// Returns whether a POP of our region, or the one that has the other half anyway, could save the call.
pub(super) fn is_safe_at_home(
    view: &View,
    own: &PopId,
    peer: Option<&PopId>,
    trunks: &[TrunkId],
) -> bool {
    let living = view.pops().filter(|(id, pop)| {
        Some(*id) == peer
            || *id != own && !pop.fenced && !pop.expired && share_region(view, own, id)
    });
    living
        .map(|(id, _)| Accepted::by_all(view, trunks, id))
        .any(|accepted| accepted != Accepted::No)
}

/// Returns the standbys of a half at `own`, in the order in which they take over. `trunks` is that of the
/// half, and that of the other one if it is here, too.
pub(super) fn standbys(
    view: &View,
    Chooser { id: own, heir, at_home }: Chooser<'_>,
    peer: Option<&PopId>,
    trunks: &[TrunkId],
    call: CallId,
) -> Vec<(PopId, Epoch)> {
    let mut others = others(view, own, peer, trunks, call);
    others.retain(|other| other.home || !at_home);
    let heir = heir.filter(|heir| !at_home || share_region(view, own, heir));
    let heir = heir.filter(|heir| *heir != own && stays(view, heir));
    let heir = heir.filter(|heir| !trunks.iter().any(|trunk| lacks_tls(view, trunk, heir)));
    let chosen = match peer {
        Some(peer) => between(&others, heir, peer, Accepted::by_all(view, trunks, peer)),
        None => local(&others, heir),
    };
    let epoch = |id: &PopId| Epoch(view.pop(id).map_or(0, |pop| pop.epoch));
    chosen.into_iter().map(|id| (id.clone(), epoch(id))).collect()
}

/// Chooses for a half whose other one is at `peer`, whose address its carrier may refuse.
fn between<'a>(
    others: &[StandbyCandidate<'a>],
    heir: Option<&'a PopId>,
    peer: &'a PopId,
    accepted: Accepted,
) -> Vec<&'a PopId> {
    let named = others.iter().filter(|other| other.unlisting == 0);
    let named = match accepted {
        Accepted::Yes => None,
        Accepted::Unknown => {
            named.filter(|other| !other.leaves).min_by_key(|other| (!other.near, other.score))
        }
        // There is no falling back on the peer, so this one has to outlive our region, too.
        Accepted::No => {
            let possible = others.iter().filter(|other| !other.ruled_out);
            possible.min_by_key(|it| (it.unlisting, it.leaves, it.home, it.in_site, it.score))
        }
    };
    let first = heir.or(named.map(|other| other.id)).filter(|id| *id != peer);
    // What takes one region away leaves the call. It is the same for both halves, whatever their trunks.
    let last =
        others.iter().min_by_key(|it| (it.leaves, it.near, it.in_site, it.lacks_tls, it.score));
    let last = last.map(|other| other.id).filter(|id| Some(*id) != first);
    [first, Some(peer), last].into_iter().flatten().collect()
}

/// Chooses for a call that has both halves here: they have to stay together.
fn local<'a>(others: &[StandbyCandidate<'a>], heir: Option<&'a PopId>) -> Vec<&'a PopId> {
    // A neighbour keeps the path short; the second is for the loss of the region.
    let first = others.iter().min_by_key(|other| {
        (other.ruled_out, other.leaves, other.unlisting, !other.near, other.score)
    });
    let first = heir.or(first.map(|other| other.id));
    let rest = others.iter().filter(|other| Some(other.id) != first);
    let second = rest.min_by_key(|other| {
        (other.ruled_out, other.leaves, other.near, other.in_site, other.unlisting, other.score)
    });
    first.into_iter().chain(second.map(|other| other.id)).collect()
}

fn others<'a>(
    view: &'a View,
    own: &PopId,
    peer: Option<&PopId>,
    trunks: &[TrunkId],
    call: CallId,
) -> Vec<StandbyCandidate<'a>> {
    let ends = [Some(own), peer].map(|id| id.and_then(|id| view.pop(id)));
    let trunks = Vec::from_iter(trunks.iter().map(|id| view.trunk(id)));
    let is_near = |end: &Option<&Pop>, pop: &Pop| end.is_some_and(|end| end.region == pop.region);
    let is_one_site = matches!(ends, [Some(own), Some(peer)] if own.site_key() == peer.site_key());
    let call = hash(0, &call.0);
    let others = view.pops().filter(|(id, _)| *id != own && Some(*id) != peer);
    let others = others.filter(|(_, pop)| !pop.fenced && !pop.standby);
    let other = |(id, pop): (&'a PopId, &'a Pop)| {
        let by = |trunk: &Option<_>| {
            trunk.map_or(Accepted::Unknown, |it| Accepted::of(it, id, Some(pop)))
        };
        let (ruled_out, unlisting) =
            trunks.iter().map(by).fold((false, 0), |(is_out, count), it| {
                (is_out || it == Accepted::No, count + usize::from(it != Accepted::Yes))
            });
        StandbyCandidate {
            id,
            leaves: pop.expired || pop.cordoned || pop.is_unfit(),
            near: ends.iter().any(|end| is_near(end, pop)),
            home: is_near(&ends[0], pop),
            in_site: ends.iter().flatten().any(|end| end.site_key() == pop.site_key()),
            lacks_tls: is_one_site && !proto::profile::tls::is_spoken_by(pop),
            ruled_out,
            unlisting,
            score: Reverse(hash(call, id.as_str().as_bytes())),
        }
    };
    others.map(other).collect()
}

/// A partner gets the address of a lost POP even while it is cordoned.
fn stays(view: &View, id: &PopId) -> bool {
    view.pop(id).is_some_and(|pop| !(pop.fenced || pop.expired || pop.cordoned && !pop.standby))
}

#[cfg(test)]
mod tests {
    use proto::control::resource::Kind;
    use proto::control::{Change, Event, Resource, Trunk, change};
    use proto::id::Revision;

    use super::*;
    use crate::view::ViewUpdate;

    fn view(pops: &[(&str, &str)], lost: &str) -> View {
        with(pops, |pop| pop.fenced = pop.pop_id == lost)
    }

    fn with(pops: &[(&str, &str)], change: impl Fn(&mut Pop)) -> View {
        let resource = |(id, region): &(&str, &str)| {
            let pop_id = (*id).to_owned();
            let region = (*region).to_owned();
            let mut pop = Pop { pop_id, region, epoch: 3, ..Pop::default() };
            change(&mut pop);
            Resource { kind: Some(Kind::Pop(pop)) }
        };
        let resources = pops.iter().map(resource).collect();
        let cluster_id = "c".to_owned();
        let revision = Revision(1);
        let mut view = View::default();
        view.apply(ViewUpdate::Snapshot { cluster_id, revision, resources }).unwrap();
        view
    }

    const MESH: &[(&str, &str)] = &[
        ("fra1", "eu"),
        ("fra2", "eu"),
        ("sin1", "as"),
        ("sin2", "as"),
        ("iad1", "us"),
        ("iad2", "us"),
    ];

    fn pop(id: &str) -> PopId {
        PopId::new(id).unwrap()
    }

    fn chosen(view: &View, peer: Option<&str>, call: u8) -> Vec<String> {
        let peer = peer.map(pop);
        let call = CallId([call; 16]);
        let chosen = standbys(
            view,
            Chooser { id: &pop("fra1"), heir: None, at_home: false },
            peer.as_ref(),
            &[],
            call,
        );
        assert!(chosen.iter().all(|(_, epoch)| *epoch == Epoch(3)));
        chosen.into_iter().map(|(id, _)| id.as_str().to_owned()).collect()
    }

    #[test]
    fn the_far_pop_comes_first_then_one_of_a_third_region_the_same_for_both_halves() {
        let view = view(MESH, "");
        for call in 0..50 {
            let standbys = chosen(&view, Some("sin1"), call);
            assert_eq!(standbys[0], "sin1");
            assert!(standbys[1].starts_with("iad"), "{standbys:?}");
            let other = super::standbys(
                &view,
                Chooser { id: &pop("sin1"), heir: None, at_home: false },
                Some(&pop("fra1")),
                &[],
                CallId([call; 16]),
            );
            assert_eq!(other[1].0.as_str(), standbys[1]);
        }
        let spread: std::collections::BTreeSet<_> =
            (0..50).map(|call| chosen(&view, Some("sin1"), call)[1].clone()).collect();
        assert_eq!(spread.len(), 2, "all at one POP");
    }

    #[test]
    fn a_call_of_one_pop_has_a_neighbour_and_one_abroad() {
        for call in 0..20 {
            let standbys = chosen(&view(MESH, ""), None, call);
            assert_eq!((standbys[0].as_str(), standbys.len()), ("fra2", 2));
            assert!(!standbys[1].starts_with("fra"));
        }
        assert!(!chosen(&view(MESH, "fra2"), None, 1).contains(&"fra2".to_owned()));
        assert_eq!(chosen(&view(&MESH[..1], ""), None, 1), [""; 0]);
        assert_eq!(chosen(&view(&MESH[..2], ""), None, 1), ["fra2"]);
    }

    #[test]
    fn in_a_single_region_the_last_standby_is_at_another_site() {
        let mesh = ["fra1", "fra2", "fra3", "fra4", "ams1", "ams2", "lon1"].map(|id| (id, "eu"));
        let view = with(&mesh, |pop| pop.site = pop.pop_id[..3].to_owned());
        for call in 0..50 {
            for peer in [None, Some("fra2")] {
                assert!(!chosen(&view, peer, call)[1].starts_with("fra"));
            }
            assert_eq!(chosen(&view, Some("ams1"), call), ["ams1", "lon1"]);
        }
    }

    #[test]
    fn an_heir_comes_first_unless_it_leaves() {
        let chosen = |view: &View, heir: &str, peer: Option<&str>| -> Vec<String> {
            let heir = pop(heir);
            let peer = peer.map(pop);

            let chosen = standbys(
                view,
                Chooser { id: &pop("fra1"), heir: Some(&heir), at_home: false },
                peer.as_ref(),
                &[],
                CallId([7; 16]),
            );
            chosen.into_iter().map(|(id, _)| id.as_str().to_owned()).collect()
        };
        let all = view(MESH, "");
        let third = chosen(&all, "fra1", Some("sin1"))[1].clone();
        assert_eq!(chosen(&all, "fra2", Some("sin1")), ["fra2", "sin1", &third]);
        assert_eq!(chosen(&all, "sin1", Some("sin1")), ["sin1", &third]);
        assert_eq!(chosen(&all, &third, Some("sin1")), [&third, "sin1"]);
        let local = chosen(&all, "iad1", None);
        assert!(
            local.len() == 2 && local[0] == "iad1" && !local[1].starts_with("fra"),
            "{local:?}"
        );
        let cordoned = with(MESH, |pop| pop.cordoned = pop.pop_id == "fra2");
        for view in [view(MESH, "fra2"), cordoned] {
            assert_eq!(chosen(&view, "fra2", Some("sin1"))[0], "sin1");
        }
    }

    /// Makes a trunk, and the POPs it names.
    fn put(trunk_id: &str, pops: &[&str]) -> Change {
        let pop_ids = pops.iter().map(|pop| (*pop).to_owned()).collect();
        let trunk = Trunk { trunk_id: trunk_id.to_owned(), pop_ids, ..Trunk::default() };
        let put = change::Kind::Put(Resource { kind: Some(Kind::Trunk(trunk)) });
        Change { kind: Some(put) }
    }

    #[test]
    fn a_pop_that_the_carrier_knows_comes_before_one_that_it_does_not() {
        let trunks: [(&str, &[&str]); 4] = [
            ("home", &["fra1", "fra2"]),
            ("far", &["fra1", "sin1", "fra2"]),
            ("alone", &["fra1"]),
            ("abroad", &["fra1", "iad2"]),
        ];
        let changes = trunks.map(|(id, pops)| put(id, pops)).into();
        let mut view = view(MESH, "");
        view.apply(ViewUpdate::Event(Event { prev_revision: 1, revision: 2, changes })).unwrap();
        let chosen = |peer: Option<&str>, trunks: &[&str], call| -> Vec<String> {
            let own = pop("fra1");
            let peer = peer.map(pop);
            let trunks: Vec<_> = trunks.iter().map(|id| TrunkId::new(id).unwrap()).collect();
            let call = CallId([call; 16]);
            let chosen = standbys(
                &view,
                Chooser { id: &own, heir: None, at_home: false },
                peer.as_ref(),
                &trunks,
                call,
            );
            chosen.into_iter().map(|(id, _)| id.as_str().to_owned()).collect()
        };
        for call in 0..20 {
            let known = chosen(Some("sin1"), &["far"], call);
            assert_eq!((known[0].as_str(), known.len()), ("sin1", 2));
            assert_eq!(chosen(Some("sin1"), &["alone"], call), known, "there is no other");
            assert_eq!(chosen(Some("sin1"), &["home"], call), ["fra2", "sin1", &known[1]]);
            let both = chosen(None, &["alone", "abroad"], call);
            assert_eq!((both[0].as_str(), both.len()), ("iad2", 2));
            assert_eq!(chosen(None, &["abroad", "alone"], call), both, "the halves would part");
        }
    }

    #[test]
    fn pops_that_may_be_gone_soon_come_last_and_are_better_than_none() {
        let cordoned = |which: &'static [&str]| {
            with(MESH, move |pop| pop.cordoned = which.contains(&pop.pop_id.as_str()))
        };
        for call in 0..20 {
            let chosen_now = chosen(&cordoned(&["iad1", "iad2"]), Some("sin1"), call);
            assert!(chosen_now[1].starts_with("fra2") || chosen_now[1].starts_with("sin2"));
            let chosen_now = chosen(&cordoned(&["fra2"]), None, call);
            assert!(!chosen_now.contains(&"fra2".to_owned()) && chosen_now.len() == 2);
        }
        let all = with(MESH, |pop| pop.expired = true);
        assert_eq!(chosen(&all, Some("sin1"), 1).len(), 2);
        assert_eq!(chosen(&all, None, 1).len(), 2);
    }

    #[test]
    fn a_pop_that_goes_takes_only_its_own_share_along() {
        let before = view(MESH, "");
        let after = view(MESH, "iad1");
        for call in 0..50 {
            let second = |view: &View| chosen(view, Some("sin1"), call)[1].clone();
            let kept = second(&before);
            assert!(kept == "iad1" || second(&after) == kept);
        }
    }
}
