//! `Revocations.json`: revokes the login tokens that a user of the tenant's contact centre has now.

use proto::centre::is_user;

use super::form::{Form, invalid};
use crate::node::types::{Command, Reply, Request};

/// No token that was issued before that still works.
const TWO_DAYS_S: u64 = 2 * 86_400;
/// The control plane cuts a later time, too.
const CLOCK_SKEW_S: u64 = 60;

pub(super) fn read(id: u64, request: &Request, unix_s: u64) -> Result<Command, Reply> {
    let form = Form(&request.params);
    form.allow(&[&["User", "IssuedBefore"]])?;
    form.require("User")?;
    let user = form.get("User").to_owned();
    if !is_user(&user) {
        return Err(invalid("User must be a token's sub: 1 to 64 letters, digits or ._-"));
    }
    if request.params.iter().filter(|(name, _)| name == "User").count() > 1 {
        return Err(invalid("User is given twice: send one request for each user"));
    }
    let issued_before_s = match form.get("IssuedBefore") {
        "" => Some(unix_s + 1),
        text => text.parse().ok().filter(|time: &u64| time.abs_diff(unix_s) <= TWO_DAYS_S),
    };
    let why = "IssuedBefore must be in Unix seconds, within two days of now";
    let issued_before_s = issued_before_s.ok_or_else(|| invalid(why))?.min(unix_s + CLOCK_SKEW_S);
    Ok(Command::RevokeUser { request: id, token: request.token.clone(), user, issued_before_s })
}
