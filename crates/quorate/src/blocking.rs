//! The same calls for programs without async code.

use std::fmt::Display;
use std::io;
use std::path::Path;
use std::time::Duration;

use crate::timers::block_on;
use crate::{
    CommandStream, Config, Error, Group, Machine, Pending, Placement, Position, StartError,
};
use crate::{StateMachine, Status, Stopped, Stored, StoredMachine, Ticket};

/// A [`Member`](crate::Member) whose calls block the thread. `From` converts between the two.
pub struct Member<M: Machine>(pub(crate) crate::Member<M>);

/// Defines each method as a wait for the async one.
macro_rules! blocking {
    ($owner:ident: $(fn $name:ident$(<$generic:ident>)?($($argument:ident: $type:ty),*) -> $result:ty;)*) => {$(
        #[doc = concat!("See [the async form](crate::", stringify!($owner), "::", stringify!($name), "), also for its errors.")]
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
}

impl<S: StoredMachine> Member<Stored<S>> {
    /// See [the async form](crate::Member::start_stored), also for its errors.
    pub fn start_stored(
        config: Config,
        open: impl Fn(&Path) -> io::Result<S> + Send + Sync + 'static,
    ) -> Result<Self, StartError> {
        block_on(crate::Member::start_stored(config, open)).map(Self)
    }
}

impl<M: Machine + Sync> Member<M> {
    blocking! {
        Member:
        fn read_shared<T>(read: impl FnOnce(&M) -> T + Send + 'static) -> Result<T, Error>;
        fn read_local_shared<T>(read: impl FnOnce(&M) -> T + Send + 'static) -> Result<T, Error>;
    }
}

impl<M: Machine> Member<M> {
    blocking! {
        Member:
        fn propose(command: &M::Command) -> Result<M::Response, Error>;
        fn submit(command: &M::Command) -> Result<Pending<M::Response>, Error>;
        fn ticket() -> Result<Ticket, Error>;
        fn propose_once(ticket: Ticket, command: &M::Command) -> Result<M::Response, Error>;
        fn read<T>(read: impl FnOnce(&M) -> T + Send + 'static) -> Result<T, Error>;
        fn read_local<T>(read: impl FnOnce(&M) -> T + Send + 'static) -> Result<T, Error>;
        fn read_with_position<T>(read: impl FnOnce(&M, Position) -> T + Send + 'static) -> Result<T, Error>;
        fn snapshot() -> Result<(), Error>;
        fn status() -> Result<Status, Error>;
        fn add_voter(address: &str) -> Result<(), Error>;
        fn add_learner(address: &str) -> Result<(), Error>;
        fn promote(address: &str) -> Result<(), Error>;
        fn remove(address: &str) -> Result<(), Error>;
        fn change_address(address: &str, new_address: &str) -> Result<(), Error>;
        fn transfer_leadership(address: &str) -> Result<(), Error>;
        fn wait_for(timeout: Duration, condition: impl FnMut(&Group) -> bool) -> Result<Group, Error>;
        fn stop() -> Stopped;
        fn stopped() -> Stopped;
    }

    /// See [the async form](crate::Member::lead), also for its errors.
    pub fn lead(&self) -> Result<Leadership<M>, Error> {
        block_on(self.0.lead()).map(Leadership)
    }

    /// See [`applied`](crate::Member::applied). [`CommandStream::wait`] blocks.
    pub fn applied(&self, after: Position) -> CommandStream<M> {
        self.0.applied(after)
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

/// A [`Host`](crate::Host) whose calls block the thread. `From` converts between the two.
pub struct Host<M: Machine>(pub(crate) crate::Host<M>);

impl<M: StateMachine> Host<M> {
    /// See [the async form](crate::Host::start), also for its errors.
    pub fn start(
        config: Config,
        initial: impl Fn(&str) -> M + Send + Sync + 'static,
    ) -> Result<Self, StartError> {
        block_on(crate::Host::start(config, initial)).map(Self)
    }
}

impl<S: StoredMachine> Host<Stored<S>> {
    /// See [the async form](crate::Host::start_stored), also for its errors.
    pub fn start_stored(
        config: Config,
        open: impl Fn(&str, &Path) -> io::Result<S> + Send + Sync + 'static,
    ) -> Result<Self, StartError> {
        block_on(crate::Host::start_stored(config, open)).map(Self)
    }
}

impl<M: Machine> Host<M> {
    blocking! {
        Host:
        fn create_group(name: &str, hosts: impl IntoIterator<Item = impl Display>) -> Result<(), Error>;
        fn move_group(name: &str, hosts: impl IntoIterator<Item = impl Display>) -> Result<(), Error>;
        fn remove_group(name: &str) -> Result<(), Error>;
        fn groups() -> Result<Vec<Placement>, Error>;
        fn add_host(address: &str) -> Result<(), Error>;
        fn remove_host(address: &str) -> Result<(), Error>;
        fn change_address(address: &str, new_address: &str) -> Result<(), Error>;
        fn stop() -> Stopped;
        fn stopped() -> Stopped;
    }

    /// See [the async form](crate::Host::member), also for its errors.
    pub fn member(&self, group: &str) -> Result<Member<M>, Error> {
        block_on(self.0.member(group)).map(Member)
    }

    /// See [`arrivals`](crate::Host::arrivals).
    pub fn arrivals(&self) -> crate::Arrivals<M> {
        self.0.arrivals()
    }

    /// The address of this host.
    pub fn address(&self) -> &str {
        self.0.address()
    }

    /// See [`hosts`](crate::Host::hosts).
    pub fn hosts(&self) -> Vec<String> {
        self.0.hosts()
    }

    /// See [`metrics`](crate::Host::metrics).
    pub fn metrics(&self) -> String {
        self.0.metrics()
    }
}

/// A [`Leadership`](crate::Leadership) whose calls block the thread.
pub struct Leadership<M: Machine>(crate::Leadership<M>);

impl<M: Machine> Leadership<M> {
    blocking! {
        Leadership:
        fn propose(command: &M::Command) -> Result<M::Response, Error>;
        fn submit(command: &M::Command) -> Result<Pending<M::Response>, Error>;
    }

    /// See [`term`](crate::Leadership::term).
    pub fn term(&self) -> u64 {
        self.0.term()
    }

    /// See [`has_ended`](crate::Leadership::has_ended).
    pub fn has_ended(&self) -> bool {
        self.0.has_ended()
    }

    /// See [the async form](crate::Leadership::ended).
    pub fn ended(&self) {
        block_on(self.0.ended());
    }
}

/// Gives each wrapper the traits of its async form, and the conversions between the two.
macro_rules! wrappers {
    ($($name:ident),*) => {$(
        impl<M: Machine> Clone for $name<M> {
            fn clone(&self) -> Self {
                Self(self.0.clone())
            }
        }

        impl<M: Machine> std::fmt::Debug for $name<M> {
            fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                std::fmt::Debug::fmt(&self.0, formatter)
            }
        }

        impl<M: Machine> From<crate::$name<M>> for $name<M> {
            fn from(inner: crate::$name<M>) -> Self {
                Self(inner)
            }
        }

        impl<M: Machine> From<$name<M>> for crate::$name<M> {
            fn from(wrapper: $name<M>) -> Self {
                wrapper.0
            }
        }
    )*};
}

wrappers!(Member, Host, Leadership);
