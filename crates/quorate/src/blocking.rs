//! The same calls for programs without async code.

use std::time::Duration;

use crate::timers::block_on;
use crate::{Config, Error, Group, Pending, StartError, StateMachine, Stopped, Ticket};

/// A [`Member`](crate::Member) whose calls block the thread. `From` converts between the two.
pub struct Member<M: StateMachine>(pub(crate) crate::Member<M>);

/// Defines each method as a wait for the async one.
macro_rules! blocking {
    ($(fn $name:ident$(<$generic:ident>)?($($argument:ident: $type:ty),*) -> $result:ty;)*) => {$(
        #[doc = concat!("See [the async form](crate::Member::", stringify!($name), "), also for its errors.")]
        pub fn $name$(<$generic: Send + 'static>)?(&self, $($argument: $type),*) -> $result {
            block_on(self.0.$name($($argument),*))
        }
    )*};
}

impl<M: StateMachine> Member<M> {
    /// See [the async form](crate::Member::start), also for its errors.
    pub fn start(
        config: Config,
        initial: impl Fn() -> M + Send + Sync + 'static,
    ) -> Result<Self, StartError> {
        block_on(crate::Member::start(config, initial)).map(Self)
    }

    blocking! {
        fn propose(command: &M::Command) -> Result<M::Response, Error>;
        fn submit(command: &M::Command) -> Result<Pending<M::Response>, Error>;
        fn ticket() -> Result<Ticket, Error>;
        fn propose_once(ticket: Ticket, command: &M::Command) -> Result<M::Response, Error>;
        fn read<T>(read: impl FnOnce(&M) -> T + Send + 'static) -> Result<T, Error>;
        fn read_local<T>(read: impl FnOnce(&M) -> T + Send + 'static) -> Result<T, Error>;
        fn add_voter(address: &str) -> Result<(), Error>;
        fn add_learner(address: &str) -> Result<(), Error>;
        fn promote(address: &str) -> Result<(), Error>;
        fn remove(address: &str) -> Result<(), Error>;
        fn transfer_leadership(address: &str) -> Result<(), Error>;
        fn wait_for(timeout: Duration, condition: impl FnMut(&Group) -> bool) -> Result<Group, Error>;
        fn stop() -> Stopped;
        fn stopped() -> Stopped;
    }

    /// The address of this member.
    pub fn address(&self) -> &str {
        self.0.address()
    }

    /// See [`group`](crate::Member::group).
    pub fn group(&self) -> Group {
        self.0.group()
    }

    /// See [`metrics`](crate::Member::metrics).
    pub fn metrics(&self) -> String {
        self.0.metrics()
    }
}

impl<M: StateMachine> Clone for Member<M> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<M: StateMachine> std::fmt::Debug for Member<M> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(formatter)
    }
}

impl<M: StateMachine> From<crate::Member<M>> for Member<M> {
    fn from(member: crate::Member<M>) -> Self {
        Self(member)
    }
}

impl<M: StateMachine> From<Member<M>> for crate::Member<M> {
    fn from(member: Member<M>) -> Self {
        member.0
    }
}
