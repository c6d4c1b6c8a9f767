//! What agents ask of campaigns: a lead to look at, its call, and a break.

use std::time::Duration;

use anyhow::{Result, ensure};
use desk_platform::error::{conflict, forbidden, not_found};
use desk_platform::http::{Api, Context, Done, Empty, Id, List, NoParams};
use desk_platform::roles::Scope;
use desk_platform::store::{Db, args};
use desk_platform::{Desk, HOUR, Timestamp, now};
use desk_records::ids::ContactId;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::attempts::{Lead, Round};
use super::spec::{Campaign, Mode};

const RESERVATION: Duration = Duration::from_mins(10);
const SKIP_PAUSE: Duration = HOUR;
/// No call rings for longer.
const BREAK_TIMEOUT: Duration = Duration::from_secs(65);
/// After this time, the router's count no longer has an agent whose break was granted.
const BREAK_DELAY: Duration = Duration::from_secs(3);

pub(super) fn routes(api: &mut Api) {
    use Scope::Phone;
    api.route(
        "GET /v1/me/campaigns",
        Phone,
        "List the preview campaigns that the agent may work on",
        list,
    );
    api.route(
        "POST /v1/campaigns/{id}/preview",
        Phone,
        "Reserve a lead for ten minutes, or read the one that is reserved",
        reserve,
    );
    api.route(
        "POST /v1/leads/{id}/call",
        Phone,
        "Check the rules again, and call a reserved lead",
        call,
    );
    api.route(
        "POST /v1/me/break",
        Phone,
        "Wait until no ringing call of a predictive campaign counts on the agent",
        ask_for_break,
    );
}

async fn list_running(db: &mut Db, mode: Mode) -> Result<Vec<Campaign>> {
    Ok(Campaign::list_running(db)
        .await?
        .into_iter()
        .filter(|campaign| campaign.mode == mode)
        .collect())
}

async fn list_own(cx: &Context) -> Result<Vec<Campaign>> {
    let skills = &cx.principal.user()?.rights.skills;
    let mut all = list_running(&mut cx.store.read().await?, Mode::Preview).await?;
    all.retain(|campaign| campaign.skill.is_empty() || skills.contains_key(&campaign.skill));
    all.retain(|campaign| cx.principal.sees_queue(&campaign.queue));
    Ok(all)
}

async fn find_own(cx: &Context, name: &str) -> Result<Campaign> {
    let found = list_own(cx).await?.into_iter().find(|campaign| campaign.name == name);
    found.ok_or_else(|| forbidden("this is no running preview campaign of yours"))
}

async fn list(cx: Context, _: NoParams, _: Empty) -> Result<List<Done>> {
    Ok(Vec::from_iter(list_own(&cx).await?.into_iter().map(|it| Done { id: it.name })).into())
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct PreviewInput {
    /// Put the reserved lead back for an hour.
    #[serde(default)]
    skip: bool,
}

#[derive(Default, Serialize, JsonSchema)]
struct Preview {
    /// Null if no lead may be called now.
    lead: Option<String>,
    contact_id: Option<ContactId>,
}

async fn reserve(cx: Context, Id { id }: Id, input: PreviewInput) -> Result<Preview> {
    let campaign = find_own(&cx, &id).await?;
    let Some(mut round) = Round::begin(&cx, &campaign, now()).await? else {
        return Ok(Preview::default());
    };
    let agent = &cx.principal.id;
    // It is the first again, unless it is skipped.
    let sql = "UPDATE lead SET agent = NULL, ready_at = $3, due_at = $3 WHERE agent = $1 AND campaign = $2";
    let due_at = if input.skip { now() + SKIP_PAUSE } else { Timestamp::from_millis(-1) };
    round.db.run(sql, args![agent, &id, due_at]).await?;
    let lead = round.find_next().await?.map(|callee| callee.lead);
    let (lead, contact_id) = lead.map(|it| (it.id, it.contact_id)).unzip();
    let sql = "UPDATE lead SET agent = $2, due_at = $3 WHERE id = $1";
    round.db.run(sql, args![&lead, agent, now() + RESERVATION]).await?;
    round.db.commit().await.map(|()| Preview { lead, contact_id })
}

async fn call(cx: Context, Id { id }: Id, _: Empty) -> Result<Done> {
    let sql = "SELECT * FROM lead WHERE id = $1 AND agent = $2";
    let values = args![&id, &cx.principal.id];
    let lead: Option<Lead> = cx.store.one(sql, values.clone()).await?;
    let campaign = find_own(&cx, &lead.ok_or_else(|| not_found("reserved lead"))?.campaign).await?;
    let refusal = || conflict("NOT_ALLOWED", "this lead may not be called now", "take the next");
    let mut round = Round::begin(&cx, &campaign, now()).await?.ok_or_else(refusal)?;
    let lead = round.db.one(sql, values).await?.ok_or_else(refusal)?;
    let callee = round.check(lead).await?;
    let is_allowed = callee.is_some();
    let id = match callee {
        Some(callee) => round.add(callee, Some(&cx.principal.id)).await?.id,
        None => id,
    };
    round.db.commit().await?;
    ensure!(is_allowed, refusal());
    Ok(Done { id })
}

/// The agents who want a break, and whether it was granted. The dialler no longer counts on them.
pub(super) struct Breaks(Vec<(String, Option<Timestamp>)>);

impl Breaks {
    pub(super) async fn read(db: &mut Db) -> Result<Self> {
        let sql = "SELECT id, granted_at FROM break_request WHERE asked_at > $1 AND (granted_at IS NULL OR granted_at > $2)";
        db.all(sql, args![now() - BREAK_TIMEOUT - BREAK_DELAY, now() - BREAK_DELAY]).await.map(Self)
    }

    pub(super) const fn count(&self) -> u32 {
        self.0.len() as u32
    }

    pub(super) async fn grant(&self, desk: &Desk) -> Result<()> {
        for (agent, _) in self.0.iter().filter(|(_, granted_at)| granted_at.is_none()) {
            desk.store
                .run("UPDATE break_request SET granted_at = $2 WHERE id = $1", args![agent, now()])
                .await?;
        }
        Ok(())
    }
}

async fn ask_for_break(cx: Context, _: NoParams, _: Empty) -> Result<Done> {
    let id = cx.principal.user()?.id.to_string();
    if list_running(&mut cx.store.read().await?, Mode::Predictive).await?.is_empty() {
        return Ok(Done { id });
    }
    let asked_at = now();
    let sql = "INSERT INTO break_request (id, asked_at) VALUES ($1, $2) ON CONFLICT (id) DO UPDATE SET asked_at = $2, granted_at = NULL";
    cx.store.run(sql, args![&id, asked_at]).await?;
    let sql = "SELECT id FROM break_request WHERE id = $1 AND granted_at IS NULL \
        AND EXISTS (SELECT 1 FROM attempt WHERE (result IS NULL OR result = 'unknown') AND result IS NULL \
        AND mode = 'predictive' AND connected_at IS NULL)";
    while now() < asked_at + BREAK_TIMEOUT && cx.store.exists(sql, args![&id]).await? {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let sql = "UPDATE break_request SET granted_at = $2 WHERE id = $1";
    cx.store.run(sql, args![&id, now()]).await.map(|_| Done { id })
}
