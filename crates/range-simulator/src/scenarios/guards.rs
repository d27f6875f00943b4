//! The host refuses the requests of an earlier term or generation. Transactions check much of that
//! too, so these tests drive a host without them.

use std::sync::Arc;

use futures_channel::oneshot;
use quorate_disk::MemoryDisk;
use quorate_range_host::{
    Command, Config, Pressure, Proposal, Refusal, Reply, Request, Setup, Started, found, start,
};
use quorate_range_placement::{Descriptor, NodeRecord, NodeState, Process, Roster};

use super::*;

struct Alone(Started);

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
        let mut alone = Self(start(setup, || 0).unwrap());
        alone.work(0);
        alone.work(3000);
        alone
    }

    fn work(&mut self, now_ms: u64) {
        let Started { host, workers, .. } = &mut self.0;
        loop {
            host.begin(now_ms, Pressure::default());
            let outputs = host.take_outputs().unwrap();
            outputs.refusals.into_iter().for_each(|(reply, why)| reply.send(Err(why)).unwrap());
            if outputs.jobs.is_empty() {
                return;
            }
            for job in outputs.jobs {
                host.done(workers[job.lane() as usize].work(vec![job]).unwrap());
            }
        }
    }

    fn term(&self) -> u64 {
        self.0.states.view(FIRST).unwrap().0.last.term.0
    }

    fn request<T>(&mut self, request: impl FnOnce(Reply<T>) -> Request) -> Result<(), Refusal> {
        let (reply, mut result) = oneshot::channel();
        self.0.host.request(request(reply));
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
