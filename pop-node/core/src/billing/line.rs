//! CDRs as the lines of JSON that POPs of any version have stored.

use jiff::Timestamp;
use proto::call::CallRate;
use proto::id::CallId;
use proto::prices::Amount;
use proto::time::Duration;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::{Facts, Rank};

/// What merging needs of a record.
#[derive(Debug, Clone, Copy)]
pub struct Candidate {
    pub call: CallId,
    pub rank: Rank,
    pub started: Timestamp,
    pub ended: Timestamp,
    /// An `egress` CDR is billed only if the call's inbound POP was lost at the answer.
    pub is_billable: bool,
}

#[derive(Deserialize)]
struct Fields {
    call_id: String,
    role: String,
    cause: String,
    started: String,
    ended: String,
    talk_seconds: Option<f64>,
    #[serde(default)]
    end_estimated: bool,
    #[serde(default)]
    ingress_lost: bool,
}

impl Candidate {
    pub fn read(line: &str) -> Option<Self> {
        let fields: Fields = serde_json::from_str(line).ok()?;
        let is_egress = fields.role == "egress";
        let facts = Facts {
            is_egress,
            cause: &fields.cause,
            is_end_estimated: fields.end_estimated,
            talk: fields.talk_seconds.map(Duration::try_from_secs_f64).transpose().ok()?,
        };
        Some(Self {
            call: CallId::parse(&fields.call_id)?,
            rank: Rank::new(&facts),
            started: fields.started.parse().ok()?,
            ended: fields.ended.parse().ok()?,
            is_billable: !is_egress || fields.ingress_lost,
        })
    }
}

/// Returns the record in the form that is billed: without its quality, and always with `end_estimated`.
pub fn to_merged(line: &str, rank: Rank) -> Option<String> {
    let mut record: Map<String, Value> = serde_json::from_str(line).ok()?;
    record.retain(|key, _| !key.starts_with("quality_"));
    record.insert("end_estimated".into(), rank.is_estimated().into());
    Some(Value::Object(record).to_string())
}

/// Returns an interim CDR with a later end, and the duration and price that follow from it.
pub fn extend(line: &str, until: Timestamp) -> Option<String> {
    let mut record: Map<String, Value> = serde_json::from_str(line).ok()?;
    let time = |key| record.get(key)?.as_str()?.parse::<Timestamp>().ok();
    let ended = until.max(time("ended")?);
    let talk = time("answered").map(|answered| ended.duration_since(answered).unsigned_abs());
    if let Some(rate) = record.get("price").and_then(read_rate) {
        record.insert("price".into(), price(&rate, talk));
    }
    record.insert("ended".into(), format!("{ended:.3}").into());
    record.insert("talk_seconds".into(), json!(talk.map(|talk| talk.as_secs_f64())));
    Some(format!("{}\n", Value::Object(record)))
}

/// Returns a rate, and what it comes to for a call; one that nobody answers is free. Amounts are strings, which
/// no reader rounds.
pub fn price(rate: &CallRate, talked: Option<Duration>) -> Value {
    json!({
        "amount": talked.map_or(Amount(0), |talked| rate.cost(talked)).to_string(),
        "currency": rate.currency,
        "billed_seconds": talked.map_or(0, |talked| rate.billed_seconds(talked)),
        "per_minute": Amount(rate.per_minute).to_string(),
        "connect_fee": Amount(rate.connect_fee).to_string(),
        "increment": format!("{}/{}", rate.first_seconds, rate.next_seconds),
        "prefix": rate.prefix,
        "list": rate.list,
    })
}

fn read_rate(price: &Value) -> Option<CallRate> {
    let text = |key| price.get(key)?.as_str();
    let (first, next) = text("increment")?.split_once('/')?;
    Some(CallRate {
        currency: text("currency")?.to_owned(),
        prefix: text("prefix")?.to_owned(),
        per_minute: Amount::parse(text("per_minute")?)?.0,
        connect_fee: Amount::parse(text("connect_fee")?)?.0,
        first_seconds: first.parse().ok()?,
        next_seconds: next.parse().ok()?,
        list: price.get("list")?.as_u64()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(role: &str, cause: &str, talk_seconds: Option<f64>) -> Value {
        let time = "2027-01-01T00:00:00.000Z";
        json!({
            "call_id": "07".repeat(16), "role": role, "cause": cause, "talk_seconds": talk_seconds,
            "started": time, "answered": talk_seconds.map(|_| time), "ended": time,
        })
    }

    #[test]
    fn a_measured_end_beats_the_longest_estimate() {
        let mut heard_late = record("local", "caller_hung_up", Some(40.0));
        heard_late["end_estimated"] = true.into();
        let worst_first = [
            record("egress", "link_lost", Some(99.0)),
            record("ingress", "pop_lost", None),
            record("ingress", "not_moved", Some(5.0)),
            record("local", "pop_lost", Some(60.0)),
            record("local", "dialog_lost", Some(60.0)),
            heard_late,
            record("local", "callee_hung_up", Some(31.0)),
            record("ingress", "caller_hung_up", Some(30.0)),
        ];
        let ranks = worst_first.map(|record| Candidate::read(&record.to_string()).unwrap().rank);
        assert!(ranks.is_sorted_by(|worse, better| worse < better), "{ranks:?}");
        assert_eq!(ranks.iter().position(|rank| !rank.is_estimated()), Some(6));
    }

    #[test]
    fn an_extended_record_is_priced_for_its_new_duration() {
        let rate = CallRate {
            currency: "EUR".into(),
            per_minute: 60_000_000,
            connect_fee: 10_000_000,
            first_seconds: 30,
            next_seconds: 6,
            ..CallRate::default()
        };
        let mut interim = record("local", "pop_lost", Some(0.0));
        interim["price"] = price(&rate, Some(Duration::ZERO));
        let line = extend(&interim.to_string(), "2027-01-01T00:01:01.5Z".parse().unwrap());
        let extended: Value = serde_json::from_str(&line.unwrap()).unwrap();
        assert_eq!(extended["ended"], "2027-01-01T00:01:01.500Z");
        assert_eq!(extended["talk_seconds"], 61.5);
        assert_eq!(extended["price"]["amount"], "0.076");
    }
}
