//! Asks all members for their state, and examines the answers as `quorate doctor` does.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_raft::{NodeId, Role};
use quorate_store_service::doctor::{
    ClusterFacts, Finding, MemberFacts, Page, StatusFacts, examine,
};
use quorate_store_service::members::{ClusterMember, Members};
use tokio::task::JoinSet;
use tokio::time::error::Elapsed;
use tokio::time::{timeout, timeout_at};

use crate::frame::{self, Process, hex};
use crate::report::{Position, Question, Report, Reporter};
use crate::{now_ms, role_name};

/// How long a frame waits for a member. A later answer counts for the next frame.
const FRAME_PATIENCE: Duration = Duration::from_millis(700);
/// A connected member fails after this long. A question takes up to four round trips.
const ANSWER_PATIENCE: Duration = Duration::from_secs(3);
/// Metrics cost more than a status, and change slowly.
const METRICS_INTERVAL: Duration = Duration::from_secs(5);

/// The state of all members.
pub(crate) struct Survey {
    pub(crate) members: Vec<frame::Member>,
    pub(crate) findings: Vec<Finding>,
}

/// Asks the members, and remembers their latest answers.
pub(crate) struct Surveyor {
    reporter: Arc<Reporter>,
    answers: BTreeMap<NodeId, Answer>,
    /// At most one question for each member in `waiting`.
    questions: JoinSet<Outcome>,
    waiting: BTreeSet<NodeId>,
    /// The members whose latest question timed out.
    silent: BTreeSet<NodeId>,
}

struct Outcome {
    member: NodeId,
    /// `None` from a member that is not connected, or whose release reports no status.
    answer: Result<Option<Answer>, Elapsed>,
}

struct Answer {
    received: Instant,
    position: Position,
    status: StatusFacts,
    process: Option<Process>,
    metrics: Option<Metrics>,
}

struct Metrics {
    received: Instant,
    page: Page,
}

impl Surveyor {
    pub(crate) fn new(reporter: Arc<Reporter>) -> Self {
        let (answers, questions, waiting, silent) = Default::default();
        Self { reporter, answers, questions, waiting, silent }
    }

    /// `None` if this member is too busy, or has stopped.
    pub(crate) async fn survey(&mut self) -> Option<Survey> {
        let handle = self.reporter.backend.handle().clone();
        let known = handle.read_shared(Members::of).await.ok()?;
        let mut members = Vec::from_iter(known.iter());
        members.sort_by(|a, b| a.name.cmp(&b.name));
        let began = Instant::now();
        self.ask(&members, began + FRAME_PATIENCE).await;
        let (own, connected) = (handle.status().id, handle.connected_peers());
        let is_reachable = |id| id == own || connected.contains(&id);
        self.silent.retain(|&id| is_reachable(id));
        self.answers.retain(|&id, it| is_reachable(id) && it.received.elapsed() < ANSWER_PATIENCE);
        let facts = members.iter().map(|member| MemberFacts {
            id: member.id.0,
            name: member.name.clone(),
            is_learner: known.is_learner(member.id),
            urls: member.client_urls.clone(),
            status: match is_reachable(member.id) {
                true => self.status_facts(member.id, began),
                false => Err("the member of this console has no connection to it".to_owned()),
            },
            page: self
                .answers
                .get(&member.id)
                .and_then(|it| Some(it.metrics.as_ref()?.page.clone())),
        });
        let findings = examine(&ClusterFacts::new(facts.collect(), seconds(now_ms())));
        let commit = self.answers.values().map(|it| it.position.commit).max().unwrap_or(0);
        let shown = members.into_iter().map(|member| {
            let answer = self.answers.get(&member.id);
            let recent = answer.filter(|it| it.received + FRAME_PATIENCE >= began);
            frame::Member {
                id: hex(member.id.0),
                is_connected: connected.contains(&member.id),
                is_voter: member.is_voter,
                is_learner: known.is_learner(member.id),
                status: recent.map(|answer| status(answer.position.clone(), commit)),
                process: answer.and_then(|answer| answer.process.clone()),
                peer_urls: member.peer_urls.iter().map(ToString::to_string).collect(),
                client_urls: member.client_urls,
                name: member.name,
            }
        });
        Some(Survey { members: shown.collect(), findings })
    }

