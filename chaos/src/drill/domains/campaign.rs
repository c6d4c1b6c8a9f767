//! A domain's agentless campaign, whose leads are at the carrier of the last POP.

use anyhow::{Context, Result};
use proto::control::{Route, RouteCandidate, Transport, Trunk};
use serde_json::{Value, json};

use super::callers::Callers;
use crate::lab::Mesh;
use crate::lab::desk::Api;

const PATH: &str = "/v1/campaigns/drill";
const SETTINGS: &str =
    "mode = 'agentless'\nhours = '0-24'\ncalls_per_second = 1\nmessage = 'Hello.'";

pub(super) struct Campaign {
    /// A lead's number is this and three digits.
    prefix: String,
}

impl Campaign {
    /// `position` is that of the tenant's domain.
    pub(super) async fn route(mesh: &Mesh, tenant: &str, position: usize) -> Result<Self> {
        let prefix = format!("+1202555{}", position + 1);
        let id = format!("leads-{tenant}");
        let trunk = Trunk {
            trunk_id: id.clone(),
            pop_ids: mesh.sites().iter().map(|site| site.id.clone()).collect(),
            host: mesh.sites().last().context("no POP")?.carrier.to_string(),
            port: Callers::port(position)?.into(),
            transport: Transport::Udp.into(),
            ..Trunk::default()
        };
        mesh.client().put_trunk(trunk).await?;
        let candidates = vec![RouteCandidate::new(&id, 1, 1)];
        let route =
            Route { route_id: id, prefix: prefix.replace('+', ""), candidates, policy: None };
        mesh.client().put_route(route).await?;
        mesh.meshctl_line(&format!("tenants set {tenant} --destinations {prefix}")).await?;
        Ok(Self { prefix })
    }

    pub(super) async fn start(&self, api: &Api, leads: u8) -> Result<()> {
        api.send(&format!("PUT {PATH}"), &json!({ "text": SETTINGS })).await?;
        let rows =
            String::from_iter((1..=leads).map(|lead| format!("{}{lead:03},yes\n", self.prefix)));
        api.upload(&format!("POST {PATH}/leads"), &format!("phone,consent\n{rows}")).await?;
        api.send(&format!("POST {PATH}/start"), &Value::Null).await.map(drop)
    }

    /// Returns which lead has this telephone number, from 1.
    pub(super) fn lead_of(&self, number: &str) -> Option<u32> {
        number.strip_prefix(&self.prefix)?.parse().ok()
    }
}
