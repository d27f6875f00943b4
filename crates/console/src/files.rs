//! Serves the embedded files. `cargo xtask web build` makes them from the sources in `web`.

use axum::Router;
use axum::http::header;
use axum::response::Redirect;
use axum::routing::{MethodRouter, get};

const HTML: &str = "text/html; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";
/// The pages load only their own files, cannot be framed, and cannot turn text into markup.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
                      connect-src 'self'; base-uri 'none'; form-action 'none'; \
                      frame-ancestors 'none'; require-trusted-types-for 'script'";

pub(crate) fn console_files() -> Router {
    common_files("/console")
        .route("/console", file(HTML, include_str!("../dist/console.html")))
        .route("/", get(async || Redirect::temporary("/console")))
        .route("/console/", get(async || Redirect::temporary("/console")))
        .route("/console/console.js", file(SCRIPT, include_str!("../dist/console.js")))
}

/// The page of the playground, at `/`. Its host must serve the API under `/api/`.
pub fn playground_files() -> Router {
    common_files("")
        .route("/", file(HTML, include_str!("../dist/playground.html")))
        .route("/playground.js", file(SCRIPT, include_str!("../dist/playground.js")))
}

fn common_files(folder: &str) -> Router {
    let style = file("text/css; charset=utf-8", include_str!("../dist/style.css"));
    let icon = file("image/svg+xml", include_str!("../dist/icon.svg"));
    Router::new()
        .route(&format!("{folder}/style.css"), style)
        .route(&format!("{folder}/icon.svg"), icon)
}

fn file(kind: &'static str, text: &'static str) -> MethodRouter {
    let headers = [
        (header::CONTENT_TYPE, kind),
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "no-referrer"),
        // The files change with an upgrade, and keep their names.
        (header::CACHE_CONTROL, "no-cache"),
    ];
    get(async move || (headers, text))
}
