//! The macros that use a label or a queue.

use anyhow::Result;
use desk_platform::store::{Db, args};
use desk_records::conversations::change::Actions;
use desk_records::conversations::references::Reference;

pub(super) async fn find_users(db: &mut Db, reference: Reference<'_>) -> Result<Vec<String>> {
    let sql = "SELECT title, actions FROM article WHERE purpose = 'reply' AND is_source = 1 ORDER BY title";
    let mut users = Vec::new();
    for (title, actions) in db.all::<(String, String)>(sql, args![]).await? {
        if serde_json::from_str::<Actions>(&actions)?.uses(reference) {
            users.push(format!("macro {title}"));
        }
    }
    Ok(users)
}
