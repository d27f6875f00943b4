//! The language of the scripts. A step is `'key=value'`, `'key-'` for a deletion, or `key` for a lock.
//! The settings of a command hold for all its steps. The tag `[bytes]` also prints its encoding.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use quorate_disk::MemoryDisk;
use quorate_range_engine::{Config, Engine, Read, Writer};
use quorate_range_mvcc::{
    Change, Claim, Command, CommitOne, Decision, Direction, Epoch, Expect, Filter, Journal,
    LockMode, Outcome, Prepare, Query, RangeState, Record, Seen, Selection, Sequence, Step, Store,
    StoredKey, Target, TransactionId, TransactionMeta, Verdict, Void, apply, batched_keys, split,
    stored_bytes, stored_spans, timestamp_of_row,
};
use quorate_range_placement::{FormatLevel, NodeNumber, Process, Span, Timestamp};

pub(crate) struct Runner {
    pub(crate) engine: Engine,
    span: Span,
    pub(crate) state: RangeState,
}

impl goldenscript::Runner for Runner {
    type Command = goldenscript::Command;

    fn run(
        &mut self,
        line: &Self::Command,
        context: &goldenscript::Context,
    ) -> Result<String, Box<dyn Error>> {
        let mut all = line.consume_args();
        let words = std::iter::from_fn(|| all.next_pos()).collect();
        let arguments =
            Arguments { words, settings: std::iter::from_fn(|| all.next_key()).collect() };
        let output = match line.name.as_str() {
            "read" => self.read(&arguments),
            "intents" => self.intents(&arguments),
            "stored" => self.stored(),
            "raise_level" => {
                let level = arguments.number("to").unwrap_or(2);
                self.state
                    .raise_level(FormatLevel::known(level.try_into()?).ok_or("no such level")?);
                format!("level {}", self.state.level())
            }
            "keep_left_of" => {
                let key = bytes(arguments.words[0]);
                split(&mut self.engine.writer, &self.span, &mut self.state, &key, 0)?;
                self.span.end = key;
                format!("{:?}", self.span)
            }
            name => {
                let command = self.command(name, &arguments);
                let outcome = self.apply(&command);
                let encoded = hex::encode(postcard::to_vec(&command)?);
                if context.tags.contains("bytes") {
                    format!("{outcome}: {encoded}")
                } else {
                    outcome
                }
            }
        };
        Ok(output + "\n")
    }
}

impl Runner {
    pub(crate) fn new() -> Self {
        let mut config = Config::tiny();
        config.timestamp_of = Some(timestamp_of_row);
        let engine = Engine::create(Arc::new(MemoryDisk::new(0)), Path::new("/engine"), config);
        let engine = engine.unwrap();
        // Another range may have done so. Only the range's own level may change an outcome.
        engine.writer.upgrade_format();
        Self { engine, span: Span::all(), state: RangeState::default() }
    }

    pub(crate) fn execute(&mut self, line: &str) -> String {
        goldenscript::generate(self, &format!("{line}\n---\n")).unwrap()
    }

    /// Builds a command without applying it. No argument may have a space.
    pub(crate) fn parse(&self, line: &str) -> Command {
        let (name, rest) = line.split_once(' ').unwrap();
        let (words, settings): (Vec<_>, Vec<_>) =
            rest.split(' ').partition(|word| word.starts_with('\''));
        let words = words.into_iter().map(|word| word.trim_matches('\'')).collect();
        let settings = settings.into_iter().map(|word| word.split_once('=').unwrap()).collect();
        self.command(name, &Arguments { words, settings })
    }

