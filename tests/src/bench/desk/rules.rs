//! Intake with 50 rules, of which every message passes all and starts one.

use anyhow::{Result, ensure};
use serde_json::json;

use super::load::measure_intake;
use super::seed::Deployment;
use crate::bench::Table;
use crate::bench::Target::{AtLeast, Informational};
use crate::desk::{Api, CHAT_SECRET};

const RULES: u32 = 50;
const MESSAGES: u32 = 3_000;
const CUSTOMERS: u32 = 450;

pub(super) async fn run(table: &mut Table) -> Result<()> {
    for (database, is_postgres) in [("SQLite", false), ("PostgreSQL", true)] {
        for count in [0, RULES] {
            let mut deployment = Deployment::start(is_postgres).await?;
            deployment.desk.put("channel web", "chat", CHAT_SECRET, |text| text).await?;
            deployment.desk.serve().await?;
            let api = Api::new(&deployment.desk).await?;
            for number in 1..=count {
                let word =
                    if number == RULES { "order".to_owned() } else { format!("topic{number}") };
                let text = format!(
                    "on = 'message.received'\nfilter.channel = 'web'\nwords = ['{word}', 'subject {number}']\n\
                     steps.start.change = {{ priority = 'high', queue = 'sales' }}"
                );
                api.send(
                    &format!("PUT /v1/documents/flow/rule-{number:02}"),
                    &json!({ "text": text }),
                )
                .await?;
            }
            let rate = measure_intake(&deployment, MESSAGES, CUSTOMERS).await?;
            let missed = deployment
                .read_number("SELECT COUNT(*) FROM conversation WHERE queue <> 'sales'")
                .await?;
            ensure!(count == 0 || missed == 0.0, "the rule has missed {missed} conversations");
            let target = if count == 0 { Informational } else { AtLeast(200.0) };
            table.record(&format!("{database}: intake with {count} rules"), rate, target, "/s");
        }
    }
    Ok(())
}
