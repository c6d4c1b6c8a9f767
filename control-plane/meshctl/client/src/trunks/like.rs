//! Fits the profile of `--like` to a mesh whose upgrade is not finished.

use control_core::level::{FAILOVER_TESTS, OWN_CALLER_ONLY};
use proto::control::{IdentityOptions, Trunk, Warning};
use proto::profile::failover;

use crate::members::feature_level;
use crate::mesh::Mesh;

/// Removes the options that `--like` has set and the mesh cannot store yet.
pub(super) async fn fit_to_mesh(trunk: &mut Trunk, mesh: &Mesh) -> Vec<Warning> {
    feature_level(mesh).await.map(|level| fit_to_level(trunk, level)).unwrap_or_default()
}

fn fit_to_level(trunk: &mut Trunk, level: u32) -> Vec<Warning> {
    let Some(profile) = &mut trunk.profile else { return Vec::new() };
    let id = &trunk.trunk_id;
    let mut warnings = Vec::new();
    let mut warn = |field: &str, value: bool, needed: u32, harm: String| {
        warnings.push(Warning {
            field: field.into(),
            message: format!("below feature level {needed}, {harm}"),
            fix: format!("after the upgrade, run: meshctl trunks set {id} {field}={value}"),
        });
    };
    if level < FAILOVER_TESTS
        && let Some(value) = profile.failover.as_mut().and_then(|it| it.reinvite.take())
    {
        profile.failover.take_if(|options| *options == failover::DEFAULT);
        let harm = format!("a drain moves the calls of trunk {id} and they lose audio");
        warn("failover.reinvite", value, FAILOVER_TESTS, harm);
    }
    if level < OWN_CALLER_ONLY
        && profile.identity.as_mut().is_some_and(|it| std::mem::take(&mut it.own_caller_only))
    {
        profile.identity.take_if(|options| *options == IdentityOptions::default());
        let harm = format!("trunk {id} refuses calls that are forwarded to it");
        warn("identity.own_caller_only", true, OWN_CALLER_ONLY, harm);
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_option_above_the_level_is_left_out_and_its_warning_restores_it() {
        for (name, needed, setting) in [
            ("teams", FAILOVER_TESTS, "failover.reinvite=false"),
            ("twilio", OWN_CALLER_ONLY, "identity.own_caller_only=true"),
        ] {
            let mut whole = Trunk { trunk_id: "t".into(), ..Trunk::default() };
            proto::profile::like(&mut whole, name).unwrap();
            let mut trunk = whole.clone();
            assert_eq!(fit_to_level(&mut trunk, needed), []);
            assert_eq!(trunk, whole);

            let [warning] = &fit_to_level(&mut trunk, needed - 1)[..] else { panic!("{name}") };
            assert_ne!(trunk, whole);
            assert!(warning.fix.ends_with(&format!("trunks set t {setting}")), "{warning:?}");
            proto::profile::set(&mut trunk, setting).unwrap();
            assert_eq!(trunk, whole);
        }
    }
}
