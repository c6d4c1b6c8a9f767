//! The rule about SIP certificates that differ between a trunk's POPs and their standbys.

use mesh_host::diagnosis::Finding;

use crate::doctor::gather::Facts;

/// Reports a risk and no fault, so `health` leaves it out.
pub(crate) fn certificate_names(facts: &Facts) -> Vec<Finding> {
    let names = facts.pops.iter().filter_map(|pop| {
        let names = &pop.facts.as_ref()?.sip_certificate_names;
        (!names.is_empty()).then_some((&pop.name, names))
    });
    let names = Vec::from_iter(names);
    let finding = |(trunk, accepted): (&String, &Vec<String>)| {
        let own = facts.trunks.get(trunk)?;
        let is_standby = |pop: &String| {
            accepted.is_empty() || own.iter().chain(accepted).any(|id| id == pop || id == "*")
        };
        let mut evidence = Vec::new();
        for (pop, dialed) in names.iter().filter(|(pop, _)| own.contains(pop)) {
            let lacking = names.iter().filter(|(standby, names)| {
                is_standby(standby) && !dialed.iter().any(|name| covers(names, name))
            });
            let lacking = Vec::from_iter(lacking.map(|(standby, _)| standby.as_str())).join(", ");
            if !lacking.is_empty() {
                evidence
                    .push(format!("{pop} has {}, and {lacking} none of that", dialed.join(", ")));
            }
        }
        let finding = Finding::new(
            "certificate_names_differ",
            "After a failover, a carrier that checks the name it dialed cannot hang up its calls.",
            "Add the names that the carrier dials to every POP's [[sip.certificate]].",
        );
        (!evidence.is_empty()).then(|| Finding { evidence, ..finding }.of_trunk(trunk))
    };
    facts.tls_trunks.iter().filter_map(finding).collect()
}

pub(super) fn covers(names: &[String], wanted: &str) -> bool {
    let wildcard = wanted.split_once('.').map(|(_, domain)| format!("*.{domain}"));
    names.iter().any(|name| name == wanted || Some(name) == wildcard.as_ref())
}

#[cfg(test)]
mod tests {
    use mesh_host::diagnosis::facts::PopFacts;

    use super::*;
    use crate::doctor::gather::PopStatus;

    /// The trunk is at fra1, whose certificate names `fra1.example.com` and `sip.example.com`.
    fn evidence(names_of_iad1: &str, accepts: &str) -> Vec<String> {
        let words = |text: &str| Vec::from_iter(text.split_whitespace().map(str::to_owned));
        let pop = |name: &str, names| PopStatus {
            name: name.into(),
            facts: Some(PopFacts { sip_certificate_names: words(names), ..PopFacts::default() }),
            ..PopStatus::default()
        };
        let pops =
            vec![pop("fra1", "fra1.example.com sip.example.com"), pop("iad1", names_of_iad1)];
        let mut facts = Facts { pops, ..Facts::default() };
        facts.trunks.insert("t".into(), words("fra1"));
        facts.tls_trunks.insert("t".into(), words(accepts));
        certificate_names(&facts).into_iter().flat_map(|finding| finding.evidence).collect()
    }

    #[test]
    fn a_standby_needs_a_name_of_the_pop_that_the_carrier_dials() {
        for accepts in ["", "*", "iad1"] {
            assert_eq!(
                evidence("iad1.example.com", accepts),
                ["fra1 has fra1.example.com, sip.example.com, and iad1 none of that"]
            );
        }
        assert!(evidence("iad1.example.com", "sin1").is_empty());
        for names in ["iad1.example.com sip.example.com", "*.example.com", ""] {
            assert!(evidence(names, "*").is_empty(), "{names}");
        }
    }
}
