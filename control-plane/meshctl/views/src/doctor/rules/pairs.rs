//! Rules about active/standby pairs.

use mesh_host::diagnosis::Finding;
use mesh_host::diagnosis::facts::{PairFacts, PopFacts};
use proto::control::{Transport, Trunk};

use super::redundancy::about;
use super::tls::covers;
use crate::doctor::gather::{Facts, PopStatus};

/// A POP of a pair that has answered.
#[derive(Clone, Copy)]
struct Member<'a> {
    pop: &'a PopStatus,
    report: &'a PopFacts,
    pair: &'a PairFacts,
}

impl<'a> Member<'a> {
    fn of(pop: &'a PopStatus) -> Option<Self> {
        let report = pop.facts.as_ref()?;
        Some(Self { pop, report, pair: report.pair.as_ref()? })
    }

    /// Returns the settings that both must have in common.
    fn settings(self) -> [(&'static str, String); 5] {
        [
            ("SIP addresses", self.pop.record.sip_addresses.join(" ")),
            ("SIP name", self.pair.name.clone().unwrap_or_default()),
            ("phone addresses", self.pop.record.phone_addresses.join(" ")),
            ("media addresses", self.pair.media_addresses.join(" ")),
            ("media ports", self.report.media_ports.clone()),
        ]
    }

    fn announcer_error(self) -> Option<&'a String> {
        self.pair.announcer.as_ref()?.error.as_ref()
    }
}

pub(super) fn judge(facts: &Facts) -> Vec<Finding> {
    let mut found = Vec::new();
    for pop in facts.pops.iter().filter(|pop| !pop.record.partner.is_empty() && !pop.is_lost) {
        let partner = facts.partner_of(pop);
        let mut own = Vec::from_iter(match partner {
            None => Some(missing_partner(pop, facts)),
            Some(partner) if partner.is_lost => lost_partner(partner, facts),
            Some(partner) => trunks_without(pop, partner, facts),
        });
        if let Some(member) = Member::of(pop) {
            let partner = partner.and_then(Member::of);
            own.extend(closed_sockets(member));
            own.extend(announcer(member, partner));
            own.extend(certificate(member, partner, facts));
            own.extend(
                partner.filter(|it| pop.name < it.pop.name).and_then(|it| differences(member, it)),
            );
        }
        found.extend(own.into_iter().map(|one| one.at(&pop.name)));
    }
    found
}

fn missing_partner(pop: &PopStatus, facts: &Facts) -> Finding {
    let partner = &pop.record.partner;
    let evidence = match facts.pops.iter().find(|other| other.name == *partner) {
        None => format!("the mesh has no POP {partner}"),
        Some(other) if other.record.partner.is_empty() => format!("{partner} has no [pop] partner"),
        Some(other) => format!("the partner of {partner} is {}", other.record.partner),
    };
    let sentence =
        "The POP names a partner that is not paired with it, so its address would not fail over.";
    let fix = format!(
        "Start {partner} with [pop] partner = \"{}\", or remove [pop] partner here and restart this POP.",
        pop.name
    );
    Finding::new("partner_missing", sentence, &fix).because(evidence)
}

/// An upgrade drains the partner, and then restarts it.
fn lost_partner(partner: &PopStatus, facts: &Facts) -> Option<Finding> {
    let sentence = "The POP's partner is lost, so its address would not fail over.";
    let fix = format!("On the host of {}: systemctl status 'pop-node*'", partner.name);
    let finding = Finding::new("partner_lost", sentence, &fix);
    let is_planned = facts.ignores_restarts && partner.is_closed();
    (!is_planned).then(|| finding.because(format!("{} is {}", partner.name, partner.state())))
}

fn trunks_without(pop: &PopStatus, partner: &PopStatus, facts: &Facts) -> Option<Finding> {
    let lacks = |pops: &[String]| pops.contains(&partner.name) && !pops.contains(&pop.name);
    let trunks = facts.trunks.iter().filter(|(_, pops)| lacks(pops)).map(|(id, _)| id.clone());
    let sentence = format!(
        "These trunks name only {}, so no call goes out through the pair while this POP is the active one.",
        partner.name
    );
    let fix = format!("meshctl trunks set TRUNK pops+={}", pop.name);
    about(Finding::new("trunk_lacks_partner", &sentence, &fix), trunks.collect())
}