    pub(crate) fn store(&self) -> Store<'_, &Writer> {
        Store::new(&self.engine.writer, &self.span, &self.state)
    }

    pub(crate) fn apply(&mut self, command: &Command) -> String {
        let before = (self.engine_rows(), self.state.clone());
        let batched = batched_keys(&self.engine.writer, &self.span, &self.state).unwrap();
        let outcome =
            apply(&mut self.engine.writer, &self.span, &mut self.state, &Journal::new(0), command)
                .unwrap();
        self.engine.writer.publish();
        // Damaged replicas lend each other all other rows.
        let announced =
            [command.changed_spans(), batched.iter().flat_map(stored_spans).collect()].concat();
        let [old, new] = [before.0.clone(), self.engine_rows()].map(BTreeSet::from_iter);
        for (key, _) in old.symmetric_difference(&new) {
            assert!(announced.iter().any(|span| span.contains(key)), "{key:?} changes unannounced");
        }
        if self.span == Span::all() {
            assert_eq!(
                self.state.bytes(),
                stored_bytes(&self.engine.reader.view(), &self.span).unwrap()
            );
        }
        match outcome {
            Outcome::Refused(refusal) => {
                let after = (self.engine_rows(), self.state.clone());
                assert_eq!(after, before, "a refused command has no effect");
                format!("refused: {refusal:?}")
            }
            Outcome::Record(Record::Decided(Decision::Committed { at, .. })) => {
                format!("committed at {at}")
            }
            Outcome::Record(Record::Decided(Decision::Aborted)) => "aborted".to_owned(),
            Outcome::Record(Record::Pending { after }) => format!("pending after {after}"),
            Outcome::Record(Record::Forgotten) => "forgotten".to_owned(),
            Outcome::Resume(key) => format!("resume at {}", key.escape_ascii()),
            Outcome::Skipped(keys) => format!("skipped {keys:?}"),
            Outcome::Done => "done".to_owned(),
        }
    }

    fn command(&self, name: &str, arguments: &Arguments<'_>) -> Command {
        let (meta, void, claims) = (arguments.meta(), arguments.void(), arguments.claims());
        let at = arguments.timestamp("at").unwrap_or_default();
        let snapshot = arguments.timestamp("snapshot");
        let keys = Vec::from_iter(claims.iter().map(|claim| claim.key.clone()));
        let target = arguments
            .span("span")
            .map_or(Target::Keys(keys.clone()), |span| Target::Span { span, keys_max: 2 });
        let resolve = |verdict| Command::Resolve { id: meta.id, verdict, target };
        match name {
            "commit_one" => {
                let reads = Vec::from_iter(arguments.span("reads"));
                Command::CommitOne { commit: CommitOne { meta, claims, snapshot, reads }, at }
            }
            "prepare" | "prepare_batch" => {
                let boundaries = Vec::from_iter(arguments.number("savepoint").map(Sequence));
                let batched = name == "prepare_batch";
                Command::Prepare(Prepare { meta, claims, snapshot, void, boundaries, batched })
            }
            "commit" => Command::Commit { meta, at, void, keys },
            "abort" => Command::Abort(meta),
            "push" => Command::Push { meta, after: at },
            "resolve" => resolve(Verdict::Decided(Decision::Committed { at, void })),
            "discard" => resolve(Verdict::Decided(Decision::Aborted)),
            "undo" => resolve(Verdict::Undone(void)),
            "ban" => Command::Ban { span: self.span.clone(), passes: Vec::from_iter(meta.pass()) },
            "erase" => Command::Erase {
                span: arguments.span("span").unwrap_or_else(Span::all),
                keys_max: 2,
            },
            "move_deletions" => Command::MoveDeletions {
                span: arguments.span("span").unwrap_or_else(Span::all),
                keys_max: 4,
            },
            "fence" => Command::Fence(at),
            "collect" => {
                // It lists every candidate, so the checks of applying decide.
                let all = self.store().find_garbage(
                    &self.span,
                    quorate_range_mvcc::GarbageKind::Any,
                    Timestamp::MAX,
                    &StoredKey::default(),
                    100,
                );
                Command::Collect { horizon: at, garbage: all.unwrap().garbage }
            }
            _ => panic!("unknown command {name}"),
        }
    }

    fn read(&self, arguments: &Arguments<'_>) -> String {
        let query = Query {
            spans: vec![self.span.clone()],
            direction: Direction::Forward,
            at: arguments.timestamp("at"),
            own: None,
            pass: None,
            selection: Selection::Rows(Filter::All),
            rows_max: 100,
            keys_max: 100,
            bytes_max: 1000,
        };
        match self
            .store()
            .read(&query, &BTreeMap::new(), &mut quorate_range_mvcc::Survey::default())
            .unwrap()
        {
            Ok(page) => list(page.rows.iter().map(|row| {
                format!(
                    "{}={}@{}",
                    row.key.escape_ascii(),
                    row.value.escape_ascii(),
                    row.version.unwrap()
                )
            })),
            Err(unknown) => format!(
                "depends on {}",
                list(unknown.iter().map(|meta| meta.id.number.to_string()))
            ),
        }
    }

    /// Each intent as `key:transaction[sequences]`.
    fn intents(&self, arguments: &Arguments<'_>) -> String {
        let (store, span) =
            (self.store(), arguments.span("span").unwrap_or_else(|| self.span.clone()));
        let [forward, backward] = [Direction::Forward, Direction::Backward].map(|direction| {
            Vec::from_iter(store.scan_intents(&span, direction).unwrap().map(Result::unwrap))
        });
        assert!(forward.iter().eq(backward.iter().rev()));
        list(forward.iter().flat_map(|(key, intents)| {
            assert_eq!(self.store().intents(key).unwrap(), *intents);
            intents.iter().map(|intent| {
                let sequences = list(intent.steps.iter().map(|step| step.sequence.0.to_string()));
                format!("{}:{}{sequences}", key.escape_ascii(), intent.owner.id.number)
            })
        }))
    }

    fn engine_rows(&self) -> Vec<(Bytes, Bytes)> {
        self.engine.writer.scan(&[], &[0xff]).map(Result::unwrap).collect()
    }

    fn stored(&self) -> String {
        let state = postcard::to_vec(&self.state).unwrap();
        assert_eq!(
            postcard::to_vec(&postcard::from_bytes::<RangeState>(&state).unwrap()).unwrap(),
            state
        );
        let rows = self.engine_rows().into_iter();
        let rows = String::from_iter(
            rows.map(|(key, value)| format!("{} {}\n", hex::encode(key), hex::encode(value))),
        );
        format!("{rows}state {}", hex::encode(state))
    }
}

