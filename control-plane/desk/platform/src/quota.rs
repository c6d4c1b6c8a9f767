//! Amounts for each day in UTC, which all instances share and a restart keeps.

use anyhow::Result;

use crate::store::{Db, args};
use crate::{DAY, now};

/// Adds to today's use, and returns whether that is within the limit. If not, do not commit.
pub async fn take(db: &mut Db, key: &str, amount: usize, limit: u64) -> Result<bool> {
    let sql = "INSERT INTO quota (id, used, expires_at) VALUES ($1, $2, $3) \
        ON CONFLICT (id) DO UPDATE SET used = quota.used + $2 RETURNING used";
    let end = now().floor(DAY) + DAY;
    let used =
        db.one::<u64>(sql, args![format!("{end} {key}"), i64::try_from(amount)?, end]).await?;
    Ok(used <= Some(limit))
}
