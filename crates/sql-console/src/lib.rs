#![doc = include_str!("../README.md")]
//!
//! # Pages
//!
//! Pages refresh every one to five seconds; Schema, Settings and the lists of Backups every 15
//! seconds, and after an action. A node serves up to 64 pages, which share their requests. A hidden
//! or closed page causes no work, unless it follows a feed.
//!
//! Overview, Nodes, Ranges, Events, Statements and Activity ask the nodes directly, so they work
//! without a quorum. The other pages, plans and actions need a session. A login uses the node's own
//! copy of the roles once the catalog has been silent for two seconds.
//!
//! A plan comes from `EXPLAIN (GENERIC_PLAN)` in a read-only session. The nodes keep only 1,024
//! bytes of a statement, without constants. If the plan needs more, as with `GROUP BY 1`, the page
//! asks the user to complete the text.
//!
//! The actions run `pg_terminate_backend`, `ALTER TABLE … SET (replicas = …)` and `quorate.backup`.
//! The first two wait at most five seconds for a lock. A backup has no time limit.
//!
//! # Figures
//!
//! - Each node counts its statements in memory, in steps of five seconds, and the charts add up the
//!   nodes that answer. The console's own reads count too.
//! - Latency is the time of successful statements within the node, accurate to about 10 %. Lock
//!   waits are sampled ten times a second, and include failed runs.
//! - Every five seconds, each node records its resources and looks for events. So it can miss a
//!   shorter failure, and changes right after its start. It keeps an hour of resources and 720
//!   events.
//! - While Schema or Ranges is open, the nodes measure the tables that share a range, for at most a
//!   twentieth of the time. After ten seconds, the remaining tables get the estimates of
//!   `pg_total_relation_size`. Data that DROP, TRUNCATE or a rewrite has left counts for no table.

#![forbid(unsafe_code)]

mod activity;
mod catalogs;
mod cluster;
mod errands;
mod events;
mod feed;
mod guard;
mod logins;
mod permit;
mod query;
mod recorder;
mod reply;
mod reports;
mod samples;
mod sizes;
mod statements;
mod stream;
mod throttle;

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;

use http_body_util::combinators::BoxBody;
use http_body_util::{BodyExt as _, Limited};
use hyper::body::Bytes;
use hyper::{Method, Request};
use quorate_net::socket::owner::OtherEnd;
use quorate_process::browser::Sites;
use quorate_sql_session::Service;
use quorate_sql_wire::Authenticator;
use serde::de::DeserializeOwned;
use serde_json::json;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use self::catalogs::Catalogs;
pub use self::guard::Exposure;
use self::logins::Logins;
pub use self::recorder::record;
use self::reply::Refusal;
pub use self::reply::Reply;
use self::samples::Samples;
use self::sizes::Measurer;

const STREAMS_MAX: usize = 64;
/// Their sessions do not count towards `--max-connections`.
const QUERIES_MAX: usize = 16;
const QUERY_BYTES_MAX: usize = 1 << 20;
/// For the bodies of all other requests.
const FORM_BYTES_MAX: usize = 4 << 10;
const BODY_TIMEOUT: Duration = Duration::from_secs(20);

type RequestBody = BoxBody<Bytes, hyper::Error>;

/// The other end of a connection.
#[derive(Clone, Copy, Debug)]
pub struct Peer {
    /// The browser, or its proxy.
    pub address: SocketAddr,
    pub is_encrypted: bool,
    /// Its socket, if it has connected from loopback.
    pub other_end: Option<OtherEnd>,
}

/// The console of one node. Its logins last while the node closes and opens its data.
pub struct Console {
    exposure: Exposure,
    sites: Sites,
    logins: Logins,
    catalogs: Arc<Catalogs>,
    /// Only the open streams hold them.
    samples: Mutex<Weak<Samples>>,
    streams: Arc<Semaphore>,
    queries: Semaphore,
    /// Apart from the queries, so that an operator can still end those.
    errands: Semaphore,
    backups: Arc<Semaphore>,
    measurer: Arc<Measurer>,
}

impl Console {
    /// A console that checks passwords as the SQL port does. `history` is the flag `--history`.
    pub fn new(
        authenticator: Arc<Authenticator>,
        exposure: Exposure,
        sites: Sites,
        history: Duration,
    ) -> Self {
        Self {
            exposure,
            sites,
            logins: Logins::new(authenticator),
            catalogs: Arc::default(),
            samples: Mutex::default(),
            streams: Arc::new(Semaphore::new(STREAMS_MAX)),
            queries: Semaphore::new(QUERIES_MAX),
            errands: Semaphore::new(QUERIES_MAX),
            backups: Arc::new(Semaphore::new(1)),
            measurer: Arc::new(Measurer::new(history)),
        }
    }