    /// Of a connected member. It counts as well until a question times out, and as not lagging
    /// unless it has answered since `began`.
    fn status_facts(&self, member: NodeId, began: Instant) -> Result<StatusFacts, String> {
        if self.silent.contains(&member) {
            return Err("it is connected, but sends no status".to_owned());
        }
        let applied = self.answers.values().map(|it| it.status.applied).max().unwrap_or(0);
        Ok(match self.answers.get(&member) {
            Some(answer) if answer.received >= began => answer.status.clone(),
            Some(late) => StatusFacts { applied, ..late.status.clone() },
            None => StatusFacts { version: String::new(), leader: 0, applied, errors: Vec::new() },
        })
    }

    /// Asks all at once: waiting for a frozen member would make the others seem to lag.
    async fn ask(&mut self, members: &[ClusterMember], deadline: Instant) {
        while let Some(Ok(late)) = self.questions.try_join_next() {
            self.note(late);
        }
        // The advice for a lost quorum compares the logs, so it needs their latest ends.
        let has_leader = self.reporter.backend.handle().role().leader.is_some();
        for member in members.iter().map(|it| it.id).filter(|&id| self.waiting.insert(id)) {
            let metrics = self.answers.get(&member).and_then(|answer| answer.metrics.as_ref());
            let with_metrics =
                !has_leader || metrics.is_none_or(|it| it.received.elapsed() >= METRICS_INTERVAL);
            let answer = ask(Arc::clone(&self.reporter), member, Question::Report { with_metrics });
            self.questions.spawn(async move {
                Outcome { member, answer: timeout(ANSWER_PATIENCE, answer).await }
            });
        }
        while let Ok(Some(Ok(outcome))) =
            timeout_at(deadline.into(), self.questions.join_next()).await
        {
            self.note(outcome);
        }
    }

    fn note(&mut self, Outcome { member, answer }: Outcome) {
        self.waiting.remove(&member);
        self.silent.remove(&member);
        let earlier = self.answers.remove(&member);
        match answer {
            Ok(Some(mut answer)) => {
                let earlier = earlier.filter(|_| answer.process.is_some());
                answer.metrics = answer.metrics.or(earlier.and_then(|earlier| earlier.metrics));
                self.answers.insert(member, answer);
            }
            Ok(None) => {}
            Err(_) => _ = self.silent.insert(member),
        }
    }
}

async fn ask(reporter: Arc<Reporter>, member: NodeId, question: Question) -> Option<Answer> {
    match reporter.ask(member, question).await {
        Some(report) => Some(of_report(report)),
        None => ask_status(&reporter, member).await,
    }
}

fn of_report(report: Report) -> Answer {
    let Report { at_ms, position, leader, etcd_version, problems, process, metrics } = report;
    let received = Instant::now();
    let clock_offset_seconds = Some(seconds(at_ms) - seconds(now_ms()));
    let page = metrics.map(|text| Page { clock_offset_seconds, ..Page::parse(&text) });
    Answer {
        received,
        status: StatusFacts {
            version: etcd_version,
            leader: leader.unwrap_or(0),
            applied: position.applied,
            errors: problems,
        },
        position,
        process: Some(process),
        metrics: page.map(|page| Metrics { received, page }),
    }
}

/// All that a member without a console reports.
async fn ask_status(reporter: &Reporter, member: NodeId) -> Option<Answer> {
    let status = reporter.backend.handle().ask_status(member).await.ok()?;
    let (role, applied) = (role_name(status.role).to_owned(), status.applied.0);
    let leader = if status.role == Role::Leader { member.0 } else { 0 };
    Some(Answer {
        received: Instant::now(),
        position: Position { role, term: status.term.0, commit: status.commit.0, applied },
        status: StatusFacts { version: String::new(), leader, applied, errors: Vec::new() },
        process: None,
        metrics: None,
    })
}

fn status(Position { role, term, commit, applied }: Position, latest_commit: u64) -> frame::Status {
    frame::Status { role, term, commit, applied, lag: latest_commit.saturating_sub(applied) }
}

fn seconds(ms: u64) -> i64 {
    i64::try_from(ms / 1000).unwrap_or(i64::MAX)
}
