//! The lower rate of a campaign whose calls have met congestion. It is stored, so all instances know it.

use anyhow::Result;
use desk_core::congestion::{slow_down, speed_up};
use desk_platform::store::{Db, args, label};
use desk_platform::{Timestamp, now};
use proto::centre::{Congestion, MaybeKnown};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::spec::Campaign;

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "SlowdownCause")]
pub(super) enum Cause {
    /// The carrier has refused a call, as with SIP 503.
    Carrier,
    /// A cap, or the limit of a trunk or a POP, was reached.
    Limit,
    /// No trunk could be reached.
    #[serde(other)]
    Unreachable,
}

impl From<MaybeKnown<Congestion>> for Cause {
    fn from(congestion: MaybeKnown<Congestion>) -> Self {
        match congestion.known() {
            Some(Congestion::Carrier) => Self::Carrier,
            Some(Congestion::Limit) => Self::Limit,
            Some(Congestion::Unreachable) | None => Self::Unreachable,
        }
    }
}

#[derive(Serialize, JsonSchema)]
pub(super) struct Slowdown {
    cause: Cause,
    pub(super) calls_per_minute: u32,
}

impl Slowdown {
    /// Returns `None` if the campaign has its full rate.
    pub(super) async fn read(db: &mut Db, campaign: &Campaign) -> Result<Option<Self>> {
        let sql = "SELECT congestion, slowed_at, slowed_calls_per_minute FROM campaign \
            WHERE id = $1 AND is_running = 1 AND congestion IS NOT NULL";
        let last: Option<(Cause, Timestamp, u32)> = db.one(sql, args![&campaign.name]).await?;
        let current = last.map(|(cause, at, rate)| Self {
            cause,
            calls_per_minute: speed_up(rate, now().since(at)),
        });
        Ok(current.filter(|it| it.calls_per_minute < campaign.calls_per_minute()))
    }

    /// Lowers the rate, unless that was done after the refused call was placed.
    pub(super) async fn store(
        db: &mut Db,
        campaign: &Campaign,
        cause: Cause,
        placed_at: Timestamp,
    ) -> Result<()> {
        let current = Self::read(db, campaign).await?;
        let rate = slow_down(current.map_or(campaign.calls_per_minute(), |it| it.calls_per_minute));
        let sql = "UPDATE campaign SET congestion = $2, slowed_at = $3, slowed_calls_per_minute = $4 \
            WHERE id = $1 AND COALESCE(slowed_at, 0) < $5";
        let values = args![&campaign.name, label(&cause), now(), i64::from(rate), placed_at];
        db.run(sql, values).await.map(drop)
    }

    pub(super) fn describe(&self) -> String {
        let why = match self.cause {
            Cause::Carrier => "the carrier refuses calls: set calls_per_second to its limit",
            Cause::Limit => "a cap or a trunk's limit is reached: see meshctl doctor",
            Cause::Unreachable => "no trunk can be reached: see meshctl doctor",
        };
        format!("slowed down to {} calls a minute, because {why}", self.calls_per_minute)
    }
}

impl Campaign {
    pub(super) const fn calls_per_minute(&self) -> u32 {
        self.calls_per_second.saturating_mul(60)
    }
}
