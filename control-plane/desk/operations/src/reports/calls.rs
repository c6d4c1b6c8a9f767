//! What became of each incoming call. A call with tickets counts with one of them, and so in that ticket's
//! interval, queue and agent. Any other counts at its start.

use desk_records::timeline::result_without_ticket;
use schemars::JsonSchema;
use serde::Serialize;

pub(super) const SHORT_ABANDON_MS: i64 = 5_000;

/// Whether the call of the ticket `t` counts with it: the first answered ticket, or else the last one.
pub(super) const STANDS_FOR_CALL: &str = "t.id = (SELECT other.id FROM ticket AS other \
    WHERE other.call_id = t.call_id AND other.kind = 'inbound' AND other.result IS NOT NULL \
    ORDER BY CASE other.result WHEN 'answered' THEN 0 WHEN 'closed' THEN 2 ELSE 1 END, \
    CASE other.result WHEN 'answered' THEN 1 ELSE -1 END * COALESCE(other.queued_at, other.entered_at), \
    LENGTH(other.id), other.id LIMIT 1)";

/// Returns the SQL of the result of the call that counts with the ticket `t`. It is empty if none does.
pub(super) fn result_of_ticket() -> String {
    format!(
        "COALESCE((SELECT CASE WHEN t.result IN ('answered', 'callback') THEN t.result \
         WHEN own.outcome = 'forwarded' THEN 'forwarded' WHEN t.result = 'closed' THEN 'closed' \
         WHEN own.outcome = 'voicemail' THEN 'voicemail' \
         WHEN t.result = 'abandoned' AND t.wait_ms <= {SHORT_ABANDON_MS} THEN 'short_abandoned' \
         WHEN t.result IN ('abandoned', 'timeout', 'full', 'left') THEN t.result \
         WHEN t.result = 'redirected' THEN 'left' WHEN t.result = 'error' THEN 'failed' ELSE 'lost' END \
         FROM call AS own WHERE own.id = t.call_id AND own.is_outbound = 0 AND t.is_reconnection = 0 AND {STANDS_FOR_CALL}), '')"
    )
}

/// Returns the table `t` of the ended calls without a ticket.
pub(super) fn without_ticket() -> String {
    let result = result_without_ticket("own");
    let rest =
        "CAST('' AS TEXT) AS queue, CAST(NULL AS TEXT) AS agent, CAST('voice' AS TEXT) AS channel";
    format!(
        "(SELECT id, started_at AS entered_at, {result} AS result, {rest} FROM call AS own \
         WHERE cached_has_ticket IS NULL AND is_outbound = 0 AND ended_at IS NOT NULL \
         AND NOT EXISTS (SELECT 1 FROM ticket WHERE call_id = own.id) \
         UNION ALL SELECT id, started_at, 'screened', {rest} FROM rejected_call \
         WHERE NOT EXISTS (SELECT 1 FROM call WHERE call.id = rejected_call.id)) AS t"
    )
}

/// Each incoming call is in `total` and in one other count.
#[derive(Clone, Default, Serialize, JsonSchema)]
pub(super) struct CallCounts {
    total: i64,
    /// By an agent, however often it was transferred.
    answered: i64,
    /// The caller hung up after more than 5 s in a queue.
    abandoned: i64,
    short_abandoned: i64,
    callback: i64,
    timeout: i64,
    full: i64,
    /// The menu, the app or the calls API took it out of its queue.
    left: i64,
    /// During opening hours.
    voicemail: i64,
    /// A number that the menu dialled has answered.
    forwarded: i64,
    /// After hours, by the check of the menu or of the queue, with or without a voicemail.
    closed: i64,
    /// It ended in the menu or app.
    menu: i64,
    /// The bot has not handed it over.
    bot: i64,
    screened: i64,
    failed: i64,
    /// The end of its ticket is not known.
    lost: i64,
}

impl CallCounts {
    pub(super) const RESULTS: &str = "answered abandoned short_abandoned callback timeout full left voicemail \
        forwarded closed menu bot screened failed lost";

    pub(super) fn add(&mut self, result: &str, calls: i64) {
        let count = match result {
            "" => return,
            "answered" => &mut self.answered,
            "abandoned" => &mut self.abandoned,
            "short_abandoned" => &mut self.short_abandoned,
            "callback" => &mut self.callback,
            "timeout" => &mut self.timeout,
            "full" => &mut self.full,
            "left" => &mut self.left,
            "voicemail" => &mut self.voicemail,
            "forwarded" => &mut self.forwarded,
            "closed" => &mut self.closed,
            "menu" => &mut self.menu,
            "bot" => &mut self.bot,
            "screened" => &mut self.screened,
            "failed" => &mut self.failed,
            _ => &mut self.lost,
        };
        *count += calls;
        self.total += calls;
    }
}
