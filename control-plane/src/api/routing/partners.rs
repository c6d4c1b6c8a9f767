//! A trunk that names one POP of a pair gets the other too, because either may have the address.

use std::collections::BTreeSet;

use proto::control::{Pop, Trunk};

use super::review::ENTRIES_MAX;
use crate::api::Failure;

/// An edit of `previous` adds no lost partner, so that one can be removed. A write of the whole trunk does, or it would
/// drop a partner that is only restarting.
pub(super) fn add(
    trunk: &mut Trunk,
    previous: Option<&Trunk>,
    find: impl Fn(&str) -> Option<Pop>,
) -> Result<(), Failure> {
    let partner_of = |id: &String| {
        let pop = find(id).filter(|pop| !pop.partner.is_empty())?;
        let partner = find(&pop.partner).filter(|partner| partner.is_paired_with(&pop))?;
        (previous.is_none() || !partner.expired && !partner.fenced).then_some(partner)
    };
    for (field, ids, old) in [
        ("pop_ids", &mut trunk.pop_ids, previous.map(|old| &old.pop_ids)),
        (
            "accepted_pop_ids",
            &mut trunk.accepted_pop_ids,
            previous.map(|old| &old.accepted_pop_ids),
        ),
    ] {
        let partners = ids.iter().take(ENTRIES_MAX).filter_map(partner_of);
        let missing = Vec::from_iter(partners.filter(|partner| !ids.contains(&partner.pop_id)));
        ids.extend(missing.iter().map(|partner| partner.pop_id.clone()));
        let is_undone = |old: &Vec<String>| BTreeSet::from_iter(old) == BTreeSet::from_iter(&*ids);
        if let Some(Pop { pop_id, partner, .. }) =
            missing.first().filter(|_| old.is_some_and(is_undone))
        {
            let why = format!(
                "needs {pop_id} while it has its partner {partner}: remove both, or neither"
            );
            return Err(Failure::invalid_field(field, why));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `a` and `b` are a pair, and so are `c` and the lost `d`. `e` names `a`, which does not name it.
    fn written(pops: &str, previous: Option<&str>) -> Option<String> {
        let trunk =
            |ids: &str| Trunk { pop_ids: ids.chars().map(Into::into).collect(), ..<_>::default() };
        let find = |id: &str| {
            let pair = ["ab", "ba", "cd", "dc", "ea"].into_iter().find(|it| it.starts_with(id))?;
            let (pop_id, partner) = (id.to_owned(), pair[1..].to_owned());
            Some(Pop { pop_id, partner, expired: id == "d", ..Pop::default() })
        };
        let mut new = trunk(pops);
        add(&mut new, previous.map(trunk).as_ref(), find).ok().map(|()| new.pop_ids.concat())
    }

    #[test]
    fn a_partner_is_added_once_and_only_a_lost_one_can_be_removed_alone() {
        for (pops, previous, expected) in [
            ("ax", None, Some("axb")),
            ("axb", None, Some("axb")),
            ("e", None, Some("e")),
            ("c", None, Some("cd")),
            ("xb", Some("x"), Some("xba")),
            ("c", Some("cd"), Some("c")),
            ("a", Some("ab"), None),
            ("x", Some("abx"), Some("x")),
        ] {
            assert_eq!(written(pops, previous).as_deref(), expected, "{pops} after {previous:?}");
        }
    }
}
