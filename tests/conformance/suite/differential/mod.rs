//! Compares quorate with etcd, v3.7.4: the same calls on both, and every field of every answer and
//! error must be equal. A client that cannot distinguish them needs no further promise of
//! compatibility.
//!
//! Both stores start empty and receive the same calls in the same order, so their revisions are
//! always equal. Each sequence starts without keys and uses revisions relative to its start. So it
//! can be repeated, and a sequence with a difference is shortened before it is printed.
//!
//! `cargo xtask differential` runs these tests, and fails if Go is missing.

mod auth;
mod call;
mod clients;
mod command_lines;
mod compare;
mod edges;
mod generate;
mod imports;
mod leases;
mod pair;
mod shrink;
mod tally;
mod tools;
mod watch;
mod watch_edges;

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread::{self, Scope};
use std::time::Instant;

use tonic::Code;

use call::{Call, Outcome, Step, everything, from_begin, from_now, shown, shown_outcome};
use compare::{Verdict, verdict_of};
use pair::{Exchange, Pair};
use tally::Tally;

use crate::number;

/// One in this many sequences runs before the first compaction.
const ONE_IN_NEVER_COMPACTED: usize = 20;
/// Number of sequences between two lines of progress.
const PROGRESS: usize = 100;
/// How many times to run a sequence if a member does not answer, for example because a busy machine
/// caused an election.
const REPEATS_MAX: usize = 3;

/// Number of sequences with differences after which the test stops.
const DIFFERENT_MAX: usize = 10;

/// Members of quorate in a pair.
const MEMBERS: usize = 3;
/// A pair mostly waits, because watchers of etcd catch up only ten times a second. So several pairs
/// share the seeds: one for this many sequences, up to [`PAIRS_MAX`].
const SEQUENCES_PER_PAIR: usize = 100;
const PAIRS_MAX: usize = 8;

fn locked(tally: &Mutex<Tally>) -> MutexGuard<'_, Tally> {
    // The counts are still right if another pair has failed.
    tally.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The result of a sequence.
enum Run {
    Same,
    Different(Box<Exchange>),
    /// A member did not answer, so the outcome of a call is unknown.
    Unanswered(String),
}

/// Runs a sequence on stores without keys.
async fn run(
    pair: &mut Pair,
    name: &str,
    steps: &[Step],
    compactions: bool,
    tally: &Mutex<Tally>,
) -> Run {
    pair.clean(compactions).await;
    let mut steps = steps.iter();
    loop {
        let began = Instant::now();
        let Some(exchange) = pair.next(&mut steps).await else { return Run::Same };
        let verdict = verdict_of(&exchange);
        locked(tally).note(&exchange, verdict, began.elapsed());
        if verdict != Verdict::Different {
            continue;
        }
        if is_unanswered(&exchange.etcd) {
            println!("{}", described(&exchange));
            panic!("{name}: etcd does not answer; does it survive these calls?");
        }
        if is_unanswered(&exchange.quorate) {
            return Run::Unanswered(shown_outcome(&exchange.quorate));
        }
        return Run::Different(Box::new(exchange));
    }
}

/// Whether the outcome of the call is unknown.
fn is_unanswered(outcome: &Outcome) -> bool {
    const CONNECTION_LOST: &str = "transport error";
    outcome.as_ref().is_err_and(|error| match error.code() {
        Code::Unavailable | Code::Cancelled | Code::DeadlineExceeded => true,
        Code::Unknown => error.message() == CONNECTION_LOST,
        _ => false,
    })
}

/// Runs a sequence. If there is a difference, prints the shortest sequence that shows it.
async fn compare(
    pair: &mut Pair,
    name: &str,
    steps: Vec<Step>,
    compactions: bool,
    tally: &Mutex<Tally>,
) {
    for _ in 0..REPEATS_MAX {
        match run(pair, name, &steps, compactions, tally).await {
            Run::Same => return,
            Run::Different(exchange) => {
                println!("{name}: quorate does not answer as etcd does\n{}", described(&exchange));
                print_smallest(pair, name, steps, compactions).await;
                let mut tally = locked(tally);
                tally.different.push(name.to_owned());
                let count = tally.different.len();
                assert!(count < DIFFERENT_MAX, "{count} sequences show differences already");
                return;
            }
            Run::Unanswered(error) => println!("{name}: no answer ({error}), again"),
        }
    }
    panic!("{name}: no answer, {REPEATS_MAX} times");
}

