//! `Revocations.json`: revokes the login tokens that a user of the tenant's contact centre has now.

use proto::centre::is_user;

use super::form::{Form, invalid};
use crate::node::types::{Command, Reply, Request};

pub(super) fn read(id: u64, request: &Request, unix_s: u64) -> Result<Command, Reply> {
    let form = Form(&request.params);
    form.allow(&[&["User", "IssuedBefore"]])?;
    form.require("User")?;
    let user = form.get("User").to_owned();
    if !is_user(&user) {
        return Err(invalid("User must be a token's sub: 1 to 64 letters, digits or ._-"));
    }
    let issued_before_s = match form.get("IssuedBefore") {
        "" => unix_s + 1,
        text => text.parse().map_err(|_| invalid("IssuedBefore must be in Unix seconds"))?,
    };
    Ok(Command::RevokeUser { request: id, token: request.token.clone(), user, issued_before_s })
}
