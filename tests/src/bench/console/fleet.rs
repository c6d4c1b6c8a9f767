//! Scripted POPs, which register, send heartbeats and answer questions as real ones do.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use chaos::lab::Mesh;
use chaos::lab::provision::{Client, RETRY_TIMEOUT};
use chaos::wait::eventually;
use futures_util::future::try_join_all;
use proto::control::pops_client::PopsClient;
use proto::control::{
    HeartbeatRequest, ListPopsRequest, Location, Pop, PopAnswer, RegisterPopRequest, Transport,
    Trunk, WriteOptions,
};
use proto::identity::{Identity, Kind};
use tokio::task::JoinSet;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::transport::Channel;

use super::script::{LEGS, POPS, Script};

const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);
/// Nothing is sent to the addresses of POPs and carriers.
const FIRST_ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 4, 0, 1);

/// Region, airport, latitude, longitude and name. Each city has five POPs.
const CITIES: [&str; 40] = [
    "eu-west lon 51.51 -0.13 London",
    "eu-west par 48.86 2.35 Paris",
    "eu-west ams 52.37 4.90 Amsterdam",
    "eu-west mad 40.42 -3.70 Madrid",
    "eu-central fra 50.11 8.68 Frankfurt",
    "eu-central waw 52.23 21.01 Warsaw",
    "eu-central arn 59.33 18.07 Stockholm",
    "eu-central mil 45.46 9.19 Milan",
    "us-east iad 38.91 -77.04 Washington",
    "us-east mia 25.76 -80.19 Miami",
    "us-east ord 41.88 -87.63 Chicago",
    "us-east yyz 43.65 -79.38 Toronto",
    "us-west sfo 37.77 -122.42 San Francisco",
    "us-west sea 47.61 -122.33 Seattle",
    "us-west dfw 32.78 -96.80 Dallas",
    "us-west mex 19.43 -99.13 Mexico City",
    "south-america gru -23.55 -46.63 São Paulo",
    "south-america scl -33.45 -70.67 Santiago",
    "south-america bog 4.71 -74.07 Bogotá",
    "south-america eze -34.60 -58.38 Buenos Aires",
    "africa jnb -26.20 28.05 Johannesburg",
    "africa los 6.52 3.38 Lagos",
    "africa nbo -1.29 36.82 Nairobi",
    "africa cai 30.04 31.24 Cairo",
    "west-asia dxb 25.20 55.27 Dubai",
    "west-asia ist 41.01 28.98 Istanbul",
    "west-asia bom 19.08 72.88 Mumbai",
    "west-asia del 28.61 77.21 Delhi",
    "southeast-asia sin 1.35 103.82 Singapore",
    "southeast-asia cgk -6.21 106.85 Jakarta",
    "southeast-asia bkk 13.76 100.50 Bangkok",
    "southeast-asia mnl 14.60 120.98 Manila",
    "east-asia nrt 35.68 139.69 Tokyo",
    "east-asia icn 37.57 126.98 Seoul",
    "east-asia hkg 22.32 114.17 Hong Kong",
    "east-asia tpe 25.03 121.57 Taipei",
    "oceania syd -33.87 151.21 Sydney",
    "oceania mel -37.81 144.96 Melbourne",
    "oceania per -31.95 115.86 Perth",
    "oceania akl -36.85 174.76 Auckland",
];

fn city(index: usize) -> [&'static str; 5] {
    let mut fields = CITIES.get(index % CITIES.len()).unwrap_or(&"").splitn(5, ' ');
    std::array::from_fn(|_| fields.next().unwrap_or_default())
}

pub(super) fn pop_id(index: usize) -> String {
    let [_, airport, ..] = city(index);
    format!("{airport}{}", 1 + index / CITIES.len())
}

fn describe(index: usize, address: Ipv4Addr) -> Result<Pop> {
    let [region, _, latitude, longitude, name] = city(index);
    let millionths = |degrees: &str| degrees.replace('.', "").parse().map(|n: i32| n * 10_000);
    Ok(Pop {
        pop_id: pop_id(index),
        region: region.into(),
        overlay_address: format!("{address}:4433"),
        sip_addresses: vec![format!("udp:{address}:5060")],
        version: env!("CARGO_PKG_VERSION").into(),
        location: Some(Location {
            city: name.into(),
            latitude_e6: millionths(latitude)?,
            longitude_e6: millionths(longitude)?,
        }),
        ..Pop::default()
    })
}