fn closed_sockets(member: Member<'_>) -> Option<Finding> {
    let error = member.pair.open_error.clone().filter(|_| !member.pop.record.standby)?;
    let sentence = "The active POP of the pair cannot open its sockets, so neither takes calls.";
    let fix = "On its host, stop the process that has the port: ss -tulnp. The POP then opens it within a second.";
    Some(Finding::new("pair_port_taken", sentence, fix).because(error))
}

fn differences(first: Member<'_>, second: Member<'_>) -> Option<Finding> {
    let settings = first.settings().into_iter().zip(second.settings());
    let evidence = settings.filter(|(one, other)| one != other).map(|((what, one), (_, other))| {
        format!("{what}: {} has {one:?}, and {} has {other:?}", first.pop.name, second.pop.name)
    });
    let evidence = Vec::from_iter(evidence);
    let sentence =
        "The POPs of the pair differ in their addresses, so calls would not be kept there.";
    let fix = "Give both the same [sip], [phones] and [media], and restart the one that you have changed.";
    (!evidence.is_empty())
        .then(|| Finding { evidence, ..Finding::new("pair_differs", sentence, fix) })
}

fn announcer(member: Member<'_>, partner: Option<Member<'_>>) -> Vec<Finding> {
    let mut found = Vec::new();
    let log = "On its host: journalctl -u pop-floating-address -u pop-announce";
    let elsewhere = partner.filter(|partner| partner.pair.network != member.pair.network);
    let error = member.announcer_error().cloned();
    if let Some(active) = elsewhere.filter(|active| is_on_both_hosts(member, *active)) {
        let sentence = "This standby's host has the floating address too, so calls may not reach the active POP.";
        let fix =
            format!("Remove the address from this host, and from its network settings. {log}");
        let finding = Finding::new("address_on_both_hosts", sentence, &fix)
            .because(format!("the active POP is {}", active.pop.name));
        found.push(error.into_iter().fold(finding, Finding::because));
    } else if let Some(error) = error {
        let sentence = "The announcer cannot move the pair's floating address.";
        let fix = format!("Correct its command, that command's credentials, or the router. {log}");
        found.push(Finding::new("announcer_failing", sentence, &fix).because(error));
    }
    if let Some(partner) = elsewhere.filter(|_| member.pair.announcer.is_none()) {
        let sentence =
            "No announcer runs beside this POP, so the pair's floating address would not move.";
        let fix =
            "On its host: systemctl enable --now pop-floating-address, or pop-announce for BGP";
        let evidence = format!("its partner {} is on another host", partner.pop.name);
        found.push(Finding::new("announcer_down", sentence, fix).because(evidence));
    }
    found
}

/// An announcer knows better than the list of interfaces, since some clouds want the address on each host.
fn is_on_both_hosts(standby: Member<'_>, active: Member<'_>) -> bool {
    let has_address = match &standby.pair.announcer {
        Some(own) => {
            let is_at_active = active.pair.announcer.as_ref().is_none_or(|it| it.has_address);
            own.has_address && own.error.is_some() && is_at_active
        }
        None => standby.pair.assigned.iter().any(|address| active.pair.assigned.contains(address)),
    };
    has_address && standby.pop.record.standby
}

fn certificate(member: Member<'_>, partner: Option<Member<'_>>, facts: &Facts) -> Option<Finding> {
    let uses_tls = |trunk: &&Trunk| {
        trunk.transport() == Transport::Tls && trunk.pop_ids.contains(&member.pop.name)
    };
    let trunk = &facts.carriers.iter().find(uses_tls)?.trunk_id;
    let names = &member.report.sip_certificate_names;
    // Without a name of the pair, carriers may dial any name of the active POP.
    let wanted = match &member.pair.name {
        Some(name) => std::slice::from_ref(name),
        None => {
            partner.filter(|_| member.pop.record.standby)?.report.sip_certificate_names.as_slice()
        }
    };
    let is_covered =
        |name: &String| covers(names, name) || names.iter().any(|own| covers(wanted, own));
    let sentence = "The POP's SIP certificate lacks the pair's name, so carriers that check it would refuse TLS.";
    let fix =
        "Give both POPs a [[sip.certificate]] for the name that leads to the floating address.";
    (!wanted.is_empty() && !wanted.iter().any(is_covered)).then(|| {
        Finding::new("pair_certificate_name", sentence, fix)
            .because(format!("it has {}, and not {}", names.join(", "), wanted.join(" or ")))
            .because(format!("trunk {trunk} uses TLS"))
    })
}

#[cfg(test)]
mod tests {
    use mesh_host::diagnosis::facts::AnnouncerFacts;

    use super::*;
    use crate::doctor::rules;
    use crate::outcomes::tests::pair;

