//! End to end: real processes of ours, real peers (sipp, baresip, Kamailio, Asterisk, FRR, GoBGP), audio measured.
//!
//! `tests/run e2e` runs it. One scenario a module.
#![allow(clippy::indexing_slicing, clippy::print_stdout, reason = "a test may panic and speak")]

mod accounts;
mod address_commands;
mod alerts;
mod announce;
mod app_nodes;
mod apply;
mod bfd;
mod bgp;
mod browsers;
mod callers;
mod calls;
mod capacity;
mod carriers;
mod check;
mod console;
mod dashboards;
mod demo;
mod desk;
mod doctor;
mod drills;
mod erase;
mod explain;
mod facts;
mod failover_proof;
mod faults;
mod floating;
mod fraud;
mod garbage;
mod inherited;
mod install;
mod interop;
mod kernel_relay;
mod lab;
mod machine;
mod manual;
mod members;
mod menus;
mod monitoring;
mod moved;
mod nat;
mod network;
mod office;
mod overload;
mod packages;
mod paths;
mod peers_alone;
mod prices;
mod proxy;
mod queues;
mod recording;
mod revoked;
mod rooms;
mod shutdown;
mod sick;
mod signaling;
mod sites;
mod srtp;
mod tls;
mod trunk_test;
mod units;
mod unmoved;
mod up;
mod verbs;
mod views;
mod voice;

use std::future::Future;

/// Runs a scenario on its own runtime.
fn run(scenario: impl Future<Output = anyhow::Result<()>>) {
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    if let Err(why) = runtime.expect("a runtime").block_on(scenario) {
        panic!("{why:?}");
    }
}
