//! The tenant's numbers, and the menus that they lead to.

use anyhow::{Result, ensure};
use desk_platform::error::{conflict, invalid};
use desk_platform::http::{Api, Context, Done, Empty, List, NoParams};
use desk_platform::roles::Scope;
use desk_platform::{Desk, revisions};
use proto::apps::APP_PREFIX;
use proto::control::allocate_number_request::Which;
use proto::control::numbers_client::NumbersClient;
use proto::control::{
    AllocateNumberRequest, Candidates, ListNumbersRequest, Number, NumberState, ReadConsistency,
    RouteCandidate, UpdateNumberRequest,
};
use proto::e164::E164;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::snapshot::Snapshot;
use super::{control, history};

const OWN_MAX: usize = 1_000;
const FREE_MAX: u32 = 50;
/// A page of the inventory may be short, even empty.
const PAGES_MAX: usize = 100;

pub(super) fn routes(api: &mut Api) {
    let summary = "List the tenant's first 1,000 numbers, and up to 50 free ones";
    api.route("GET /v1/telephony-numbers", Scope::Admin, summary, list);
    let summary = "Point a number at a menu, and take it if it is free";
    api.route("PUT /v1/telephony-numbers/{number}", Scope::Admin, summary, put);
}

#[derive(Serialize, JsonSchema)]
struct TelephonyNumber {
    number: String,
    /// Null unless it leads first to one of the tenant's menus.
    menu: Option<String>,
    is_free: bool,
}

async fn list(cx: Context, _: NoParams, _: Empty) -> Result<List<TelephonyNumber>> {
    let snapshot = Snapshot::fetch_with(&cx, ReadConsistency::Linearizable, FREE_MAX).await?;
    let own = fetch_own(&cx, "").await?;
    observe(&cx, &snapshot, &own).await?;
    let own = own.iter().map(|number| TelephonyNumber {
        number: number.e164.clone(),
        menu: menu_of(number, &snapshot).map(str::to_owned),
        is_free: false,
    });
    let free = snapshot.free_numbers.iter().cloned();
    let free = free.map(|number| TelephonyNumber { number, menu: None, is_free: true });
    Ok(Vec::from_iter(own.chain(free)).into())
}

fn menu_of<'a>(number: &'a Number, snapshot: &Snapshot) -> Option<&'a str> {
    let first = number.candidates.iter().min_by_key(|candidate| candidate.priority)?;
    Some(first.app_id.as_str()).filter(|app| snapshot.menus.contains_key(*app))
}

async fn observe(desk: &Desk, snapshot: &Snapshot, numbers: &[Number]) -> Result<()> {
    let texts = numbers.iter().map(|it| history::of_number(&it.e164, menu_of(it, snapshot)));
    history::observe_numbers(desk, snapshot.read_at, texts.collect()).await
}

async fn fetch_own(desk: &Desk, prefix: &str) -> Result<Vec<Number>> {
    let mut request = ListNumbersRequest {
        tenant: desk.config.mesh.tenant.clone(),
        prefix: prefix.to_owned(),
        ..ListNumbersRequest::default()
    };
    let mut numbers = Vec::new();
    for _ in 0..PAGES_MAX {
        let send = |channel, request| async { NumbersClient::new(channel).list(request).await };
        let page = control::call(desk, request.clone(), send).await?;
        numbers.extend(page.numbers.into_iter().filter(|it| it.state() != NumberState::Quarantine));
        if page.next_page_token.is_empty() || numbers.len() >= OWN_MAX {
            break;
        }
        request.page_token = page.next_page_token;
    }
    numbers.truncate(OWN_MAX);
    Ok(numbers)
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct NumberName {
    /// Such as +4930901820.
    number: String,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct NumberTarget {
    menu: String,
}

async fn put(cx: Context, NumberName { number }: NumberName, input: NumberTarget) -> Result<Done> {
    let e164 = E164::parse(&number).map_err(|why| invalid("number", why))?.as_str().to_owned();
    let snapshot = Snapshot::fetch(&cx).await?;
    let tenant = snapshot.tenant.clone();
    let menus = &snapshot.menus;
    ensure!(snapshot.may_write, control::read_only());
    ensure!(menus.contains_key(&input.menu), invalid("menu", "is none of the tenant's menus"));
    let candidates = vec![RouteCandidate::new(&format!("{APP_PREFIX}{}", input.menu), 0, 1)];
    let options = control::write_options(false);
    let own = fetch_own(&cx, e164.trim_start_matches('+')).await?;
    observe(&cx, &snapshot, &own).await?;
    if let Some(stored) = own.iter().find(|it| it.e164 == e164) {
        let has_only_menus = stored.candidates.iter().all(|it| menus.contains_key(&it.app_id));
        let detail = format!("{e164} leads to a trunk or a voice app");
        ensure!(
            has_only_menus,
            conflict("IN_USE", detail, "ask your operator to change its route")
        );
        let candidates = Some(Candidates { candidates });
        let request = UpdateNumberRequest {
            options,
            e164: e164.clone(),
            tenant,
            candidates,
            ..<_>::default()
        };
        let send = |channel, request| async { NumbersClient::new(channel).update(request).await };
        control::call(&cx, request, send).await?;
    } else {
        let which = Some(Which::E164(e164.clone()));
        let request =
            AllocateNumberRequest { options, tenant, which, candidates, ..<_>::default() };
        let send = |channel, request| async { NumbersClient::new(channel).allocate(request).await };
        control::call(&cx, request, send).await?;
    }
    let (id, text) = history::of_number(&e164, Some(&input.menu));
    let mut db = cx.store.write().await?;
    if !revisions::is_current(&mut db, &id, text.as_deref()).await? {
        history::record(&mut db, &id, &cx.principal.id, text.as_deref()).await?;
    }
    cx.commit(db, "telephony.number", &e164).await
}
