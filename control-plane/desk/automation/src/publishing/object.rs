//! What can have a draft. Each is read and written as TOML, with the checks of a plain `PUT`.

use std::collections::BTreeMap;
use std::fmt::{self, Display};

use anyhow::{Context as _, Result};
use desk_platform::Desk;
use desk_platform::config::parse_toml;
use desk_platform::documents::{self, Document, DocumentInput, DocumentKind};
use desk_platform::error::{check_name, invalid, read_language};
use desk_platform::forms::write_values;
use desk_platform::keys::sha256_hex;
use desk_platform::roles::Scope;
use desk_platform::settings::{self, Section as _};
use desk_platform::store::Db;
use serde::{Deserialize, Serialize};

use crate::bot::Changes;
use crate::bot_settings::BotSettings;
use crate::flows;
use crate::knowledge::{Article, ArticleInput};

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub enum Object {
    Article { name: String, language: String },
    Flow(String),
    Settings,
}

impl Display for Object {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Article { name, language } => write!(f, "article/{name}/{language}"),
            Self::Flow(name) => write!(f, "flow/{name}"),
            Self::Settings => f.write_str("settings/bot"),
        }
    }
}

impl From<Object> for String {
    fn from(object: Object) -> Self {
        object.to_string()
    }
}

impl TryFrom<String> for Object {
    type Error = anyhow::Error;

    fn try_from(id: String) -> Result<Self> {
        let read_name = |name: &str| check_name("name", name).map(|()| name.to_owned());
        match Vec::from_iter(id.split('/'))[..] {
            ["article", name, language] => Ok(Self::Article {
                name: read_name(name)?,
                language: read_language("language", language)?,
            }),
            ["flow", name] => Ok(Self::Flow(read_name(name)?)),
            ["settings", BotSettings::NAME] => Ok(Self::Settings),
            _ => Err(invalid("object", "must be article/NAME/LANGUAGE, flow/NAME or settings/bot")),
        }
    }
}

pub(super) fn write_article(input: &ArticleInput) -> Result<String> {
    write_values("", serde_json::to_value(input)?.as_object().context("an article has fields")?)
}

impl Object {
    /// Returns the scope that a plain `PUT` needs.
    pub(super) const fn scope(&self) -> Scope {
        match self {
            Self::Article { .. } => Scope::Supervise,
            Self::Flow(_) | Self::Settings => Scope::Admin,
        }
    }

    fn document(&self) -> (DocumentKind, &str) {
        match self {
            Self::Flow(name) => (flows::DOCUMENT, name),
            _ => (settings::DOCUMENT, BotSettings::NAME),
        }
    }

    pub(super) async fn read(&self, db: &mut Db) -> Result<Option<String>> {
        if let Self::Article { name, language } = self {
            let versions = Article::load(db, name).await?;
            let found = versions.iter().find(|version| version.language == *language);
            return found.map(|article| write_article(&article.into())).transpose();
        }
        let (kind, name) = self.document();
        Ok(Document::find(db, kind, name).await?.map(|document| document.text))
    }

    /// Returns a hash of what the draft of an article depends on besides its own language.
    pub(super) async fn read_context(&self, db: &mut Db, is_deletion: bool) -> Result<String> {
        let Self::Article { name, language } = self else { return Ok(String::new()) };
        let versions = Article::load(db, name).await?;
        let deletes_all =
            is_deletion && versions.first().is_some_and(|it| it.language == *language);
        let relevant = versions.iter().take(if deletes_all { usize::MAX } else { 1 });
        let others = relevant.filter(|it| it.language != *language);
        let others = Vec::from_iter(others.map(|it| (&it.language, &it.text, it.purpose)));
        Ok(sha256_hex(&serde_json::to_vec(&others)?))
    }

    /// Returns 0 if it is not published.
    pub(super) async fn read_version(&self, db: &mut Db) -> Result<i64> {
        if let Self::Article { name, language } = self {
            let mut versions = Article::load(db, name).await?.into_iter();
            return Ok(versions.find(|it| it.language == *language).map_or(0, |it| it.version));
        }
        let (kind, name) = self.document();
        Ok(Document::find(db, kind, name).await?.map_or(0, |document| document.version))
    }

    /// Deletes it if there is no text. The transaction must hold the locks of [`lock`].
    pub(super) async fn write(
        &self,
        desk: &Desk,
        db: &mut Db,
        author: &str,
        text: Option<&str>,
    ) -> Result<()> {
        let (kind, document) = self.document();
        match (self, text) {
            (Self::Article { name, language }, Some(text)) => {
                parse_toml::<ArticleInput>(text)?.normalize()?.store(db, name, language).await
            }
            (Self::Article { name, language }, None) => {
                Article::delete(db, name, language).await.map(drop)
            }
            (_, Some(text)) => {
                let input = DocumentInput { text: text.into(), ..Default::default() };
                documents::store(desk, db, author, kind, document, input).await.map(drop)
            }
            (_, None) => documents::delete_stored(desk, db, author, kind, document).await.map(drop),
        }
    }
}

/// Keeps others from changing any object or draft until the transaction ends.
pub(super) async fn lock(db: &mut Db) -> Result<()> {
    db.lock_all(vec!["knowledge".into(), "documents".into()]).await
}

/// Some objects as they are stored. It has all languages of an article, because changing one affects the others.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Snapshot {
    articles: BTreeMap<String, Vec<Article>>,
    documents: BTreeMap<Object, Option<String>>,
}

impl Snapshot {
    pub(super) async fn take(db: &mut Db, objects: &[Object]) -> Result<Self> {
        let mut snapshot = Self::default();
        for object in objects {
            if let Object::Article { name, .. } = object {
                snapshot.articles.insert(name.clone(), Article::load(db, name).await?);
            } else {
                snapshot.documents.insert(object.clone(), object.read(db).await?);
            }
        }
        Ok(snapshot)
    }

    /// Returns the name of an object whose content differs in a snapshot of the same objects.
    pub(super) fn find_difference(&self, other: &Self) -> Option<String> {
        let content = |versions: &Vec<Article>| {
            Vec::from_iter(versions.iter().map(|it| (it.language.clone(), ArticleInput::from(it))))
        };
        let mut articles = self.articles.iter().zip(other.articles.values());
        let article = articles.find(|((_, own), other)| content(own) != content(other));
        let mut documents = self.documents.iter().zip(other.documents.values());
        let document = documents.find(|((_, own), other)| own != other);
        let article = article.map(|((name, _), _)| format!("article/{name}"));
        article.or(document.map(|((object, _), _)| object.to_string()))
    }

    pub(super) async fn restore(&self, desk: &Desk, db: &mut Db, author: &str) -> Result<()> {
        for (name, versions) in &self.articles {
            Article::restore(db, name, versions).await?;
        }
        for (object, text) in &self.documents {
            object.write(desk, db, author, text.as_deref()).await?;
        }
        Ok(())
    }

    pub(super) fn into_changes(self) -> Changes {
        let mut changes = Changes { articles: self.articles, ..Changes::default() };
        for (object, text) in self.documents {
            match object {
                Object::Flow(name) => drop(changes.flows.insert(name, text)),
                _ => changes.settings = Some(text.unwrap_or_default()),
            }
        }
        changes
    }
}
