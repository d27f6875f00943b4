//! Golden scripts for the locks on one key. A ticket is `transaction sequence mode`.

use std::error::Error;

use bytes::Bytes;
use futures_channel::oneshot::Receiver;
use goldenscript::{Command, Context};
use quorate_range_mvcc::{
    Change, Expect, Intent, Sequence, Step, TransactionId, TransactionMeta, Void,
};
use quorate_range_placement::{NodeNumber, Process, Span, Timestamp};
use quorate_range_txn::{LockMode, LockTable, Ticket};

static KEY: Bytes = Bytes::from_static(b"key");

#[test]
fn scripts() {
    for script in std::fs::read_dir("tests/lock_scripts").unwrap() {
        goldenscript::run(&mut Runner::default(), script.unwrap().path()).unwrap();
    }
}

#[derive(Default)]
struct Runner {
    table: LockTable,
    requests: Vec<(Ticket, Receiver<()>)>,
}

impl goldenscript::Runner for Runner {
    type Command = Command;

    fn run(&mut self, command: &Command, _: &Context) -> Result<String, Box<dyn Error>> {
        let mut arguments = command.consume_args();
        let words = Vec::from_iter(std::iter::from_fn(|| arguments.next_pos()));
        let table = &mut self.table;
        match command.name.as_str() {
            "acquire" => {
                let ticket = ticket(&words);
                self.requests.extend(table.acquire(&KEY, ticket).map(|granted| (ticket, granted)));
            }
            "withdraw" => table.withdraw(&KEY, ticket(&words)),
            "release" => table.release(id(words[0])),
            "undo" => table.undo(
                id(words[0]),
                &Void::default().with([Sequence(words[1].parse()?)..Sequence(99)]),
            ),
            "forget" => table.forget(&KEY, id(words[0]), Sequence(99)),
            "yield" => {
                let Ticket { id, sequence, mode } = ticket(&words[4..]);
                let owner =
                    TransactionMeta { id, start: Timestamp::ZERO, home: KEY.clone(), epoch: None };
                let steps =
                    vec![Step { sequence, mode, change: Change::Lock, expect: Expect::Nothing }];
                table.yield_to(&KEY, ticket(&words), &Intent { owner, steps });
            }
            "hand_over" => {
                let moved = table.export(&Span::all());
                assert_eq!((table.key_count(), table.owners().count()), (0, 0));
                moved.iter().for_each(|lock| table.import(lock));
            }
            other => return Err(format!("unknown command {other}").into()),
        }
        Ok(self.describe())
    }
}

impl Runner {
    fn describe(&mut self) -> String {
        let show = |ticket: &Ticket| format!("{}:{:?}", ticket.id.number, ticket.mode);
        let mut parts =
            vec![format!("[{}]", Vec::from_iter(self.table.tickets(&KEY).map(show)).join(" "))];
        for id in self.table.owners() {
            let blockers = Vec::from_iter(self.table.blockers(&KEY, id).iter().map(|id| id.number));
            if !blockers.is_empty() {
                parts.push(format!("{} waits for {blockers:?}", id.number));
            }
        }
        self.requests.retain_mut(|(ticket, granted)| {
            let Some(signal) = granted.try_recv().transpose() else { return true };
            parts.push(format!("{} {}", signal.map_or("cancels", |()| "wakes"), ticket.id.number));
            false
        });
        parts.join(", ") + "\n"
    }
}

fn id(word: &str) -> TransactionId {
    TransactionId {
        number: word.parse().unwrap(),
        coordinator: Process { node: NodeNumber(1), boot: 1 },
    }
}

fn ticket(words: &[&str]) -> Ticket {
    let mode = LockMode::ALL.into_iter().find(|mode| format!("{mode:?}") == words[2]).unwrap();
    Ticket { id: id(words[0]), sequence: Sequence(words[1].parse().unwrap()), mode }
}
