//! Counts what was compared, which also shows whether the test compares anything.

use std::collections::BTreeMap;
use std::time::Duration;

use tonic::Code;

use super::auth::{Caller, ROOT};
use super::call::Answer;
use super::compare::{Meant, Verdict};
use super::pair::Exchange;

/// The kinds of callers, as headings of columns.
const CALLERS: [&str; 4] = ["no token", "root", "other user", "bad token"];

#[derive(Default)]
pub(super) struct Tally {
    /// Number of finished sequences from seeds.
    pub(super) sequences: usize,
    /// Names of the sequences with a difference.
    pub(super) different: Vec<String>,
    /// Number of calls by kind, etcd's outcome and caller.
    calls: BTreeMap<(&'static str, String), [usize; CALLERS.len()]>,
    meant: BTreeMap<Meant, usize>,
    /// Number of watch events.
    events: usize,
    /// Time of all calls, and the part spent waiting for etcd's watchers.
    time: Duration,
    time_for_watchers: Duration,
}

impl Tally {
    pub(super) fn note(&mut self, exchange: &Exchange, verdict: Verdict, time: Duration) {
        let outcome = match &exchange.etcd {
            Ok(Answer::Watch(Some(refused))) if refused.created && refused.canceled => {
                refused.cancel_reason.clone()
            }
            Ok(_) => "done".to_owned(),
            // The message of a decoding error in this test is long.
            Err(error) if error.code() == Code::Internal => "cannot be read here".to_owned(),
            Err(error) => format!("{:?}: {}", error.code(), error.message()),
        };
        let column = match exchange.caller {
            Caller::Anonymous => 0,
            Caller::User(ROOT) => 1,
            Caller::User(_) => 2,
            Caller::BadToken(_) => 3,
        };
        self.calls.entry((exchange.call.kind(), outcome)).or_default()[column] += 1;
        if let Ok(Answer::Settled(settled)) = &exchange.etcd {
            let responses = settled.received.values().flatten();
            self.events += responses.map(|response| response.events.len()).sum::<usize>();
        }
        if let Verdict::Meant(meant) = verdict {
            *self.meant.entry(meant).or_default() += 1;
        }
        self.time += time;
        if matches!(exchange.etcd, Ok(Answer::Settled(_) | Answer::Progress { .. })) {
            self.time_for_watchers += time;
        }
    }

    pub(super) fn print(&self) {
        println!("{}", CALLERS.map(|caller| format!("{caller:>11}")).concat());
        for ((kind, outcome), counts) in &self.calls {
            let counts = counts.map(|count| format!("{count:>11}")).concat();
            println!("{counts}  {kind:<21}  {outcome}");
        }
        println!(
            "{:>11}  calls, which took {:.0} s in all pairs together, {:.0} s of it for watchers",
            self.calls.values().flatten().sum::<usize>(),
            self.time.as_secs_f64(),
            self.time_for_watchers.as_secs_f64()
        );
        println!("{:>11}  watch events", self.events);
        for (meant, count) in &self.meant {
            println!("{count:>11}  intended differences: {meant:?}");
        }
    }
}
