//! `meshctl porting`

use anyhow::Result;
use clap::{Args, Subcommand};
use meshctl_client::documents::{self, CandidateDoc};
use meshctl_client::mesh::{Channel, LIST_BYTES_MAX, Mesh};
use meshctl_client::table::{Layout, Printer, or_dash};
use meshctl_client::values::{
    Expected, Filter, Pages, PortEventWord, PortStateWord, Read, moment, moment_ms,
};
use meshctl_client::write::{Write, options};
use proto::control::porting_client::PortingClient;
use proto::control::{
    CreatePortOrderRequest, GetPortOrderRequest, ListPortOrdersRequest, PortDirection, PortOrder,
    RecordPortEventRequest,
};
use serde_json::json;

use crate::numbers::typed;

#[derive(Subcommand)]
pub(crate) enum Porting {
    /// Start porting numbers in from another carrier
    In(In),
    /// Start porting numbers out to another carrier
    Out(Out),
    /// Record a carrier's update to a port order
    Event(Event),
    /// Print a port order
    Get {
        /// Order id
        id: String,
        #[command(flatten)]
        read: Read,
    },
    /// List port orders
    List {
        /// Only this tenant
        #[arg(long, default_value = "", hide_default_value = true)]
        tenant: String,
        /// Only in this state
        #[arg(long, value_enum)]
        state: Option<PortStateWord>,
        #[command(flatten)]
        pages: Pages,
        #[command(flatten)]
        read: Read,
    },
}

#[derive(Args)]
#[command(after_help = "Example:
  meshctl porting in +4930123456 --tenant acme --from oldtel --pool ported --to carrier-de
  meshctl porting event port-1 submitted
  meshctl porting event port-1 foc-confirmed --foc 2027-01-31T10:00:00Z")]
pub(crate) struct In {
    /// Numbers, such as +4930123456
    #[arg(required = true)]
    pub(crate) numbers: Vec<String>,
    /// New owner
    #[arg(long)]
    pub(crate) tenant: String,
    /// Losing carrier
    #[arg(long, value_name = "CARRIER")]
    pub(crate) from: String,
    #[command(flatten)]
    pub(crate) shelf: Filter,
    /// Trunks or app/NAME that receive the calls
    #[arg(long, value_delimiter = ',', value_name = "TRUNK[:PRIORITY[:WEIGHT]],…")]
    pub(crate) to: Vec<String>,
    #[command(flatten)]
    pub(crate) write: Write,
}

#[derive(Args)]
pub(crate) struct Out {
    /// Numbers, such as +4930123456
    #[arg(required = true, value_parser = typed::argument)]
    pub(crate) numbers: Vec<String>,
    /// Current owner
    #[arg(long)]
    pub(crate) tenant: String,
    /// Gaining carrier
    #[arg(long, value_name = "CARRIER")]
    pub(crate) to: String,
    #[command(flatten)]
    pub(crate) write: Write,
}

#[derive(Args)]
pub(crate) struct Event {
    /// Order id
    pub(crate) id: String,
    /// What happened
    #[arg(value_enum)]
    pub(crate) event: PortEventWord,
    /// Firm order commitment (FOC) date, with foc-confirmed: RFC 3339, or relative such as +3d
    #[arg(long, value_name = "TIME", value_parser = moment_ms)]
    pub(crate) foc: Option<u64>,
    /// Reason
    #[arg(long, default_value = "", hide_default_value = true)]
    pub(crate) reason: String,
    #[command(flatten)]
    pub(crate) expected: Expected,
    #[command(flatten)]
    pub(crate) write: Write,
}

fn client(channel: Channel) -> PortingClient<Channel> {
    PortingClient::new(channel).max_decoding_message_size(LIST_BYTES_MAX)
}

