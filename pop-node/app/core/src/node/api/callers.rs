//! `Callers.json`: reads and changes which list of the token's tenant has a number.

use proto::control::CallerList;
use proto::e164::E164;
use serde_json::json;

use super::form::{Form, invalid};
use crate::node::types::{Command, Reply, Request};

pub(super) fn read_number(form: Form<'_>) -> Result<E164, Reply> {
    form.require("Number")?;
    let number = E164::parse(form.get("Number"));
    number.map_err(|why| invalid(&format!("Number {why}: write it like +4930123456")))
}

/// Returns the reply to either method.
pub fn describe_caller(number: &E164, list: CallerList) -> Reply {
    Reply { status: 200, body: json!({ "number": number.as_str(), "list": list.name() }) }
}

pub(super) fn read(
    id: u64,
    request: &Request,
    find: impl FnOnce(&str) -> CallerList,
) -> Result<Command, Reply> {
    let form = Form(&request.params);
    if !request.is_post {
        form.allow(&[&["Number"]])?;
        let number = read_number(form)?;
        let reply = describe_caller(&number, find(number.as_str()));
        return Ok(Command::Reply { request: id, reply });
    }
    form.allow(&[&["Number", "List"]])?;
    let number = read_number(form)?;
    let list = CallerList::from_name(form.get("List"));
    let list = list.ok_or_else(|| invalid("List must be allow, block, reported or none"))?;
    Ok(Command::ListCaller { request: id, token: request.token.clone(), number, list })
}
