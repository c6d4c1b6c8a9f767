//! What a POP withstands. The peer of each row is the same POP with that defence switched off.

mod caps;
mod flood;
mod members;
mod quota;
mod starved;
mod talk;

use anyhow::{Result, bail};

use super::Table;

const GROUPS: &[&str] = &["starved", "overload", "junk", "caps", "members"];

pub(super) async fn run(arguments: &[String]) -> Result<Table> {
    let quick = arguments.iter().any(|argument| argument == "--quick");
    let wanted: Vec<&str> =
        arguments.iter().map(String::as_str).filter(|a| *a != "--quick").collect();
    if let Some(unknown) = wanted.iter().find(|group| !GROUPS.contains(group)) {
        bail!("no group '{unknown}'; there are: {}", GROUPS.join(", "));
    }
    let mut table = Table::new("guard");
    for group in GROUPS.iter().filter(|group| wanted.is_empty() || wanted.contains(group)) {
        let measured = match *group {
            "starved" => starved::run(&mut table, quick).await,
            "caps" => {
                caps::run(&mut table, quick);
                Ok(())
            }
            "members" => members::run(&mut table, quick).await,
            "overload" => flood::overload(&mut table, quick).await,
            _ => flood::junk(&mut table, quick).await,
        };
        table.end_group(group, measured)?;
    }
    Ok(table)
}
