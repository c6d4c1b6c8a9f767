//! `meshctl numbers`

mod amend;
mod args;
mod batches;
mod entries;
mod import;
mod sheet;
mod show;
pub(crate) mod typed;

use anyhow::{Result, bail};
pub(crate) use args::Numbers;
pub(crate) use import::import_one;
use meshctl_client::documents;
use meshctl_client::mesh::{Channel, LIST_BYTES_MAX, Mesh};
use meshctl_client::table::Printer;
use meshctl_client::values::{Filter, Pages, Read, State, Type};
use meshctl_client::write::{new_options, options};
use proto::control::allocate_number_request::Which;
use proto::control::numbers_client::NumbersClient;
use proto::control::{
    ActivateNumberRequest, AllocateNumberRequest, BatchAllocateRequest, BlockNumbersRequest,
    CancelReservationRequest, Candidates, DecommissionNumbersRequest, ExtendReservationRequest,
    GetNumberRequest, GetReservationRequest, ListAvailableRequest, ListBlocksRequest,
    ListNumbersRequest, ListPoolsRequest, ListReservationsRequest, Number, NumberPick, NumberState,
    RejectNumberRequest, ReleaseNumberRequest, ReserveNumbersRequest, ResumeNumberRequest,
    RouteCandidate, SelectCallerIdRequest, SuspendNumberRequest, Tags, TransferNumberRequest,
    UnblockNumbersRequest, UpdateNumberRequest,
};
use proto::e164::E164;
use serde_json::json;

use self::args::{Allocate, List, NumberArgs, Range, Reservations, Reserve};

/// Numbers and blocks of one page.
const PAGE: u32 = 1_000;
/// Reservations of one page.
const PAGE_SMALL: u32 = 100;

/// The connection and the output.
type To<'a> = (&'a Mesh, &'a Printer);

fn client(channel: Channel) -> NumbersClient<Channel> {
    NumbersClient::new(channel).max_decoding_message_size(LIST_BYTES_MAX)
}

pub(crate) async fn run(command: Numbers, mesh: &Mesh, printer: &Printer) -> Result<()> {
    let to = (mesh, printer);
    match command {
        Numbers::Import(import) => import::run(import, to).await,
        Numbers::ImportBlock(import) => import::run_block(import, to).await,
        Numbers::Move(args) => amend::change_pool(args, to).await,
        Numbers::Blocks { filter, pages, read } => blocks(&filter, pages, read, to).await,
        Numbers::Pools(read) => pools(read, to).await,
        Numbers::Allocate(args) => {
            let tenant = args.tenant.clone();
            crate::tenants::warn_if_new(&tenant, allocate(*args, to), mesh, printer).await
        }
        Numbers::Reclaim { number, tenant, to: trunks, write } => {
            let candidates = documents::candidates(&trunks)?;
            let options = options(&write);
            let which = Some(Which::E164(number));
            let request =
                AllocateNumberRequest { options, tenant, which, candidates, ..<_>::default() };
            allocate_one(request, to).await
        }
        Numbers::Reserve(args) => reserve(args, to).await,
        Numbers::Reservations(command) => reservations(command, to).await,
        Numbers::Get { number, read } => show::one(get(number, read, mesh).await?, printer),
        Numbers::List(args) => list(*args, to).await,
        Numbers::Available { filter, prefix, count, read } => {
            let shelf = Some(filter.shelf());
            let pick = Some(NumberPick { shelf, prefix, count, ..<_>::default() });
            let request = ListAvailableRequest { read: read.options(), pick, consistency: 0 };
            let ask = async |channel, request| client(channel).list_available(request).await;
            show::many(mesh.call(request, ask).await?.numbers, printer)
        }
        Numbers::CallerId { destination, tenant, types, fallback, read } => {
            let request = SelectCallerIdRequest {
                read: read.options(),
                tenant,
                destination,
                types: types.into_iter().map(|one| Type::of(Some(one))).collect(),
                fallback_countries: fallback,
                consistency: 0,
            };
            let ask = async |channel, request| client(channel).select_caller_id(request).await;
            show::one(mesh.call(request, ask).await?.number, printer)
        }
        command => change(command, to).await,
    }
}

