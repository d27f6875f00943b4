//! Plays a case on one server, or its steps one after the other.

use super::parts::{Case, Ending, Part, parts};
use crate::sessions::{Reply, Session};

const FAILURE: &str = "SELECT 1 / 0";
const WRITER: &str = "BEGIN; LOCK items, events IN ROW EXCLUSIVE MODE";
const CHECK: &str = "SELECT problem, object_name, row_condition FROM pg_class, quorate.check_table(oid) \
    WHERE relkind = 'r' AND relnamespace = 'matrix'::regnamespace";

/// What one of the three sessions does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Step {
    Statement,
    Change,
    /// The last request of the session that holds the lock.
    Release,
}

impl Step {
    pub(super) fn requests(self, case: &Case) -> &'static [String] {
        match self {
            Self::Statement => &case.statement.requests,
            Self::Change => &case.change.requests,
            Self::Release => case.lock.map_or(&[], |lock| &lock.requests[1..]),
        }
    }
}

/// All that the sessions have seen.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Outcome {
    pub(super) statement: Vec<Reply>,
    pub(super) change: Vec<Reply>,
    pub(super) release: Vec<Reply>,
    /// The statement runs once more at the end, which tests its cached plans.
    pub(super) repetition: Vec<Reply>,
    pub(super) state: Vec<Reply>,
}

impl Outcome {
    pub(super) fn replies_mut(&mut self, step: Step) -> &mut Vec<Reply> {
        match step {
            Step::Statement => &mut self.statement,
            Step::Change => &mut self.change,
            Step::Release => &mut self.release,
        }
    }
}

pub(super) struct Stage {
    client: Session,
    /// One on each of two nodes.
    migrators: [Session; 2],
    holder: Session,
    /// They take turns, so that one is always open.
    writers: [Session; 2],
    observer: Session,
}

impl Stage {
    pub(super) async fn open(urls: [&str; 2], settings: &str) -> Self {
        let settings = &format!("SET search_path = matrix; {settings}");
        let open = |node: usize| Session::open(urls[node], settings);
        Self {
            client: open(0).await,
            migrators: [open(0).await, open(1).await],
            holder: open(1).await,
            writers: [open(0).await, open(1).await],
            observer: open(0).await,
        }
    }

    async fn reset(&mut self) {
        let schema = Vec::from_iter(parts("schema").map(|part| &*part.requests[0])).join("; ");
        let script =
            format!("DROP SCHEMA IF EXISTS matrix CASCADE; CREATE SCHEMA matrix; {schema}");
        self.observer.insist(&script).await;
    }

    /// Whether the statement waits for this lock at all.
    pub(super) async fn meets(&mut self, statement: &Part, lock: &Part) -> bool {
        self.reset().await;
        self.holder.insist(&format!("BEGIN; {}", lock.requests[0])).await;
        self.client.start(statement.requests.clone());
        let waits = self.observer.sees_wait_of(&self.client).await;
        self.holder.insist("ROLLBACK").await;
        self.client.finish().await;
        waits
    }

    /// Lets the statement wait while the change runs.
    pub(super) async fn interleave(&mut self, case: &Case) -> Outcome {
        self.reset().await;
        let outcome = match case.lock {
            Some(lock) => self.wait_for_holder(case, lock).await,
            None => self.wait_for_change(case).await,
        };
        self.conclude(case, outcome).await
    }

    /// Takes the case's lock. With earlier writers, the change has begun by then.
    async fn take_lock(&mut self, case: &Case, lock: &Part) {
        let Self { holder, observer, writers: [open, spare], .. } = self;
        let migrator = &mut self.migrators[case.node];
        let locking = format!("BEGIN; {}", lock.requests[0]);
        if case.earlier_writers == 0 {
            holder.insist(&locking).await;
            return;
        }
        open.insist(WRITER).await;
        migrator.start(vec![case.change.requests[0].clone()]);
        observer.sees_wait_of(migrator).await;
        for writers_left in (0..case.earlier_writers).rev() {
            let (next, request) =
                if writers_left == 0 { (&mut *holder, &*locking) } else { (&mut *spare, WRITER) };
            next.start(vec![request.to_owned()]);
            observer.sees_wait_of(next).await;
            open.insist("COMMIT").await;
            let reply = next.finish().await.remove(0);
            assert!(!reply.starts_with("error"), "{case}: {reply}: {request}");
            observer.sees_wait_of(migrator).await;
            std::mem::swap(open, spare);
        }
    }

