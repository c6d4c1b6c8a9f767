//! The figures of the console and of `meshctl apply`.

mod apply;
mod fleet;
mod large;
mod load;
mod script;

use anyhow::{Result, bail};

use super::Table;

const GROUPS: [&str; 4] = ["load", "tabs", "large", "apply"];

pub(super) async fn run(arguments: &[String]) -> Result<Table> {
    if let Some(unknown) = arguments.iter().find(|group| !GROUPS.contains(&group.as_str())) {
        bail!("no group '{unknown}'; there are: {}", GROUPS.join(", "));
    }
    let is_wanted = |group: &str| arguments.is_empty() || arguments.iter().any(|it| it == group);
    let mut table = Table::new("console");
    if is_wanted("load") {
        let measured = load::first_visit(&mut table).await;
        table.end_group("load", measured)?;
    }
    if is_wanted("tabs") {
        let measured = load::tabs(&mut table).await;
        table.end_group("tabs", measured)?;
    }
    if is_wanted("large") {
        let measured = large::run(&mut table).await;
        table.end_group("large", measured)?;
    }
    if is_wanted("apply") {
        let measured = apply::run(&mut table).await;
        table.end_group("apply", measured)?;
    }
    Ok(table)
}