pub(crate) async fn run(command: Porting, mesh: &Mesh, printer: &Printer) -> Result<()> {
    let order = match command {
        Porting::In(args) => {
            let country = args.shelf.country.as_deref();
            let request = CreatePortOrderRequest {
                options: options(&args.write),
                direction: PortDirection::In.into(),
                tenant: args.tenant,
                e164: args.numbers.iter().map(|text| typed::in_country(text, country)).collect(),
                other_carrier: args.from,
                shelf: Some(args.shelf.shelf()),
                candidates: documents::candidates(&args.to)?,
            };
            mesh.call(request, async |channel, r| client(channel).create(r).await).await?.order
        }
        Porting::Out(args) => {
            let request = CreatePortOrderRequest {
                options: options(&args.write),
                direction: PortDirection::Out.into(),
                tenant: args.tenant,
                e164: args.numbers,
                other_carrier: args.to,
                ..<_>::default()
            };
            mesh.call(request, async |channel, r| client(channel).create(r).await).await?.order
        }
        Porting::Event(args) => {
            let request = RecordPortEventRequest {
                options: options(&args.write),
                port_order_id: args.id,
                event: PortEventWord::of(Some(args.event)),
                foc_ms: args.foc.unwrap_or_default(),
                reason: args.reason,
                expect: args.expected.expect(),
            };
            let ask = async |channel, request| client(channel).record_event(request).await;
            mesh.call(request, ask).await?.order
        }
        Porting::Get { id: port_order_id, read } => {
            let request =
                GetPortOrderRequest { read: read.options(), port_order_id, consistency: 0 };
            mesh.call(request, async |channel, r| client(channel).get(r).await).await?.order
        }
        Porting::List { tenant, state, pages, read } => {
            let state = PortStateWord::of(state);
            return list(&tenant, state, pages, read, mesh, printer).await;
        }
    };
    let order = order.unwrap_or_default();
    printer.list(&document(&order), &HEAD, &[row(&order)])
}

async fn list(
    tenant: &str,
    state: i32,
    pages: Pages,
    read: Read,
    mesh: &Mesh,
    printer: &Printer,
) -> Result<()> {
    let fetch = async |page_size: u32, page_token: String| {
        let request = ListPortOrdersRequest {
            read: read.options(),
            tenant: tenant.to_owned(),
            state,
            page_size,
            page_token,
            consistency: 0,
        };
        let answer = mesh.call(request, async |channel, r| client(channel).list(r).await).await?;
        anyhow::Ok((answer.orders, answer.next_page_token))
    };
    printer.paged(pages, 100, Layout { head: &HEAD, row, document }, fetch).await
}

const HEAD: [&str; 8] =
    ["ORDER", "DIRECTION", "STATE", "TENANT", "CARRIER", "DATE", "NUMBERS", "LAST EVENT"];

fn direction(order: &PortOrder) -> &'static str {
    match order.direction() {
        PortDirection::In => "in",
        PortDirection::Out => "out",
        PortDirection::Unspecified => "-",
    }
}

fn row(order: &PortOrder) -> Vec<String> {
    let numbers = match order.e164.as_slice() {
        [first, _, ..] => format!("{first} and {} more", order.e164.len() - 1),
        few => few.join(" "),
    };
    let last = order.history.last().map(|entry| {
        let event = PortEventWord::word(entry.event);
        let at = moment(entry.log_time_ms);
        [event, &at, &entry.reason].join(" ").trim_end().to_owned()
    });
    vec![
        order.port_order_id.clone(),
        direction(order).into(),
        PortStateWord::word(order.state).into(),
        order.tenant.clone(),
        or_dash(&order.other_carrier),
        moment(order.foc_ms),
        or_dash(numbers),
        or_dash(last.unwrap_or_default()),
    ]
}

fn document(order: &PortOrder) -> serde_json::Value {
    let candidates: Vec<CandidateDoc> = order.candidates.iter().cloned().map(Into::into).collect();
    let history = order.history.iter().map(|entry| {
        json!({
            "log_time_ms": entry.log_time_ms, "event": PortEventWord::word(entry.event),
            "reason": entry.reason,
        })
    });
    json!({
        "id": order.port_order_id, "direction": direction(order),
        "state": PortStateWord::word(order.state), "tenant": order.tenant,
        "numbers": order.e164, "other_carrier": order.other_carrier, "foc_ms": order.foc_ms,
        "candidates": candidates, "history": history.collect::<Vec<_>>(), "etag": order.etag,
    })
}
