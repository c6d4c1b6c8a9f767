//! What the shell measures of this POP, and what its heartbeats say of that.

use proto::control::{Checkup, Sickness, Sign, Signs};
use proto::id::PopId;
use proto::time::Instant;

use super::Pop;
use crate::sickness::{Defences, Heard, Judge};

/// One heartbeat blames at most so many POPs.
const BLAMED_MAX: usize = 256;

impl Pop {
    pub fn set_defences(&mut self, defences: Defences) {
        self.resources.judge = Judge::new(defences);
    }

    /// Takes a measurement, and returns what the control nodes are to be told.
    pub fn handle_signs(&mut self, signs: Signs, heard: &Heard, now: Instant) -> Checkup {
        self.resources.judge.handle_signs(signs, now);
        let judge = &self.resources.judge;
        let names = |pops: &[PopId]| pops.iter().take(BLAMED_MAX).map(PopId::to_string).collect();
        Checkup {
            signs: Some(signs),
            complaint: judge.complaint().unwrap_or_default().into(),
            pausing: names(&heard.pausing),
            lossy: names(&heard.lossy),
            may_be_asked: judge.defences().signs.contains(&Sign::Stutter),
            may_be_fenced: judge.defences().fence && judge.defences().hand_over,
            knows: self.view().pop(self.id()).is_some_and(|own| own.is_leaving()),
        }
    }

    /// Returns what the control plane has found.
    pub fn sickness(&self) -> Option<Sickness> {
        self.view().pop(self.id())?.sickness
    }
}