struct Arguments<'a> {
    words: Vec<&'a str>,
    settings: BTreeMap<&'a str, &'a str>,
}

impl Arguments<'_> {
    fn number(&self, name: &str) -> Option<u64> {
        self.settings.get(name).map(|value| value.parse().unwrap())
    }

    fn timestamp(&self, name: &str) -> Option<Timestamp> {
        self.number(name).map(Timestamp)
    }

    fn span(&self, name: &str) -> Option<Span> {
        let (start, end) = self.settings.get(name)?.split_once("..").unwrap();
        Some(Span::new(bytes(start), bytes(end)))
    }

    fn void(&self) -> Void {
        Void::default().with(self.number("void").map(|void| Sequence(void)..Sequence(void + 1)))
    }

    fn meta(&self) -> TransactionMeta {
        let coordinator = Process { node: NodeNumber(7), boot: 9 };
        TransactionMeta {
            id: TransactionId { number: self.number("id").unwrap_or(0), coordinator },
            start: self.timestamp("start").unwrap_or(Timestamp(1)),
            home: bytes(self.settings.get("home").unwrap_or(&"a")),
            epoch: self.number("epoch").map(Epoch),
        }
    }

    fn claims(&self) -> Vec<Claim> {
        let name = self.settings.get("mode").unwrap_or(&"Update");
        let mode = LockMode::ALL.into_iter().find(|mode| format!("{mode:?}") == *name).unwrap();
        let expect = match self.timestamp("seen") {
            Some(stamp) => Expect::Seen(Seen { stamp, exists: true }),
            None if self.settings.get("expect") == Some(&"absent") => Expect::Absent,
            None => Expect::Nothing,
        };
        let sequence = Sequence(self.number("sequence").unwrap_or(0));
        let claim = |word: &&str| {
            let (key, change) = match (word.split_once('='), word.strip_suffix('-')) {
                (Some((key, value)), _) => (key, Change::Put(bytes(value))),
                (_, Some(key)) => (key, Change::Delete),
                _ => (*word, Change::Lock),
            };
            Claim { key: bytes(key), steps: vec![Step { sequence, mode, change, expect }] }
        };
        self.words.iter().map(claim).collect()
    }
}

fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

fn list(items: impl Iterator<Item = String>) -> String {
    format!("[{}]", Vec::from_iter(items).join(" "))
}
