//! Keeps the calls of a trunk with `routing.may_call=own` inside the mesh.

use proto::control::{MayCall, Trunk};
use proto::e164::E164;
use proto::profile::{self, phone};

use super::{Exemption, Origin, Rule, Target};
use crate::view::View;

/// Returns whether a call of `source` may reach only phones and apps. An active number goes wherever its
/// owner sends it, and no setting blocks an emergency call in the caller's country.
pub(super) fn is_limited(view: &View, source: &Trunk, to: &E164) -> bool {
    // A trunk without a country has the benefit of the doubt.
    let origin = Origin { source: Some(source), from: Some(to), ..Origin::default() };
    profile::may_call(source) == MayCall::Own
        && view.number(to.as_str()).is_none()
        && !Exemption::of(view, to, origin).applies()
}

pub(crate) fn is_inside(view: &View, target: &Target) -> bool {
    target.trunk().is_none() || target.find_trunk(view).is_some_and(phone::is_phone)
}

/// Returns whether `source` may have another peer call a number, by a 302 or REFER that is passed on.
pub(crate) fn may_call(view: &View, source: &Trunk, to: &E164) -> bool {
    if !is_limited(view, source, to) {
        return true;
    }
    let Rule::Route(route) = Rule::find(view, to) else { return false };
    // The peer's own call could take any of the candidates.
    route.candidates.iter().filter_map(Target::of).all(|target| is_inside(view, &target))
}
