//! The API of the audit log.

use anyhow::Result;
use desk_platform::audit::AuditRow;
use desk_platform::http::{Api, Context, Empty, List, PAGE};
use desk_platform::roles::Scope;
use desk_platform::store::args;
use schemars::JsonSchema;
use serde::Deserialize;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Filter {
    /// The id of a contact, user or other object.
    subject: Option<String>,
    /// In place of `subject`. A contact's id also finds its conversations, messages, calls and cases, and a
    /// user's e-mail address finds what was done by and to that user.
    about: Option<String>,
    cursor: Option<String>,
}

pub(super) fn routes(api: &mut Api) {
    api.route("GET /v1/audit", Scope::Privacy, "List the audit log, newest first", list);
}

/// Returns a query for the id `$1`, and for those of the records that belong to that contact.
fn select_related() -> String {
    let members = "SELECT id FROM contact WHERE id = $1 OR merged_into = $1";
    let [conversations, calls, cases] = ["conversation", "call", "support_case"]
        .map(|table| format!("SELECT id FROM {table} WHERE contact_id IN ({members})"));
    let messages = format!("SELECT id FROM message WHERE conversation_id IN ({conversations})");
    [members, &conversations, &calls, &cases, &messages, "SELECT $1"].join(" UNION ALL ")
}

async fn list(cx: Context, filter: Filter, _: Empty) -> Result<List<AuditRow>> {
    let (subject, value) = match (filter.about, filter.subject) {
        (Some(email), _) if email.contains('@') => {
            let user = "(SELECT id FROM account WHERE email = $1)";
            (format!("(actor = {user} OR subject = {user})"), email.trim().to_lowercase())
        }
        (Some(id), _) => (format!("subject IN ({})", select_related()), id),
        (None, Some(subject)) => ("subject = $1".to_owned(), subject),
        (None, None) => ("$1 = ''".to_owned(), String::new()),
    };
    let sql = format!("SELECT * FROM audit WHERE id < $2 AND {subject} ORDER BY id DESC LIMIT $3");
    let args = args![value, filter.cursor.unwrap_or("~".into()), PAGE];
    let rows = cx.store.all(&sql, args).await?;
    Ok(List::page(rows, |row: &AuditRow| row.id.clone()))
}
