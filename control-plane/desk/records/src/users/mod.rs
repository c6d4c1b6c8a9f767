//! Imports users. A row with a known e-mail address updates that user, and an empty cell keeps the stored value.

mod mail;
mod row;
mod teams;

use std::collections::BTreeMap;

use anyhow::{Result, bail};
use desk_platform::access::users::{User, UserInput};
use desk_platform::http::{Api, Context, Upload};
use desk_platform::roles::Scope;
use desk_platform::store::Db;
use desk_platform::{App, audit};

use self::row::{UserField, read_address, read_user};
use crate::table::Options;
use crate::table::import::{Import, ImportResult};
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

async fn plan(db: &mut Db, import: &mut Import<UserField>) -> Result<Vec<Change>> {
    let users = User::all(db).await?;
    let by_address = BTreeMap::from_iter(users.iter().map(|user| (user.email.as_str(), user)));
    let mut lines = BTreeMap::new();
    let mut changes = import.read_rows(|row| {
        let email = read_address(row)?;
        if let Some(line) = lines.get(&email) {
            bail!("it has the same e-mail address as line {line}");
        }
        lines.insert(email.clone(), row.line);
        let stored = by_address.get(email.as_str()).copied();
        Ok(Change { line: row.line, user: read_user(row, email, stored)?, stored: stored.cloned() })
    });
    let administrators = users.iter().filter(|user| user.rights.is_administrator()).count();
    let removed = changes.iter().filter(|change| change.removes_administrator()).count();
    if removed == administrators && !changes.iter().any(|it| it.user.rights.is_administrator()) {
        for change in changes.extract_if(.., |change| change.removes_administrator()) {
            import.report.skip(change.line, "no administrator would be left".to_owned());
        }
    }
    Ok(changes)
}

async fn preview(
    cx: Context,
    options: Options,
    Upload(bytes): Upload,
) -> Result<Preview<UserField>> {
    let mut import = Import::open(&cx, bytes.into(), options).await?;
    let changes = plan(&mut cx.store.read().await?, &mut import).await?;
    Ok(import.preview(changes.len()))
}

async fn upload(cx: Context, options: Options, Upload(bytes): Upload) -> Result<ImportResult> {
    let is_dry_run = options.dry_run;
    let mut import = Import::open(&cx, bytes.into(), options).await?;
    let mut db = cx.store.write().await?;
    db.lock("accounts").await?;
    let changes = plan(&mut db, &mut import).await?;
    let known = changes.iter().filter(|change| change.stored.is_some()).count();
    let result = import.finish(changes.len(), known)?;
    if is_dry_run {
        return Ok(result);
    }
    for Change { stored, user, .. } in &changes {
        let id = user.store(&cx, &mut db, stored.as_ref().map(|stored| &*stored.id)).await?;
        let action = if stored.is_some() { "user.update" } else { "user.create" };
        audit::add(&mut db, &cx.principal.id, action, &id).await?;
    }
    cx.commit(db, "user.import", &format!("{} rows", changes.len())).await?;
    Ok(result)
}
