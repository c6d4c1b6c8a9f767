//! What a saved report has, and who gets it.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use anyhow::{Result, ensure};
use desk_platform::Timestamp;
use desk_platform::access::users::User;
use desk_platform::error::{check_line, invalid};
use desk_platform::http::read_query;
use desk_platform::ids::UserId;
use desk_records::outbox::Purpose;
use jiff::civil::{Date, Time};
use jiff::tz::TimeZone;
use proto::centre::VOICE;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::schedule::{RelativePeriod, ReportSchedule, instant, local_date};
use crate::reports::Selection;

const RECIPIENTS_MAX: usize = 50;
const PARAMETERS: [&str; 8] =
    ["channel", "channel_name", "queue", "agent", "disposition", "label", "hours", "group"];

#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ReportDefinition {
    pub(super) name: String,
    /// A query of `GET /v1/report` without its period and time zone, such as `channel=email&group=agent`.
    /// Without `group`, the rows are the hours of a single day, or else days.
    query: String,
    period: RelativePeriod,
    /// Of the period and the schedule, such as `Europe/Berlin`.
    pub(super) time_zone: String,
    /// The ids of supervisors and administrators.
    pub(super) recipients: BTreeSet<UserId>,
    pub(super) schedule: Option<ReportSchedule>,
}

pub(super) fn may_read_reports(user: &User) -> bool {
    Purpose::Report.allows(user)
}

impl ReportDefinition {
    /// Leaves it to the caller to check who the recipients are.
    pub(super) fn check(&self, now: Timestamp) -> Result<()> {
        check_line("name", &self.name, 60)?;
        ensure!(!self.name.is_empty(), invalid("name", "is empty"));
        check_line("query", &self.query, 1_000)?;
        self.select(now)?;
        self.next(now)?;
        ensure!(
            self.recipients.len() <= RECIPIENTS_MAX,
            invalid("recipients", format!("must have at most {RECIPIENTS_MAX} users"))
        );
        ensure!(
            self.schedule.is_none() || !self.recipients.is_empty(),
            invalid("recipients", "must have somebody if there is a schedule")
        );
        Ok(())
    }

    fn zone(&self) -> Result<TimeZone> {
        Selection { time_zone: Some(self.time_zone.clone()), ..Selection::default() }.zone()
    }

    pub(super) fn next(&self, after: Timestamp) -> Result<Option<Timestamp>> {
        let zone = self.zone()?;
        self.schedule.as_ref().map(|schedule| schedule.next(after, &zone)).transpose()
    }

    pub(super) fn days(&self, at: Timestamp) -> Result<RangeInclusive<Date>> {
        Ok(self.period.days(local_date(at, &self.zone()?)?))
    }

    fn parameters(&self) -> Result<Vec<(String, String)>> {
        let pairs: Vec<(String, String)> = serde_urlencoded::from_str(&self.query)?;
        let allowed = PARAMETERS.join(", ");
        ensure!(
            pairs.iter().all(|(name, _)| PARAMETERS.contains(&name.as_str())),
            invalid("query", format!("may have only {allowed}"))
        );
        Ok(pairs)
    }

    pub(super) fn select(&self, at: Timestamp) -> Result<Selection> {
        let (first, last) = self.days(at)?.into_inner();
        let start = |date| instant(date, Time::midnight(), &self.zone()?);
        let mut pairs = self.parameters()?;
        if pairs.iter().all(|(name, _)| name != "group") {
            pairs.push(("group".into(), if first == last { "hour" } else { "day" }.into()));
        }
        pairs.extend([
            ("from".into(), start(first)?.to_string()),
            ("to".into(), start(last.tomorrow()?)?.to_string()),
            ("time_zone".into(), self.time_zone.clone()),
        ]);
        read_query::<Selection, serde_json::Error>(&pairs)
            .map_err(|error| invalid("query", format!("is not valid: {error}")))
    }

    /// Returns the path of the workspace's page with these days and filters.
    pub(super) fn page(&self, at: Timestamp) -> Result<String> {
        let (first, last) = self.days(at)?.into_inner();
        let Selection { channel, channel_name, .. } = self.select(at)?;
        let mut channel = channel.unwrap_or_else(|| VOICE.to_owned());
        channel.extend(channel_name.map(|name| format!(":{name}")));
        let mut pairs =
            vec![("from", first.to_string()), ("to", last.to_string()), ("channel", channel)];
        let parameters = self.parameters()?;
        pairs.extend(parameters.iter().filter_map(|(name, value)| match name.as_str() {
            "channel" | "channel_name" => None,
            "group" => Some(("by", value.clone())),
            name => Some((name, value.clone())),
        }));
        Ok(format!("/reports?{}", serde_urlencoded::to_string(pairs)?))
    }
}