/// Runs the subcommands that change an existing number's state.
async fn change(command: Numbers, to: To<'_>) -> Result<()> {
    let (mesh, printer) = to;
    let number = match command {
        Numbers::Activate { number: e164, tenant, shown, expected, write } => {
            let options = options(&write);
            let compliance = shown.compliance();
            let expect = expected.expect();
            let request = ActivateNumberRequest { options, e164, tenant, compliance, expect };
            mesh.call(request, async |channel, r| client(channel).activate(r).await).await?.number
        }
        Numbers::Reject(NumberArgs { number: e164, expected, write }) => {
            let options = options(&write);
            let expect = expected.expect();
            let request = RejectNumberRequest { options, e164, expect };
            mesh.call(request, async |channel, r| client(channel).reject(r).await).await?.number
        }
        Numbers::Release { number: e164, tenant, expected, write } => {
            let options = options(&write);
            let expect = expected.expect();
            let request = ReleaseNumberRequest { options, e164, tenant, expect };
            mesh.call(request, async |channel, r| client(channel).release(r).await).await?.number
        }
        Numbers::Transfer { number: e164, from, to, shown, expected, write } => {
            let request = TransferNumberRequest {
                options: options(&write),
                e164,
                from_tenant: from,
                to_tenant: to,
                expect: expected.expect(),
                compliance: shown.compliance(),
            };
            mesh.call(request, async |channel, r| client(channel).transfer(r).await).await?.number
        }
        Numbers::Suspend { reason, one: NumberArgs { number: e164, expected, write } } => {
            let options = options(&write);
            let expect = expected.expect();
            let request = SuspendNumberRequest { options, e164, reason, expect };
            mesh.call(request, async |channel, r| client(channel).suspend(r).await).await?.number
        }
        Numbers::Resume(NumberArgs { number: e164, expected, write }) => {
            let options = options(&write);
            let expect = expected.expect();
            let request = ResumeNumberRequest { options, e164, expect };
            mesh.call(request, async |channel, r| client(channel).resume(r).await).await?.number
        }
        Numbers::Set { number: e164, tenant, to, tag, expected, write } => {
            let candidates = to.map(|to| documents::candidates(&to)).transpose()?;
            let request = UpdateNumberRequest {
                options: options(&write),
                e164,
                tenant,
                candidates: candidates.map(|candidates| Candidates { candidates }),
                tags: tag.map(|tags| Tags { tags }),
                expect: expected.expect(),
            };
            mesh.call(request, async |channel, r| client(channel).update(r).await).await?.number
        }
        command => return change_range(command, to).await,
    };
    show::one(number, printer)
}

async fn change_range(command: Numbers, (mesh, printer): To<'_>) -> Result<()> {
    let (changed, done) = match command {
        Numbers::Block { reason, range, filter } => {
            let Range { number, count, expected, write } = range;
            let e164 = typed::in_country(&number, filter.country.as_deref());
            let options = options(&write);
            let expect = expected.expect();
            let shelf = (!filter.is_empty()).then(|| filter.shelf());
            let request = BlockNumbersRequest { options, e164, count, reason, shelf, expect };
            let ask = async |channel, request| client(channel).block(request).await;
            (mesh.call(request, ask).await?.changed, "blocked")
        }
        Numbers::Unblock(Range { number: e164, count, expected, write }) => {
            let options = options(&write);
            let expect = expected.expect();
            let request = UnblockNumbersRequest { options, e164, count, expect };
            let ask = async |channel, request| client(channel).unblock(request).await;
            (mesh.call(request, ask).await?.changed, "unblocked")
        }
        Numbers::Decommission(Range { number: e164, count, expected, write }) => {
            let options = options(&write);
            let expect = expected.expect();
            let request = DecommissionNumbersRequest { options, e164, count, expect };
            let ask = async |channel, request| client(channel).decommission(request).await;
            (mesh.call(request, ask).await?.changed, "decommissioned")
        }
        // `run` and `change` carry out the others.
        _ => return Ok(()),
    };
    printer.done(&json!({ "changed": changed }), &format!("{changed} numbers {done}"))
}

