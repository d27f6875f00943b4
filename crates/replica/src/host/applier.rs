//! The state machine's side of a host. It matches jobs with the state that they belong to.

use quorate_raft::{Entry, LogIndex, Payload, SnapshotMeta};

use crate::event::Event;
use crate::machine::{Background, BoxedJob, StateMachine};

/// Owns a state machine and runs the replica's effects on it in order ([`Effect`](crate::Effect)).
///
/// Jobs run on another thread. A snapshot may replace the state while a job runs. Then the new
/// state is not informed of the job's end, but the replica still is if the job was a flush.
#[derive(Debug)]
pub struct Applier<M> {
    machine: M,
    /// The number of installed states.
    generation: u64,
    /// Whether the machine may have background work.
    is_busy: bool,
    /// A flush whose job has ended, and which the machine has delayed.
    delayed_flush: Option<LogIndex>,
}

/// A job for the store thread. Report its end with [`Applier::job_done`].
pub struct StoreWork<E> {
    /// The job.
    pub job: BoxedJob<E>,
    /// Identifies the job.
    pub ticket: JobTicket,
}

/// Identifies a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JobTicket {
    generation: u64,
    flushes: Option<LogIndex>,
}

impl JobTicket {
    /// The last entry that the job makes durable, if it is a flush.
    pub fn flushes(self) -> Option<LogIndex> {
        self.flushes
    }
}

/// What to do next for the state machine.
pub enum Next<E> {
    /// Nothing, until the machine is used again.
    Rest,
    /// Call [`Applier::background`] again when nothing else waits.
    GoOn,
    /// Run this job.
    Run(StoreWork<E>),
    /// Pass this event to the replica.
    Tell(Event),
}

impl<M: StateMachine> Applier<M> {
    /// For a machine that was just opened.
    pub fn new(machine: M) -> Self {
        Self { machine, generation: 0, is_busy: true, delayed_flush: None }
    }

    /// The state machine.
    pub fn machine(&self) -> &M {
        &self.machine
    }

    /// The state machine, for reads that change it. Then call [`disturb`](Self::disturb).
    pub fn machine_mut(&mut self) -> &mut M {
        &mut self.machine
    }

    /// Whether [`background`](Self::background) may have work to do.
    pub fn is_busy(&self) -> bool {
        self.is_busy
    }

    /// Reports that the machine may have data to clean up after a read.
    pub fn disturb(&mut self) {
        self.is_busy = true;
    }

    /// Applies an entry. Returns the response if it holds a command.
    ///
    /// # Errors
    /// The machine failed, and the member must stop.
    pub fn apply(&mut self, entry: &Entry) -> Result<Option<M::Response>, M::Error> {
        self.is_busy = true;
        match &entry.payload {
            Payload::Empty => Ok(None),
            Payload::Command { request, data } => {
                self.machine.apply(entry.id, *request, data).map(Some)
            }
            Payload::Configuration { configuration, .. } => {
                self.machine.configured(configuration);
                Ok(None)
            }
        }
    }

    /// Starts to make the state durable. Returns a job, or the event that reports the end.
    pub fn flush(&mut self, at: &SnapshotMeta) -> Next<M::Error> {
        let index = at.last.index;
        match self.machine.take_flush(at) {
            Some(job) => Next::Run(self.work(job, Some(index))),
            None => Next::Tell(Event::Flushed(index)),
        }
    }

    /// Replaces the state by a received one. Long reads start over.
    ///
    /// # Errors
    /// The machine failed, and the member must stop.
    pub fn install(&mut self, state: M::Staged) -> Result<(), M::Error> {
        self.machine.install(state)?;
        self.generation += 1;
        self.is_busy = true;
        Ok(())
    }

    /// Reports the end of a job. Returns an event for the replica, if there is one.
    pub fn job_done(&mut self, ticket: JobTicket) -> Option<Event> {
        let is_of_this_state = ticket.generation == self.generation;
        match ticket.flushes {
            Some(_) if is_of_this_state => self.machine.flushed(),
            None if is_of_this_state => self.machine.job_done(),
            _ => {}
        }
        self.is_busy = true;
        if ticket.flushes.is_some() && is_of_this_state && self.machine.is_flush_delayed() {
            self.delayed_flush = ticket.flushes;
            return None;
        }
        ticket.flushes.map(Event::Flushed)
    }

