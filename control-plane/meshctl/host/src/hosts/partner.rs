//! `hosts add --partner`: the settings of both hosts of a pair.

use std::net::IpAddr;

use anyhow::{Result, ensure};
use meshctl_client::table::note;

use super::inventory::Inventory;
use crate::config::{Floating, Port, Role, Settings};
use crate::up::flags;

/// The POPs of a pair listen on the same ones.
pub(crate) const SHARED_PORTS: [Port; 3] = [Port::Sip, Port::SipTls, Port::Media];

#[derive(Clone)]
pub(super) enum Partner {
    /// A second POP on the new host.
    Local,
    /// The POP of the host that adds it.
    Floating(Floating),
}

impl Partner {
    pub(super) fn parse(text: &str) -> Result<Self> {
        if text == "local" { Ok(Self::Local) } else { Floating::parse(text).map(Self::Floating) }
    }

    /// `local` is this host's private address for the floating one.
    pub(super) fn apply(
        &self,
        own: &mut Settings,
        new: &mut Settings,
        local: Option<IpAddr>,
        inventory: &Inventory,
    ) -> Result<()> {
        let Self::Floating(floating) = self else {
            new.partner = true;
            return flags::check(new);
        };
        let Settings { id, region, .. } = &*own;
        ensure!(new.region == *region, "a pair has one region: give --region {region}");
        if let Some(Floating { partner, .. }) = &own.floating {
            ensure!(
                *partner == new.id || inventory.find(partner).is_none(),
                "{id} has the partner {partner}. If that is gone for good, first run `meshctl hosts \
                 remove {partner}`"
            );
        }
        let mut hosts = inventory.hosts.iter();
        ensure!(
            hosts.all(|host| host.address.parse().ok() != floating.ip()),
            "{} is the own address of a host, which must stay there: give the pair a further one",
            floating.address
        );
        let site = new.site.clone().or(own.site.clone()).unwrap_or_else(|| id.clone());
        let local = local.or_else(|| own.floating.as_ref()?.local);
        let shared = Floating { partner: new.id.clone(), local, ..floating.clone() };
        shared.check_host(own.address)?;
        shared.program()?;
        let old = own.clone();
        own.floating = Some(shared);
        new.floating = Some(Floating { partner: own.id.clone(), ..floating.clone() });
        own.site = Some(site.clone());
        new.site = Some(site);
        new.ports = own.ports.clone();
        new.ports.retain(|port, _| SHARED_PORTS.contains(port));
        flags::check(own)?;
        flags::check(new)?;
        let [from, to] = [&old, &*own].map(|it| it.call_addresses().advertised());
        if from != to || old.partner_of(Role::Pop) != own.partner_of(Role::Pop) {
            note(&format!("the POP of {} restarts, which ends its calls", own.id));
        }
        if from != to {
            note(&format!("tell your carriers that {from} is now {to}"));
        }
        Ok(())
    }
}