pub(crate) async fn get(e164: String, read: Read, mesh: &Mesh) -> Result<Option<Number>> {
    let request = GetNumberRequest { read: read.options(), e164, consistency: 0 };
    let ask = async |channel, request| client(channel).get(request).await;
    Ok(mesh.call(request, ask).await?.number)
}

/// Returns the first of a tenant's active numbers that start with these digits.
pub(crate) async fn find_active(
    tenant: &str,
    prefix: String,
    mesh: &Mesh,
) -> Result<Option<Number>> {
    let fetch = async |page_size, page_token| {
        let request = ListNumbersRequest {
            state: NumberState::Active.into(),
            tenant: tenant.into(),
            prefix: prefix.clone(),
            page_size,
            page_token,
            ..<_>::default()
        };
        let ask = async |channel, request| client(channel).list(request).await;
        let answer = mesh.call(request, ask).await?;
        Ok((answer.numbers, answer.next_page_token))
    };
    Ok(meshctl_client::mesh::fetch_all(fetch).await?.into_iter().next())
}

pub(crate) async fn allocate_named(
    number: &E164,
    tenant: &str,
    candidate: RouteCandidate,
    mesh: &Mesh,
) -> Result<Option<Number>> {
    let request = AllocateNumberRequest {
        options: new_options(),
        tenant: tenant.into(),
        which: Some(Which::E164(number.as_str().into())),
        candidates: vec![candidate],
        ..<_>::default()
    };
    let ask = async |channel, request| client(channel).allocate(request).await;
    Ok(mesh.call(request, ask).await?.number)
}

async fn allocate_one(request: AllocateNumberRequest, (mesh, printer): To<'_>) -> Result<()> {
    let ask = async |channel, request| client(channel).allocate(request).await;
    show::one(mesh.call(request, ask).await?.number, printer)
}

/// Allocates: a single one with the plain request, several with the batch.
async fn allocate(args: Allocate, to: To<'_>) -> Result<()> {
    let candidates = documents::candidates(&args.to)?;
    let mut filter = args.filter.clone();
    filter.pool = args.any.clone().or(filter.pool);
    let pick = pick(args.numbers, &filter, args.prefix, args.count)?;
    let options = options(&args.write);
    let tenant = args.tenant;
    let tags = args.tag;
    let compliance = args.shown.compliance();
    let expect = args.expected.expect();
    if args.reservation.is_none() && pick.e164.len() <= 1 && pick.count <= 1 {
        let which = Some(match pick.e164.first() {
            Some(e164) => Which::E164(e164.clone()),
            None => Which::Any(pick),
        });
        let request =
            AllocateNumberRequest { options, tenant, which, candidates, tags, compliance, expect };
        return allocate_one(request, to).await;
    }
    if expect.is_some() {
        bail!("--if-generation and --if-etag apply to a single number: allocate only one");
    }
    let reservation_id = args.reservation.unwrap_or_default();
    let named = !reservation_id.is_empty() && pick.e164.is_empty();
    let pick = (!named).then_some(pick);
    let request = BatchAllocateRequest {
        options,
        tenant,
        pick,
        reservation_id,
        candidates,
        tags,
        compliance,
    };
    let (mesh, printer) = to;
    let ask = async |channel, request| client(channel).batch_allocate(request).await;
    show::many(mesh.call(request, ask).await?.numbers, printer)
}

fn pick(e164: Vec<String>, filter: &Filter, prefix: String, count: u32) -> Result<NumberPick> {
    if !e164.is_empty() && !filter.is_empty() {
        bail!(
            "explicit numbers cannot be combined with --pool, --country, --area, --type or --carrier"
        );
    }
    let count = if e164.is_empty() { count } else { 0 };
    let shelf = (!filter.is_empty()).then(|| filter.shelf());
    Ok(NumberPick { e164, shelf, prefix, count })
}

