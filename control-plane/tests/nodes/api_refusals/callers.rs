//! The rows of caller lists.

use super::*;

fn edit(number: &str) -> c::EditCallersRequest {
    let list = c::CallerList::Block.into();
    let numbers = vec![number.into()];
    c::EditCallersRequest { tenant: "first".into(), list, numbers, ..<_>::default() }
}

fn get(number: &str) -> c::GetCallersRequest {
    c::GetCallersRequest { tenant: "none".into(), number: number.into(), read: None }
}

pub(super) fn rows() -> Vec<Row> {
    vec![
        write!("Callers/Edit", Ok(()), "numbers", edit(NUMBER), edit("030")),
        read!("Callers/Get", GONE, "number", get(NUMBER), get("030")),
    ]
}
