//! Simulates clients. Each sends one operation at a time to some member, and waits for the answer
//! or gives up. It never retries, so its history shows exactly what the cluster promised.

use std::fmt;

use quorate_raft::LogIndex;
use quorate_replica::Readiness;

use crate::counters::Counter;
use crate::member::{Input, Member};
use crate::schedule::{Occurrence, Place};
use crate::simulation::Simulation;
use crate::workload::{OperationId, Outcome, RecordKind, Request, Workload};

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Client {
    pub(crate) waiting_for: Option<OperationId>,
}

impl<W: Workload> Simulation<W> {
    /// Starts the next operation of a client, unless the faults are over. Then there are only
    /// probes.
    pub(crate) fn next_operation(&mut self, client: usize) {
        if self.healed || self.clients[client].waiting_for.is_some() {
            return;
        }
        let place = self.choose_member();
        let operation = match self.members[place].life.as_ref().map(|life| life.readiness) {
            None => return self.think(client),
            // Without an entry on election, no member becomes ready before a client writes.
            Some(Readiness::Waiting) if self.awaits_first_write() => self.workload.probe_write(),
            Some(Readiness::Waiting) => return self.think(client),
            Some(_) => self.workload.draw(&mut self.client_rng),
        };
        let id = self.ask(place, operation);
        self.clients[client].waiting_for = Some(id);
        let timeout_ms = self.options.clients.timeout_ms;
        self.schedule.after(timeout_ms, Occurrence::GiveUp(id));
        // A serializable read may already be answered.
        if self.history.record(id).ended.is_some() {
            self.answered(id);
        }
    }

    fn awaits_first_write(&self) -> bool {
        let mut lives = self.members.iter().filter_map(|member| member.life.as_ref());
        !self.options.raft.entry_on_election
            && lives.all(|life| life.readiness == Readiness::Waiting)
    }

    /// Chooses any member, but mostly the leader if followers do not forward proposals.
    fn choose_member(&mut self) -> Place {
        const LEADER_PERMILLE: u64 = 800;
        let any = self.client_rng.position(self.members.len());
        if self.options.raft.forward_proposals || !self.client_rng.chance(LEADER_PERMILLE) {
            return any;
        }
        self.members.iter().position(Member::leads).unwrap_or(any)
    }

    fn think(&mut self, client: usize) {
        let delay_ms = self.client_rng.between(1, self.options.clients.think_ms_max);
        self.schedule.after(delay_ms, Occurrence::Client(client));
    }

    /// Sends an operation to a running member.
    pub(crate) fn ask(&mut self, place: Place, operation: W::Operation) -> OperationId {
        let request = self.workload.request(&operation);
        let kind = match &request {
            Request::Command(_) => RecordKind::Write,
            Request::Read => RecordKind::Read,
            Request::StaleRead => RecordKind::StaleRead,
            Request::Beside => RecordKind::Beside,
        };
        self.counters.count(Counter::Operations);
        let member = self.id_of(place);
        let number = self.history.records().len();
        self.note(format_args!("{member} is asked for o{number}: {}", Short(&operation)));
        let id = self.history.begin(operation, kind, place);
        self.asked_ms.push(self.schedule.now_ms());
        match request {
            Request::Command(data) => self.push_input(place, Input::Propose(id, data)),
            Request::Read => self.push_input(place, Input::Read(id)),
            Request::StaleRead => {
                self.counters.count(Counter::ReadsStale);
                self.serve(place, id);
            }
            Request::Beside => self.ask_beside(place, id),
        }
        id
    }

    /// Ends an operation that timed out. A write may still take effect.
    pub(crate) fn give_up(&mut self, operation: OperationId) {
        let outcome = match self.history.record(operation).kind {
            RecordKind::Write | RecordKind::Beside => Outcome::Unknown,
            RecordKind::Read | RecordKind::StaleRead => Outcome::Failed,
        };
        self.finish(operation, outcome, None);
    }

    /// Ends an operation, unless its client has already observed another end.
    pub(crate) fn finish(
        &mut self,
        operation: OperationId,
        outcome: Outcome<W::Response>,
        read_at: Option<LogIndex>,
    ) {
        let name = match &outcome {
            Outcome::Ok(response) => {
                self.workload.answered(response);
                "ok"
            }
            Outcome::Failed => "failed",
            Outcome::Unknown => "unknown",
        };
        let heard = self.workload.goes_beside().then(|| outcome.clone());
        if self.history.end(operation, outcome, read_at) {
            if let Some(outcome) = heard {
                self.heard(operation, outcome);
            }
            self.note(format_args!("o{} {name}", operation.0));
            self.answered(operation);
        }
    }

    fn answered(&mut self, operation: OperationId) {
        let waiting = |client: &Client| client.waiting_for == Some(operation);
        if let Some(client) = self.clients.iter().position(waiting) {
            self.clients[client].waiting_for = None;
            self.think(client);
        }
    }

    pub(crate) fn count_outcomes(&mut self) {
        for record in self.history.records() {
            self.counters.count(match record.ended {
                Some((_, Outcome::Ok(_))) => Counter::OperationsOk,
                Some((_, Outcome::Failed)) => Counter::OperationsFailed,
                Some((_, Outcome::Unknown)) | None => Counter::OperationsUnknown,
            });
        }
    }
}

/// Formats an operation for the trace, without the end of a long one.
struct Short<'a, O>(&'a O);

impl<O: fmt::Debug> fmt::Display for Short<'_, O> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const CHARACTERS_MAX: usize = 80;
        let text = format!("{:?}", self.0);
        let end = text.char_indices().nth(CHARACTERS_MAX).map_or(text.len(), |(at, _)| at);
        f.write_str(&text[..end])
    }
}
