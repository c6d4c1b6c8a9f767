//! A tenant with a queue and conferences, whose callers, agents and guests send tones from the lab's carriers.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result};
use pop_media::codec::Codec;
use serde_json::json;

use crate::drill::agents::{self, CALLED, numbered};
use crate::drill::carriers::Carriers;
use crate::endpoint::centre::Client;
use crate::endpoint::tones::TonePhone;
use crate::endpoint::{self, Agent, Config, Dial, Side};
use crate::lab::browsers::Tenant;
use crate::lab::web::{Request, WebServer};
use crate::lab::{Mesh, SIP_PORT, admin};
use crate::wait::eventually;

pub const HOTLINE: &str = "+493290000000";
/// Like [`HOTLINE`], with a recording. The app needs a domain.
pub const RECORDED_LINE: &str = "+493290000001";
/// The number that agents call out with.
pub const OWN_NUMBER: &str = "+493023125098";
const CONFERENCES: &str = "+493291";
const TIMEOUT: Duration = Duration::from_secs(30);
/// More than a jitter buffer holds of what was said before.
const HEARD_FRAMES: usize = 15;

#[derive(Debug, Clone)]
pub struct Party {
    pub number: String,
    pub pop: String,
    pub tone: TonePhone,
}

#[derive(Debug)]
pub struct Employee {
    pub name: String,
    pub phone: Party,
    pub page: Client,
}

pub struct Stage {
    pub endpoints: BTreeMap<String, Agent>,
    pub mesh: Mesh,
    pub tenant: Tenant,
    pub web: WebServer,
    parties: u32,
}

pub fn conference_number(conference: u32) -> String {
    format!("{CONFERENCES}{conference:06}")
}

fn write_document(request: &Request) -> Vec<u8> {
    let to = request.field("To");
    let verbs = match to.as_str() {
        HOTLINE => "<Enqueue>support</Enqueue>".to_owned(),
        RECORDED_LINE => "<Start><Recording/></Start><Enqueue>support</Enqueue>".to_owned(),
        _ => format!(
            "<Dial><Conference beep='false' statusCallback='/conference' \
             statusCallbackEvent='start end join leave'>{to}</Conference></Dial>"
        ),
    };
    format!("<Response>{verbs}</Response>").into()
}

/// Waits until `listener` has heard this tone for a while, from now on. `refresh` fetches what it hears.
pub async fn hear(
    listener: &TonePhone,
    hz: u16,
    refresh: impl AsyncFn() -> Result<()>,
) -> Result<()> {
    let start = endpoint::now();
    eventually(&format!("the party with {} Hz hears {hz} Hz", listener.hz), TIMEOUT, async || {
        refresh().await?;
        let frames = listener.hearing().times(hz, &(start..endpoint::now())).len();
        Ok((frames >= HEARD_FRAMES).then_some(()))
    })
    .await
}

impl Party {
    pub async fn hear(&self, hz: u16) -> Result<()> {
        hear(&self.tone, hz, async || Ok(())).await
    }
}

impl Stage {
    /// The mesh needs `browsers` and application nodes. `app_flags` go to `meshctl apps put`.
    pub async fn open(mesh: Mesh, app_flags: &str) -> Result<Self> {
        let host = mesh.sites().first().context("no POP")?.carrier;
        let web = WebServer::start(host, Box::new(write_document)).await?;
        agents::provision(&mesh, &Carriers::default()).await?;
        let tenant = Tenant::create(&mesh, "acme", &[]).await?;
        for line in [
            format!("tenants set acme --destinations {CALLED}"),
            format!("apps put line --tenant acme --url {}/start {app_flags}", web.url),
            "routes put line --prefix 49329 --to app/line".to_owned(),
            format!("numbers import {OWN_NUMBER} --pool berlin"),
            format!("numbers allocate {OWN_NUMBER} --tenant acme --to app/line"),
        ] {
            mesh.meshctl_line(&line).await?;
        }
        let regions = Vec::from_iter(mesh.apps().iter().map(|node| &node.region));
        let centre = format!("app = 'line'\nregions = {regions:?}\nqueues.support.wrap_s = 0");
        tenant.put_centre(&mesh, &centre).await?;
        let mut endpoints = BTreeMap::new();
        for site in mesh.sites() {
            let config = Config::beside(site, SIP_PORT);
            endpoints.insert(site.id.clone(), Agent::start(config)?);
        }
        Ok(Self { endpoints, mesh, tenant, web, parties: 0 })
    }

    fn endpoint(&self, pop: &str) -> Result<&Agent> {
        self.endpoints.get(pop).with_context(|| format!("no POP {pop}"))
    }

    /// Adds a phone that answers at once.
    pub fn add_party(&mut self, pop: &str, tone: TonePhone) -> Result<Party> {
        let position = self.mesh.sites().iter().position(|site| site.id == pop);
        self.parties += 1;
        let number = numbered(CALLED, position.unwrap_or_default(), self.parties);
        self.endpoint(pop)?.add_tone(&number, tone.clone());
        Ok(Party { number, pop: pop.to_owned(), tone })
    }

    pub fn employ(&mut self, pop: &str, hz: u16, role: &str) -> Result<Employee> {
        let phone = self.add_party(pop, TonePhone::new(hz))?;
        let name = format!("{role}{}", self.parties);
        let claims = json!({ "role": role, "phone": phone.number, "dial": [CALLED] });
        let region = &self.mesh.site(pop)?.region;
        let mut nodes = self.mesh.apps().to_vec();
        nodes.sort_by_key(|node| node.region != *region);
        let page = Client::connect(&nodes, self.tenant.token(&name, &claims)?);
        Ok(Employee { name, phone, page })
    }

    pub fn dial(&self, party: &Party, to: &str) -> Result<()> {
        self.endpoint(&party.pop)?.dial(Dial::new(
            self.mesh.site(&party.pop)?.sip,
            &party.number,
            to,
            Codec::Pcmu,
        ));
        Ok(())
    }

    /// Returns the numbers of the party's calls at its endpoint.
    pub fn calls_of(&self, party: &Party) -> Result<Vec<u64>> {
        let live = self.endpoint(&party.pop)?.live().into_iter();
        let own = live.filter(|call| {
            party.number == *if call.side == Side::Caller { &call.from } else { &call.to }
        });
        Ok(own.map(|call| call.number).collect())
    }

    pub async fn hang_up(&self, party: &Party) -> Result<()> {
        eventually(&format!("{} has no call", party.number), TIMEOUT, async || {
            let (calls, endpoint) = (self.calls_of(party)?, self.endpoint(&party.pop)?);
            calls.iter().for_each(|call| endpoint.hang_up(*call));
            Ok(calls.is_empty().then_some(()))
        })
        .await
    }

    /// Adds up the samples of a metric at the nodes that answer.
    pub async fn sum(&self, metric: &str) -> f64 {
        let mut sum = 0.0;
        for node in self.mesh.apps() {
            let text =
                tokio::time::timeout(Duration::from_secs(1), admin::get(node.admin, "/metrics"));
            sum += text.await.ok().and_then(Result::ok).map_or(0.0, |it| admin::sum(&it, metric));
        }
        sum
    }
}