    pub fn has_path(path: &str) -> bool {
        matches!(path, "/" | "/console") || path.starts_with("/console/")
    }

    /// Answers a request. Without a service, it serves only files. The future and the body must run
    /// where sessions do. Dropping the future rolls its query back, unless that is committing.
    pub async fn respond(
        &self,
        request: Request<RequestBody>,
        peer: Peer,
        service: Option<Arc<Service>>,
    ) -> Reply {
        self.route(request, peer, service).await.unwrap_or_else(Refusal::into_reply)
    }

    /// Refuses new queries, and waits a while for the running ones.
    pub async fn drain(&self, patience: Duration) {
        let [queries, errands] =
            [&self.queries, &self.errands].map(|it| it.acquire_many(QUERIES_MAX as u32));
        let _all = timeout(patience, futures_util::future::join(queries, errands)).await;
        self.queries.close();
        self.errands.close();
    }

    async fn route(
        &self,
        request: Request<RequestBody>,
        peer: Peer,
        service: Option<Arc<Service>>,
    ) -> Result<Reply, Refusal> {
        let (head, body) = request.into_parts();
        let trust = guard::check_host(&head, peer, self.exposure, &self.sites)?;
        let Some(call) = head.uri.path().strip_prefix("/console/api/") else {
            let is_read = matches!(head.method, Method::GET | Method::HEAD);
            return reply::file(head.uri.path()).filter(|_| is_read).ok_or(Refusal::NoRoute);
        };
        guard::check_own_page(&head, peer)?;
        if head.method != Method::POST {
            return Err(Refusal::NoRoute);
        }
        if call == "logout" {
            self.logins.end(&head.headers);
            return Ok(reply::json(&json!({})));
        }
        let service = service.ok_or(Refusal::Starting)?;
        if call == "login" {
            let credentials = read(body, FORM_BYTES_MAX).await?;
            let token =
                self.logins.begin(&service, &self.catalogs, credentials, peer, trust).await?;
            return Ok(reply::json(&json!({ "token": token })));
        }
        let ticket = self.logins.find(&head.headers)?;
        ticket.check_peer(peer)?;
        match call {
            "stream" => {
                let wish = read(body, FORM_BYTES_MAX).await?;
                stream::open(self.samples(service), ticket, wish, self.stream_place()?).await
            }
            "feed" => {
                let wish = read(body, FORM_BYTES_MAX).await?;
                feed::open(service, ticket, wish, peer, self.stream_place()?).await
            }
            "query" => {
                let _place = self.queries.try_acquire().map_err(|_| Refusal::TooManyQueries)?;
                let turn = ticket.begin_query()?;
                let query = read(body, QUERY_BYTES_MAX).await?;
                Ok(reply::json(&query::run(&service, &ticket, query, peer, turn).await?))
            }
            "errand" => {
                let _turn = ticket.errands.acquire().await;
                let _place = self.errands.try_acquire().map_err(|_| Refusal::TooManyQueries)?;
                let errand = read(body, QUERY_BYTES_MAX).await?;
                let run = errands::run(&service, &ticket, errand, peer, &self.backups);
                Ok(reply::json(&Box::pin(run).await?))
            }
            "report" => {
                let (_place, report) = (self.stream_place()?, read(body, FORM_BYTES_MAX).await?);
                Ok(reply::json(&reports::make(report, &self.samples(service), &ticket).await?))
            }
            "cancel" => {
                ticket.cancel_query();
                Ok(reply::json(&json!({})))
            }
            _ => Err(Refusal::NoRoute),
        }
    }

    fn stream_place(&self) -> Result<OwnedSemaphorePermit, Refusal> {
        Arc::clone(&self.streams).try_acquire_owned().map_err(|_| Refusal::TooManyPages)
    }

    fn samples(&self, service: Arc<Service>) -> Arc<Samples> {
        let mut shared = lock(&self.samples);
        let current = shared.upgrade().filter(|it| Arc::ptr_eq(&it.service, &service));
        let samples = current.unwrap_or_else(|| {
            Arc::new(Samples::new(service, Arc::clone(&self.catalogs), Arc::clone(&self.measurer)))
        });
        *shared = Arc::downgrade(&samples);
        samples
    }
}

async fn read<T: DeserializeOwned>(body: RequestBody, bytes_max: usize) -> Result<T, Refusal> {
    let Ok(Ok(body)) = timeout(BODY_TIMEOUT, Limited::new(body, bytes_max).collect()).await else {
        return Err(Refusal::Body { bytes_max });
    };
    Ok(serde_json::from_slice(&body.to_bytes())?)
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("nothing panics under this lock")
}
