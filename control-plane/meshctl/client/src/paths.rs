//! How POPs reach each other, as they measure it themselves.

use anyhow::Result;
use proto::control::pop_question::About;
use proto::control::{PathsQuestion, PopAnswer};
use serde::Deserialize;

use crate::mesh::Mesh;
use crate::survey;
use crate::values::duration_ms;

/// How much path history POPs keep, in ms.
const HISTORY_MS: u64 = 3_600_000;

pub fn ago(text: &str) -> Result<u64, String> {
    match duration_ms(text)? {
        ms @ 1_000..=HISTORY_MS => Ok(ms),
        _ => Err("must be from 1s to 1h".to_owned()),
    }
}

pub async fn fetch_paths(
    mesh: &Mesh,
    pop: &str,
    peer: &str,
    seconds_ago: u32,
) -> Result<PopAnswer> {
    let about = About::Paths(PathsQuestion { peer: peer.to_owned(), seconds_ago });
    survey::query_pop(mesh, pop, about).await
}

/// The displayed fields of a POP's `/paths`.
#[derive(Deserialize)]
pub struct Peer {
    pub peer: String,
    pub primary: Option<String>,
    pub copy: Option<String>,
    pub why: Option<String>,
    pub since_seconds: Option<f64>,
    /// For the primary path only.
    pub primary_why: Option<String>,
    pub primary_since_seconds: Option<f64>,
    paths: Vec<PathMetrics>,
    pub calls: Option<u64>,
}

impl Peer {
    /// Returns the measurements of the primary path.
    pub fn used(&self) -> Option<&PathMetrics> {
        self.paths.iter().find(|path| Some(&path.path) == self.primary.as_ref())
    }
}

#[derive(Deserialize)]
pub struct PathMetrics {
    path: String,
    pub state: String,
    pub rtt_ms: Option<f64>,
    pub loss: f64,
    pub r_factor: f64,
}

/// Returns the paths of a POP to each other POP.
pub async fn fetch_peers(mesh: &Mesh, pop: &str) -> Result<Vec<Peer>> {
    #[derive(Deserialize)]
    struct Paths {
        peers: Vec<Peer>,
    }
    let about = About::Paths(PathsQuestion::default());
    Ok(survey::read::<Paths>(mesh, pop, about, 0).await?.peers)
}
