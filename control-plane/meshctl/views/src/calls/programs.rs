//! The apps that control calls, and the effect of a failure on them.

use std::collections::BTreeSet;

use anyhow::Result;
use meshctl_client::mesh::Mesh;
use meshctl_client::survey;
use proto::control::Pop;
use proto::identity::certified_name;
use serde::{Deserialize, Serialize};

use super::{Half, Impact, impact, successor};

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Program {
    /// Differs from the half's id while the half is bridged to a party that the app dialed.
    call_id: String,
    pub app: String,
    verb: String,
    verb_seconds: f64,
    node: Option<String>,
}

impl Program {
    pub fn words(&self) -> String {
        let verb = if self.verb.is_empty() { "waiting for its document" } else { &self.verb };
        let place = self.node.as_ref().map_or("looking for a node".into(), |id| format!("at {id}"));
        format!("app/{} {place}: {verb}, for {:.0} s", self.app, self.verb_seconds)
    }
}

pub async fn live_nodes(mesh: &Mesh) -> Result<Vec<Pop>> {
    let alive = survey::members(mesh).await?.app_nodes.into_iter().filter(|entry| entry.alive);
    Ok(alive.filter_map(|entry| entry.pop).collect())
}

/// POPs that fail together, and the app nodes that remain.
pub struct Loss<'a> {
    pub(super) pops: BTreeSet<&'a str>,
    nodes_left: BTreeSet<&'a str>,
    /// The apps whose dropped customers are called back.
    pub reconnecting_apps: BTreeSet<&'a str>,
}

impl<'a> Loss<'a> {
    /// Losing a POP also loses its child app node; losing a region loses all its nodes.
    pub fn new(pops: BTreeSet<&'a str>, region: Option<&str>, nodes: &'a [Pop]) -> Self {
        let left = nodes.iter().filter(|node| {
            Some(node.region.as_str()) != region && !pops.contains(certified_name(&node.pop_id))
        });
        let nodes_left = left.map(|node| node.pop_id.as_str()).collect();
        Self { nodes_left, pops, reconnecting_apps: BTreeSet::new() }
    }

    fn lost_halves<'h>(&self, halves: &[&'h Half]) -> Vec<&'h Half> {
        halves.iter().copied().filter(|half| self.pops.contains(half.pop.as_str())).collect()
    }

    /// Returns whether a call that survives does so at its address.
    pub(super) fn keeps(&self, halves: &[&Half]) -> bool {
        let lost = self.lost_halves(halves);
        let is_kept = |half: &&Half| {
            half.kept_by.is_some()
                && successor(half, &self.pops).map(|it| &it.pop) == half.kept_by.as_ref()
        };
        !lost.is_empty() && lost.iter().all(is_kept)
    }

    /// Returns whether the customer of a call that is lost is called back. A standby must report the loss.
    pub(super) fn calls_back(&self, halves: &[&Half]) -> bool {
        let is_queued =
            |it: &Program| it.verb == "Enqueue" && self.reconnecting_apps.contains(it.app.as_str());
        self.lost_halves(halves).iter().any(|half| {
            half.program.as_ref().is_some_and(is_queued) && successor(half, &self.pops).is_some()
        })
    }

    pub(crate) fn leaves_app_node(&self) -> bool {
        !self.nodes_left.is_empty()
    }

    /// The outcome for one call. A takeover needs a majority of the control nodes; a change of node does not.
    pub fn judge(&self, halves: &[&Half], has_majority: bool) -> Impact {
        let impact = match impact(halves, &self.pops) {
            Impact::Survives | Impact::OnlyIf(_) if !has_majority => Impact::Lost,
            impact => impact,
        };
        // A bridged call needs no app node.
        let is_connected = |half: &Half, program: &Program| program.call_id == half.call_id;
        let loses_node = |half: &&&Half| {
            half.program.as_ref().is_some_and(|program| {
                is_connected(half, program)
                    && program.node.as_deref().is_none_or(|node| !self.nodes_left.contains(node))
            })
        };
        match halves.iter().find(loses_node) {
            Some(half) if half.phase == "setting_up" => Impact::SettingUp,
            Some(_) if self.nodes_left.is_empty() => Impact::Lost,
            Some(_) if impact == Impact::Untouched => Impact::Survives,
            _ => impact,
        }
    }
}

/// Calls that an app controls, counted by outcome.
#[derive(Default, Serialize)]
pub struct Programs {
    calls: usize,
    /// Includes calls that survive only if the carrier accepts another POP.
    survive: usize,
    lost: usize,
    nodes_left: usize,
}

impl Programs {
    pub(super) fn new(loss: &Loss<'_>) -> Self {
        Self { nodes_left: loss.nodes_left.len(), ..Self::default() }
    }

    pub(super) fn count(&mut self, halves: &[&Half], impact: &Impact) {
        if halves.iter().any(|half| half.program.is_some()) {
            self.calls += 1;
            self.survive += usize::from(matches!(impact, Impact::Survives | Impact::OnlyIf(_)));
            self.lost += usize::from(*impact == Impact::Lost);
        }
    }

    pub(super) fn is_at_risk(&self) -> bool {
        self.lost > 0 || self.nodes_left == 0
    }

    pub fn words(&self) -> Option<String> {
        let Self { calls, survive, lost, nodes_left } = self;
        let advice = if *nodes_left == 0 {
            " No node would be left to run programs: start one elsewhere."
        } else {
            ""
        };
        (*calls > 0).then(|| {
            let noun = if *calls == 1 { "program" } else { "programs" };
            format!(
                "Of {calls} {noun} {survive} would move and go on, {lost} would be lost.{advice}"
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::calls::tests::half;

    #[test]
    fn a_program_survives_if_a_node_is_left() {
        let program = Program {
            call_id: "c".into(),
            app: "shop".into(),
            verb: "Gather".into(),
            verb_seconds: 3.2,
            node: Some("fra2--apps".into()),
        };
        assert_eq!(program.words(), "app/shop at fra2--apps: Gather, for 3 s");
        let menu = Half { program: Some(program), ..half("fra1", "answered", &[("sin1", true)]) };
        let nodes = ["fra2--apps", "own"].map(|id| Pop {
            pop_id: id.into(),
            region: "eu".into(),
            ..Pop::default()
        });
        let loss =
            |pop, region, count: usize| Loss::new(BTreeSet::from([pop]), region, &nodes[..count]);
        assert_eq!(loss("sin1", None, 1).judge(&[&menu], true), Impact::Untouched);
        assert_eq!(loss("fra2", None, 2).judge(&[&menu], false), Impact::Survives);
        assert_eq!(loss("fra2", None, 1).judge(&[&menu], true), Impact::Lost);
        let region = loss("fra1", Some("eu"), 2);
        let talk = Half { call_id: "dialled".into(), ..menu.clone() };
        let mut programs = Programs::new(&region);
        for half in [&menu, &talk] {
            programs.count(&[half], &region.judge(&[half], true));
        }
        let words = programs.words().unwrap();
        assert!(
            words.starts_with("Of 2 programs 1 would move and go on, 1 would be lost. No node"),
            "{words}"
        );
    }
}
