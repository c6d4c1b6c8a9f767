//! Imports users. A row with a known e-mail address updates that user, and an empty cell keeps the stored value.

mod mail;
mod row;
mod teams;

use std::collections::BTreeMap;

use anyhow::{Result, bail, ensure};
use desk_platform::access::users::{User, UserInput, check_room};
use desk_platform::error::conflict;
use desk_platform::http::{Api, Context, Upload};
use desk_platform::names::{self, Names};
use desk_platform::roles::Scope;
use desk_platform::store::Db;
use desk_platform::{App, audit};
use serde_json::json;

use self::row::{UserField, read_address, read_user};
use crate::table::Options;
use crate::table::import::{BATCH, Import, ImportResult};
use crate::table::preview::Preview;

pub(crate) fn register(app: &mut App) {
    app.routes(teams::routes);
    app.routes(routes);
    mail::register(app);
}

fn routes(api: &mut Api) {
    api.route(
        "POST /v1/user-imports",
        Scope::Admin,
        "Import users from a CSV or .xlsx file",
        upload,
    );
    api.route(
        "POST /v1/user-import-previews",
        Scope::Admin,
        "Show how a file of users would be read",
        preview,
    );
}

struct Change {
    line: u64,
    stored: Option<User>,
    user: UserInput,
}

impl Change {
    fn removes_administrator(&self) -> bool {
        self.stored.as_ref().is_some_and(|stored| stored.rights.is_administrator())
            && !self.user.rights.is_administrator()
    }
}

async fn plan(
    cx: &Context,
    bytes: Vec<u8>,
    options: Options,
) -> Result<(Import<UserField>, Vec<Change>)> {
    let import = Import::open(cx, bytes, options).await?;
    let users = User::all(&mut cx.store.read().await?).await?;
    let skills = Names::load(&mut cx.store.read().await?, names::Kind::Skill).await?;
    let administrators = users.iter().filter(|user| user.rights.is_administrator()).count();
    let mut by_address = BTreeMap::from_iter(users.into_iter().map(|it| (it.email.clone(), it)));
    let mut lines = BTreeMap::new();
    let read = import.read_rows(move |row| {
        let email = read_address(row)?;
        if let Some(line) = lines.get(&email) {
            bail!("it has the same e-mail address as line {line}");
        }
        lines.insert(email.clone(), row.line);
        let stored = by_address.remove(&email);
        Ok(Change {
            line: row.line,
            user: read_user(row, email, stored.as_ref(), &skills)?,
            stored,
        })
    });
    let (mut import, mut changes) = read.await?;
    let removed = changes.iter().filter(|change| change.removes_administrator()).count();
    if removed == administrators && !changes.iter().any(|it| it.user.rights.is_administrator()) {
        for change in changes.extract_if(.., |change| change.removes_administrator()) {
            import.report.skip(change.line, "no administrator would be left".to_owned());
        }
    }
    // An import that is interrupted must leave an administrator too.
    changes.sort_by_key(Change::removes_administrator);
    Ok((import, changes))
}

async fn preview(
    cx: Context,
    options: Options,
    Upload(bytes): Upload,
) -> Result<Preview<UserField>> {
    let (import, changes) = plan(&cx, bytes.into(), options).await?;
    Ok(import.preview(changes.len()))
}

/// Fails if somebody has changed what the rows were planned with.
async fn store_batch(cx: &Context, db: &mut Db, batch: &[Change]) -> Result<()> {
    let changed =
        |why: &str| conflict("VERSION_MISMATCH", format!("{why} during the import"), "repeat it");
    db.lock("accounts").await?;
    check_room(db, batch.iter().filter(|change| change.stored.is_none()).count()).await?;
    for Change { stored, user, .. } in batch {
        // Each login by single sign-on changes the version.
        let content = |user: &User| json!([user.id, user.name, user.rights]);
        let current = User::find(db, "email", &user.email).await?;
        ensure!(
            current.as_ref().map(content) == stored.as_ref().map(content),
            changed(&format!("{} has changed", user.email))
        );
        let id = user.store_locked(cx, db, stored.as_ref().map(|stored| &*stored.id)).await?;
        let action = if stored.is_some() { "user.update" } else { "user.create" };
        audit::add(db, &cx.principal.id, action, &id).await?;
    }
    if batch.iter().any(Change::removes_administrator) {
        let is_managed = User::all(db).await?.iter().any(|user| user.rights.is_administrator());
        ensure!(is_managed, changed("the administrators have changed"));
    }
    Ok(())
}

async fn upload(cx: Context, options: Options, Upload(bytes): Upload) -> Result<ImportResult> {
    let is_dry_run = options.dry_run;
    let (import, changes) = plan(&cx, bytes.into(), options).await?;
    let known = changes.iter().filter(|change| change.stored.is_some()).count();
    let result = import.finish(changes.len(), known)?;
    check_room(&mut cx.store.read().await?, result.created).await?;
    if is_dry_run {
        return Ok(result);
    }
    let mut batches = changes.chunks(BATCH);
    let mut db = cx.store.write().await?;
    store_batch(&cx, &mut db, batches.next().unwrap_or_default()).await?;
    cx.commit(db, "user.import", &format!("{} rows", changes.len())).await?;
    for batch in batches {
        let mut db = cx.store.write().await?;
        store_batch(&cx, &mut db, batch).await?;
        db.mark_changed_as("user", "");
        db.commit().await?;
    }
    Ok(result)
}
