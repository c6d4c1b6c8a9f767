//! Quality timelines of recently ended calls.

use std::collections::{BTreeMap, VecDeque};

use pop_media::media::{QualityReport, Timeline};
use proto::id::CallId;
use proto::time::Instant;

use crate::resources::{EndCause, LegSide};

/// Maximum number of answered calls kept; the oldest goes first. They take 19 MB at most: two legs a call,
/// each with a report of 1.3 KB and twice 61 points of 64 bytes. Calls of three minutes take a third of that.
const CALLS_MAX: usize = 1_000;

/// What a leg of a call received, from its beginning until now.
#[derive(Debug, Clone, PartialEq)]
pub struct LegTimeline {
    pub which: LegSide,
    /// Its points cover 5 s or more.
    pub timeline: Timeline,
    /// The timeline of what came for it from another POP.
    pub hop: Timeline,
    pub quality: Option<QualityReport>,
}

/// The audio quality of a call over time.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct CallTimeline {
    /// When it was over, and why.
    pub ended: Option<(Instant, EndCause)>,
    /// Its legs at this POP, that of the caller first.
    pub legs: Vec<LegTimeline>,
}

#[derive(Debug, Default)]
pub(crate) struct PastTimelines {
    calls: BTreeMap<CallId, CallTimeline>,
    /// The oldest comes first.
    order: VecDeque<CallId>,
}

impl PastTimelines {
    /// A leg of an answered call is closed.
    pub(crate) fn add(&mut self, call: CallId, leg: LegTimeline, cause: EndCause, now: Instant) {
        let past = self.calls.entry(call).or_default();
        if past.ended.is_none() {
            past.ended = Some((now, cause));
            self.order.push_back(call);
        }
        // A call has two at most, whatever other POPs call their calls.
        past.legs.retain(|known| known.which != leg.which);
        let timeline = leg.timeline.shortened();
        let hop = leg.hop.shortened();
        past.legs.push(LegTimeline { timeline, hop, ..leg });
        past.legs.sort_by_key(|leg| leg.which);
        if self.order.len() > CALLS_MAX
            && let Some(oldest) = self.order.pop_front()
        {
            self.calls.remove(&oldest);
        }
    }

    /// Takes the last report of a leg.
    pub(crate) fn report(&mut self, call: CallId, which: LegSide, report: &QualityReport) {
        let legs = self.calls.get_mut(&call).into_iter().flat_map(|past| &mut past.legs);
        for leg in legs.filter(|leg| leg.which == which) {
            report.add_to(&mut leg.timeline, &mut leg.hop);
            leg.quality = Some(report.clone());
        }
    }

    pub(crate) fn get(&self, call: CallId) -> Option<&CallTimeline> {
        self.calls.get(&call)
    }
}

#[cfg(test)]
mod tests {
    use pop_media::media::Timeline;

    use super::*;
    use crate::fixtures::point;

    #[test]
    fn the_oldest_call_goes_first_and_long_ones_are_kept_short() {
        let mut past = PastTimelines::default();
        let mut timeline = Timeline::default();
        (1..=100).for_each(|n| timeline.push(point(n * 5, 4.4)));
        let id = |n: usize| CallId((n as u128).to_be_bytes());
        let end = (Instant::from_millis(500_000), EndCause::CallerHungUp);
        for n in 0..=CALLS_MAX {
            for which in [LegSide::Out, LegSide::In] {
                let hop = Timeline::default();
                let leg = LegTimeline { which, timeline: timeline.clone(), hop, quality: None };
                past.add(id(n), leg, end.1, end.0);
            }
        }
        assert_eq!((past.calls.len(), past.order.len()), (CALLS_MAX, CALLS_MAX));
        assert!(past.get(id(0)).is_none());
        let last = QualityReport { point: Some(point(501, 3.0)), ..QualityReport::default() };
        past.report(id(1), LegSide::Out, &last);
        let call = past.get(id(1)).unwrap();
        assert_eq!(call.ended, Some(end));
        let points = |leg: &LegTimeline| leg.timeline.points().count();
        let legs: Vec<_> = call.legs.iter().map(|leg| (leg.which, points(leg))).collect();
        assert_eq!(legs, [(LegSide::In, 57), (LegSide::Out, 58)]);
        assert_eq!(call.legs[1].quality.as_ref(), Some(&last));
    }
}
