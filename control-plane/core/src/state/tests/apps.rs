use proto::control::{Binding, Tenant, resource};
use proto::raft::PutTenant;

use super::*;
use crate::level::{PROGRAMS, level_of};

fn app() -> App {
    App {
        app_id: "support".into(),
        tenant: "acme".into(),
        secrets: vec!["s".into()],
        ..App::default()
    }
}

fn shown(applied: Applied) -> Vec<resource::Kind> {
    let put = |change: Change| match change.kind? {
        change::Kind::Put(resource) => resource.kind,
        change::Kind::Delete(_) => None,
    };
    applied.event.unwrap().changes.into_iter().filter_map(put).collect()
}

#[test]
fn watchers_learn_what_roles_allow_a_token_whenever_that_changes() {
    let mut run = Run::new();
    run.apply(Kind::PutApp(app()));
    let principal = "service/portal".to_owned();
    let binding = |tenant: &str| Binding {
        principal: principal.clone(),
        role_id: "tenant-service".into(),
        tenant: tenant.into(),
        ..<_>::default()
    };
    // What the client says of its tenant and its rights counts for nothing.
    let token = AppToken {
        app_id: "support".into(),
        principal: principal.clone(),
        tenant: "other".into(),
        may_write: true,
        ..<_>::default()
    };
    for (id, kind, rights) in [
        ("a", Kind::CreateAppToken(token), vec![false]),
        ("b", Kind::Bind(binding("other")), vec![]),
        ("c", Kind::Bind(binding("acme")), vec![true]),
        ("d", Kind::Unbind(binding("acme")), vec![false]),
    ] {
        let may_write = |kind| matches!(kind, resource::Kind::AppToken(token) if token.may_write);
        assert_eq!(
            Vec::from_iter(shown(run.request(id, kind)).into_iter().map(may_write)),
            rights,
            "{id}"
        );
    }
    assert_eq!(run.state.resources().count(), 2);
    run.apply(Kind::DeleteApp("support".into()));
    assert_eq!(run.state.resources().count(), 0);
}

#[test]
fn an_application_node_is_never_shown_as_a_pop() {
    let mut run = Run::new();
    let register =
        |runs_apps| Kind::RegisterPop(Pop { pop_id: "n1".into(), runs_apps, ..<_>::default() });
    let cordon = Kind::SteerPop(SteerPop { pop_id: "n1".into(), cordoned: true, draining: false });
    let mut all =
        [shown(run.request("a", register(true))), shown(run.request("b", cordon))].concat();
    all.extend(run.state.resources().filter_map(|resource| resource.kind));
    assert!(all.len() == 3 && all.iter().all(|kind| matches!(kind, resource::Kind::AppNode(_))));
    assert_eq!((run.state.pops().count(), level_of(&register(true))), (0, PROGRAMS));
    assert_eq!(reason(&run.apply(register(false))), Some(Reason::AlreadyExists));
}

#[test]
fn a_grant_outlives_an_older_client_but_not_its_trunk() {
    let mut run = Run::new();
    let put = |grants| {
        let tenant = Some(Tenant { tenant: "acme".into(), grants, ..<_>::default() });
        Kind::PutTenant(PutTenant { tenant, expect: None })
    };
    let give = put(Some(TenantGrants { trunk_ids: vec!["pbx".into()], ..<_>::default() }));
    assert_eq!((level_of(&give), level_of(&put(None))), (PROGRAMS, 2));
    for (kind, is_given) in [
        (give.clone(), false),
        (trunk("pbx"), false),
        (give, true),
        (put(None), true),
        (Kind::DeleteTrunk("pbx".into()), false),
    ] {
        run.apply(kind);
        assert_eq!(run.state.is_given("acme", &RouteCandidate::new("pbx", 0, 1)), is_given);
    }
}
