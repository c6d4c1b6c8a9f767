//! How flows react to documents and cases.

use anyhow::Result;
use desk_platform::documents::{Document, DocumentDeleted, DocumentKind, DocumentStored, Draft};
use desk_platform::store::Db;
use desk_platform::{Desk, packs};
use desk_records::cases::already_decided;
use desk_records::cases::events::{ApprovalDecided, CaseEdited, CaseOverdue};

use super::spec::{Flow, Trigger};
use super::{DOCUMENT, approve, follow_case, start_for_case, validation};
use crate::connectors;
use crate::knowledge::index::{self, FlowChanges, Intent};

/// A flow that 0.3.0 has stored may write unconfirmed, until its text changes.
pub(super) async fn check_draft(_: &Desk, db: &mut Db, draft: &Draft) -> Result<()> {
    validation::check(db, &draft.text).await?;
    let flow = Flow::parse(&draft.text)?;
    validation::check_rule(db, &flow, &draft.text).await?;
    let is_stored =
        Document::find(db, DOCUMENT, &draft.name).await?.is_some_and(|it| it.text == draft.text);
    flow.find_unconfirmed(db).await?.filter(|_| !is_stored).map_or(Ok(()), Err)
}

pub(super) async fn read_intents(db: &mut Db, changes: &FlowChanges) -> Result<Vec<Intent>> {
    let stored = Document::all(db, DOCUMENT).await?.into_iter().map(|it| (it.name, Some(it.text)));
    let all = FlowChanges::from_iter(stored.chain(changes.clone()));
    let mut intents = Vec::new();
    for (name, text) in all.into_iter().filter_map(|(name, text)| Some((name, text?))) {
        let flow = Flow::parse(&text)?;
        let is_for_customers = !flow.keywords.is_empty() || !flow.examples.is_empty();
        let may_be_proposed = is_for_customers && flow.find_unconfirmed(db).await?.is_none();
        let asks = flow.steps.into_iter().filter(|(_, step)| step.choices.is_empty());
        let questions =
            asks.filter_map(|(name, step)| Some((name, step.ask?.get(None).to_owned()))).collect();
        let Flow { title, keywords, examples, .. } = flow;
        intents.push(Intent { name, text, title, keywords, examples, questions, may_be_proposed });
    }
    Ok(intents)
}

/// The index also has the packs' commands, and knows which flows write.
async fn invalidate_index(desk: &Desk, db: &mut Db, kind: DocumentKind) -> Result<()> {
    let is_indexed = [DOCUMENT, connectors::DOCUMENT, packs::LOCALE].contains(&kind);
    if is_indexed { index::invalidate(desk, db).await } else { Ok(()) }
}

pub(super) async fn index_stored(desk: &Desk, db: &mut Db, stored: &DocumentStored) -> Result<()> {
    invalidate_index(desk, db, stored.kind).await
}

pub(super) async fn index_deleted(
    desk: &Desk,
    db: &mut Db,
    deleted: &DocumentDeleted,
) -> Result<()> {
    invalidate_index(desk, db, deleted.kind).await
}

pub(super) async fn follow_edit(desk: &Desk, db: &mut Db, edit: &CaseEdited) -> Result<()> {
    let CaseEdited { case_id, contact_id, .. } = edit;
    if edit.is_new {
        return Box::pin(start_for_case(desk, db, Trigger::Created, case_id, contact_id)).await;
    }
    Box::pin(follow_case(desk, db, case_id)).await?;
    if edit.is_newly_resolved {
        Box::pin(start_for_case(desk, db, Trigger::Resolved, case_id, contact_id)).await?;
    }
    Ok(())
}

pub(super) async fn start_for_overdue(
    desk: &Desk,
    db: &mut Db,
    CaseOverdue(case): &CaseOverdue,
) -> Result<()> {
    start_for_case(desk, db, Trigger::Overdue, &case.case_id, &case.contact_id).await
}

pub(super) async fn apply_decision(
    desk: &Desk,
    db: &mut Db,
    decision: &ApprovalDecided,
) -> Result<()> {
    let ApprovalDecided { case_id, approval, is_approved } = decision;
    anyhow::ensure!(approve(desk, db, case_id, approval, *is_approved).await?, already_decided());
    Ok(())
}
