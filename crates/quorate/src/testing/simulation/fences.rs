//! Fenced commands under the simulator's faults. Clients act for the last two leaders, so many commands
//! arrive after their leader was deposed.

use std::cell::Cell;

use quorate_raft::{EntryId, Term};

use super::tests::Latest;
use super::*;
use crate::entry::Guard;
use crate::level::Level;

#[derive(Clone, Copy, Debug)]
enum Call {
    Read,
    Write { value: u64, fence: Option<Term> },
}

#[derive(Default)]
struct Leaders {
    /// The latest terms with a leader, in rising order.
    terms: Cell<[Term; 2]>,
}

impl Workload for &Leaders {
    type Machine = Replicated<Latest>;
    type Operation = Call;
    type Response = Applied<u64>;
    type Model = u64;

    fn keeps_state(&self) -> bool {
        true
    }

    fn keeps_attributes(&self) -> bool {
        true
    }

    fn open(&self, home: &Home<'_>) -> Result<Opened<Self::Machine>, MachineError> {
        let mut opened = open(home)?;
        opened.machine.state.ledger.level = Level::BATCHES;
        Ok(opened)
    }

    fn check(&self, machine: &Self::Machine) -> Result<(), String> {
        let ([_, latest], term) = (self.terms.get(), machine.state.ledger.last.term);
        if term > latest {
            self.terms.set([latest, term]);
        }
        Ok(())
    }

    fn draw(&mut self, rng: &mut Rng) -> Call {
        let term = self.terms.get()[usize::from(rng.chance(800))];
        let write = Call::Write { value: rng.number(), fence: Some(term.max(Term(1))) };
        if rng.chance(COMMANDS_PERMILLE) { write } else { Call::Read }
    }

    fn probe_write(&mut self) -> Call {
        Call::Write { value: 1, fence: None }
    }

    fn probe_read(&mut self) -> Call {
        Call::Read
    }

    fn request(&self, call: &Call) -> Request {
        let &Call::Write { value, fence } = call else { return Request::Read };
        let command = Command { guard: fence.map(Guard::Term), bytes: &encode(&value).unwrap() };
        Request::Command(Entry::Command(command).encode().into())
    }

    fn read(&self, machine: &Self::Machine, _: &Call) -> Applied<u64> {
        Applied::Response(machine.state.machine.0)
    }

    fn model_write(_: &mut u64, _: &Call) -> Applied<u64> {
        unreachable!("the answer depends on the entry")
    }

    fn model_write_in(model: &mut u64, call: &Call, entry: EntryId) -> Applied<u64> {
        match *call {
            Call::Write { fence: Some(term), .. } if term != entry.term => Applied::Deposed,
            Call::Write { value, .. } => Applied::Response(std::mem::replace(model, value)),
            Call::Read => unreachable!("a read has no entry"),
        }
    }

    fn model_read(model: &u64, _: &Call) -> Applied<u64> {
        Applied::Response(*model)
    }

    fn audit(&self, machine: &Self::Machine, model: &u64) -> Result<(), String> {
        (machine.state.machine.0 == *model).then_some(()).ok_or_else(|| "another value".to_owned())
    }
}

#[test]
fn the_command_of_a_deposed_leader_is_never_applied() {
    let mut changes_of_leader = 0;
    for seed in 1..=quorate_fuzz::number("QUORATE_SEEDS", 3) {
        let leaders = Leaders::default();
        let report = run_seed_of(seed, LENGTH, TraceMode::Off, &leaders);
        assert!(report.violation.is_none(), "seed {seed}: {:?}", report.violation);
        changes_of_leader += u32::from(leaders.terms.get()[0] > Term(0));
    }
    assert!(changes_of_leader > 0);
}
