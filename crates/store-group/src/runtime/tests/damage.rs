//! A member whose store fails outside of a command.

use quorate_replica::{Background, BoxedJob, Job};
use quorate_store::{Damage, Part, StoreError};

use super::*;

/// Fails once it has applied a command: in a job, or else in its background step.
struct Failing {
    error: StoreError,
    in_job: bool,
    has_applied: bool,
}

struct FailingJob(StoreError);

impl Job for FailingJob {
    type Error = MachineError;

    fn run(self: Box<Self>) -> Result<(), MachineError> {
        Err(self.0.into())
    }
}

impl StateMachine for Failing {
    type Response = ();
    type Error = MachineError;
    type Staged = !;

    fn apply(&mut self, _: EntryId, _: RequestId, _: &[u8]) -> Result<(), MachineError> {
        self.has_applied = true;
        Ok(())
    }

    fn background(&mut self) -> Result<Background<MachineError>, MachineError> {
        let job: BoxedJob<_> = Box::new(FailingJob(self.error.clone()));
        match (std::mem::take(&mut self.has_applied), self.in_job) {
            (false, _) => Ok(Background::Idle),
            (true, true) => Ok(Background::Job(job)),
            (true, false) => Err(self.error.clone().into()),
        }
    }

    fn install(&mut self, staged: !) -> Result<(), MachineError> {
        match staged {}
    }

    fn digest(&self) -> u64 {
        0
    }
}

fn start_failing(error: StoreError, in_job: bool) -> Running<Failing> {
    start_alone(Failing { error, in_job, has_applied: false }, RuntimeConfig::default())
}

fn damage() -> StoreError {
    StoreError::Corrupt { file: "a".into(), part: Part::File, damage: Damage::Checksum }
}

/// Damage that a flush found stopped the member at once, and the outcome of its writes was unknown.
#[tokio::test]
async fn commands_go_on_while_the_host_stops_a_damaged_member() {
    for in_job in [true, false] {
        let running = start_failing(damage(), in_job);
        let handle = running.handle();
        let failed = tokio::time::timeout(PATIENCE, handle.failed_read());
        let (reason, first) = tokio::join!(failed, handle.propose(vec![1]));
        assert!(matches!(reason, Ok(StopReason::Machine(_))), "{reason:?}");
        assert_eq!(first, Ok(()));
        for _ in 0..3 {
            assert_eq!(handle.propose(vec![2]).await, Ok(()));
        }
    }
}

#[tokio::test]
async fn other_failures_and_unheeded_damage_stop_the_member_at_once() {
    let in_use = StoreError::InUse { directory: "a".into() };
    for in_job in [true, false] {
        for (error, is_heeded) in [(in_use.clone(), true), (damage(), false)] {
            let running = start_failing(error, in_job);
            let stopped = async {
                let _ = running.handle().propose(vec![1]).await;
                tokio::time::timeout(PATIENCE, running.handle().stopped()).await
            };
            tokio::select! {
                biased;
                reason = running.handle().failed_read(), if is_heeded => panic!("{reason}"),
                reason = stopped => assert!(matches!(reason, Ok(StopReason::Machine(_)))),
            }
        }
    }
}
