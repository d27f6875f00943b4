//! One running member: the threads of [`quorate_raft_runtime`], with the errors of the key-value store.

#[cfg(test)]
pub(crate) mod tests;

use std::io;
use std::sync::Arc;

use quorate_raft_runtime::{Failure, HostedMachine, LogReader, LogWriter, Options};
pub use quorate_raft_runtime::{
    Handle, MemoryLog, Parts, ProposeError, ReadError, Running, RuntimeConfig, StopReason,
};
pub use quorate_store_machine::{CommandError, MachineError};

use crate::transport::Transport;

/// Starts a member. `transport` makes the transport from the member's handle, to which it delivers
/// messages. If the state machine fails, the [`Failure`] holds a [`MachineError`].
///
/// # Errors
/// A thread cannot be started.
pub fn start<M: HostedMachine<Error: Into<MachineError>>>(
    parts: Parts<M, impl LogWriter, impl LogReader>,
    transport: impl FnOnce(&Handle<M>) -> Arc<dyn Transport>,
) -> io::Result<Running<M>> {
    quorate_raft_runtime::start(parts, options(), transport)
}

/// The options with which [`start`] runs a member.
pub fn options<M: HostedMachine<Error: Into<MachineError>>>() -> Options<M> {
    Options { failure, disk_name: "the disk of --data-dir", ..Options::default() }
}

/// Wraps an error of the state machine for the runtime, which must know whether data is damaged.
fn failure(error: impl Into<MachineError>) -> Failure {
    let error = error.into();
    let is_damage = matches!(&error, MachineError::Store(cause) if cause.is_corrupt());
    if is_damage { Failure::damage(error) } else { Failure::new(error) }
}