    async fn wait_for_holder(&mut self, case: &Case, lock: &Part) -> Outcome {
        self.take_lock(case, lock).await;
        let Self { client, holder, observer, .. } = self;
        let migrator = &mut self.migrators[case.node];
        client.start(case.statement.requests.clone());
        observer.sees_wait_of(client).await;
        // Each request of the change gets its turn before the lock is freed, unless one waits.
        let (mut requests, mut change) = (case.change.requests.clone(), Vec::new());
        if case.ending == Ending::Fails {
            requests[0] += &format!("; {FAILURE}");
        }
        let (mut requests, mut is_waiting) = (requests.into_iter(), false);
        while !is_waiting && let Some(request) = requests.next() {
            if case.earlier_writers == 0 || !change.is_empty() {
                migrator.start(vec![request]);
            }
            is_waiting = observer.sees_wait_of(migrator).await;
            if is_waiting && case.ending == Ending::IsInterrupted && change.is_empty() {
                observer.cancel(migrator).await;
                is_waiting = false;
            }
            if !is_waiting {
                change.extend(migrator.finish().await);
            }
        }
        let mut release = Vec::new();
        for request in &lock.requests[1..] {
            release.push(holder.run(request).await);
        }
        holder.insist("COMMIT").await;
        if is_waiting {
            change.extend(migrator.finish().await);
            migrator.start(requests.collect());
            change.extend(migrator.finish().await);
        }
        Outcome { statement: client.finish().await, change, release, ..Outcome::default() }
    }

    async fn wait_for_change(&mut self, case: &Case) -> Outcome {
        let Self { client, observer, .. } = self;
        let migrator = &mut self.migrators[case.node];
        let mut reply = migrator.run(&format!("BEGIN; {}", case.change.requests[0])).await;
        client.start(case.statement.requests.clone());
        observer.sees_wait_of(client).await;
        match case.ending {
            _ if reply.starts_with("error") => {}
            Ending::Commits => {}
            Ending::Fails => reply = migrator.run(FAILURE).await,
            Ending::IsInterrupted => {
                observer.insist("SELECT pg_advisory_lock(2)").await;
                migrator.start(vec!["SELECT pg_advisory_xact_lock(2)".into()]);
                observer.sees_wait_of(migrator).await;
                observer.cancel(migrator).await;
                reply = migrator.finish().await.remove(0);
                observer.insist("SELECT pg_advisory_unlock(2)").await;
            }
        }
        let commit = migrator.run("COMMIT").await;
        let change = vec![if commit.starts_with("error") { commit } else { reply }];
        Outcome { statement: client.finish().await, change, ..Outcome::default() }
    }

    /// Runs these steps alone, each to its end.
    pub(super) async fn serialize(&mut self, case: &Case, steps: &[Step]) -> Outcome {
        self.reset().await;
        let mut outcome = Outcome::default();
        for &step in steps {
            let session = match step {
                Step::Statement => &mut self.client,
                Step::Change => &mut self.migrators[0],
                Step::Release => &mut self.holder,
            };
            session.start(step.requests(case).to_vec());
            *outcome.replies_mut(step) = session.finish().await;
        }
        self.conclude(case, outcome).await
    }

    async fn conclude(&mut self, case: &Case, mut outcome: Outcome) -> Outcome {
        self.client.start(case.statement.requests.clone());
        outcome.repetition = self.client.finish().await;
        self.observer.start(parts("state").map(|part| part.requests[0].clone()).collect());
        outcome.state = self.observer.finish().await;
        outcome
    }

    /// What `quorate.check_table` finds, unless that is nothing.
    pub(super) async fn damage(&mut self) -> Option<Reply> {
        Some(self.observer.run(CHECK).await).filter(|reply| reply != "SELECT 0")
    }
}
