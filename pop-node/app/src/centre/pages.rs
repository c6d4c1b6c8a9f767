//! `voxmesh.js` and the example page. The page takes its token and addresses from the URL's fragment,
//! so they never reach this server.

use axum::Router;
use axum::http::header;
use axum::response::Redirect;
use axum::routing::get;

use crate::http::respond;

const JAVASCRIPT: &str = "text/javascript; charset=utf-8";
/// Path, content type and content.
const FILES: [(&str, &str, &[u8]); 4] = [
    ("/centre/", "text/html; charset=utf-8", include_bytes!("../../../web/dist/index.html")),
    (
        "/centre/example.css",
        "text/css; charset=utf-8",
        include_bytes!("../../../web/dist/example.css"),
    ),
    ("/centre/example.js", JAVASCRIPT, include_bytes!("../../../web/dist/example.js")),
    ("/centre/voxmesh.js", JAVASCRIPT, include_bytes!("../../../web/dist/voxmesh.js")),
];
/// The page connects to any POP and node, and runs its timers in a worker so that a hidden tab keeps them.
const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; \
    img-src data:; connect-src ws: wss:; worker-src blob:; base-uri 'none'; form-action 'none'; \
    frame-ancestors 'none'";

pub(super) fn routes<S: Clone + Send + Sync + 'static>() -> Router<S> {
    let headers = [
        (header::CONTENT_SECURITY_POLICY, CONTENT_SECURITY_POLICY),
        // Pages of other origins import the module.
        (header::ACCESS_CONTROL_ALLOW_ORIGIN, "*"),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "no-referrer"),
        (header::CACHE_CONTROL, "no-cache"),
    ];
    let mut router = Router::new();
    for (path, content_type, content) in FILES {
        let headers = headers.clone();
        let page = move || async move { (headers, respond(200, content_type, content)) };
        router = router.route(path, get(page));
    }
    let redirect = get(async || Redirect::temporary("/centre/"));
    router.route("/", redirect.clone()).route("/centre", redirect).fallback(async || {
        respond(404, "text/plain", "try /centre/, or the WebSocket /centre/v1\n")
    })
}