async fn reserve(args: Reserve, (mesh, printer): To<'_>) -> Result<()> {
    let pick = Some(pick(args.numbers, &args.filter, args.prefix, args.count)?);
    let options = options(&args.write);
    let tenant = args.tenant;
    let duration_ms = args.duration.unwrap_or_default();
    let request = ReserveNumbersRequest { options, tenant, pick, duration_ms };
    let ask = async |channel, request| client(channel).reserve(request).await;
    show::reservation(mesh.call(request, ask).await?.reservation, printer)
}

async fn reservations(command: Reservations, (mesh, printer): To<'_>) -> Result<()> {
    let answer = match command {
        Reservations::List { tenant, pages, read } => {
            return list_reservations(&tenant, pages, read, (mesh, printer)).await;
        }
        Reservations::Get { id: reservation_id, read } => {
            let read = read.options();
            let request = GetReservationRequest { reservation_id, read, consistency: 0 };
            let ask = async |channel, request| client(channel).get_reservation(request).await;
            mesh.call(request, ask).await?
        }
        Reservations::Extend { id: reservation_id, tenant, duration, write } => {
            let options = options(&write);
            let duration_ms = duration.unwrap_or_default();
            let request = ExtendReservationRequest { options, reservation_id, tenant, duration_ms };
            let ask = async |channel, request| client(channel).extend_reservation(request).await;
            mesh.call(request, ask).await?
        }
        Reservations::Cancel { id: reservation_id, tenant, write } => {
            let options = options(&write);
            let request = CancelReservationRequest { options, reservation_id, tenant };
            let ask = async |channel, request| client(channel).cancel_reservation(request).await;
            mesh.call(request, ask).await?
        }
    };
    show::reservation(answer.reservation, printer)
}

async fn list_reservations(
    tenant: &str,
    pages: Pages,
    read: Read,
    (mesh, printer): To<'_>,
) -> Result<()> {
    let fetch = async |page_size: u32, page_token: String| {
        let request = ListReservationsRequest {
            read: read.options(),
            tenant: tenant.to_owned(),
            page_size,
            page_token,
            consistency: 0,
        };
        let ask = async |channel, request| client(channel).list_reservations(request).await;
        let answer = mesh.call(request, ask).await?;
        anyhow::Ok((answer.reservations, answer.next_page_token))
    };
    printer.paged(pages, PAGE_SMALL, show::RESERVATIONS, fetch).await
}

async fn list(args: List, (mesh, printer): To<'_>) -> Result<()> {
    let shelf = args.filter.shelf();
    let pages = args.pages;
    let fetch = async |page_size: u32, page_token: String| {
        let request = ListNumbersRequest {
            read: args.read.options(),
            pool: shelf.pool.clone(),
            state: State::of(args.state),
            page_size,
            page_token,
            country: shelf.country.clone(),
            area: shelf.area.clone(),
            r#type: shelf.r#type,
            carrier: shelf.carrier.clone(),
            prefix: args.prefix.clone(),
            tenant: args.tenant.clone(),
            tag: args.tag.clone(),
            consistency: 0,
        };
        let ask = async |channel, request| client(channel).list(request).await;
        let answer = mesh.call(request, ask).await?;
        anyhow::Ok((answer.numbers, answer.next_page_token))
    };
    printer.paged(pages, PAGE, show::NUMBERS, fetch).await
}

async fn blocks(filter: &Filter, pages: Pages, read: Read, (mesh, printer): To<'_>) -> Result<()> {
    let fetch = async |page_size: u32, page_token: String| {
        let request = ListBlocksRequest {
            read: read.options(),
            filter: Some(filter.shelf()),
            page_size,
            page_token,
            consistency: 0,
        };
        let ask = async |channel, request| client(channel).list_blocks(request).await;
        let answer = mesh.call(request, ask).await?;
        anyhow::Ok((answer.blocks, answer.next_page_token))
    };
    printer.paged(pages, PAGE, show::BLOCKS, fetch).await
}

async fn pools(read: Read, (mesh, printer): To<'_>) -> Result<()> {
    let request = ListPoolsRequest { read: read.options(), consistency: 0 };
    let ask = async |channel, request| client(channel).list_pools(request).await;
    show::pools(mesh.call(request, ask).await?.pools, printer)
}
