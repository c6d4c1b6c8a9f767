//! The HTTP server: the registered routes, the web app and the headers of every response.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};

use anyhow::Result;
use axum::Router;
use axum::body::Bytes;
use axum::extract::{Request, State};
use axum::handler::Handler as _;
use axum::http::HeaderValue;
use axum::http::StatusCode;
use axum::middleware::{Next, from_fn_with_state, map_response};
use axum::response::{IntoResponse as _, Response};
use axum::routing::{MethodRouter, get};
use desk_platform::http::Api;
use desk_platform::mesh::hosts::{Sockets, hosts_header};
use desk_platform::user_language::Catalogue;
use desk_platform::{App, Desk, accounts, health};
use mesh_host::http::respond;
use mesh_web::{HSTS, RESPONSE_HEADERS, assets, request};
use std::path::PathBuf;

macro_rules! bundled {
    ($name:expr, $type:literal) => {
        file(
            $name,
            concat!($type, "; charset=utf-8"),
            include_bytes!(concat!("../web/dist/", $name)),
        )
    };
}

/// The workspace, the administration pages and the widget each have a file for a language. The widget has more.
macro_rules! catalogues {
    ($($code:literal),*; widget: $($more:literal),*) => {
        [$(
            ($code, bundled!(concat!("catalogues/", $code, ".js"), "text/javascript")),
            (concat!($code, "-admin"), bundled!(concat!("catalogues/", $code, "-admin.js"), "text/javascript")),
            (concat!($code, "-chat"), bundled!(concat!("catalogues/", $code, "-chat.js"), "text/javascript")),
        )* $(
            (concat!($more, "-chat"), bundled!(concat!("catalogues/", $more, "-chat.js"), "text/javascript")),
        )*]
    };
}

/// Registers the translations of desk's own messages, which e-mails and the pages use.
pub(crate) fn register_messages(app: &mut App) {
    macro_rules! add {
        ($($language:literal),*) => {$(
            let json = include_str!(concat!("../web/messages/", $language, ".json"));
            app.add(Catalogue { language: $language, json });
        )*};
    }
    add!("ar", "de", "es", "fr", "id", "ja", "pt", "zh");
}

fn catalogues(app: &App) -> MethodRouter {
    let scripts =
        catalogues!("ar", "de", "es", "fr", "id", "ja", "pt", "zh"; widget: "ms", "th", "vi");
    let scripts = scripts.into_iter().map(|(name, file)| (name.to_owned(), file));
    let messages = app.all().iter().map(|Catalogue { language, json }| {
        let path = format!("../messages/{language}.json");
        (format!("{language}.json"), file(&path, "application/json", json.as_bytes()))
    });
    let files = Arc::new(HashMap::<_, _>::from_iter(scripts.chain(messages)));
    get(async move |request: Request| {
        let name = request.uri().path().trim_start_matches("/catalogues/");
        match files.get(name).cloned() {
            Some(file) => file.call(request, ()).await,
            None => mesh_host::http::plain(StatusCode::NOT_FOUND, "no such catalogue"),
        }
    })
}

/// A development build reads the file from `VOXMESH_WEB_DIR` at each request, if that is set.
fn file(name: &str, content_type: &'static str, bundled: &'static [u8]) -> MethodRouter {
    let Some(dir) = std::env::var_os("VOXMESH_WEB_DIR").filter(|_| cfg!(debug_assertions)) else {
        return assets::route(content_type, Bytes::from_static(bundled));
    };
    let path = PathBuf::from(dir).join(name);
    get(async move || match tokio::fs::read(&path).await {
        Ok(content) => respond(StatusCode::OK, content_type, content),
        Err(error) => {
            mesh_host::http::plain(StatusCode::NOT_FOUND, format!("{}: {error}", path.display()))
        }
    })
}

/// Returns the routes that need a desk, and those of the files.
fn build_routes(app: &App) -> (Router<Arc<Desk>>, Router) {
    let api = Api::new(app);
    let document = api.document();
    let probe = async |desk: State<Arc<Desk>>| (hosts_header(&desk), health::probe(desk).await);
    let routes = api.into_router().route("/healthz", get(probe));
    // The script that other websites load.
    let widget =
        bundled!("widget.js", "text/javascript").layer(map_response(async |response: Response| {
            ([("cross-origin-resource-policy", "cross-origin")], response)
        }));
    let files = mesh_web::manual::routes()
        .route("/v1/openapi.json", assets::route("application/json", document.into()))
        .route("/desk.js", bundled!("desk.js", "text/javascript"))
        .route("/chunk.js", bundled!("chunk.js", "text/javascript"))
        .route("/admin.js", bundled!("admin.js", "text/javascript"))
        .route("/translator.js", bundled!("translator.js", "text/javascript"))
        .route("/catalogues/{name}", catalogues(app))
        .route("/desk.css", bundled!("desk.css", "text/css"))
        .route("/widget.js", widget)
        .route("/chat.js", bundled!("chat.js", "text/javascript"))
        .route("/chat.css", bundled!("chat.css", "text/css"));
    (routes, files)
}

pub(crate) fn router(desk: &Arc<Desk>) -> Result<Router> {
    // Building them takes 0.15 s without optimisation, and the scenarios start hundreds of instances in one process.
    static ROUTES: OnceLock<(Router<Arc<Desk>>, Router)> = OnceLock::new();
    let (routes, files) = ROUTES.get_or_init(|| build_routes(&desk.app)).clone();
    let routes =
        routes.with_state(desk.clone()).merge(accounts::single_sign_on(desk)?).merge(files);
    let reserved =
        &["auth", "catalogues", "channels", "chat", "files", "help", "mesh", "rate", "v1"];
    let routes = assets::with_page(routes, bundled!("index.html", "text/html"), reserved);
    Ok(routes.layer(from_fn_with_state(desk.clone(), guard)))
}

fn content_security_policy(desk: &Desk) -> HeaderValue {
    let policy = format!(
        "default-src 'self'; script-src 'self' '{}'; connect-src 'self' {}; img-src 'self' data:; \
         media-src 'self' blob:; worker-src blob:; base-uri 'none'; frame-ancestors 'none'",
        include_str!("../web/dist/inline-script.hash"),
        Sockets::of(desk).policy_sources
    );
    policy.try_into().unwrap_or(HeaderValue::from_static("default-src 'none'"))
}

async fn guard(State(desk): State<Arc<Desk>>, request: Request, next: Next) -> Response {
    let mut response = match request::check_same_site(&request) {
        Ok(()) => next.run(request).await,
        Err(problem) => problem.into_response(),
    };
    let headers = response.headers_mut();
    headers.entry("content-security-policy").or_insert_with(|| content_security_policy(&desk));
    for (name, value) in RESPONSE_HEADERS {
        headers.entry(*name).or_insert(HeaderValue::from_static(value));
    }
    if desk.config.url.starts_with("https:") {
        headers.insert(HSTS.0, HeaderValue::from_static(HSTS.1));
    }
    response
}
