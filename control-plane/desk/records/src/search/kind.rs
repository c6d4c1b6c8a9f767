//! The kinds of records that can be found, and their columns. The record's table is always named `c`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "SearchKind")]
pub enum Kind {
    Conversation,
    Call,
    Case,
    Contact,
}

pub(super) struct Columns {
    pub(super) table: &'static str,
    pub(super) contact_id: &'static str,
    /// It has an index.
    pub(super) began_at: &'static str,
    pub(super) changed_at: &'static str,
    /// A number that changes with the texts, also if 0.3.0 has changed them. 0 without texts.
    pub(super) stamp: &'static str,
}

impl Kind {
    pub(crate) const ALL: [Self; 4] = [Self::Conversation, Self::Call, Self::Case, Self::Contact];

    pub(crate) const fn table(self) -> &'static str {
        self.columns().table
    }

    pub(super) const fn columns(self) -> Columns {
        match self {
            // `conversations` itself notices what 0.3.0 has changed.
            Self::Conversation => Columns {
                table: "conversation",
                contact_id: "c.contact_id",
                began_at: "c.created_at",
                changed_at: "c.updated_at",
                stamp: "CAST(1 AS BIGINT)",
            },
            Self::Call => Columns {
                table: "call",
                contact_id: "c.contact_id",
                began_at: "c.started_at",
                changed_at: "c.started_at",
                stamp: "CAST(CASE WHEN c.contact_id IS NULL THEN 0 ELSE \
                    COALESCE((SELECT 1 + COALESCE(completed_at, 0) FROM transcript WHERE id = c.id), 0) \
                    + (SELECT COALESCE(SUM(created_at), 0) FROM entry WHERE call_id = c.id) END AS BIGINT)",
            },
            Self::Case => Columns {
                table: "support_case",
                contact_id: "c.contact_id",
                began_at: "c.created_at",
                changed_at: "c.updated_at",
                stamp: "c.version + 1",
            },
            Self::Contact => Columns {
                table: "contact",
                contact_id: "c.id",
                began_at: "c.active_at",
                changed_at: "c.active_at",
                stamp: "CAST(c.version + (SELECT COALESCE(SUM(created_at), 0) FROM entry \
                    WHERE contact_id = c.id) AS BIGINT)",
            },
        }
    }
}
