//! `meshctl trunks trace`: the SIP messages of a trunk as they pass, at all POPs.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, ensure};
use clap::Args;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use meshctl_client::mesh::Mesh;
use meshctl_client::survey;
use meshctl_client::table::{Printer, note};
use meshctl_client::values::duration_ms;
use meshctl_client::write::new_request_id;
use meshctl_views::trace::Page;
use proto::control::TraceQuestion;
use proto::control::pop_question::About;
use tokio::time::{Instant, sleep, timeout_at};

const INTERVAL: Duration = Duration::from_millis(250);
const RETRY: Duration = Duration::from_secs(2);

/// `meshctl trace --trunk ID`, the released spelling of `trunks trace ID`.
#[derive(Args)]
pub(crate) struct ReleasedTrace {
    /// Trunk id
    #[arg(long, value_name = "ID")]
    pub(crate) trunk: String,
    #[command(flatten)]
    pub(crate) options: TraceOptions,
}

#[derive(Args)]
pub(crate) struct TraceOptions {
    /// Only this POP
    #[arg(long, value_name = "ID")]
    pop: Option<String>,
    /// Print full messages, with passwords and keys masked; needs the reveal permission on calls/*
    #[arg(long)]
    whole: bool,
    /// Exit after this many messages
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,
    /// Exit after this time
    #[arg(long = "for", value_name = "DURATION", default_value = "1h", value_parser = duration_ms)]
    time: u64,
}

/// Each POP is read at its own pace, so that a silent one holds up no other.
struct Reader {
    pop: String,
    about: TraceQuestion,
    /// `None` until the POP has answered.
    dropped: Option<u64>,
}

impl Reader {
    async fn read(self, mesh: &Mesh, pause: Duration) -> (Self, Result<Page>) {
        sleep(pause).await;
        let page = survey::read(mesh, &self.pop, About::Trace(self.about.clone()), 0).await;
        (self, page)
    }

    fn advance(&mut self, page: &Page) {
        let pop = &self.pop;
        match self.dropped.replace(page.dropped) {
            None => note(&format!("tracing {} at {pop}", self.about.trunk_id)),
            Some(_) if page.new => note(&format!("the trace at {pop} had a gap")),
            Some(before) if page.dropped > before => {
                note(&format!(
                    "{} messages at {pop} were skipped because they arrived too fast",
                    page.dropped - before
                ));
            }
            Some(_) => {}
        }
        self.about.cursor = page.cursor;
    }
}

pub(crate) async fn run(
    trunk: String,
    trace: TraceOptions,
    mesh: &Mesh,
    printer: &Printer,
) -> Result<()> {
    meshctl_client::trunks::fetch(&trunk, mesh).await?;
    let mut pops = survey::pops(mesh).await?;
    pops.retain(|(pop, _)| trace.pop.as_ref().is_none_or(|wanted| wanted == pop));
    ensure!(!pops.is_empty(), "there is no such live POP: see `meshctl pops list`");
    let about = TraceQuestion {
        trace_id: new_request_id(),
        trunk_id: trunk,
        whole: trace.whole,
        cursor: 0,
    };
    let mut readers = FuturesUnordered::new();
    for (pop, _) in &pops {
        readers.push(
            Reader { pop: pop.clone(), about: about.clone(), dropped: None }
                .read(mesh, Duration::ZERO),
        );
    }
    let end = Instant::now() + Duration::from_millis(trace.time);
    let mut shown = 0;
    let mut failing = BTreeSet::new();
    while let Ok(Some((mut reader, page))) = timeout_at(end, readers.next()).await {
        let page = match page {
            Ok(page) => page,
            Err(error) => {
                let is_new_failure = failing.insert(reader.pop.clone());
                if failing.len() == pops.len() {
                    return Err(error);
                } else if is_new_failure {
                    note(&format!("{} is missing: {error:#}", reader.pop));
                }
                readers.push(reader.read(mesh, RETRY));
                continue;
            }
        };
        failing.remove(&reader.pop);
        reader.advance(&page);
        for mut message in page.messages {
            message.pop.clone_from(&reader.pop);
            shown += 1;
            if !printer.stream(&message, &message.words())? || Some(shown) == trace.count {
                return Ok(());
            }
        }
        readers.push(reader.read(mesh, INTERVAL));
    }
    Ok(())
}
