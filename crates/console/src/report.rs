//! What the consoles of two members ask each other, as JSON on the connections between peers. So the
//! browser needs to reach only one member.
//!
//! Members of different releases exchange these types. Add only fields that may be missing; a member
//! ignores unknown fields, and does not answer an unknown question.

use std::sync::Arc;
use std::time::Instant;

use quorate_raft::NodeId;
use quorate_store_service::doctor::Page;
use quorate_store_service::machine::KvMachine;
use quorate_store_service::members::Members;
use quorate_store_service::metrics::Host;
use quorate_store_service::problems::{Notes, problems};
use quorate_store_service::{Backend, Questions as _, Site};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;

use crate::frame::Process;
use crate::history::History;
use crate::{Console, now_ms, role_name};

/// Questions of peers that are answered at once. As many more may wait; further ones are dropped.
const ANSWERS_MAX: usize = 8;

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(tag = "ask", rename_all = "snake_case")]
pub(crate) enum Question {
    /// Answered with a [`Report`].
    Report { with_metrics: bool },
    /// Answered with the points of the member's history.
    History,
    /// For the leader. Answered with `null`, or with why it failed.
    MoveLeader { to: u64 },
}

/// The state of a member.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Report {
    pub(crate) at_ms: u64,
    pub(crate) position: Position,
    pub(crate) leader: Option<u64>,
    pub(crate) etcd_version: String,
    /// As in its answer to `Maintenance.Status`.
    pub(crate) problems: Vec<String>,
    pub(crate) process: Process,
    /// The lines of its metrics page that findings need.
    pub(crate) metrics: Option<String>,
}

/// The role of a member, and how far its log is.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Position {
    pub(crate) role: String,
    pub(crate) term: u64,
    pub(crate) commit: u64,
    pub(crate) applied: u64,
}

/// Answers the questions to this member, and passes its own to the peers.
pub(crate) struct Reporter {
    pub(crate) backend: Backend,
    host: Arc<dyn Host>,
    site: Option<Site>,
    history: History,
    started: Instant,
}

impl Reporter {
    /// Answers peers until the runtime ends.
    pub(crate) fn start(backend: Backend, console: &Console) -> Arc<Self> {
        let reporter = Arc::new(Self {
            history: History::start(backend.clone()),
            backend,
            host: Arc::clone(&console.host),
            site: console.site.clone(),
            started: Instant::now(),
        });
        tokio::spawn(Arc::clone(&reporter).serve_peers());
        reporter
    }

    /// Asks any member, also this one. It has no timeout. `None` at once from a peer that is not
    /// connected.
    pub(crate) async fn ask<T: DeserializeOwned>(
        &self,
        member: NodeId,
        question: Question,
    ) -> Option<T> {
        let answer = if member == self.backend.info().member_id {
            self.answer(question).await?
        } else {
            let question = serde_json::to_vec(&question).ok()?;
            self.backend.handle().ask_console(member, question).await.ok()?
        };
        serde_json::from_slice(&answer).ok()
    }

    async fn serve_peers(self: Arc<Self>) -> Option<()> {
        let mut requests = self.backend.handle().console_requests(ANSWERS_MAX)?;
        let places = Arc::new(Semaphore::new(ANSWERS_MAX));
        loop {
            let place = Arc::clone(&places).acquire_owned().await.ok()?;
            let (request, reporter) = (requests.recv().await?, Arc::clone(&self));
            tokio::spawn(async move {
                let _place = place;
                // An operator has seen the timeout of a question that its peer has given up.
                if let Ok(question) = serde_json::from_slice(&request.question)
                    && !request.respond.is_closed()
                    && let Some(answer) = reporter.answer(question).await
                {
                    let _ = request.respond.send(answer);
                }
            });
        }
    }

    async fn answer(&self, question: Question) -> Option<Vec<u8>> {
        match question {
            Question::Report { with_metrics } => {
                let metrics = match self.site.as_ref().filter(|_| with_metrics) {
                    Some(site) => Some(Page::relevant_lines(&site.scrape().await)),
                    None => None,
                };
                serde_json::to_vec(&Report { metrics, ..self.report().await? })
            }
            Question::History => serde_json::to_vec(&self.history.to_vec()),
            Question::MoveLeader { to } => {
                let moved = self.backend.move_leader(NodeId(to)).await;
                serde_json::to_vec(&moved.err().map(|error| error.to_string()))
            }
        }
        .ok()
    }

    async fn report(&self) -> Option<Report> {
        let (handle, info) = (self.backend.handle(), self.backend.info());
        let read =
            |machine: &KvMachine| (Members::of(machine), Vec::from_iter(machine.alarms().iter()));
        let (members, alarms) = handle.read_shared(read).await.ok()?;
        let (status, (version, commit)) = (handle.status(), self.host.build());
        Some(Report {
            at_ms: now_ms(),
            position: Position {
                role: role_name(status.role.role).to_owned(),
                term: status.role.term.0,
                commit: status.commit.0,
                applied: status.applied.0,
            },
            leader: status.role.leader.map(|leader| leader.0),
            etcd_version: info.emulated_version.clone(),
            problems: problems(handle, info, &members, &alarms, Notes::Included),
            process: Process {
                version: version.to_owned(),
                commit: commit.to_owned(),
                uptime_ms: u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX),
                latest: self.history.latest(),
            },
            metrics: None,
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn assert_round_trip<T: Serialize + DeserializeOwned>(sample: &Value) {
        let read: T = serde_json::from_value(sample.clone()).expect("the sample is readable");
        assert_eq!(&serde_json::to_value(read).expect("it is JSON"), sample);
    }

    #[test]
    fn the_format_between_consoles_stays_readable() {
        assert_round_trip::<Question>(&json!({"ask": "report", "with_metrics": true}));
        assert_round_trip::<Question>(&json!({"ask": "history"}));
        assert_round_trip::<Question>(&json!({"ask": "move_leader", "to": u64::MAX}));
        let requests = json!({"per_second": 2.5, "p50_ms": 0.5, "p90_ms": 1.5, "p99_ms": null});
        let point = json!({
            "at_ms": 900,
            "traffic": {"commits_per_second": 2.5, "reads": requests, "writes": requests},
            "used_bytes": 4096,
            "resident_bytes": 8192,
        });
        assert_round_trip::<Report>(&json!({
            "at_ms": 1000,
            "position": {"role": "leader", "term": 2, "commit": 8, "applied": 7},
            "leader": 1,
            "etcd_version": "3.6.0",
            "problems": ["memberID:1 alarm:NOSPACE"],
            "process": {"version": "0.1.0", "commit": "abc", "uptime_ms": 500, "latest": point},
            "metrics": "etcd_server_has_leader 1\n",
        }));
    }
}
