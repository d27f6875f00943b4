//! Simulates clients of the registry: sessions that lock keys, checks that end sessions, services,
//! and blocking queries.

mod machine;
mod model;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use quorate_raft::EntryId;
use quorate_registry::{Check, Command, Entry, Health, Node, Operation, Service, Session, Verb};
use quorate_store_machine::{Command as LogCommand, Database, MachineError};

pub use machine::{RegistryAnswer, RegistryHooks};
pub use model::RegistryModel;

use crate::Rng;
use crate::kv_workload::open_database;
use crate::workload::{BesideAction, BesideEvent, Home, Moment, Opened, Request, Workload};

const KEYS: [&str; 4] = ["a/1", "a/2", "a", "b"];
const NODE: &str = "n";
const CHECK: &str = "c";
const SERVICE: &str = "web";
/// The longest lifetime of a session, and the longest lock delay, in milliseconds.
const TIMER_MS_MAX: u64 = 3000;

/// Clients that compete for a few locks.
#[derive(Debug, Default)]
pub struct RegistryWorkload {
    sessions: u64,
    values: u64,
    ledger: Rc<RefCell<Ledger>>,
}

/// The true times, which members do not know.
#[derive(Debug, Default)]
struct Ledger {
    /// When the first member applied each entry.
    applied_ms: BTreeMap<EntryId, u64>,
    drift_permille_max: u64,
}

/// An operation on the registry.
#[derive(Clone, Debug)]
pub enum RegistryOperation {
    /// A command in the log.
    Write(Command),
    /// A read of all keys and sessions.
    Read {
        /// Whether the member answers without asking the leader.
        is_stale: bool,
    },
}

impl RegistryWorkload {
    fn entry(&mut self, key: &str, session: String) -> Entry {
        self.values += 1;
        let value = self.values.to_string().into_bytes();
        Entry { key: key.to_owned(), value, session, ..Entry::default() }
    }

    fn new_session(&mut self, rng: &mut Rng) -> Operation {
        self.sessions += 1;
        Operation::CreateSession(Session {
            id: format!("s{}", self.sessions),
            node: NODE.to_owned(),
            checks: Vec::from_iter(rng.chance(300).then(|| CHECK.to_owned())),
            lifetime_ms: rng.pick(&[200, 1000, TIMER_MS_MAX]),
            lock_delay_ms: rng.pick(&[0, 100, 500, TIMER_MS_MAX]),
            deletes_keys: rng.chance(500),
            details: String::new(),
        })
    }

    fn draw_step(&mut self, rng: &mut Rng) -> Operation {
        let session = format!("s{}", self.sessions.saturating_sub(rng.between(0, 2)));
        let entry = self.entry(rng.pick(&KEYS), session.clone());
        let (node, verb) = (NODE.to_owned(), rng.pick(&[Verb::Set, Verb::Set, Verb::Delete]));
        match rng.between(0, 39) {
            0..=6 => self.new_session(rng),
            7..=19 => Operation::Lock(entry),
            20..=22 => Operation::Unlock(entry),
            23..=28 => Operation::RenewSession(session),
            29 => Operation::DestroySession(session),
            30..=32 => Operation::Key(verb, entry),
            33 => Operation::DeleteTree("a/".to_owned()),
            34..=36 => {
                let health = rng.pick(&[Health::Passing, Health::Warning, Health::Critical]);
                Operation::Check(verb, Check { node, id: CHECK.into(), health, ..Check::default() })
            }
            37..=38 => {
                let (id, name) = (entry.key, rng.pick(&[SERVICE, "db"]).to_owned());
                Operation::Service(verb, Service { node, id, name, ..Service::default() })
            }
            _ => Operation::Node(verb, Node { name: node, address: session, ..Node::default() }),
        }
    }
}

impl Workload for RegistryWorkload {
    type Machine = Database<RegistryHooks>;
    type Operation = RegistryOperation;
    type Response = RegistryAnswer;
    type Model = RegistryModel;

