//! `meshctl calls find`

use anyhow::{Result, bail, ensure};
use clap::Args;
use jiff::Timestamp;
use meshctl_client::mesh::Mesh;
use meshctl_client::refusal::Refusal;
use meshctl_client::table::{Printer, note, or_dash};
use meshctl_client::values::duration_ms;
use meshctl_views::calls::find::{Leg, Screening, SearchResult, narrow_to_time, search, unix_ms};
use proto::control::LegsQuestion;
use serde_json::json;

#[derive(Args)]
#[command(
    after_help = "Examples:\n  meshctl calls find +4930123456\n  meshctl calls find 14:05 --trunk telco-de\n  \
                        meshctl calls find --failed --since 10m"
)]
pub(crate) struct Find {
    /// A number (at least its last five digits), SIP Call-ID, call id, is:moved, parent:ID, or a time such as 14:05 (UTC) or
    /// 2027-01-31T14:05+01:00 [default: any call]
    #[arg(value_name = "NUMBER|SIP-CALL-ID|TIME")]
    what: Option<String>,
    /// Only calls that came from this trunk or were attempted on it
    #[arg(long, value_name = "ID")]
    trunk: Option<String>,
    /// Only calls with a leg that was rejected, failed or dropped
    #[arg(long)]
    failed: bool,
    /// Only ended calls that matched a screening rule or were exempt from the rules
    #[arg(long)]
    screened: bool,
    /// Only calls within this period, such as 10m
    #[arg(long, value_name = "DURATION", value_parser = duration_ms)]
    since: Option<u64>,
    /// Maximum number of calls, newest first
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=100))]
    limit: u32,
}

pub(super) async fn run(find: Find, mesh: &Mesh, printer: &Printer) -> Result<()> {
    let now = Timestamp::now();
    let mut about = LegsQuestion {
        text: find.what.unwrap_or_default().trim().to_owned(),
        trunk_id: find.trunk.clone().unwrap_or_default(),
        from_ms: find.since.map_or(0, |since| unix_ms(now).saturating_sub(since)),
        only_failed: find.failed,
        only_screened: find.screened,
        limit: find.limit,
        ..LegsQuestion::default()
    };
    narrow_to_time(&mut about, now);
    let SearchResult { mut calls, missing, unread_before } = search(mesh, about).await?;
    if let Some(time) = &unread_before {
        note(&format!("call records from before {time} were not searched"));
    }
    if calls.is_empty() {
        // Checked last, because a deleted trunk may still have calls. A caller who may not read trunks gets
        // the generic message.
        if let Some(trunk) = find.trunk.as_deref().filter(|trunk| !trunk.is_empty())
            && let Err(error) = meshctl_client::trunks::fetch(trunk, mesh).await
            && error.downcast_ref().is_some_and(|why: &Refusal| why.has_reason("NOT_FOUND"))
        {
            return Err(error);
        }
        ensure!(!find.screened, "no such call has matched a screening rule");
        bail!(
            "no such call was found; if the caller got no SIP response, see `meshctl trunks unknown`"
        );
    }
    if let Some(more) = calls.len().checked_sub(find.limit as usize) {
        calls.drain(..more);
        printer.hint("there may be older calls: narrow the search, or raise --limit");
    }
    let rows: Vec<_> = calls.iter().filter_map(|legs| to_row(legs)).collect();
    let calls: Vec<_> = calls
        .iter()
        .map(|legs| json!({ "call_id": legs.first().map(Leg::call), "legs": legs }))
        .collect();
    let document = json!({ "calls": calls, "missing": missing, "unread_before": unread_before });
    printer.list(&document, &["STARTED", "CALL", "FROM", "TO", "IN", "OUT", "STATE"], &rows)
}

fn to_row(legs: &[Leg]) -> Option<Vec<String>> {
    // An app has no SIP leg, so it stands on the side that has none.
    let app = legs.iter().find_map(|leg| leg.app.as_ref()).map(|app| format!("app/{app}"));
    let places = |direction: &str| {
        let legs = legs.iter().filter(|leg| leg.direction == direction);
        let places = legs.map(Leg::place).collect::<Vec<_>>().join(",");
        if places.is_empty() { or_dash(app.clone().unwrap_or_default()) } else { places }
    };
    let caller = legs.iter().rfind(|leg| leg.direction == "in").or(legs.last())?;
    let screening = caller.screening.as_ref().and_then(Screening::words);
    Some(vec![
        caller.started.clone(),
        caller.call().escape_debug().to_string(),
        or_dash(caller.from.clone().unwrap_or_default()),
        caller.to.clone(),
        places("in"),
        places("out"),
        [caller.state()].into_iter().chain(screening).collect::<Vec<_>>().join(" "),
    ])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_app_stands_on_the_side_without_a_leg() {
        for (direction, app, expected) in [
            ("in", Some("shop"), ["telco@fra1", "app/shop"]),
            ("out", Some("shop"), ["app/shop", "telco@fra1"]),
            ("in", None, ["telco@fra1", "-"]),
        ] {
            let leg =
                json!({ "pop": "fra1", "trunk": "telco", "direction": direction, "app": app });
            assert_eq!(to_row(&[serde_json::from_value(leg).unwrap()]).unwrap()[4..6], expected);
        }
    }
}
