//! `meshctl prices`

mod cells;
mod dates;
mod doubts;
mod head;
mod preamble;
mod sheet;
mod status;
mod survey;
#[cfg(test)]
mod tests;

use std::path::PathBuf;

use anyhow::{Context, Error, Result};
use clap::{Args, Subcommand};
use encoding_rs::Encoding;
use mesh_workbook::SheetOptions;
use meshctl_client::mesh::Mesh;
use meshctl_client::table::Printer;
use meshctl_client::text;
use meshctl_client::values::{Read, moment};
use meshctl_client::write::{Write, options};
use proto::control::routing_client::RoutingClient;
use proto::control::{DeletePricesRequest, ListPricesRequest, PriceList, PutPricesRequest};
use proto::prices::{Amount, Rate};
use serde_json::{Value, json};

#[derive(Subcommand)]
pub(crate) enum Prices {
    /// Parse a carrier's rate deck offline and show the rates
    Check(Box<File>),
    /// Import a carrier's rate deck for a trunk, atomically
    Import {
        /// Trunk id
        trunk: String,
        #[command(flatten)]
        file: Box<File>,
        /// The file has only changes; other prefixes keep their rates
        #[arg(long)]
        partial: bool,
        #[command(flatten)]
        write: Write,
    },
    /// List rate decks
    List {
        /// Only this trunk
        trunk: Option<String>,
        #[command(flatten)]
        read: Read,
    },
    /// Delete a trunk's rate decks
    Delete {
        /// Trunk id
        trunk: String,
        /// Only this rate deck
        #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u64).range(1..))]
        list: Option<u64>,
        #[command(flatten)]
        write: Write,
    },
}

#[derive(Args)]
pub(crate) struct File {
    /// CSV or .xlsx file; "-" for standard input
    #[arg(value_name = "FILE")]
    path: PathBuf,
    /// File encoding, such as windows-1250 [default: detected]
    #[arg(long, value_parser = text::encoding)]
    encoding: Option<&'static Encoding>,
    #[command(flatten)]
    sheet: SheetOptions,
    #[command(flatten)]
    reading: sheet::ParseOptions,
}

impl File {
    fn read(&self) -> Result<PriceList> {
        let table = text::read_table(&self.path, text::RATE_DECK, self.encoding, &self.sheet)?;
        sheet::read(&table, &self.reading)
            .with_context(|| format!("{} is not valid", self.path.display()))
    }
}

pub(crate) async fn run(command: Prices, mesh: &Mesh, printer: &Printer) -> Result<()> {
    match command {
        Prices::Check(file) => check(&file, printer),
        Prices::Import { trunk, file, partial, write } => {
            import(PriceList { trunk_id: trunk, partial, ..file.read()? }, &write, mesh, printer)
                .await
        }
        Prices::List { trunk, read } => list(trunk.unwrap_or_default(), read, mesh, printer).await,
        Prices::Delete { trunk, list, write } => {
            let trunk_id = trunk.clone();
            let number = list.unwrap_or(0);
            let request = DeletePricesRequest { options: options(&write), trunk_id, number };
            let ask =
                async |channel, request| RoutingClient::new(channel).delete_prices(request).await;
            let revision = mesh.call(request, ask).await?.header.unwrap_or_default().revision;
            let what = list.map_or("prices".into(), |number| format!("price list {number}"));
            let sentence = format!("{what} of trunk {trunk} deleted at revision {revision}");
            printer
                .done(&json!({ "deleted": trunk, "list": list, "revision": revision }), &sentence)
        }
    }
}

pub(crate) fn check(file: &File, printer: &Printer) -> Result<()> {
    let list = file.read()?;
    let mut rates: Vec<Rate> = list.rates().collect();
    rates.sort_by_cached_key(|rate| (rate.prefix.to_string(), rate.terms.valid_from_ms));
    let bound = |unix_ms| (unix_ms > 0).then(|| moment(unix_ms));
    let document = |Rate { prefix, per_minute, terms }| {
        json!({
            "prefix": prefix.to_string(),
            "per_minute": per_minute.to_string(),
            "connect_fee": Amount(terms.connect_fee).to_string(),
            "currency": list.currency,
            "increment": format!("{}/{}", terms.first_seconds, terms.next_seconds),
            "valid_from": bound(terms.valid_from_ms.max(list.valid_from_ms)),
            "valid_until": bound(terms.valid_until_ms),
            "blocked": terms.blocked,
        })
    };
    let fields = "prefix per_minute connect_fee currency increment valid_from valid_until blocked";
    print(&rates.into_iter().map(document).collect::<Vec<_>>(), fields, printer)
}

async fn import(list: PriceList, write: &Write, mesh: &Mesh, printer: &Printer) -> Result<()> {
    // A node would reject a very large deck without a useful message.
    list.check().map_err(Error::msg)?;
    let summary = list.summarize();
    let request = PutPricesRequest { options: options(write), list: Some(list) };
    let ask = async |channel, request| RoutingClient::new(channel).put_prices(request).await;
    let header = mesh.call(request, ask).await?.header.unwrap_or_default();
    let trunk = summary.trunk_id;
    let rates = summary.rates;
    let currency = summary.currency;
    let from = moment(summary.valid_from_ms.max(header.log_time_ms));
    let revision = header.revision;
    let document = json!({
        "trunk": trunk, "rates": rates, "currency": currency, "valid_from": from, "revision": revision,
    });
    let stored = format!("{rates} rates in {currency} stored for trunk {trunk}");
    printer.done(&document, &format!("{stored} at revision {revision}, valid from {from}"))
}

async fn list(trunk_id: String, read: Read, mesh: &Mesh, printer: &Printer) -> Result<()> {
    let ask = async |channel, request| RoutingClient::new(channel).list_prices(request).await;
    let answer = mesh.call(ListPricesRequest { trunk_id, read: read.options() }, ask).await?;
    let documents = answer.lists.iter().map(|list| {
        json!({
            "trunk": list.trunk_id,
            "list": list.number,
            "valid_from": moment(list.valid_from_ms),
            "partial": list.partial,
            "currency": list.currency,
            "rates": list.rates,
            "bytes": list.bytes,
        })
    });
    let fields = "trunk list valid_from partial currency rates bytes";
    print(&documents.collect::<Vec<_>>(), fields, printer)
}

/// The documents, or a table of their fields in this order.
fn print(documents: &[Value], fields: &str, printer: &Printer) -> Result<()> {
    let cell = |value: Option<&Value>| match value {
        None | Some(Value::Null | Value::Bool(false)) => "-".to_owned(),
        Some(Value::Bool(true)) => "yes".to_owned(),
        Some(Value::String(text)) => text.clone(),
        Some(other) => other.to_string(),
    };
    let row = |document: &Value| fields.split(' ').map(|field| cell(document.get(field))).collect();
    let rows: Vec<Vec<String>> = documents.iter().map(row).collect();
    printer.list(&documents, &fields.to_uppercase().split(' ').collect::<Vec<_>>(), &rows)
}
