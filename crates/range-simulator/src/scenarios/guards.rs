//! The host refuses the requests of an earlier term or generation. Transactions check much of that
//! too, so these tests drive a host without them.

use std::cell::Cell;
use std::sync::Arc;

use futures_channel::oneshot;
use quorate_disk::MemoryDisk;
use quorate_range_host::{
    Command, Config, Job, Lane, Pool, PoolTask, Pressure, Proposal, Refusal, Reply, Request, Setup,
    Started, found, start,
};
use quorate_range_mvcc as mvcc;
use quorate_range_placement::{
    Descriptor, FormatLevel, NodeRecord, NodeState, Process, Roster, Timestamp,
};

use super::*;

struct Alone {
    started: Started,
    pool: Threads,
}

/// Starts a thread for each task, and counts them.
#[derive(Default)]
struct Threads(Cell<usize>);

impl Pool for Threads {
    fn run(&self, tasks: Vec<PoolTask<'_>>) {
        self.0.set(self.0.get() + tasks.len());
        std::thread::scope(|scope| tasks.into_iter().for_each(|task| drop(scope.spawn(task))));
    }
}

impl Alone {
    fn setup() -> Setup {
        let node = NodeRecord {
            number: N1,
            incarnation: 1,
            address: "a:1".into(),
            zone: "".into(),
            state: NodeState::Active,
        };
        let setup = Setup {
            origin: quorate_range_host::Origin::default(),
            disk: Arc::new(MemoryDisk::new(0)),
            directory: "node".into(),
            roster: Roster::of_founders(1, vec![node]),
            process: Process { node: N1, boot: 1 },
            config: Config::tiny(),
        };
        found(&setup).unwrap();
        setup
    }

    fn start(setup: &Setup) -> Self {
        let mut alone = Self { started: start(setup, || 0).unwrap(), pool: Threads::default() };
        alone.work(0);
        alone.work(3000);
        alone
    }

    fn work(&mut self, now_ms: u64) {
        let Started { host, workers, .. } = &mut self.started;
        loop {
            host.begin(now_ms, Pressure::default());
            let outputs = host.take_outputs().unwrap();
            outputs.refusals.into_iter().for_each(|(reply, why)| reply.send(Err(why)).unwrap());
            if outputs.jobs.is_empty() {
                return;
            }
            let mut lanes = Lane::ALL.map(|_| Vec::<Job>::new());
            outputs.jobs.into_iter().for_each(|job| lanes[job.lane() as usize].push(job));
            for (worker, jobs) in workers.iter_mut().zip(lanes).filter(|(_, it)| !it.is_empty()) {
                host.done(worker.work(jobs, &self.pool).unwrap());
            }
        }
    }

    fn term(&self) -> u64 {
        self.started.states.view(FIRST).unwrap().0.last.term.0
    }

    fn request<T>(&mut self, request: impl FnOnce(Reply<T>) -> Request) -> Result<(), Refusal> {
        let (reply, mut result) = oneshot::channel();
        self.started.host.request(request(reply));
        self.work(3000);
        result.try_recv().unwrap().unwrap().map(drop)
    }

    fn split(&mut self, range: &Descriptor, term: u64, key: u8) -> Result<(), Refusal> {
        let split =
            Command::Split { key: vec![key].into(), right: RangeId(key.into()), left_bytes: 0 };
        self.request(|reply| Request::Propose {
            proposal: Proposal::new(range, term, split),
            reply,
        })
    }
}

#[test]
fn a_request_of_an_earlier_term_is_refused() {
    let setup = Alone::setup();
    let earlier = Alone::start(&setup).term();
    let mut alone = Alone::start(&setup);
    for (term, result) in [(earlier, Err(Refusal::Moved)), (alone.term(), Ok(()))] {
        let barrier = |reply| Request::Barrier { range: FIRST, term, reply };
        assert_eq!(alone.request(barrier), result);
        assert_eq!(alone.split(&setup.roster.first_range(), term, b'm'), result);
    }
}

#[test]
fn an_entry_of_an_earlier_generation_is_refused() {
    let setup = Alone::setup();
    let (mut alone, whole) = (Alone::start(&setup), setup.roster.first_range());
    assert_eq!(alone.split(&whole, alone.term(), b'm'), Ok(()));
    assert_eq!(alone.split(&whole, alone.term(), b'c'), Err(Refusal::Moved));
}

#[test]
fn ranges_on_several_threads_keep_their_order_and_their_guards() {
    let setup = Alone::setup();
    let (mut alone, whole) = (Alone::start(&setup), setup.roster.first_range());
    alone.split(&whole, alone.term(), b'm').unwrap();
    let states = alone.started.states.clone();
    let [left, right] = [FIRST, RangeId(b'm'.into())].map(|it| states.get(it).unwrap().descriptor);
    let meta = |home: &'static str| mvcc::TransactionMeta {
        id: mvcc::TransactionId { coordinator: setup.process, number: 1 },
        start: Timestamp(1),
        home: home.into(),
        epoch: None,
    };
    let abort = |home| Command::Data(mvcc::Command::Abort(meta(home)));
    let split = Command::Split { key: "y".into(), right: RangeId(9), left_bytes: 0 };
    let proposals = [
        (&whole, abort("a"), Err(Refusal::Moved)),
        (&left, abort("b"), Ok(())),
        (&right, abort("n"), Ok(())),
        (&right, split, Ok(())),
        (&right, abort("o"), Err(Refusal::Moved)),
    ];
    let results = proposals.map(|(range, command, expected)| {
        let proposal = Proposal::new(range, states.get(range.id).unwrap().last.term.0, command);
        let (reply, result) = oneshot::channel();
        alone.started.host.request(Request::Propose { proposal, reply });
        (result, expected)
    });
    alone.pool = Threads::default();
    alone.work(3000);
    assert_eq!(alone.pool.0.get(), 2);
    for (mut result, expected) in results {
        assert_eq!(result.try_recv().unwrap().unwrap().map(drop), expected);
    }
    let (applied, view) = states.view(FIRST).unwrap();
    assert!(applied.state.bytes() > 0);
    let store = mvcc::Store::new(&view, &whole.span, &applied.state);
    let is_aborted = |home| matches!(store.record(&meta(home)), Ok(mvcc::Record::Decided(_)));
    assert_eq!(["a", "b", "n", "o"].map(is_aborted), [false, true, true, false]);
}

#[test]
fn a_command_of_an_earlier_generation_hides_in_no_batch() {
    let setup = Alone::setup();
    let (mut alone, whole) = (Alone::start(&setup), setup.roster.first_range());
    alone.started.host.set_level(FormatLevel::THREE);
    alone.split(&whole, alone.term(), b'm').unwrap();
    let left = alone.started.states.get(FIRST).unwrap().descriptor;
    let proposals =
        [(&*left, Ok(())), (&left, Ok(())), (&whole, Err(Refusal::Moved)), (&left, Ok(()))];
    let results = proposals.map(|(range, expected)| {
        let command = Command::Data(mvcc::Command::ResolveAll(Vec::new()));
        let (proposal, (reply, result)) =
            (Proposal::new(range, alone.term(), command), oneshot::channel());
        alone.started.host.request(Request::Propose { proposal, reply });
        (result, expected)
    });
    alone.work(3000);
    for (mut result, expected) in results {
        assert_eq!(result.try_recv().unwrap().unwrap().map(drop), expected);
    }
}
