//! `[load] phones = "POP"`: an office that registers takes the place of the carrier beside that POP.
//!
//! Each call that stays has a desk phone with an account of its own, on UDP or TLS. Calls that come and go
//! are those of a PBX on UDP. All may register at every POP.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Result;
use pop_sip::sip::digest::Credentials;
use proto::control::{PhoneKind, Route, RouteCandidate};
use proto::profile;

use super::agents::{CALLED, CALLING, SHORT_CALLS_FROM, numbered, site_digits};
use super::file::Load;
use crate::endpoint::register::Account;
use crate::lab::{Mesh, Site};

const PBX: &str = "pbx";
const PASSWORD: &str = "only-for-the-drill";
const REGISTER_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns where the phone of a call reaches a POP.
pub(super) fn server(site: &Site, call: u32) -> SocketAddr {
    if call < SHORT_CALLS_FROM && call % 2 == 1 { site.phones_tls() } else { site.phones() }
}

/// Returns the accounts of the office; none if the drill has no phones.
pub(super) fn accounts(mesh: &Mesh, load: &Load) -> Vec<Account> {
    let is_home = |pop: &String| load.phones.as_ref() == Some(pop);
    let Some(home) = mesh.sites().iter().position(|site| is_home(&site.id)) else {
        return Vec::new();
    };
    let mut sites = mesh.sites().to_vec();
    sites.rotate_left(home);
    let account = |username, call, [called, calling]: [String; 2]| Account {
        login: Credentials { username, password: PASSWORD.to_owned() },
        called,
        calling,
        servers: sites.iter().map(|site| server(site, call)).collect(),
    };
    let calls = (0..load.calls).zip(load.flows.iter().cycle());
    let desks =
        calls.filter(|(_, flow)| is_home(&flow.from) || is_home(&flow.to)).map(|(call, _)| {
            account(
                format!("desk-{call}"),
                call,
                [CALLED, CALLING].map(|base| numbered(base, home, call)),
            )
        });
    let pbx = account(
        PBX.to_owned(),
        SHORT_CALLS_FROM,
        [CALLED, CALLING].map(|base| format!("{base}{}", site_digits(home))),
    );
    desks.chain([pbx]).collect()
}

/// Replaces the trunks and the route of the carrier with accounts, so that no POP knows its address.
pub(super) async fn provision(mesh: &Mesh, load: &Load) -> Result<()> {
    let Some(home) = &load.phones else { return Ok(()) };
    mesh.meshctl(&["routes", "delete", &format!("to-{home}")]).await?;
    mesh.meshctl(&["trunks", "delete", &format!("carrier-{home}")]).await?;
    let region = &mesh.site(home)?.region;
    if mesh.sites().iter().any(|site| site.region != *region) {
        mesh.meshctl(&["trunks", "delete", &format!("carrier-{home}-over")]).await?;
    }
    let mut revision = 0;
    for Account { login, called, calling, .. } in accounts(mesh, load) {
        let name = login.username;
        let kind = if name == PBX { PhoneKind::Pbx } else { PhoneKind::Desk };
        let pops = mesh.sites().iter().map(|site| site.id.clone()).collect();
        let mut trunk = profile::phone::account(&name, kind, PASSWORD, pops);
        profile::set(&mut trunk, &format!("identity.allowed_callers={calling}"))?;
        if kind == PhoneKind::Desk {
            profile::set(&mut trunk, &format!("identity.default_caller={calling}"))?;
        }
        mesh.client().put_trunk(trunk).await?;
        let prefix = called.replace('+', "");
        let candidates = vec![RouteCandidate::new(&name, 1, 1)];
        revision = mesh
            .client()
            .put_route(Route { route_id: name, prefix, candidates, policy: None })
            .await?;
    }
    mesh.in_view(revision, REGISTER_TIMEOUT).await
}

pub(super) async fn wait_until_registered(mesh: &Mesh, load: &Load) -> Result<()> {
    let Some(home) = &load.phones else { return Ok(()) };
    mesh.site(home)?.wait_for_phones(accounts(mesh, load).len(), REGISTER_TIMEOUT).await
}
