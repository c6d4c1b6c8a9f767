//! Uploads and serves the images of articles. Whoever knows the address of one can read it.

use anyhow::Result;
use axum::extract::Request;
use axum::response::{IntoResponse as _, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use desk_platform::error::{invalid, not_found};
use desk_platform::http::{Api, Context, NoParams, Upload, raw_routes};
use desk_platform::keys::random;
use desk_platform::markdown::IMAGE_PATH;
use desk_platform::roles::Scope;
use desk_platform::store::{Lifetime, Restore, Treatment, args};
use desk_platform::{App, Desk};
use schemars::JsonSchema;
use serde::Serialize;

use crate::knowledge::images::{ID_BYTES, Image, delete_unused, store};

pub(super) fn register(app: &mut App) {
    app.routes(routes);
    app.raw_routes(|| raw_routes! { "GET /files/images/{id}" => download });
    app.tables(
        Treatment::Impersonal,
        &[("article_image", Restore::Backup, Lifetime::UntilDeleted)],
    );
}

fn routes(api: &mut Api) {
    let summary = "Upload a PNG, JPEG, GIF or WebP image of up to 1 MiB for an article";
    api.route("POST /v1/article-images", Scope::Supervise, summary, upload);
}

#[derive(Serialize, JsonSchema)]
struct ArticleImage {
    /// For `![Description](PATH)` in an article.
    path: String,
}

async fn upload(cx: Context, _: NoParams, Upload(bytes): Upload<1>) -> Result<ArticleImage> {
    let image = Image::new(&random::<ID_BYTES>()?, &bytes)
        .ok_or_else(|| invalid("", "the file must be a PNG, JPEG, GIF or WebP image"))?;
    let id = image.id.clone();
    let path = image.path();
    delete_unused(&cx).await?;
    let mut db = cx.store.write().await?;
    store(&mut db, vec![image]).await?;
    cx.commit(db, "article.image", &id).await?;
    Ok(ArticleImage { path })
}

async fn download(desk: &Desk, request: Request) -> Result<Response> {
    let id = request.into_parts().0.uri.path().trim_start_matches(IMAGE_PATH).to_owned();
    let found = desk
        .store
        .one("SELECT media_type, content FROM article_image WHERE id = $1", args![id])
        .await?;
    let (media_type, content): (String, String) = found.ok_or_else(|| not_found("image"))?;
    let headers = [("content-type", media_type.as_str()), ("cache-control", "max-age=86400")];
    Ok((headers, STANDARD.decode(content)?).into_response())
}
