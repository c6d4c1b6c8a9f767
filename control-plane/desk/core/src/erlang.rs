//! The queues M/M/n (Erlang C) and M/M/n+M (Erlang A), in which callers abandon.

const INTEGRATION_STEPS: u32 = 200;
const AGENTS_MAX: u32 = 100_000;

#[derive(Debug, Clone, Copy)]
pub struct Load {
    pub calls_per_hour: f64,
    pub handle_s: f64,
    /// The mean time until a caller gives up. Without it, nobody does.
    pub patience_s: Option<f64>,
}

#[derive(Debug, Clone, Copy)]
pub struct Performance {
    pub waiting_share: f64,
    pub abandoning_share: f64,
    /// With those who abandon.
    pub mean_wait_s: f64,
    pub occupancy: f64,
    /// The share of all callers that is answered within the target.
    pub service_level: f64,
}

impl Load {
    fn erlangs(self) -> f64 {
        self.calls_per_hour / 3_600.0 * self.handle_s
    }

    /// Returns `None` if the queue grows without bound.
    pub fn perform(self, agents: u32, target_s: f64) -> Option<Performance> {
        let arrival = self.calls_per_hour / 3_600.0;
        let service = f64::from(agents) / self.handle_s;
        let leaving = self.patience_s.map_or(0.0, f64::recip);
        // The weights of the states with a free agent and of the others, if that with one free agent is 1.
        let free = (1..agents).fold(1.0, |sum, busy| 1.0 + sum * f64::from(busy) / self.erlangs());
        let (mut full, mut queued) = (0.0, 0.0);
        let mut weight = arrival / service;
        if self.patience_s.is_none() {
            full = Some(weight / (1.0 - weight)).filter(|_| weight < 1.0)?;
            queued = full * full;
        }
        let mut waiting = 0.0;
        while leaving > 0.0 && weight > full * 1e-12 {
            full += weight;
            queued += weight * waiting;
            waiting += 1.0;
            weight *= arrival / (service + waiting * leaving);
        }
        // The density of the offered wait (Baccelli and Hebuterne), times the chance to stay for it.
        let step = target_s / f64::from(INTEGRATION_STEPS);
        let density = |index: u32| {
            let wait = (f64::from(index) + 0.5) * step;
            let stayed = if leaving > 0.0 { -(-leaving * wait).exp_m1() / leaving } else { wait };
            arrival * (arrival * stayed - (service + leaving) * wait).exp()
        };
        let in_time: f64 = (0..INTEGRATION_STEPS).map(density).sum::<f64>() * step;
        let all = free + full;
        let mean_wait_s = queued / all / arrival;
        let abandoning_share = mean_wait_s * leaving;
        full.is_finite().then_some(Performance {
            waiting_share: full / all,
            abandoning_share,
            mean_wait_s,
            occupancy: arrival * (1.0 - abandoning_share) / service,
            service_level: if free.is_finite() { (free + in_time) / all } else { 1.0 },
        })
    }

    /// Returns the fewest agents that reach a service level within a limit of occupancy.
    pub fn staff(self, target_s: f64, service_level: f64, occupancy_max: f64) -> u32 {
        if self.erlangs() <= 0.0 {
            return 0;
        }
        let is_enough = |agents: u32| {
            self.perform(agents, target_s).is_some_and(|it| {
                it.service_level >= service_level && it.occupancy <= occupancy_max
            })
        };
        let mut too_few = 0;
        let mut enough = ((2.0 * self.erlangs() + 20.0) as u32).min(AGENTS_MAX);
        while too_few + 1 < enough {
            let middle = too_few.midpoint(enough);
            *(if is_enough(middle) { &mut enough } else { &mut too_few }) = middle;
        }
        enough
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_agents_at_one_erlang_have_the_closed_form() {
        let load = Load { calls_per_hour: 20.0, handle_s: 180.0, patience_s: None };
        let it = load.perform(2, 20.0).unwrap();
        let expected = [1.0 / 3.0, 60.0, 0.5, 1.0 - (-20.0_f64 / 180.0).exp() / 3.0];
        let found = [it.waiting_share, it.mean_wait_s, it.occupancy, it.service_level];
        assert!(found.iter().zip(expected).all(|(left, right)| (left - right).abs() < 1e-6));
        assert!(load.perform(1, 20.0).is_none());
    }

    #[test]
    fn endless_patience_is_erlang_c_and_impatience_needs_fewer_agents() {
        let load = |patience_s| Load { calls_per_hour: 12_000.0, handle_s: 300.0, patience_s };
        let level = |patience_s| load(patience_s).perform(1_020, 20.0).unwrap().service_level;
        assert!((level(None) - level(Some(1e8))).abs() < 1e-4);
        assert_eq!(load(None).staff(20.0, 0.8, 1.0), 1_015);
        assert!((900..1_000).contains(&load(Some(120.0)).staff(20.0, 0.8, 1.0)));
        assert_eq!(load(None).staff(20.0, 0.8, 0.9), 1_112);
        assert_eq!(Load { calls_per_hour: 0.01, ..load(None) }.staff(20.0, 0.8, 0.9), 1);
    }
}
