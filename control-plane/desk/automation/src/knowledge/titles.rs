//! What the pages show where a test or a draft has the id of an article.

use std::collections::BTreeMap;

use anyhow::Result;
use desk_platform::http::{Context, Empty, NoParams};
use desk_platform::store::args;
use schemars::JsonSchema;
use serde::Serialize;

#[derive(Serialize, JsonSchema)]
pub(super) struct ArticleTitles {
    /// Of the source language, by id. Saved replies are left out.
    titles: BTreeMap<String, String>,
}

pub(super) async fn list(cx: Context, _: NoParams, _: Empty) -> Result<ArticleTitles> {
    let sql = "SELECT name, title FROM article WHERE is_source = 1 AND purpose <> 'reply'";
    let rows: Vec<(String, String)> = cx.store.all(sql, args![]).await?;
    Ok(ArticleTitles { titles: rows.into_iter().collect() })
}
