//! `meshctl tickets`

use anyhow::Result;
use clap::Subcommand;
use meshctl_client::mesh::Mesh;
use meshctl_client::refusal::Refusal;
use meshctl_client::table::{Printer, cell};
use proto::control::CentreQuestion;
use serde_json::{Value, json};
use tonic::Code;

use crate::centres::live::{field, items, query, tabulate};

const TICKET_COLUMNS: [&str; 7] =
    ["tenant", "ticket", "queue", "channel", "state", "waited_s", "agent"];

#[derive(Subcommand)]
pub(crate) enum Tickets {
    /// List waiting and assigned tickets in the order of service, up to 1,000 for each centre
    List {
        /// Only those of this tenant
        #[arg(long)]
        tenant: Option<String>,
        /// Only those of this queue
        #[arg(long)]
        queue: Option<String>,
    },
    /// Explain why a ticket is waiting: its steps, and why each agent is not offered it
    Explain {
        /// Ticket id, or the CallSid of its call
        ticket: String,
        /// Look only in this tenant's centre
        #[arg(long)]
        tenant: Option<String>,
    },
}

pub(crate) async fn run(command: Tickets, mesh: &Mesh, printer: &Printer) -> Result<()> {
    match command {
        Tickets::List { tenant, queue } => {
            let tenant = tenant.unwrap_or_default();
            let mut tickets = Vec::new();
            for router in query(CentreQuestion { tenant, ticket: String::new() }, mesh).await? {
                for ticket in items(&router, "tickets").iter().filter_map(Value::as_object) {
                    let mut ticket = ticket.clone();
                    ticket.insert("tenant".into(), field(&router, "tenant").clone());
                    tickets.push(Value::Object(ticket));
                }
            }
            tickets.retain(|one| queue.as_deref().is_none_or(|queue| field(one, "queue") == queue));
            printer.done(&tickets, tabulate(&tickets, &TICKET_COLUMNS).trim_end())
        }
        Tickets::Explain { ticket, tenant } => {
            let message = format!("no router has the ticket {ticket:?}");
            let is_named = !ticket.is_empty();
            let question = CentreQuestion { tenant: tenant.unwrap_or_default(), ticket };
            let routers = if is_named { query(question, mesh).await? } else { Vec::new() };
            if routers.is_empty() {
                let fix = "see `meshctl tickets list`; a ticket is gone once it has ended";
                return Err(Refusal::local(Code::NotFound, "NOT_FOUND", message, fix).into());
            }
            let parts: Vec<_> = routers.iter().map(describe_ticket).collect();
            printer.done(&routers, parts.join("\n").trim_end())
        }
    }
}

fn describe_ticket(router: &Value) -> String {
    let explanation = field(router, "explanation");
    let ticket = |name| cell(field(field(explanation, "ticket"), name));
    let mut text = format!(
        "Ticket {} of {} in queue {}: {}, waited {} s",
        ticket("ticket"),
        cell(field(router, "tenant")),
        ticket("queue"),
        ticket("state"),
        ticket("waited_s"),
    );
    text.extend(field(explanation, "position").as_u64().map(|at| format!(", position {at}")));
    text.push('\n');
    text.extend(items(explanation, "steps").iter().map(|step| format!("  {}\n", cell(step))));
    let agents = field(explanation, "agents").as_object().into_iter().flatten();
    let agents: Vec<_> = agents.map(|(agent, why)| json!({ "agent": agent, "why": why })).collect();
    if agents.is_empty() {
        return text + "\nNo agent is logged in.\n";
    }
    text + "\n" + &tabulate(&agents, &["agent", "why"])
}
