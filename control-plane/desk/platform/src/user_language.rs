//! The language in which a user reads the pages, and e-mails in that language.

use std::collections::HashMap;

use anyhow::Result;

use crate::language::primary;
use crate::settings::{Section as _, Settings};
use crate::store::{Db, args};
use crate::{App, Desk};

/// A file of `web/messages`: translations by their English text.
pub struct Catalogue {
    pub language: &'static str,
    pub json: &'static str,
}

/// Returns `None` until the user has opened a page, or has been invited.
pub async fn find(db: &mut Db, user: &str) -> Result<Option<String>> {
    Ok(db.one("SELECT language FROM account WHERE id = $1", args![user]).await?.flatten())
}

/// Gives a user who has no language yet that of another.
pub async fn inherit(db: &mut Db, user: &str, from: &str) -> Result<()> {
    let language = find(db, from).await?;
    let sql = "UPDATE account SET language = $2 WHERE id = $1 AND language IS NULL";
    db.run(sql, args![user, &language]).await.map(drop)
}

pub struct Translator(HashMap<String, String>);

impl Translator {
    fn new(app: &App, language: &str) -> Result<Self> {
        let found = app.all::<Catalogue>().iter().find(|it| it.language == primary(language));
        Ok(Self(serde_json::from_str(found.map_or("{}", |it| it.json))?))
    }

    /// Falls back to the language of the workspace, and then to English.
    pub async fn for_user(desk: &Desk, db: &mut Db, user: &str) -> Result<Self> {
        match find(db, user).await? {
            Some(language) => Self::new(&desk.app, &language),
            None => Self::new(&desk.app, &Settings::load(db).await?.language),
        }
    }

    pub fn text<'a>(&'a self, english: &'a str) -> &'a str {
        self.0.get(english).map_or(english, String::as_str)
    }

    /// Translates a text, and replaces `{0}` with the first value. A value is not read as a template.
    pub fn fill(&self, english: &str, values: &[&str]) -> String {
        let mut parts = self.text(english).split(['{', '}']);
        let mut text = parts.next().unwrap_or_default().to_owned();
        while let Some(index) = parts.next() {
            text.extend(index.parse().ok().and_then(|index: usize| values.get(index).copied()));
            text.extend(parts.next());
        }
        text
    }
}
