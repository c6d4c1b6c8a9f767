//! Tells each POP whom it has not heard from.

use proto::time::Duration;

use super::super::net::{REGIONS, pair};
use super::super::pop::pop_id;
use super::caps::UNSEEN;
use super::{Due, World};

const INTERVAL: Duration = Duration::from_millis(100);

impl World {
    pub(super) fn probe(&mut self) {
        let now = self.now;
        self.schedule(now + INTERVAL, Due::Probes);
        for (_, link) in self.links.iter_mut().filter(|((a, b), _)| !self.net.is_cut(*a, *b)) {
            link.probed = now;
        }
        for region in 0..REGIONS {
            let link_to = |other: usize| self.links.get(&pair(region, other));
            let is_unseen =
                |other: &usize| link_to(*other).is_some_and(|it| it.probed + UNSEEN <= now);
            let unseen = (0..REGIONS).filter(is_unseen).map(pop_id).collect();
            self.on_pop(region, |node| node.pop.handle_unseen(&unseen, now));
        }
    }
}
