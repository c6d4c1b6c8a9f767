//! Files that never change while the gateway runs: the console's bundle and the OpenAPI document.

use axum::Router;
use axum::routing::MethodRouter;
use bytes::Bytes;
pub(crate) use mesh_web::assets::route;

macro_rules! bundled {
    ($name:literal, $content_type:literal) => {
        route(
            $content_type,
            Bytes::from_static(include_bytes!(concat!("../../../console/dist/", $name))),
        )
    };
}

pub(crate) fn page() -> MethodRouter {
    bundled!("index.html", "text/html; charset=utf-8")
}

pub(crate) fn routes() -> Router {
    Router::new()
        .route("/console.js", bundled!("console.js", "text/javascript; charset=utf-8"))
        .route("/console.css", bundled!("console.css", "text/css; charset=utf-8"))
        .route("/world.svg", bundled!("world.svg", "image/svg+xml"))
}