fn described(exchange: &Exchange) -> String {
    let Exchange { call, caller, member, etcd, quorate, .. } = exchange;
    let (call, etcd, quorate) = (shown(call), shown_outcome(etcd), shown_outcome(quorate));
    format!("  call    {call} by {caller:?}\n  etcd    {etcd}\n  quorate {quorate} (m{member})")
}

/// Finds the shortest sequence with a difference, and prints all its answers.
async fn print_smallest(pair: &mut Pair, name: &str, steps: Vec<Step>, compactions: bool) {
    let unused = Mutex::default();
    let smallest = shrink::smallest(steps, async |steps: &[Step]| {
        matches!(run(pair, name, steps, compactions, &unused).await, Run::Different(_))
    });
    let smallest = smallest.await;
    pair.clean(compactions).await;
    // One text, because other pairs print too.
    let mut text = format!("{name}: the shortest sequence with a difference, from no keys at all:");
    let mut steps = smallest.iter();
    while let Some(exchange) = pair.next(&mut steps).await {
        text += &format!("\n{}\n  verdict {:?}", described(&exchange), verdict_of(&exchange));
    }
    println!("{text}");
}

/// Starts a pair of stores on a thread of its own.
fn with_pair<'scope>(
    scope: &'scope Scope<'scope, '_>,
    work: impl AsyncFnOnce(&mut Pair) + Send + 'scope,
) {
    scope.spawn(|| {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let work = Box::pin(async { work(&mut Pair::start(MEMBERS).await).await });
        runtime.expect("a runtime").block_on(work);
    });
}

#[test]
#[ignore = "needs Go: cargo xtask differential"]
fn sequences() {
    let (count, first_seed) = (number("QUORATE_SEQUENCES", 300), number("QUORATE_SEED", 1));
    let pairs = count.div_ceil(SEQUENCES_PER_PAIR).min(PAIRS_MAX);
    let tally = &Mutex::default();
    let began = Instant::now();
    thread::scope(|scope| {
        for first in 0..pairs {
            with_pair(scope, async move |pair| {
                for index in (first..count).step_by(pairs) {
                    let seed = u64::try_from(first_seed + index).expect("a usize fits");
                    let compactions = index >= count / ONE_IN_NEVER_COMPACTED;
                    let steps = generate::sequence(seed, MEMBERS, compactions);
                    compare(pair, &format!("seed {seed}"), steps, compactions, tally).await;
                    count_sequence(tally, began);
                }
            });
        }
    });
    let last_seed = first_seed + count - 1;
    conclude(tally, &format!("{count} sequences (seeds {first_seed} to {last_seed})"), began);
}

fn count_sequence(tally: &Mutex<Tally>, began: Instant) {
    let mut tally = locked(tally);
    tally.sequences += 1;
    if tally.sequences.is_multiple_of(PROGRESS) {
        println!("{} sequences, {:.0} s", tally.sequences, began.elapsed().as_secs_f64());
    }
}

fn conclude(tally: &Mutex<Tally>, what: &str, began: Instant) {
    let tally = locked(tally);
    // Keeps the lines of other tests out of the table.
    let _output = std::io::stdout().lock();
    tally.print();
    assert!(tally.different.is_empty(), "differences in: {}", tally.different.join(", "));
    println!("{what}: no difference, {:.1} s", began.elapsed().as_secs_f64());
}

/// Runs the fixed sequences. The first one needs a store without compactions.
#[tokio::test]
#[ignore = "needs Go: cargo xtask differential"]
async fn edge_cases() {
    let pair = &mut Pair::start(MEMBERS).await;
    let (tally, began) = (&Mutex::default(), Instant::now());
    for (index, (story, calls)) in edges::all().into_iter().enumerate() {
        let at_the_end = [everything(0, false), everything(from_begin(1), true)];
        let more = [everything(from_now(-1), false)];
        let calls = calls.into_iter().chain(at_the_end).chain(more);
        compare(pair, story, at_members_in_turn(pair, calls), index > 0, tally).await;
    }
    for (story, calls) in watch_edges::all() {
        compare(pair, story, at_members_in_turn(pair, calls), true, tally).await;
    }
    let count = edges::all().len() + watch_edges::all().len();
    conclude(tally, &format!("{count} edge cases"), began);
}

fn at_members_in_turn(pair: &Pair, calls: impl IntoIterator<Item = Call>) -> Vec<Step> {
    let members = (0..pair.member_count()).cycle();
    calls.into_iter().zip(members).map(|(call, member)| Step::new(call, member)).collect()
}
