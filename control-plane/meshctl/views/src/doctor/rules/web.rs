//! Rules about the HTTPS port that browsers use.

use std::net::IpAddr;

use mesh_host::diagnosis::Finding;
use meshctl_proxy::admin::{CertificateState, CertificateStatus};
use meshctl_proxy::certificates::Defect;

use crate::doctor::web::{Probe, WebFacts};

pub(super) fn judge(facts: &WebFacts) -> Vec<Finding> {
    let local = facts.proxy_error.iter().map(|error| proxy_down(error));
    let local = local.chain(facts.certificates.iter().filter_map(own_certificate));
    let local = local.chain(facts.private_address.map(private_address));
    let local = local.chain(facts.foreign_ipv6.map(foreign_ipv6));
    let local = local.map(|one| one.at(facts.local_pop.as_deref().unwrap_or_default()));
    local.chain(facts.probes.iter().filter_map(probed)).collect()
}

fn proxy_down(error: &str) -> Finding {
    Finding::new(
        "proxy_down",
        "The HTTPS proxy of this host is down, so browsers cannot reach the host.",
        "Run `systemctl restart voxmesh-proxy`. If it stops again, see `journalctl -u voxmesh-proxy`. \
         With `meshctl up --dir`, see the output of that command.",
    )
    .because(error.to_owned())
}

fn private_address(address: IpAddr) -> Finding {
    Finding::new(
        "host_address_private",
        "This host advertises a private address, so calls from the internet have no audio.",
        "Run `meshctl up --public IP` with its public address, or with the private one if all carriers \
         and agents reach that.",
    )
    .because(format!("it advertises {address}, and has its certificate from a public CA"))
}

fn foreign_ipv6(address: IpAddr) -> Finding {
    Finding::new(
        "web_ipv6_elsewhere",
        "This host's name has an IPv6 address that the host lacks, and browsers and CAs try it first.",
        "Correct or remove the AAAA record, or give the host that address.",
    )
    .because(format!("AAAA {address}"))
}

fn own_certificate(status: &CertificateStatus) -> Option<Finding> {
    let CertificateStatus { name, state, not_after, error } = status;
    let error = error.clone().filter(|_| *state != CertificateState::Pending)?;
    let sentence = match not_after {
        None => format!("{name} has no certificate, so browsers cannot connect."),
        Some(time) => {
            format!("The certificate in use for {name} needs attention. It ends at {time}.")
        }
    };
    let fix = "Correct the cause above. To try again at once, run `systemctl reload voxmesh-proxy`, \
               or restart `meshctl up --dir`.";
    Some(Finding::new("proxy_certificate", &sentence, fix).because(error))
}

fn probed(probe: &Probe) -> Option<Finding> {
    let Probe { pop, url, name, outcome } = probe;
    let finding = match outcome {
        Ok(None) => return None,
        Ok(Some(defect)) => {
            let action = match defect {
                Defect::WrongName => "Correct [pop] web_url or its DNS record, or install",
                Defect::Expired { .. } | Defect::Overdue { .. } => "Renew or install",
            };
            let fix = format!(
                "{action} a certificate for {name}. `meshctl doctor` on that host shows why an order fails."
            );
            Finding::new("web_certificate", &defect.describe(name), &fix).because(url.clone())
        }
        Err(error) => Finding::new(
            "web_unreachable",
            &format!("{url}, where browsers reach this POP, does not answer from this machine."),
            "Run `meshctl doctor` on that host, and check its DNS record and firewall.",
        )
        .because(error.clone()),
    };
    Some(finding.at(pop))
}
