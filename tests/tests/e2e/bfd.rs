//! The way to an upstream's router falls silent, while voice still gets through. BFD tells FRR, FRR the POP, and
//! media leaves by the other upstream; the move loses no packet.

use anyhow::{Context as _, ensure};
use chaos::lab::{BMP_PORT, Routers};
use serde_json::Value;
use tests::peers::{bfd, bgp};
use tests::upstreams::{Upstreams, at_rest, grown, has_sent_all_routes, neighbors};

use crate::run;

const CALLS: usize = 10;
/// What covers the addresses of all POPs of the lab.
const ALL: &str = "127.0.0.0/8";

#[test]
fn media_leaves_an_upstream_whose_router_bfd_finds_dead() {
    run(async {
        let mut routers = bfd::Routers::lay(2)?;
        let known = Routers {
            pop: "fra1".into(),
            routers: vec![bgp::router()],
            upstreams: routers.upstreams().map(|address| vec![address]).collect(),
            rpki_caches: Vec::new(),
        };
        let upstreams = Upstreams::with(|topology| topology.bgp = Some(known)).await?;
        upstreams.without_third()?;
        let mesh = &upstreams.scene.mesh;
        let station = (mesh.site("fra1")?.sip.ip(), BMP_PORT).into();
        routers.start(mesh.dir(), station, ALL).await?;
        let has_routes = |bgp: &Value| neighbors(bgp, has_sent_all_routes) == 2;
        upstreams.until_bgp("both upstreams have routes", has_routes).await?;
        routers.watched(mesh.dir()).await?;
        upstreams.call(CALLS).await?;
        let before = upstreams.counts();
        for _ in 0..2 {
            let used = upstreams.in_use().await?.context("media is on no upstream of fra1")?;
            routers.cut(used.into(), true);
            // BGP alone would wait for three minutes.
            let took = upstreams.leaves(used).await?;
            println!("media left {took:?} after the way to the router fell silent");
            routers.cut(used.into(), false);
            upstreams.until_bgp("both routes are back", has_routes).await?;
            routers.watched(mesh.dir()).await?;
            upstreams.until_bgp("nothing speaks against them", at_rest).await?;
        }
        let (received, lost) = grown(&before, &upstreams.counts());
        ensure!(received > 500 && lost == 0, "{lost} of {} packets lost", received + lost);
        upstreams.hang_up(CALLS).await?;
        Ok(())
    });
}
