//! Caps and closed destinations for calls from and to phones.

use proto::control::{Cap, TenantGrants};

use super::*;

const SATELLITE: &str = "desk calls +881612345678 pcmu; desk authenticates secret";
const BERLIN: &str = "desk calls +4930901820 pcmu; desk authenticates secret";

fn with_desk() -> Office {
    let mut office = Office::new();
    office.route("881", &["bob"]);
    office.set_up("desk", "desk", "sin1");
    office
}

fn with_tenant() -> Office {
    let mut office = with_desk();
    let tenant = "acme".into();
    let trunk_ids = vec!["desk".into()];
    office.0.publish(Kind::Grants(TenantGrants { tenant, trunk_ids, ..<_>::default() }));
    office
}

#[test]
fn an_account_without_rules_has_those_of_a_new_tenant() {
    let mut office = with_desk();
    office.play(SATELLITE);
    office.assert_status("desk", 403);
    office.play(&format!("{BERLIN}; bob answers pcmu; desk acks; wait 11s"));
    let now = office.0.now;
    let report = office.pop("fra1").poll_cap_report(now).unwrap();
    assert_eq!([&report.changes[0].subject, &report.talked[0].subject], ["trunk/desk"; 2]);
    office.finish("desk", "bob");
}

#[test]
fn the_rules_of_its_tenant_replace_those() {
    let mut office = with_tenant();
    office.0.close("tenant/acme", "DE");
    office.play(BERLIN);
    office.assert_status("desk", 403);
    office.play(SATELLITE);
    office.got("bob", &Method::Invite);
}

#[test]
fn a_phone_beyond_its_tenants_cap_still_reaches_a_colleague() {
    let mut office = with_tenant();
    office.account("colleague", &[]);
    office.route("4930555022", &["colleague"]);
    office.set_up("colleague", "colleague", "sin1");
    office.0.cap(Cap { tenant: "acme".into(), calls: Some(0), ..Cap::default() }, [0; 3]);
    office.play(&format!("{BERLIN}; wait 1s"));
    office.assert_status("desk", 503);
    office.0.close("tenant/acme", "+");
    office.play("desk calls +4930555022 pcmu; desk authenticates secret");
    office.got("colleague", &Method::Invite);
}

#[test]
fn a_ring_group_is_one_call_of_the_called_account_and_rings_no_carrier() {
    let mut office = with_desk();
    office.account("desk", &["phone.also_ring=colleague,bob"]);
    office.account("colleague", &[]);
    office.set_up("colleague", "colleague", "sin1");
    office.0.cap(Cap { trunk_id: "desk".into(), calls: Some(3), ..Cap::default() }, [1, 0, 0]);
    office.play("alice calls +4930555021 pcmu; desk rings; colleague answers pcmu; alice acks");
    assert!(office.phone("bob").requests.is_empty());
    assert_eq!(office.0.count_capped_calls(), 1);
    office.finish("alice", "colleague");
}

#[test]
fn only_a_ring_group_of_the_operator_rings_the_phones_of_another_tenant() {
    for (of_acme, of_rival, rings) in [
        (vec!["desk", "colleague"], vec![], true),
        (vec![], vec!["colleague"], true),
        (vec!["desk"], vec!["colleague"], false),
        (vec!["desk"], vec![], false),
    ] {
        let mut office = with_desk();
        for (tenant, trunks) in [("acme", of_acme), ("rival", of_rival)] {
            let tenant = tenant.to_owned();
            let trunk_ids = trunks.into_iter().map(str::to_owned).collect();
            office.0.publish(Kind::Grants(TenantGrants { tenant, trunk_ids, ..<_>::default() }));
        }
        office.account("desk", &["phone.also_ring=colleague"]);
        office.account("colleague", &[]);
        office.set_up("colleague", "colleague", "sin1");
        office.play("alice calls +4930555021 pcmu; desk rings");
        assert_eq!(!office.phone("colleague").requests.is_empty(), rings, "{}", office.0.trace);
    }
}