/// Starts the POPs, each with a trunk. A task ends only if a control node gives up on its POP.
pub(super) async fn start(mesh: &Mesh, name: &str, script: Script) -> Result<JoinSet<Result<()>>> {
    let script = Arc::new(script);
    let mut pops = Vec::new();
    for (index, address) in (0..POPS).zip(FIRST_ADDRESS.to_bits()..) {
        let address = Ipv4Addr::from_bits(address);
        let pop = describe(index, address)?;
        let trunk = Trunk {
            trunk_id: format!("carrier-{}", pop.pop_id),
            pop_ids: vec![pop.pop_id.clone()],
            sources: vec![address.to_string()],
            transport: Transport::Udp.into(),
            ..Trunk::default()
        };
        let certificate = mesh.certificate(&Identity {
            mesh: name.into(),
            kind: Kind::Pop,
            name: pop.pop_id.clone(),
            region: pop.region.clone(),
            groups: Vec::new(),
        })?;
        let client = Client::new(mesh.api(), &certificate)?;
        let nodes: Vec<_> = (0..mesh.api().len()).filter_map(|node| client.channel(node)).collect();
        // A node takes only a few handshakes at once from one address.
        for node in &nodes {
            PopsClient::new(node.clone()).list(ListPopsRequest::default()).await.ok();
        }
        let epoch = register(nodes.first().context("no control node")?, pop).await?;
        mesh.client().put_trunk(trunk).await?;
        pops.push((index, epoch, nodes));
    }
    let mut tasks = JoinSet::new();
    for (index, epoch, nodes) in pops {
        let script = script.clone();
        tasks.spawn(async move {
            // Real POPs do not beat in step.
            tokio::time::sleep(HEARTBEAT_INTERVAL * u32::try_from(index)? / u32::try_from(POPS)?)
                .await;
            let streams = nodes.into_iter().map(|node| beat(node, index, epoch, &script));
            try_join_all(streams).await.map(drop).with_context(|| pop_id(index))
        });
    }
    Ok(tasks)
}

/// Returns the epoch. A new cluster refuses locations until it has raised its feature level.
async fn register(node: &Channel, pop: Pop) -> Result<u64> {
    let send = async |validate_only| {
        let options = Some(WriteOptions { request_id: pop.pop_id.clone(), validate_only });
        let request = RegisterPopRequest { options, pop: Some(pop.clone()) };
        PopsClient::new(node.clone()).register(request).await
    };
    let is_valid = async || Ok(send(true).await.ok());
    // If it never is, the real request says why.
    eventually("a POP may register", RETRY_TIMEOUT, is_valid).await.ok();
    Ok(send(false).await?.into_inner().pop.context("no POP in the answer")?.epoch)
}

async fn beat(node: Channel, index: usize, epoch: u64, script: &Script) -> Result<()> {
    let calls = u32::try_from(LEGS)?;
    let mut beat = HeartbeatRequest { pop_id: pop_id(index), epoch, calls, ..<_>::default() };
    let (beats, stream) = tokio::sync::mpsc::unbounded_channel();
    beats.send(beat.clone())?;
    let mut client = PopsClient::new(node);
    let mut responses = client.heartbeat(UnboundedReceiverStream::new(stream)).await?.into_inner();
    let mut ticks = tokio::time::interval(HEARTBEAT_INTERVAL);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        let response = tokio::select! {
            response = responses.message() => response?.context("the stream has ended")?,
            _ = ticks.tick() => {
                beats.send(beat.clone())?;
                continue;
            }
        };
        beat.view_revision = response.revision;
        for question in response.questions {
            let document = script.answer(index, &question.about.context("no question")?)?;
            let answer = PopAnswer { number: question.number, document, ..PopAnswer::default() };
            beats.send(HeartbeatRequest { answers: vec![answer], ..beat.clone() })?;
        }
    }
}