    fn report(facts: &mut Facts, index: usize) -> &mut PopFacts {
        facts.pops[index].facts.as_mut().unwrap()
    }

    fn of(facts: &mut Facts, index: usize) -> &mut PairFacts {
        report(facts, index).pair.as_mut().unwrap()
    }

    fn fail(facts: &mut Facts, index: usize, has_address: bool) {
        let error = Some("it failed".to_owned());
        of(facts, index).announcer = Some(AnnouncerFacts { has_address, error });
    }

    /// fra1 is active, and fra2 is its standby on another host.
    fn found(change: impl FnOnce(&mut Facts)) -> String {
        let mut facts = pair();
        change(&mut facts);
        let (findings, ..) = rules::reduce(rules::judge(&facts), &facts);
        let name = |it: &Finding| format!("{} {} {}", it.code, it.node, it.effects.join(" "));
        Vec::from_iter(findings.iter().map(|it| name(it).trim().to_owned())).join(", ")
    }

    #[test]
    fn a_partner_must_run_and_have_the_same_addresses_and_trunks() {
        assert_eq!(found(|_| {}), "");
        assert_eq!(found(|facts| facts.pops.truncate(1)), "partner_missing fra1");
        assert_eq!(found(|facts| facts.pops[1].record.partner.clear()), "partner_missing fra1");
        assert_eq!(found(|facts| facts.pops[1].is_lost = true), "pop_lost fra2 partner_lost");
        let stop = |facts: &mut Facts, ignores_restarts| {
            (facts.pops[1].is_lost, facts.pops[1].is_cordoned) = (true, true);
            facts.ignores_restarts = ignores_restarts;
        };
        assert_eq!(found(|facts| stop(facts, false)), "partner_lost fra1");
        assert_eq!(found(|facts| stop(facts, true)), "");
        let differs = "pair_differs fra1";
        assert_eq!(found(|facts| facts.pops[1].record.sip_addresses.clear()), differs);
        assert_eq!(found(|facts| of(facts, 1).media_addresses.push("::1".into())), differs);
        assert_eq!(found(|facts| report(facts, 1).media_ports = "2-3".into()), differs);
        let one = |facts: &mut Facts| _ = facts.trunks.insert("t".into(), vec!["fra1".into()]);
        assert_eq!(found(one), "trunk_lacks_partner fra2");
        assert_eq!(
            found(|facts| of(facts, 0).open_error = Some("x".into())),
            "pair_port_taken fra1"
        );
    }

    #[test]
    fn the_address_must_be_able_to_move_and_be_on_one_host() {
        assert_eq!(found(|facts| of(facts, 1).announcer = None), "announcer_down fra2");
        let on_one_host =
            |facts: &mut Facts| (0..2).for_each(|at| *of(facts, at) = PairFacts::default());
        assert_eq!(found(on_one_host), "");
        assert_eq!(found(|facts| fail(facts, 0, false)), "announcer_failing fra1");
        assert_eq!(found(|facts| fail(facts, 1, false)), "announcer_failing fra2");
        assert_eq!(found(|facts| fail(facts, 1, true)), "address_on_both_hosts fra2");
        let assign = |facts: &mut Facts| {
            (0..2).for_each(|at| of(facts, at).assigned.push([192, 0, 2, 10].into()));
        };
        assert_eq!(found(assign), "");
        let left_behind = found(|facts| {
            assign(facts);
            of(facts, 1).announcer = None;
        });
        assert_eq!(left_behind, "address_on_both_hosts fra2, announcer_down fra2");
    }

    #[test]
    fn certificates_need_the_name_of_the_pair_if_a_trunk_uses_tls() {
        let with = |transport: Transport, name: Option<&str>, names: [&str; 2]| {
            found(|facts| {
                facts.carriers[0].set_transport(transport);
                for (at, own) in names.into_iter().enumerate() {
                    report(facts, at).sip_certificate_names = vec![own.into()];
                    of(facts, at).name = name.map(str::to_owned);
                }
            })
        };
        let lacks = "pair_certificate_name fra2";
        assert_eq!(with(Transport::Udp, None, ["a.example", "b.example"]), "");
        assert_eq!(with(Transport::Tls, None, ["a.example", "b.example"]), lacks);
        assert_eq!(with(Transport::Tls, None, ["*.example", "b.example"]), "");
        assert_eq!(with(Transport::Tls, Some("sip.example"), ["*.example", "b.example"]), lacks);
        assert_eq!(with(Transport::Tls, Some("sip.example"), ["sip.example"; 2]), "");
    }
}