    fn keeps_state(&self) -> bool {
        true
    }

    fn keeps_attributes(&self) -> bool {
        true
    }

    fn open(&self, home: &Home<'_>) -> Result<Opened<Self::Machine>, MachineError> {
        let mut opened = open_database::<RegistryHooks>(home)?;
        self.ledger.borrow_mut().drift_permille_max = home.options.host.drift_permille_max;
        opened.machine.hooks_and_kv().0.ledger = Rc::clone(&self.ledger);
        Ok(opened)
    }

    fn draw(&mut self, rng: &mut Rng) -> RegistryOperation {
        if rng.chance(200) {
            return RegistryOperation::Read { is_stale: rng.chance(300) };
        }
        let node = Node { name: NODE.to_owned(), ..Node::default() };
        let mut operations = vec![Operation::Node(Verb::Ensure, node)];
        operations.extend((0..rng.pick(&[1, 1, 1, 3])).map(|_| self.draw_step(rng)));
        RegistryOperation::Write(Command::Transaction(operations))
    }

    fn goes_beside(&self) -> bool {
        true
    }

    fn tell_time(&self, machine: &mut Self::Machine, moment: &Moment) {
        machine.hooks_and_kv().0.moment = Some(*moment);
    }

    fn beside(
        &self,
        machine: &mut Self::Machine,
        event: BesideEvent<RegistryOperation, RegistryAnswer>,
        moment: &Moment,
    ) -> Vec<BesideAction<RegistryOperation, RegistryAnswer>> {
        machine::expire(machine, &event, moment)
    }

    fn is_spent(&self, machine: &Self::Machine) -> bool {
        !machine.registry().has_timers()
    }

    fn spent_within_ms(&self) -> u64 {
        // A lifetime, a lock delay, and room to repeat lost expiries.
        3 * TIMER_MS_MAX
    }

    fn probe_write(&mut self) -> RegistryOperation {
        let put = Operation::Key(Verb::Set, self.entry("probe", String::new()));
        RegistryOperation::Write(Command::Transaction(vec![put]))
    }

    fn probe_read(&mut self) -> RegistryOperation {
        RegistryOperation::Read { is_stale: false }
    }

    fn request(&self, operation: &RegistryOperation) -> Request {
        match operation {
            RegistryOperation::Write(command) => {
                Request::Command(LogCommand::Registry(command.clone()).encode().into())
            }
            RegistryOperation::Read { is_stale: true } => Request::StaleRead,
            RegistryOperation::Read { is_stale: false } => Request::Read,
        }
    }

    fn read(&self, machine: &Self::Machine, _: &RegistryOperation) -> RegistryAnswer {
        RegistryAnswer::of(machine.registry())
    }

    fn model_write(model: &mut RegistryModel, operation: &RegistryOperation) -> RegistryAnswer {
        Self::model_write_in(model, operation, EntryId::default())
    }

    fn model_write_in(
        model: &mut RegistryModel,
        operation: &RegistryOperation,
        entry: EntryId,
    ) -> RegistryAnswer {
        match operation {
            RegistryOperation::Write(command) => model.apply(command, entry),
            RegistryOperation::Read { .. } => model.read(),
        }
    }

    fn model_read(model: &RegistryModel, _: &RegistryOperation) -> RegistryAnswer {
        model.read()
    }

    fn check(&self, machine: &Self::Machine) -> Result<(), String> {
        machine.hooks().check_queries(machine.registry())
    }

    fn audit(&self, machine: &Self::Machine, model: &RegistryModel) -> Result<(), String> {
        let (found, expected) = (RegistryAnswer::of(machine.registry()), model.read());
        if found != expected {
            return Err(format!("the registry has {found:?}, but the model {expected:?}"));
        }
        model.check_timers(&self.ledger.borrow())
    }
}
