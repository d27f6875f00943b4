use quorate_disk::MemoryDisk;
use quorate_range_cluster::{Config, Runtime, Setup};
use quorate_range_placement::{NodeNumber, Process};
use quorate_range_txn::Task;
use testkit_core::PATIENCE;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

use super::*;
use crate::founding::tests::cluster;

/// Runs no task, so only the test causes steps.
struct Hung;

impl Runtime for Hung {
    fn now_ms(&self) -> u64 {
        0
    }

    fn unix_ms(&self) -> u64 {
        0
    }

    fn sleep(&self, _: u64) -> Task<()> {
        Box::pin(std::future::pending())
    }

    fn spawn(&self, _: Task<()>) {}

    fn wake(&self) {}

    fn wake_sender(&self) {}
}

/// A stepper that has had a busy tick. No timer of its core is due during the test.
fn busy_stepper() -> (Arc<Stepper>, UnboundedReceiver<Event>) {
    let setup = Setup {
        origin: quorate_range_host::Origin::default(),
        disk: Arc::new(MemoryDisk::new(0)),
        directory: "ranges".into(),
        roster: Roster::clone(&cluster()),
        process: Process { node: NodeNumber(1), boot: 1 },
        config: quorate_range_host::Config::tiny(),
    };
    quorate_range_cluster::found(&setup).unwrap();
    let started = quorate_range_cluster::start(&setup, Config::default(), Arc::new(Hung)).unwrap();
    let (sender, mut events) = unbounded_channel();
    let mut stepper = Stepper::new(Events(sender));
    stepper.epoch += PATIENCE;
    let sender = Arc::new(Sender::new(started.exchange, 0));
    stepper.start(started.core, Queues::default(), sender, Box::new(drop));
    (0..BUSY_ORDERS_MIN).for_each(|_| stepper.ordered());
    assert!(matches!(events.try_recv(), Ok(Event::Wake)));
    stepper.begin_tick();
    stepper.drive(&mut Vec::new(), stepper.epoch).unwrap();
    (Arc::new(stepper), events)
}

fn expect_driver(stepper: &Stepper, due: Instant) {
    lock(&stepper.running).as_mut().unwrap().driver_due = Some(due);
}

#[tokio::test]
async fn a_busy_worker_takes_the_step_without_the_driver() {
    let (stepper, mut events) = busy_stepper();
    expect_driver(&stepper, stepper.epoch);
    tokio::spawn(Arc::clone(&stepper).step_for_orders());
    stepper.ordered();
    for _ in 0..10 {
        tokio::task::yield_now().await;
    }
    assert!(!stepper.has_orders.load(SeqCst));
    assert!(events.try_recv().is_err());
}

#[test]
fn the_driver_looks_for_the_orders_of_hung_workers_only_while_the_node_is_busy() {
    let (stepper, _events) = busy_stepper();
    let (_, due) = stepper.drive(&mut Vec::new(), stepper.epoch).unwrap();
    assert!(due <= Instant::now() + ORDER_DELAY_MAX);
    stepper.begin_tick();
    let (_, due) = stepper.drive(&mut Vec::new(), stepper.epoch).unwrap();
    assert_eq!(due, stepper.epoch);
}

#[test]
fn no_helper_steps_while_the_driver_stalls() {
    let (stepper, mut events) = busy_stepper();
    expect_driver(&stepper, Instant::now() - DRIVER_DELAY_MAX);
    stepper.ordered();
    stepper.help();
    assert!(stepper.has_orders.load(SeqCst));
    assert!(matches!(events.try_recv(), Ok(Event::Wake)));
}

#[test]
fn a_worker_sends_calls_while_another_thread_has_the_core() {
    let (stepper, mut events) = busy_stepper();
    let _stepping = lock(&stepper.running);
    stepper.sends_until_ms.store(u64::MAX, Relaxed);
    stepper.posted();
    stepper.help_to_send();
    assert!(!stepper.has_unsent.load(SeqCst));
    assert!(events.try_recv().is_err());
}

/// Its peers would take the node for alive, although it reads none of their calls.
#[test]
fn no_worker_sends_while_the_driver_stalls() {
    let (stepper, mut events) = busy_stepper();
    stepper.sends_until_ms.store(0, Relaxed);
    stepper.posted();
    stepper.help_to_send();
    assert!(stepper.has_unsent.load(SeqCst));
    assert!(matches!(events.try_recv(), Ok(Event::Send)));
}
