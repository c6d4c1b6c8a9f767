//! The contact centre.

mod routing;

use anyhow::{Result, ensure};

use super::Table;

const GROUPS: [&str; 1] = ["routing"];

pub(super) fn run(arguments: &[String]) -> Result<Table> {
    let is_quick = arguments.iter().any(|argument| argument == "--quick");
    let groups: Vec<_> = arguments.iter().map(String::as_str).filter(|a| *a != "--quick").collect();
    ensure!(groups.iter().all(|group| GROUPS.contains(group)), "the groups are {GROUPS:?}");
    let is_wanted = |group| groups.is_empty() || groups.contains(&group);
    let mut table = Table::new("centre");
    if is_wanted("routing") {
        let measured = routing::measure(&mut table, is_quick);
        table.end_group("routing", measured)?;
    }
    Ok(table)
}
