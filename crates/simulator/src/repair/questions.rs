//! Carries the questions of a repair to the peers, and their answers back.

use quorate_raft::{Entry, LogIndex, NodeId};
use quorate_replica::repair::{ANSWER_BYTES, Answer, Question, RepairEvent, Round};
use quorate_wal::WalError;

use super::task::{Asker, RepairTask};
use crate::checkers::Verdict;
use crate::counters::Counter;
use crate::places::place_of;
use crate::schedule::Place;
use crate::simulation::Simulation;
use crate::storage::broken;
use crate::violation::Violation;
use crate::workload::Workload;

/// How often a member learns that its question did not arrive, per thousand.
const NOTICED_PERMILLE: u64 = 500;

impl<W: Workload> Simulation<W> {
    /// Whether this peer runs, and would accept a connection of the member.
    pub(super) fn can_serve(&self, place: Place, peer: NodeId) -> bool {
        let other = &self.members[place_of(peer)];
        other.id == peer && other.life.is_some() && self.are_of_one_group(place, place_of(peer))
    }

    pub(super) fn send_question(
        &mut self,
        place: Place,
        peer: NodeId,
        round: Round,
        question: Question,
    ) {
        let Some(life) = &self.members[place].life else { return };
        let (by, to) = (Asker { place, life: life.number, round }, place_of(peer));
        self.note(format_args!("{} asks {peer} #{} {question:?}", self.id_of(place), round.0));
        if let Some(delay_ms) = self.network.send_once(place, to)
            && self.can_serve(place, peer)
        {
            self.schedule_repair(to, delay_ms, RepairTask::Asked { by, question });
        } else if self.damage_rng.chance(NOTICED_PERMILLE) {
            let answer = Answer::None;
            self.schedule_repair(place, 1, RepairTask::Answered { peer, round, answer });
        }
    }

    pub(super) fn answer_question(
        &mut self,
        place: Place,
        by: Asker,
        question: &Question,
    ) -> Verdict {
        let answer = match *question {
            Question::Log { from, to } => self.describe_log(place, from, to)?,
            Question::State(ref question) => self.lend(place, question),
            _ => Answer::Unsupported,
        };
        if let Some(delay_ms) = self.network.send_once(place, by.place)
            && self.members[by.place].lives(by.life)
        {
            let (peer, round) = (self.id_of(place), by.round);
            self.schedule_repair(by.place, delay_ms, RepairTask::Answered { peer, round, answer });
        }
        Ok(())
    }

    fn describe_log(
        &mut self,
        place: Place,
        from: LogIndex,
        to: LogIndex,
    ) -> Result<Answer, Violation> {
        let Some(life) = &self.members[place].life else { return Ok(Answer::None) };
        let mut answer = life.host.describe_log(from, to);
        answer.entries.extend(self.readable_entries(place, from, to)?);
        let (first, last, copies) = (answer.ids.first(), answer.ids.last(), answer.entries.len());
        self.note(format_args!(
            "{} answers with a log after {first} up to {last}, {copies} copies",
            self.id_of(place)
        ));
        Ok(Answer::Log(Box::new(answer)))
    }

    /// Reads these entries as far as the log has them, and reports the damaged ones.
    pub(crate) fn readable_entries(
        &mut self,
        place: Place,
        mut from: LogIndex,
        mut to: LogIndex,
    ) -> Result<Vec<Entry>, Violation> {
        let mut entries = Vec::new();
        let Some(life) = &self.members[place].life else { return Ok(entries) };
        let reader = life.wal.reader();
        while from <= to {
            match reader.read_intact(from, to, ANSWER_BYTES) {
                Ok(read) => {
                    from.0 += read.len() as u64;
                    entries.extend(read);
                }
                Err(WalError::OutOfRange { after, last, .. }) => {
                    (from, to) = (from.max(after.next()), to.min(last));
                }
                Err(error) => {
                    let entry = error.damaged_entry();
                    let entry = entry.ok_or_else(|| broken(place, "read copies", &error))?;
                    self.report_damage(place, RepairEvent::EntryDamaged { entry, load: None })?;
                    from = entry.index.next();
                }
            }
        }
        Ok(entries)
    }

    fn lend(&mut self, place: Place, question: &[u8]) -> Answer {
        let life = self.members[place].life.as_ref();
        let Some(mender) = life.and_then(|life| life.repair.mender.as_ref()) else {
            return Answer::Unsupported;
        };
        let Some(loan) = mender.lend(question) else { return Answer::None };
        let is_damaged = mender.damage().is_some();
        self.counters.count(match is_damaged {
            true => Counter::LoansOfDamagedStores,
            false => Counter::Loans,
        });
        self.note(format_args!("{} lends {} bytes", self.id_of(place), loan.len()));
        Answer::State(loan.into())
    }
}
