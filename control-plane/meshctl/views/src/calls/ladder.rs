//! The SIP messages of all legs of a call.

use std::collections::BTreeSet;

use anyhow::Result;
use proto::control::LegsQuestion;
use proto::id::CallId;
use serde::{Deserialize, Serialize};

use super::find::{Leg, SearchResult};

/// A search by id also returns the calls that were merged into it.
const PARTS_MAX: u32 = 16;

/// One SIP message.
#[derive(Serialize, Deserialize)]
pub struct Step {
    pub unix_ns: u64,
    pub sent: bool,
    pub(crate) method: String,
    pub(crate) status: Option<u16>,
    pub sequence: u16,
    pub(crate) sdp: bool,
    pub peer: Option<String>,
}

impl Step {
    pub fn words(&self) -> String {
        let status = self.status.map_or(String::new(), |status| format!("{status} "));
        format!("{status}{}{}", self.method, if self.sdp { " SDP" } else { "" })
    }
}

/// Apps identify a call by its CallSid.
fn parse_id(text: &str) -> Option<String> {
    CallId::parse(text.strip_prefix("CA").unwrap_or(text)).map(|id| id.to_string())
}

fn with_messages(text: &str) -> LegsQuestion {
    let limit = if parse_id(text).is_some() { PARTS_MAX } else { 2 };
    LegsQuestion { text: text.into(), limit, with_steps: true, ..<_>::default() }
}

/// Returns the id of the call that was named, or else of the newest.
fn choose(calls: &[Vec<Leg>], wanted: &str) -> Option<String> {
    // A call created by an attended transfer has only the legs that joined it.
    let is_found = |id: &String| {
        calls.iter().flatten().any(|leg| leg.call() == id.as_str() || leg.joined.contains(id))
    };
    parse_id(wanted).filter(is_found).or_else(|| Some(calls.last()?.first()?.call().to_owned()))
}

/// One call and those that were merged into it.
pub struct Ladder {
    pub id: String,
    pub legs: Vec<Leg>,
    pub missing: Vec<serde_json::Value>,
}

/// Returns the legs of a call with their messages, or `None` if no POP knows it.
pub async fn collect(
    wanted: &str,
    search: impl AsyncFn(LegsQuestion) -> Result<SearchResult>,
) -> Result<Option<Ladder>> {
    let mut found = search(with_messages(wanted)).await?;
    let Some(id) = choose(&found.calls, wanted) else { return Ok(None) };
    // Only one POP knows a SIP Call-ID.
    if id != wanted {
        found = search(with_messages(&id)).await?;
    }
    let mut legs: Vec<Leg> = found.calls.into_iter().flatten().collect();
    let joined: BTreeSet<String> = legs.iter().flat_map(|leg| leg.joined.clone()).collect();
    for call in joined.iter().filter(|call| **call != id) {
        let more = search(with_messages(call)).await?.calls.into_iter().flatten();
        let known: BTreeSet<String> = legs.iter().map(|leg| leg.call().to_owned()).collect();
        legs.extend(more.filter(|leg| !known.contains(leg.call()) && !leg.steps.is_empty()));
    }
    Ok(Some(Ladder { id, legs, missing: found.missing }))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_call_that_is_named_goes_before_those_that_joined_it() {
        let [first, second, made] = ["a", "b", "c"].map(|digit| digit.repeat(32));
        let calls = [&first, &second].map(|id| json!([{ "call_id": id, "joined": [made] }]));
        let calls: Vec<Vec<Leg>> = serde_json::from_value(json!(calls)).unwrap();
        assert_eq!(choose(&calls, &made).as_ref(), Some(&made));
        assert_eq!(choose(&calls, &format!("CA{first}")).as_ref(), Some(&first));
        assert_eq!(choose(&calls, "+4930123456").as_ref(), Some(&second));
        assert_eq!(choose(&[], &first), None);
    }
}
