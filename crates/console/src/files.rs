//! Serves the embedded files. `cargo xtask web build` makes them from the sources in `web`.

use axum::Router;
use axum::http::{StatusCode, Uri, header};
use axum::response::Redirect;
use axum::routing::{MethodRouter, get};

const HTML: &str = "text/html; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";
/// The pages load only their own files, cannot be framed, and cannot turn text into markup.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
                      connect-src 'self'; base-uri 'none'; form-action 'none'; \
                      frame-ancestors 'none'; require-trusted-types-for 'script'";

/// The pages of the manual that findings name. An outage may leave no other copy at hand.
const MANUAL: [(&str, &str); 11] = [
    ("backup", include_str!("../manual/backup.txt")),
    ("limits", include_str!("../manual/limits.txt")),
    ("members", include_str!("../manual/members.txt")),
    ("mesh-http", include_str!("../manual/mesh-http.txt")),
    ("migrate-from-etcd", include_str!("../manual/migrate-from-etcd.txt")),
    ("store-copies", include_str!("../manual/store-copies.txt")),
    ("store-recovery", include_str!("../manual/store-recovery.txt")),
    ("store-repair", include_str!("../manual/store-repair.txt")),
    ("troubleshooting", include_str!("../manual/troubleshooting.txt")),
    ("two-clusters", include_str!("../manual/two-clusters.txt")),
    ("upgrade", include_str!("../manual/upgrade.txt")),
];

pub(crate) fn console_files() -> Router {
    common_files("/console")
        .route("/console/manual", get(manual))
        .route("/console", file(HTML, include_str!("../dist/console.html")))
        .route("/", get(async || Redirect::temporary("/console")))
        .route("/console/", get(async || Redirect::temporary("/console")))
        .route("/console/console.js", file(SCRIPT, include_str!("../dist/console.js")))
}

/// The query names a page.
async fn manual(uri: Uri) -> Result<&'static str, StatusCode> {
    let name = uri.query().unwrap_or("troubleshooting");
    MANUAL.iter().find(|page| page.0 == name).map(|page| page.1).ok_or(StatusCode::NOT_FOUND)
}

/// The page of the playground, at `/`. Its host must serve the API under `/api/`.
pub fn playground_files() -> Router {
    common_files("")
        .route("/", file(HTML, include_str!("../dist/playground.html")))
        .route("/playground.js", file(SCRIPT, include_str!("../dist/playground.js")))
}

/// The page at `/ui/` on Consul's port. Its host must serve Consul's HTTP API under `/v1/`.
///
/// Every path below `/ui/` that is no asset gives the page, because Consul's own links look like
/// `/ui/dc1/services`.
pub fn consul_pages() -> Router {
    let folder = "/ui";
    let page = file(HTML, include_str!("../dist/ui.html"));
    common_files(folder)
        .route(folder, get(async || Redirect::temporary("/ui/")))
        .route(&format!("{folder}/ui.js"), file(SCRIPT, include_str!("../dist/ui.js")))
        .route(&format!("{folder}/"), page.clone())
        .route(&format!("{folder}/{{*view}}"), page)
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

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    /// The whole response of Consul's pages, as text.
    async fn respond(method: &str, path: &str) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("its address");
        tokio::spawn(axum::serve(listener, consul_pages()).into_future());
        let mut stream = TcpStream::connect(address).await.expect("the server listens");
        let request = format!("{method} {path} HTTP/1.0\r\n\r\n");
        stream.write_all(request.as_bytes()).await.expect("the server reads");
        let mut response = String::new();
        stream.read_to_string(&mut response).await.expect("the server answers");
        response
    }

    #[tokio::test]
    async fn every_path_below_ui_gives_an_asset_or_the_page() {
        let page = include_str!("../dist/ui.html");
        for (path, kind, body) in [
            ("/ui/", HTML, page),
            ("/ui/dc1/services", HTML, page),
            ("/ui/dc1/kv/app/ui.js", HTML, page),
            ("/ui/ui.js/more", HTML, page),
            ("/ui/%ff", HTML, page),
            ("/ui/ui.js", SCRIPT, include_str!("../dist/ui.js")),
            ("/ui/style.css", "text/css", include_str!("../dist/style.css")),
            ("/ui/icon.svg", "image/svg+xml", include_str!("../dist/icon.svg")),
        ] {
            let response = respond("GET", path).await;
            assert!(response.starts_with("HTTP/1.0 200"), "{path}");
            assert!(response.contains(&format!("content-type: {kind}")), "{path}");
            assert!(response.contains(&format!("content-security-policy: {POLICY}")), "{path}");
            assert!(response.ends_with(body), "{path}");
        }
    }

    #[tokio::test]
    async fn ui_redirects_and_other_requests_are_refused() {
        let response = respond("GET", "/ui").await;
        assert!(response.starts_with("HTTP/1.0 307"));
        assert!(response.contains("location: /ui/\r\n"));
        assert!(respond("GET", "/uix").await.starts_with("HTTP/1.0 404"));
        assert!(respond("POST", "/ui/").await.starts_with("HTTP/1.0 405"));
    }
}
