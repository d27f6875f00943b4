//! The process of an empty node. It runs the shipped founding, and hands each call and each write to
//! its owner, who decides when and whether they take effect. To crash it, drop it.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use futures_channel::oneshot::{self, Sender};
use futures_util::FutureExt as _;
use futures_util::future::LocalBoxFuture;
use quorate_range_cluster::founding::{
    self, Answer, Driver, Obstacle, Opening, Recall, Stage, Standing,
};
use quorate_range_placement::Release;

use super::{Clock, Micros};
use crate::Rng;

pub(crate) type Profile = founding::Profile<String>;

const RECALL_PATIENCE: Duration = Duration::from_millis(450);

/// A call to another node fails if its `reply` is dropped.
pub(crate) enum Call {
    Survey { to: String, reply: Sender<Profile> },
    Apply { to: String, applicant: Profile, reply: Sender<Answer<String>> },
    Store { stage: Stage, reply: Sender<()> },
}

pub(crate) struct Newcomer {
    pub(crate) memory: Rc<Memory>,
    /// `None` once the node has its cluster.
    founding: Option<LocalBoxFuture<'static, ()>>,
}

pub(crate) struct Memory {
    pub(crate) profile: RefCell<Profile>,
    pub(crate) recall: RefCell<Option<Recall<String>>>,
    calls: RefCell<VecDeque<Call>>,
    clock: Clock,
    rng: RefCell<Rng>,
}

/// The profile of an empty node with this `--join`.
pub(crate) fn waiting(address: String, incarnation: u64, join: &[String]) -> Profile {
    let mut founders = join.to_vec();
    founders.extend((!join.contains(&address)).then(|| address.clone()));
    let standing = Standing::Waiting { founders, has_init: false, obstacles: Vec::new() };
    let (zone, release) = (String::new(), Release::current());
    Profile { address, zone, incarnation, run: 0, standing, release, postscript: () }
}

impl Newcomer {
    pub(crate) fn start(profile: Profile, opening: Opening, clock: Clock, mut rng: Rng) -> Self {
        let is_waiting = profile.roster().is_none();
        let (profile, recall) = (Profile { run: rng.number(), ..profile }.into(), None.into());
        let (calls, rng) = (RefCell::default(), rng.into());
        let memory = Rc::new(Memory { profile, recall, calls, clock, rng });
        let driver = Rc::clone(&memory);
        let founding = async move {
            let Ok(()) = founding::enter(&*driver, opening).await;
        };
        Self { memory, founding: is_waiting.then(|| founding.boxed_local()) }
    }

    /// Runs the node until it waits.
    pub(crate) fn next_call(&mut self) -> Option<Call> {
        self.founding.take_if(|founding| founding.now_or_never().is_some());
        self.memory.calls.borrow_mut().pop_front()
    }
}

impl Memory {
    async fn call<T>(&self, call: impl FnOnce(Sender<T>) -> Call) -> Result<T, String> {
        let (reply, answer) = oneshot::channel();
        self.calls.borrow_mut().push_back(call(reply));
        answer.await.map_err(|_| "no answer".to_owned())
    }
}

impl Driver for Memory {
    type Address = String;
    type Postscript = ();
    type Error = !;

    fn profile(&self) -> Profile {
        self.profile.borrow().clone()
    }

    fn recall(&self) -> Option<Recall<String>> {
        self.recall.borrow().clone()
    }

    fn recall_patience(&self) -> Duration {
        RECALL_PATIENCE
    }

    fn random(&self) -> u64 {
        self.rng.borrow_mut().number()
    }

    async fn sleep(&self, time: Duration) {
        let end = self.clock.now() + time.as_micros() as Micros;
        poll_fn(|_| if self.clock.now() < end { Poll::Pending } else { Poll::Ready(()) }).await;
    }

    async fn survey(&self, to: &String) -> Result<Profile, String> {
        self.call(|reply| Call::Survey { to: to.clone(), reply }).await
    }

    async fn apply(&self, to: &String, applicant: Profile) -> Result<Answer<String>, String> {
        self.call(|reply| Call::Apply { to: to.clone(), applicant, reply }).await
    }

    async fn store(&self, stage: Stage) -> Result<(), !> {
        let stored = self.call(|reply| Call::Store { stage: stage.clone(), reply }).await;
        stored.expect("a write ends, or the process does");
        if let Stage::Entered(seat) = stage {
            self.profile.borrow_mut().standing = Standing::Founded(Arc::clone(&seat.roster));
        }
        Ok(())
    }

    fn report(&self, found: Vec<Obstacle<String>>) {
        if let Standing::Waiting { obstacles, .. } = &mut self.profile.borrow_mut().standing {
            *obstacles = found;
        }
    }
}
