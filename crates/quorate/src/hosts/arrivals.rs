//! Tells a program of each member that a host runs, so that it can start a task for it.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use super::Host;
use super::seats::Members;
use crate::error::Error;
use crate::machine::Machine;
use crate::member::Member;
use crate::timers::{Timers, block_on};

/// The members of a host, each once: first the present ones, and then each new one. See [`Host::arrivals`].
pub struct Arrivals<M: Machine> {
    members: watch::Receiver<Members<M>>,
    /// The members at the last look.
    seen: Members<M>,
    /// The members that the program has not got yet.
    new: VecDeque<Arrival<M>>,
    timers: Arc<Timers>,
}

/// A member on this host. Its calls fail with [`Error::Stopped`] once its group has left the host.
#[non_exhaustive]
pub struct Arrival<M: Machine> {
    /// The name of its group.
    pub name: String,
    /// Use `.into()` for the blocking form.
    pub member: Member<M>,
}

impl<M: Machine> Host<M> {
    /// Follows the members of this host. That needs no other host. A group that leaves and returns arrives again.
    pub fn arrivals(&self) -> Arrivals<M> {
        let (mut members, timers) =
            (self.shared.members.clone(), Arc::clone(&self.shared.root.shared.timers));
        members.mark_changed();
        Arrivals { members, seen: Members::new(), new: VecDeque::new(), timers }
    }
}

impl<M: Machine> Arrivals<M> {
    /// Waits for the next member. A dropped future loses none. The host never waits for this call, so a member
    /// that leaves before it may be left out.
    ///
    /// # Errors
    /// [`Error::Stopped`] once the host has stopped.
    pub async fn next(&mut self) -> Result<Arrival<M>, Error> {
        loop {
            if let Some(arrival) = self.new.pop_front() {
                return Ok(arrival);
            }
            self.members.changed().await.map_err(|_| Error::Stopped)?;
            let present = self.members.borrow_and_update().clone();
            for (name, member) in &present {
                if !self.seen.get(name).is_some_and(|it| Arc::ptr_eq(&it.shared, &member.shared)) {
                    self.new.push_back(Arrival { name: name.to_string(), member: member.clone() });
                }
            }
            self.seen = present;
        }
    }

    /// As [`next`](Self::next), but blocks the thread. Use `Duration::MAX` for no limit.
    ///
    /// # Errors
    /// As there, or [`Error::TimedOut`].
    pub fn wait(&mut self, timeout: Duration) -> Result<Arrival<M>, Error> {
        let timers = Arc::clone(&self.timers);
        block_on(timers.timeout(timeout, self.next())).map_err(|_| Error::TimedOut)?
    }
}

impl<M: Machine> std::fmt::Debug for Arrivals<M> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Arrivals").finish_non_exhaustive()
    }
}

impl<M: Machine> std::fmt::Debug for Arrival<M> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_tuple("Arrival").field(&self.name).finish()
    }
}