    /// Does a slice of background work.
    ///
    /// # Errors
    /// The machine failed, and the member must stop.
    pub fn background(&mut self) -> Result<Next<M::Error>, M::Error> {
        if let Some(index) = self.delayed_flush.take_if(|_| !self.machine.is_flush_delayed()) {
            return Ok(Next::Tell(Event::Flushed(index)));
        }
        Ok(match self.machine.background()? {
            // The call has completed the flush.
            Background::Idle | Background::Flush
                if self.delayed_flush.is_some() && !self.machine.is_flush_delayed() =>
            {
                Next::GoOn
            }
            Background::Idle => {
                self.is_busy = false;
                Next::Rest
            }
            Background::More => Next::GoOn,
            Background::Job(job) => Next::Run(self.work(job, None)),
            Background::Flush => {
                self.is_busy = false;
                Next::Tell(Event::FlushWanted)
            }
        })
    }

    fn work(&self, job: BoxedJob<M::Error>, flushes: Option<LogIndex>) -> StoreWork<M::Error> {
        StoreWork { job, ticket: JobTicket { generation: self.generation, flushes } }
    }
}

#[cfg(test)]
mod tests {

    use quorate_raft::{Configuration, EntryId, RequestId};

    use super::*;
    use crate::machine::Job;

    /// Records its calls.
    #[derive(Debug, Default)]
    struct Notes {
        heard: Vec<&'static str>,
        has_work: bool,
    }

    struct Nothing;

    impl Job for Nothing {
        type Error = !;

        fn run(self: Box<Self>) -> Result<(), !> {
            Ok(())
        }
    }

    impl StateMachine for Notes {
        type Response = ();
        type Error = !;
        type Staged = ();

        fn apply(&mut self, _: EntryId, _: RequestId, _: &[u8]) -> Result<(), !> {
            self.heard.push("apply");
            Ok(())
        }

        fn configured(&mut self, _: &Configuration) {
            self.heard.push("configured");
        }

        fn digest(&self) -> u64 {
            0
        }

        fn take_flush(&mut self, _: &SnapshotMeta) -> Option<BoxedJob<!>> {
            Some(Box::new(Nothing))
        }

        fn flushed(&mut self) {
            self.heard.push("flushed");
        }

        fn background(&mut self) -> Result<Background<!>, !> {
            let has_work = std::mem::take(&mut self.has_work);
            Ok(if has_work { Background::Job(Box::new(Nothing)) } else { Background::Idle })
        }

        fn job_done(&mut self) {
            self.heard.push("job done");
        }

        fn install(&mut self, (): ()) -> Result<(), !> {
            *self = Self::default();
            Ok(())
        }
    }

    fn flush(applier: &mut Applier<Notes>, index: u64) -> JobTicket {
        let last = EntryId::new(1, index);
        match applier.flush(&SnapshotMeta { last, ..SnapshotMeta::default() }) {
            Next::Run(work) => work.ticket,
            _ => panic!("a flush is a job"),
        }
    }

    fn background(applier: &mut Applier<Notes>) -> JobTicket {
        applier.machine_mut().has_work = true;
        match applier.background() {
            Ok(Next::Run(work)) => work.ticket,
            _ => panic!("there is work"),
        }
    }

    #[test]
    fn jobs_are_reported_to_the_state_that_gave_them_out() {
        let mut applier = Applier::new(Notes::default());
        let (flushes, works) = (flush(&mut applier, 3), background(&mut applier));
        assert_eq!(applier.job_done(works), None);
        assert_eq!(applier.job_done(flushes), Some(Event::Flushed(LogIndex(3))));
        assert_eq!(applier.machine().heard, ["job done", "flushed"]);
        let (flushes, works) = (flush(&mut applier, 4), background(&mut applier));
        let Ok(()) = applier.install(());
        assert_eq!(applier.job_done(works), None);
        assert_eq!(applier.job_done(flushes), Some(Event::Flushed(LogIndex(4))));
        assert!(applier.machine().heard.is_empty(), "{:?}", applier.machine().heard);
    }

    #[test]
    fn background_work_pauses_until_the_machine_is_used() {
        let mut applier = Applier::new(Notes::default());
        let rests = |applier: &mut Applier<Notes>| {
            assert!(applier.is_busy());
            assert!(matches!(applier.background(), Ok(Next::Rest)));
            assert!(!applier.is_busy());
        };
        rests(&mut applier);
        let entry = |payload| Entry { id: EntryId::new(1, 1), payload };
        let request = RequestId { member: quorate_raft::NodeId(1), boot: 1, sequence: 1 };
        let command = Payload::Command { request, data: Default::default() };
        assert_eq!(applier.apply(&entry(command)), Ok(Some(())));
        rests(&mut applier);
        assert_eq!(applier.apply(&entry(Payload::Empty)), Ok(None));
        rests(&mut applier);
        let ticket = flush(&mut applier, 1);
        applier.job_done(ticket);
        rests(&mut applier);
        let Ok(()) = applier.install(());
        rests(&mut applier);
        applier.disturb();
        rests(&mut applier);
    }
}
