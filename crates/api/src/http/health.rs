//! Health probes in etcd's two forms: `/health` for load balancers and older probes, and `/livez`
//! and `/readyz`, which tell whether a member needs a restart, and whether it can serve now.

use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, any};
use quorate_store_service::metrics::{HealthCheck, HealthChecked};
use quorate_store_service::{Consistency, Site};

use super::plain_text;
use crate::etcd::{alarm_name, etcd_text};
use crate::machine::AlarmKind;

/// A check of `/livez` or `/readyz`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Check {
    DataCorruption,
    SerializableRead,
    LinearizableRead,
    NonLearner,
}

const LIVE: [Check; 1] = [Check::SerializableRead];
const READY: [Check; 4] =
    [Check::DataCorruption, Check::SerializableRead, Check::LinearizableRead, Check::NonLearner];

impl Check {
    fn name(self) -> &'static str {
        match self {
            Self::DataCorruption => "data_corruption",
            Self::SerializableRead => "serializable_read",
            Self::LinearizableRead => "linearizable_read",
            Self::NonLearner => "non_learner",
        }
    }

    async fn run(self, site: &Site) -> Result<(), &'static str> {
        match self {
            Self::DataCorruption => {
                let alarms = site.probe.active_alarms().await.map_err(etcd_text)?;
                let is_corrupt = alarms.iter().any(|alarm| alarm.kind == AlarmKind::Corrupt);
                if is_corrupt { Err("alarm activated: CORRUPT") } else { Ok(()) }
            }
            Self::SerializableRead => {
                site.probe.check_read(Consistency::Stale).await.map_err(etcd_text)
            }
            Self::LinearizableRead => {
                site.probe.check_read(Consistency::Linearizable).await.map_err(etcd_text)
            }
            Self::NonLearner if site.probe.take_sample().await.map_err(etcd_text)?.is_learner => {
                Err("not supported for learner")
            }
            Self::NonLearner => Ok(()),
        }
    }
}

/// Each probe has a page for all of its checks, and one for each check.
pub(super) fn pages(site: Site) -> Router {
    let mut pages = Router::new().route("/health", any(health));
    for (probe, checks) in [("livez", &LIVE[..]), ("readyz", &READY[..])] {
        pages = pages.route(&format!("/{probe}"), page(probe, checks));
        for check in checks {
            let path = format!("/{probe}/{}", check.name());
            pages = pages.route(&path, page(probe, std::slice::from_ref(check)));
        }
    }
    pages.with_state(site)
}

fn page(probe: &'static str, checks: &'static [Check]) -> MethodRouter<Site> {
    any(async move |uri: Uri, State(site): State<Site>| run(&uri, &site, probe, checks).await)
}

async fn health(uri: Uri, State(site): State<Site>) -> Response {
    let serializable = parameters(&uri).any(|pair| pair == ("serializable", "true"));
    let problem = if let Some(alarm) = alarm(&uri, &site).await {
        Some(format!("ALARM {alarm}"))
    } else if !serializable && site.probe.status().role.leader.is_none() {
        Some("RAFT NO LEADER".to_owned())
    } else {
        let read = site.probe.check_read(Consistency::stale_if(serializable)).await;
        read.err().map(|error| format!("RANGE ERROR:{}", etcd_text(error)))
    };
    site.metrics.health.asked(problem.is_none());
    match problem {
        None => r#"{"health":"true","reason":""}"#.into_response(),
        Some(reason) => {
            let body = serde_json::json!({ "health": "false", "reason": reason });
            tracing::warn!(reason, "/health check failed");
            plain_text(StatusCode::SERVICE_UNAVAILABLE, body)
        }
    }
}

/// The name of an active alarm that the request does not exclude. A member that cannot tell fails the
/// next check.
async fn alarm(uri: &Uri, site: &Site) -> Option<&'static str> {
    let alarms = site.probe.active_alarms().await.unwrap_or_default();
    let mut names = alarms.into_iter().map(|alarm| alarm_name(alarm.kind));
    names.find(|name| parameters(uri).all(|pair| pair != ("exclude", *name)))
}

/// Runs the checks that the request does not exclude. Unknown exclusions are ignored, so that
/// probes for a later version still work.
async fn run(uri: &Uri, site: &Site, probe: &'static str, checks: &[Check]) -> Response {
    let mut report = String::new();
    let mut failed = false;
    for check in checks {
        let name = check.name();
        if parameters(uri).any(|pair| pair == ("exclude", name)) {
            continue;
        }
        let outcome = check.run(site).await;
        let check = HealthCheck { kind: probe, name };
        site.metrics.health.checked(HealthChecked { check, passed: outcome.is_ok() });
        match outcome {
            Ok(()) => report.push_str(&format!("[+]{name} ok\n")),
            Err(text) => {
                failed = true;
                report.push_str(&format!("[-]{name} failed: {text}\n"));
            }
        }
    }
    if failed {
        tracing::warn!(probe, report, "health probe failed");
        return plain_text(StatusCode::SERVICE_UNAVAILABLE, report);
    }
    if parameters(uri).all(|(name, _)| name != "verbose") {
        report.clear();
    }
    plain_text(StatusCode::OK, format!("{report}ok"))
}

/// The query parameters. They are not unescaped, because the known ones need no escapes.
fn parameters(uri: &Uri) -> impl Iterator<Item = (&str, &str)> {
    let pairs = uri.query().unwrap_or_default().split('&').filter(|pair| !pair.is_empty());
    pairs.map(|pair| pair.split_once('=').unwrap_or((pair, "")))
}
