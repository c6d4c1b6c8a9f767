//! What a report adds up. A conversation has several tickets, so its figures come from the table `timing`,
//! whose rows get the column names of tickets here.

use desk_records::timeline::{DISPOSITION, WRAP_MS};

use super::cache::IS_OUTBOUND;
use super::calls;

/// Whether the ticket `t` is one of a conversation, and not of a call or another service.
pub(super) const IS_OF_CONVERSATION: &str =
    "(t.channel IN ('chat', 'email') AND t.id LIKE '________-____-____-____-____________.%')";

/// The handle time of the conversation of the response `t`, which is null until an answered ticket has ended.
/// The search fits the index `ticket_conversation`.
pub(super) const CONVERSATION_HANDLE_MS: &str = "(SELECT CAST(SUM(part.talk_ms + part.hold_ms \
    + COALESCE(part.cached_wrap_ms, (SELECT SUM(wrap_ms) FROM wrap_up WHERE ticket_id = part.id), 0)) AS BIGINT) \
    FROM ticket AS part WHERE part.channel <> 'voice' AND RTRIM(part.id, '0123456789') = t.conversation_id || '.' AND part.result = 'answered')";

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Source {
    /// Of calls and of other services.
    Tickets,
    /// The failed offers `o` of any ticket.
    Offers,
    CallsWithoutTicket,
    /// At their start.
    FirstResponses,
    NextResponses,
    /// At their end.
    Resolutions,
}

impl Source {
    /// Returns the table with the alias `t`.
    pub(super) fn table(self) -> String {
        let (time, kind) = match self {
            Self::Tickets | Self::Offers => return "ticket AS t".to_owned(),
            Self::CallsWithoutTicket => return calls::without_ticket(),
            Self::FirstResponses => ("started_at", "first"),
            Self::NextResponses => ("started_at", "next"),
            Self::Resolutions => ("ended_at", "resolution"),
        };
        format!(
            "(SELECT id, conversation_id, queue, agent, {time} AS entered_at, due_at, ended_at, duration_ms, \
             business_ms, reopenings, label_ids, score, first_contact, COALESCE(outcome, 'waiting') AS result, channel AS channel_name, \
             CASE WHEN medium = 'email' THEN 'email' ELSE 'chat' END AS channel FROM timing WHERE kind = '{kind}') AS t"
        )
    }

    /// Returns the alias of the table that has the time and the agent.
    pub(super) fn owner(self) -> &'static str {
        if self == Self::Offers { "o" } else { "t" }
    }

    pub(super) const fn disposition(self) -> &'static str {
        match self {
            Self::Tickets | Self::Offers => DISPOSITION,
            Self::CallsWithoutTicket => "CAST(NULL AS TEXT)",
            _ => "(SELECT disposition FROM conversation WHERE id = t.conversation_id)",
        }
    }

    /// They are separated by spaces.
    pub(super) const fn label_ids(self) -> &'static str {
        match self {
            Self::Tickets | Self::Offers | Self::CallsWithoutTicket => "CAST('' AS TEXT)",
            _ => "COALESCE(t.label_ids, '')",
        }
    }

    pub(super) const fn channel_name(self) -> &'static str {
        match self {
            Self::Tickets | Self::CallsWithoutTicket => "t.channel",
            Self::Offers => {
                "COALESCE((SELECT channel FROM conversation WHERE id = SUBSTR(t.id, 1, 36)), t.channel)"
            }
            _ => "t.channel_name",
        }
    }
}

/// Returns a table of the agents' work: what a report counts as offered, and the warm transfers. It has `entered_at`,
/// `queue`, `channel`, `result`, `wait_ms` and `handle_ms`.
pub(crate) fn offered(channel: &str) -> String {
    let mut sql = format!(
        "SELECT entered_at, queue, channel, result, wait_ms, talk_ms + hold_ms + COALESCE(cached_wrap_ms, {WRAP_MS}) AS handle_ms \
         FROM ticket AS t WHERE kind = 'inbound' AND result <> 'closed' AND {IS_OUTBOUND} = 0 AND NOT {IS_OF_CONVERSATION}"
    );
    if channel != proto::centre::VOICE {
        sql += &format!(
            " UNION ALL SELECT entered_at, queue, channel, result, duration_ms, {CONVERSATION_HANDLE_MS} \
             FROM {}",
            Source::FirstResponses.table()
        );
    }
    format!("({sql}) AS offered")
}
