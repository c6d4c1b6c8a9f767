//! The shell's health measurements of this POP, and the `Checkup` that its heartbeats carry.

use proto::control::{Checkup, Sickness, Sign, Signs};
use proto::id::PopId;
use proto::time::Instant;

use super::Pop;
use crate::sickness::{Defences, PeerLoss, SicknessDetector};

/// Maximum number of POPs that one heartbeat reports as faulty.
const SUSPECTS_MAX: usize = 256;

impl Pop {
    pub fn set_defences(&mut self, defences: Defences) {
        self.resources.sickness_detector = SicknessDetector::new(defences);
    }

    /// Takes a measurement, and returns the report for the control nodes.
    pub fn handle_signs(&mut self, signs: Signs, heard: &PeerLoss, now: Instant) -> Checkup {
        self.resources.sickness_detector.handle_signs(signs, now);
        let sickness_detector = &self.resources.sickness_detector;
        let names = |pops: &[PopId]| pops.iter().take(SUSPECTS_MAX).map(PopId::to_string).collect();
        Checkup {
            signs: Some(signs),
            complaint: sickness_detector.complaint().unwrap_or_default().into(),
            pausing: names(&heard.pausing),
            lossy: names(&heard.lossy),
            may_be_asked: sickness_detector.defences().signs.contains(&Sign::Stutter),
            may_be_fenced: sickness_detector.defences().fence
                && sickness_detector.defences().hand_over,
            knows: self.view().pop(self.id()).is_some_and(|own| own.is_leaving()),
        }
    }

    /// Returns what the control plane has found.
    pub fn sickness(&self) -> Option<Sickness> {
        self.view().pop(self.id())?.sickness
    }
}
