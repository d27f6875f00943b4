//! Runs tasks on one thread, in virtual time.

use std::collections::{BTreeMap, VecDeque};
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};

use futures_channel::oneshot::{self, Sender};
use futures_util::FutureExt;
use quorate_range_txn::Task;

const TIME_MS_MAX: u64 = 600_000;
const POLLS_MAX: usize = 1_000_000;
const MAIN: u64 = 0;

#[derive(Default)]
pub(super) struct Executor {
    state: Mutex<State>,
    ready: Arc<Mutex<VecDeque<u64>>>,
}

#[derive(Default)]
struct State {
    now_ms: u64,
    last_id: u64,
    tasks: BTreeMap<u64, Owned>,
    timers: BTreeMap<u64, Vec<Sender<()>>>,
    killed: Vec<u32>,
}

struct Owned {
    node: u32,
    task: Task<()>,
}

struct Wakeup {
    id: u64,
    ready: Arc<Mutex<VecDeque<u64>>>,
}

impl Wake for Wakeup {
    fn wake(self: Arc<Self>) {
        self.ready.lock().unwrap().push_back(self.id);
    }
}

impl Executor {
    pub(super) fn now_ms(&self) -> u64 {
        self.state.lock().unwrap().now_ms
    }

    pub(super) fn sleep(&self, ms: u64) -> Task<()> {
        let (sender, receiver) = oneshot::channel();
        let state = &mut *self.state.lock().unwrap();
        state.timers.entry(state.now_ms + ms).or_default().push(sender);
        receiver.map(drop).boxed()
    }

    pub(super) fn spawn(&self, node: u32, task: Task<()>) {
        let state = &mut *self.state.lock().unwrap();
        if !state.killed.contains(&node) {
            state.last_id += 1;
            state.tasks.insert(state.last_id, Owned { node, task });
            self.ready.lock().unwrap().push_back(state.last_id);
        }
    }

    pub(super) fn is_killed(&self, node: u32) -> bool {
        self.state.lock().unwrap().killed.contains(&node)
    }

    pub(super) fn kill(&self, node: u32) {
        let mut state = self.state.lock().unwrap();
        state.killed.push(node);
        let tasks = Vec::from_iter(state.tasks.extract_if(.., |_, owned| owned.node == node));
        drop(state);
        drop(tasks);
    }

    pub(super) fn run(&self, main: impl Future<Output = ()>) {
        let mut main = pin!(main);
        self.ready.lock().unwrap().push_back(MAIN);
        for _ in 0..POLLS_MAX {
            let Some(id) = self.ready.lock().unwrap().pop_front() else {
                let (now_ms, _due) = self.state.lock().unwrap().timers.pop_first().unwrap();
                assert!(now_ms < TIME_MS_MAX, "the test hangs");
                self.state.lock().unwrap().now_ms = now_ms;
                continue;
            };
            let waker = Waker::from(Arc::new(Wakeup { id, ready: self.ready.clone() }));
            let mut context = Context::from_waker(&waker);
            if id == MAIN && main.poll_unpin(&mut context).is_ready() {
                return;
            }
            let Some(mut owned) = self.state.lock().unwrap().tasks.remove(&id) else { continue };
            if owned.task.poll_unpin(&mut context) == Poll::Pending {
                self.state.lock().unwrap().tasks.insert(id, owned);
            }
        }
        panic!("the test spins");
    }
}
