//! A call's audio quality, which POPs keep for a while after it ends.

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// One POP's quality measurements for a call.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct CallQuality {
    #[serde(default)]
    pub pop: String,
    /// The end time; `None` while the call is live.
    ended: Option<String>,
    cause: Option<String>,
    pub(crate) legs: Vec<Leg>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Leg {
    /// `in`: of the caller; `out`: of the callee.
    pub(crate) leg: String,
    pub(crate) quality: Value,
    /// Intervals of 5 s, or longer ones for older data.
    pub(crate) timeline: Vec<Value>,
}

/// The change in MOS at which a ladder shows the quality again.
const AUDIBLE: f64 = 0.3;

impl CallQuality {
    /// Returns each change in one direction's audio quality, with its time in ns since the Unix epoch.
    pub fn changes(&self, direction: &str) -> Vec<(u64, String)> {
        let legs = self.legs.iter().filter(|leg| leg.leg == direction);
        let mut shown = f64::INFINITY;
        let changes = legs.flat_map(|leg| &leg.timeline).filter_map(|point| {
            let end: jiff::Timestamp = point.get("end")?.as_str()?.parse().ok()?;
            let mos = point.get("mos").and_then(Value::as_f64);
            shown = Some(mos.unwrap_or(0.0)).filter(|mos| (mos - shown).abs() >= AUDIBLE)?;
            let words = mos.map_or("(no voice)".into(), |mos| format!("(voice: MOS {mos:.1})"));
            Some((u64::try_from(end.as_nanosecond()).ok()?, words))
        });
        changes.collect()
    }

    /// A line for its end, and one for each leg that was measured.
    pub fn words(&self) -> Vec<String> {
        let cause = self.cause.as_deref().unwrap_or("unknown").replace('_', " ");
        let end = self.ended.as_ref().map(|at| format!("Over at {}: {at}, {cause}.", self.pop));
        let legs = self.legs.iter().filter_map(|leg| leg.words(&self.pop));
        end.into_iter().chain(legs).collect()
    }
}

impl Leg {
    fn words(&self, pop: &str) -> Option<String> {
        let who = if self.leg == "in" { "caller" } else { "callee" };
        let end = self.timeline.last()?.get("end").and_then(Value::as_str).unwrap_or("its end");
        let mos = |point: &Value| match point.get("mos").and_then(Value::as_f64) {
            Some(mos) => format!("{mos:.1}"),
            None => "-".to_owned(),
        };
        let points: Vec<String> = self.timeline.iter().map(mos).collect();
        let points = points.join(" ");
        Some(format!("The {who} at {pop}, MOS of every 5 s (older: longer) until {end}: {points}"))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_end_is_said_and_each_leg_that_was_measured() {
        let point = |end: &str, mos: Option<f64>| json!({ "end": end, "seconds": 5.0, "mos": mos });
        let points = [point("12:00:05Z", Some(4.41)), point("12:00:10Z", None)];
        let document = json!({
            "call_id": "c",
            "ended": "12:00:12Z",
            "cause": "caller_hung_up",
            "legs": [
                { "leg": "in", "quality": null, "timeline": points },
                { "leg": "out", "quality": { "mos": 4.2 }, "timeline": [] },
            ],
        });
        let mut sound: CallQuality = serde_json::from_value(document).unwrap();
        sound.pop = "fra1".to_owned();
        let words = [
            "Over at fra1: 12:00:12Z, caller hung up.",
            "The caller at fra1, MOS of every 5 s (older: longer) until 12:00:10Z: 4.4 -",
        ];
        assert_eq!(sound.words(), words);
    }
}
