//! Simulates a state machine in memory, with nothing more to write than [`Commands`].
//!
//! The model is another instance of the machine, which runs alone. So a mistake that all instances
//! share is detected only by [`check`](Commands::check). To detect more, implement [`Workload`].

use std::fmt::Debug;
use std::sync::Arc;

use quorate_raft::{Configuration, EntryId, RequestId};
use quorate_replica::StateMachine;

use crate::Rng;
use crate::workload::{Home, MachineError, Opened, Request, Workload};

/// A state machine in memory with its commands and invariant. Members start with its default.
///
/// The machine must not depend on the configuration, nor on the entry or the request of a command:
/// the instance that runs alone receives others.
#[expect(unused_variables, reason = "the default method ignores its argument")]
pub trait Commands {
    /// The state machine.
    type Machine: Default + StateMachine<Error = !, Response: Clone + Debug + PartialEq>;

    /// Draws a command.
    fn draw(&mut self, rng: &mut Rng) -> Vec<u8>;

    /// Checks what must always hold for a machine.
    ///
    /// # Errors
    /// A description of what does not hold.
    fn check(&self, machine: &Self::Machine) -> Result<(), String> {
        Ok(())
    }
}

/// The [`Workload`] for these commands. A third of the operations reads the digest of the state.
#[derive(Clone, Copy, Debug, Default)]
pub struct InMemory<C>(pub C);

/// An operation of a client.
#[derive(Clone, Debug)]
pub enum Asked {
    /// A command.
    Command(Arc<[u8]>),
    /// A read of the digest.
    Digest,
}

/// The answer to an operation.
#[derive(Clone, Debug, PartialEq)]
pub enum Answer<R> {
    /// The machine's response to a command.
    Applied(R),
    /// The digest.
    Digest(u64),
}

impl<C: Commands> Workload for InMemory<C> {
    type Machine = Answering<C::Machine>;
    type Operation = Asked;
    type Response = Answer<<C::Machine as StateMachine>::Response>;
    type Model = C::Machine;

    fn open(&self, _: &Home<'_>) -> Result<Opened<Self::Machine>, MachineError<Self>> {
        Ok(Opened { machine: Answering::default(), position: None, reached: Vec::new() })
    }

    fn draw(&mut self, rng: &mut Rng) -> Asked {
        const COMMANDS_PERMILLE: u64 = 667;
        if rng.chance(COMMANDS_PERMILLE) {
            Asked::Command(self.0.draw(rng).into())
        } else {
            Asked::Digest
        }
    }

    fn probe_write(&mut self) -> Asked {
        // Any command shows whether the cluster accepts writes.
        Asked::Command(self.0.draw(&mut Rng::new(1)).into())
    }

    fn probe_read(&mut self) -> Asked {
        Asked::Digest
    }

    fn request(&self, asked: &Asked) -> Request {
        match asked {
            Asked::Command(command) => Request::Command(Arc::clone(command)),
            Asked::Digest => Request::Read,
        }
    }

    fn read(&self, machine: &Self::Machine, _: &Asked) -> Self::Response {
        Answer::Digest(machine.digest())
    }

    fn model_write(model: &mut C::Machine, asked: &Asked) -> Self::Response {
        let Asked::Command(command) = asked else { return Answer::Digest(model.digest()) };
        let Ok(response) = model.apply(EntryId::default(), RequestId::default(), command);
        Answer::Applied(response)
    }

    fn model_read(model: &C::Machine, _: &Asked) -> Self::Response {
        Answer::Digest(model.digest())
    }

    fn check(&self, machine: &Self::Machine) -> Result<(), String> {
        self.0.check(&machine.machine)
    }
}

/// The members' state machine. It wraps the given one to distinguish its responses from digests.
#[derive(Clone, Copy, Debug, Default)]
pub struct Answering<M> {
    machine: M,
}

impl<M: StateMachine> StateMachine for Answering<M> {
    type Response = Answer<M::Response>;
    type Error = M::Error;
    type Staged = M::Staged;

    fn apply(
        &mut self,
        entry: EntryId,
        request: RequestId,
        command: &[u8],
    ) -> Result<Self::Response, M::Error> {
        self.machine.apply(entry, request, command).map(Answer::Applied)
    }

    fn configured(&mut self, configuration: &Configuration) {
        self.machine.configured(configuration);
    }

    fn digest(&self) -> u64 {
        self.machine.digest()
    }

    fn install(&mut self, staged: M::Staged) -> Result<(), M::Error> {
        self.machine.install(staged)
    }
}
