//! Serves the playground on loopback. Its files are public, and every other request needs the token.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use axum::extract::{Request, State};
use axum::http::{StatusCode, header};
use axum::middleware::{Next, from_fn, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use quorate_console::{json_lines, playground_files};
use quorate_process::browser::{Names, Sites};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::net::TcpListener;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::timeout;

use super::cluster::Cluster;
use super::faults::{Action, ActionError};
use super::link::PlaygroundLink;
use super::scene::Scene;
use super::sql::{Database, Diagnosis, Model};
use super::stories::{self, Stage, StoryRequest, Subject};

const SCENE_INTERVAL: Duration = Duration::from_millis(100);
const DATABASE_INTERVAL: Duration = Duration::from_millis(300);
const STREAMS_MAX: usize = 16;

struct Playground {
    database: Option<Arc<Database>>,
    cluster: Cluster,
    stage: Arc<Stage>,
    places: Arc<Semaphore>,
}

/// The answer to every request but a stream.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Reply {
    /// Whether the request succeeded.
    pub(super) is_done: bool,
    pub(super) message: String,
}

/// Serves until it is dropped.
pub(super) async fn serve(
    listener: TcpListener,
    link: PlaygroundLink,
    cluster: Cluster,
    database: Option<Arc<Database>>,
    stage: Arc<Stage>,
) {
    let places = Arc::new(Semaphore::new(STREAMS_MAX));
    let api = Router::new()
        .route("/api/status", get(status))
        .route("/api/started", get(started))
        .route("/api/action", post(action))
        .route("/api/stream", get(async |State(it)| stream(it, Shown::Cluster)))
        .route("/api/stories", get(async || Json(stories::list())))
        .route("/api/database/stream", get(async |State(it)| stream(it, Shown::Database)))
        .route("/api/database/url", get(url))
        .route("/api/database/doctor", get(doctor))
        .route("/api/story", post(story))
        .route("/api/story/stream", get(async |State(it)| stream(it, Shown::Story)))
        .route_layer(from_fn_with_state(link, check_token))
        .with_state(Arc::new(Playground { database, cluster, stage, places }));
    // It handles its errors itself, and never returns.
    let _ = axum::serve(listener, playground_files().merge(api).layer(from_fn(check_site))).await;
}

async fn check_site(request: Request, next: Next) -> Response {
    match Sites::default().check(&request, Names::Own) {
        Ok(()) => next.run(request).await,
        Err(refusal) => refusal.response().into_response(),
    }
}

async fn check_token(State(link): State<PlaygroundLink>, request: Request, next: Next) -> Response {
    let given = request.headers().get(header::AUTHORIZATION);
    let token = given.and_then(|given| given.as_bytes().strip_prefix(b"Bearer "));
    if token.is_some_and(|token| link.accepts(token)) {
        return next.run(request).await;
    }
    let message = "the token is missing or outdated: open the link that 'quorate dev link' prints";
    refusal(StatusCode::UNAUTHORIZED, message.to_owned())
}

async fn status(State(playground): State<Arc<Playground>>) -> Json<Reply> {
    let mut message = playground.cluster.read(|model| Scene::of(model, model.flight_count).table());
    if let Some(database) = &playground.database {
        database.survey().await;
        message = format!("{message}\n{}", database.read(Model::table));
    }
    Json(Reply { is_done: true, message })
}

async fn started(State(playground): State<Arc<Playground>>) -> Json<Reply> {
    let is_done = playground.cluster.read(|model| model.has_started)
        && playground.database.iter().all(|database| database.read(|model| model.has_started));
    let message = if is_done {
        "the cluster has started"
    } else {
        "the cluster is still starting: see the output of 'quorate dev'"
    };
    Json(Reply { is_done, message: message.to_owned() })
}

async fn url(State(playground): State<Arc<Playground>>) -> Json<Reply> {
    Json(match &playground.database {
        Some(database) => Reply { is_done: true, message: database.read(Model::url) },
        None => Reply { is_done: false, message: ActionError::NoDatabase.to_string() },
    })
}

async fn doctor(State(playground): State<Arc<Playground>>) -> Json<Option<Diagnosis>> {
    let Some(database) = &playground.database else { return Json(None) };
    Json(Some(database.diagnose().await))
}

async fn action(State(playground): State<Arc<Playground>>, body: Bytes) -> Response {
    answer(&body, async |action: Action| {
        action.run(&playground.cluster, playground.database.as_ref()).await
    })
    .await
}

async fn story(State(playground): State<Arc<Playground>>, body: Bytes) -> Response {
    let handle = async |request: StoryRequest| playground.stage.handle(request).await;
    answer(&body, async |request| handle(request).await.map(|()| String::new())).await
}

/// A valid request that fails, such as a proposal without a majority, is no error of HTTP.
async fn answer<T: DeserializeOwned, E: ToString>(
    body: &[u8],
    run: impl AsyncFnOnce(T) -> Result<String, E>,
) -> Response {
    match serde_json::from_slice(body) {
        Ok(request) => {
            let result = run(request).await;
            let is_done = result.is_ok();
            let message = result.unwrap_or_else(|error| error.to_string());
            Json(Reply { is_done, message }).into_response()
        }
        Err(error) => refusal(StatusCode::BAD_REQUEST, format!("invalid request: {error}")),
    }
}

fn refusal(status: StatusCode, message: String) -> Response {
    (status, Json(Reply { is_done: false, message })).into_response()
}

/// What a page shows.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Shown {
    Cluster,
    Database,
    Story,
}

/// Sends scenes of the development cluster, of its database, or of the current story.
fn stream(playground: Arc<Playground>, shown: Shown) -> Response {
    let Ok(place) = Arc::clone(&playground.places).try_acquire_owned() else {
        return refusal(StatusCode::TOO_MANY_REQUESTS, "too many playgrounds are open".to_owned());
    };
    let (lines, received) = mpsc::channel(1);
    tokio::spawn(async move {
        let own = match shown {
            Shown::Cluster => Some(Subject::Store(playground.cluster.clone())),
            Shown::Database => playground.database.clone().map(Subject::Database),
            Shown::Story => None,
        };
        let count_watchers = |count: fn(&mut usize)| match &own {
            Some(Subject::Store(cluster)) => cluster.change(|it| count(&mut it.watchers)),
            Some(Subject::Database(database)) => database.change(|it| count(&mut it.watchers)),
            None => {}
        };
        count_watchers(|watchers| *watchers += 1);
        let mut flights_seen = usize::MAX;
        loop {
            let (subject, story) = match shown {
                Shown::Story => playground.stage.watch().unzip(),
                _ => (own.clone(), None),
            };
            let (mut line, mut interval) =
                (json!({ "scene": null, "story": story }), SCENE_INTERVAL);
            match subject {
                Some(Subject::Store(cluster)) => cluster.read(|model| {
                    let seen = std::mem::replace(&mut flights_seen, model.flight_count);
                    line["scene"] = json!(Scene::of(model, seen.min(flights_seen)));
                }),
                Some(Subject::Database(database)) => {
                    line["database"] = database.read(Model::scene);
                    interval = DATABASE_INTERVAL;
                }
                None => {}
            }
            let is_sent = lines.send(line.to_string()).await.is_ok();
            if !is_sent || timeout(interval, lines.closed()).await.is_ok() {
                break;
            }
        }
        count_watchers(|watchers| *watchers -= 1);
        drop(place);
    });
    json_lines(received)
}
