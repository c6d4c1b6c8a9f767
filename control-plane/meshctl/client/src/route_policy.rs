//! Least cost, floors, hours and shares of a route: as flags, and in files.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, ensure};
use clap::Args;
use proto::control::{CandidateTerms, ExchangeRate, RoutePolicy};
use serde::{Deserialize, Serialize};

#[derive(Args)]
#[group(conflicts_with = "file")]
pub struct PolicyFlags {
    /// Within a priority, try the cheapest trunk first (see `prices import`)
    #[arg(long)]
    least_cost: bool,
    /// Compare prices for a call of this length [default: 150]
    #[arg(long, value_name = "SECONDS")]
    call_seconds: Option<u32>,
    /// Exchange rates for comparing prices in different currencies: EUR=1,USD=0.92
    #[arg(long, value_delimiter = ',', value_name = "CODE=WORTH,…")]
    exchange: Vec<String>,
    /// Try a trunk last for ten minutes if its recent MOS is below this (1 to 4.5)
    #[arg(long, value_name = "MOS")]
    min_mos: Option<f64>,
    /// Try a trunk last for ten minutes if its recent answer ratio (ASR) is below this
    #[arg(long, value_name = "PERCENT")]
    min_answer_percent: Option<u32>,
    /// Use a trunk only during these hours: night='mon-fri 18:00-08:00, sat-sun'; repeat for each trunk
    #[arg(long, value_name = "TRUNK=HOURS", requires = "time_zone")]
    hours: Vec<String>,
    /// Time zone for --hours, such as Europe/Berlin
    #[arg(long, value_name = "ZONE")]
    time_zone: Option<String>,
    /// Percentage of calls that try a trunk first, regardless of priority and price
    #[arg(long, value_delimiter = ',', value_name = "TRUNK=PERCENT,…")]
    share: Vec<String>,
}

/// Zero and empty stand for "not set".
#[derive(Serialize, Deserialize, Debug, Clone, Default, PartialEq)]
#[serde(default, deny_unknown_fields)]
pub struct PolicyDoc {
    least_cost: bool,
    call_seconds: u32,
    exchange: BTreeMap<String, String>,
    min_mos: f64,
    min_answer_percent: u32,
    time_zone: String,
    hours: BTreeMap<String, String>,
    share: BTreeMap<String, u32>,
}

impl PolicyFlags {
    /// `None` if no flag is given.
    pub fn document(&self) -> Result<Option<PolicyDoc>> {
        let share = pairs("--share", &self.share)?.into_iter().map(|(trunk, text)| {
            let percent = text.trim_end_matches('%').parse::<u32>().ok();
            Ok((
                trunk,
                percent.with_context(|| format!("--share: {text:?} is not a whole percentage"))?,
            ))
        });
        let doc = PolicyDoc {
            least_cost: self.least_cost,
            call_seconds: self.call_seconds.unwrap_or_default(),
            exchange: pairs("--exchange", &self.exchange)?,
            min_mos: self.min_mos.unwrap_or_default(),
            min_answer_percent: self.min_answer_percent.unwrap_or_default(),
            time_zone: self.time_zone.clone().unwrap_or_default(),
            hours: pairs("--hours", &self.hours)?,
            share: share.collect::<Result<_>>()?,
        };
        Ok((doc != PolicyDoc::default()).then_some(doc))
    }
}

fn pairs(flag: &str, texts: &[String]) -> Result<BTreeMap<String, String>> {
    let mut all = BTreeMap::new();
    for text in texts {
        let pair = text.split_once('=');
        let (name, value) = pair.with_context(|| format!("{flag}: {text:?} is not NAME=VALUE"))?;
        let is_new = all.insert(name.to_owned(), value.to_owned()).is_none();
        ensure!(is_new, "{flag} names {name} twice: combine them into one value");
    }
    Ok(all)
}

impl PolicyDoc {
    pub fn check_hours(&self) -> Result<()> {
        self.hours.values().try_for_each(|hours| crate::hours::check(hours))
    }

    /// For a table.
    pub fn describe(&self) -> String {
        let Self { min_mos, min_answer_percent: answered, time_zone, .. } = self;
        let mut all = Vec::from_iter(self.least_cost.then(|| "least cost".to_owned()));
        all.extend((*min_mos > 0.0).then(|| format!("MOS from {min_mos}")));
        all.extend((*answered > 0).then(|| format!("answered from {answered} %")));
        all.extend(self.hours.iter().map(|(trunk, hours)| format!("{trunk} {hours} {time_zone}")));
        all.extend(self.share.iter().map(|(trunk, percent)| format!("{trunk} {percent} %")));
        all.join("; ")
    }
}

impl From<PolicyDoc> for RoutePolicy {
    fn from(doc: PolicyDoc) -> Self {
        let trunks: BTreeSet<&String> = doc.hours.keys().chain(doc.share.keys()).collect();
        let terms = trunks.into_iter().map(|trunk| CandidateTerms {
            trunk_id: trunk.clone(),
            hours: doc.hours.get(trunk).cloned().unwrap_or_default(),
            share_percent: doc.share.get(trunk).copied().unwrap_or_default(),
        });
        let rate = |(currency, worth)| ExchangeRate { currency, worth };
        Self {
            terms: terms.collect(),
            least_cost: doc.least_cost,
            call_seconds: doc.call_seconds,
            exchange: doc.exchange.into_iter().map(rate).collect(),
            min_mos_hundredths: (doc.min_mos * 100.0).round() as u32,
            min_answer_percent: doc.min_answer_percent,
            time_zone: doc.time_zone,
        }
    }
}

impl From<RoutePolicy> for PolicyDoc {
    fn from(policy: RoutePolicy) -> Self {
        let timed = policy.terms.iter().filter(|terms| !terms.hours.is_empty());
        let shared = policy.terms.iter().filter(|terms| terms.share_percent > 0);
        Self {
            least_cost: policy.least_cost,
            call_seconds: policy.call_seconds,
            exchange: policy.exchange.into_iter().map(|rate| (rate.currency, rate.worth)).collect(),
            min_mos: f64::from(policy.min_mos_hundredths) / 100.0,
            min_answer_percent: policy.min_answer_percent,
            time_zone: policy.time_zone,
            hours: timed.map(|terms| (terms.trunk_id.clone(), terms.hours.clone())).collect(),
            share: shared.map(|terms| (terms.trunk_id.clone(), terms.share_percent)).collect(),
        }
    }
}
