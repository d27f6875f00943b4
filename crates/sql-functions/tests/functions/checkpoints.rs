//! A cancel takes effect at the next checkpoint, so no function may compute for long without one.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_sql_functions::{
    CastContext, Function, FunctionKind, entries, find_cast, resolve_function, resolve_operator,
};
use quorate_sql_types::work::{self, Supervisor, Upcoming};
use quorate_sql_types::{
    FormatSettings, Result, SqlError, SqlState, Type, Typmod, VALUE_BYTES_MAX, Value, text,
};

/// Arguments have this part of the largest size, which keeps the test short.
const DIVISOR: usize = 32;
const BYTES: usize = VALUE_BYTES_MAX / DIVISOR;
/// A linear pass of this length takes 3.2 s for the largest value.
const GAP_MAX: Duration = Duration::from_millis(3200 / DIVISOR as u64);
/// New memory, or a busy neighbour on the same core, can double the processor time of one call.
const ATTEMPTS: usize = 4;
/// Calls that have passed checkpoints for this long are cancelled.
const CALL_MAX: Duration = Duration::from_millis(150);

/// Texts that are repeated to a large one: letters, patterns, digits, and what needs escapes.
const TEXT_UNITS: &[&str] = &["a", "é\u{301}ﷺ,", "9", " ", "%s_", "\\'\"\u{1}", "(a|b).", "DD "];
/// The words that select the work of a function. Other small texts are `a`.
const OPTIONS: &[(&str, &[&str])] = &[
    ("encode", &["hex", "escape", "base64"]),
    ("decode", &["hex", "escape", "base64"]),
    ("normalize", &["NFC", "NFKD"]),
    ("is_normalized", &["NFC"]),
    ("digest", &["sha512"]),
    ("hmac", &["sha512"]),
    ("convert_from", &["utf8"]),
    ("convert_to", &["utf8"]),
    ("regexp_replace", &["a", "g"]),
    ("regexp_matches", &["g"]),
];

/// Unlike a clock, this stands still while the thread waits for a processor.
fn processor_time() -> Duration {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the call only writes `time`.
    assert_eq!(unsafe { libc::clock_gettime(libc::CLOCK_THREAD_CPUTIME_ID, &mut time) }, 0);
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

struct Stopwatch {
    began: Duration,
    laps: Mutex<Laps>,
}

struct Laps {
    last_checkpoint: Duration,
    longest_gap: Duration,
}

impl Supervisor for Stopwatch {
    fn check(&self, _: Upcoming) -> Result<()> {
        let (mut laps, now) = (self.laps.lock().unwrap(), processor_time());
        laps.longest_gap = laps.longest_gap.max(now - laps.last_checkpoint);
        laps.last_checkpoint = now;
        if now - self.began > CALL_MAX {
            return Err(SqlError::new(SqlState::QUERY_CANCELED, "cancelled"));
        }
        Ok(())
    }
}

/// Includes the time from a cancel to the return.
fn longest_gap(call: impl FnOnce()) -> Duration {
    let began = processor_time();
    let laps = Mutex::new(Laps { last_checkpoint: began, longest_gap: Duration::ZERO });
    let stopwatch = Arc::new(Stopwatch { began, laps });
    let _ = work::supervise(Arc::<Stopwatch>::clone(&stopwatch), call);
    let _ = stopwatch.check(Upcoming::default());
    stopwatch.laps.lock().unwrap().longest_gap
}

fn parse(text: &str, ty: Type) -> Option<Value> {
    text::input(text, ty, Typmod::NONE, &FormatSettings::default()).ok()
}

fn repeated(unit: &str) -> String {
    unit.repeat(BYTES / unit.len())
}

fn large_values() -> BTreeMap<Type, Vec<Value>> {
    let (count, nines) = (BYTES / 64, "9".repeat(131_000));
    let shuffled = || (0..count).map(|number| number * 7919 % count);
    let list = |item: &dyn Fn(usize) -> String| Vec::from_iter(shuffled().map(item)).join(",");
    let texts = TEXT_UNITS.iter().map(|unit| repeated(unit));
    let documents = [
        format!("[{}]", list(&|number| number.to_string())),
        format!("{{{}}}", list(&|number| format!("\"{number}\":null"))),
        format!("\"{}\"", repeated("\\u0001")),
        format!("[{}]", vec![nines.as_str(); BYTES / nines.len()].join(",")),
    ];
    let paths = ["$.**.keyvalue()", "$[*] * 2 == $[*]", "$[*].abs()", "$.** like_regex \"(.*)x\""];
    let numbers = [nines, format!("1.{}", "3".repeat(16_000)), "5999.5".into()];
    let integers = || vec!["32177".to_owned(), BYTES.to_string(), format!("-{BYTES}")];
    let inputs = [
        (Type::TEXT, Vec::from_iter(texts.chain(documents.clone()))),
        (Type::BPCHAR, vec![repeated(" "), repeated("é")]),
        (Type::BYTEA, vec![repeated("a"), repeated("é")]),
        (Type::BIT, vec![repeated("1")]),
        (Type::NUMERIC, numbers.into()),
        (Type::INT4, integers()),
        (Type::INT8, integers()),
        (Type::JSON, documents.to_vec()),
        (Type::JSONB, documents.into()),
        (Type::JSONPATH, paths.map(String::from).into()),
        (Type::TSVECTOR, vec![(1..50_000).map(|number| format!("a{number}:{number} ")).collect()]),
        (Type::TSQUERY, vec![["a:*"; 200].join(" <-> "), ["a:* & 9"; 200].join(" | ")]),
        (
            Type::HSTORE,
            vec![list(&|number| format!("{number}=>1")), format!("a=>{}", repeated("9"))],
        ),
        (Type::TEXT_ARRAY, vec![format!("{{{}}}", list(&|number| number.to_string()))]),
        (Type::INT4_ARRAY, vec![format!("{{{}}}", list(&|number| number.to_string()))]),
    ];
    let values = |ty, texts: Vec<String>| {
        Vec::from_iter(texts.iter().map(|text| parse(text, ty).expect("the samples are valid")))
    };
    inputs.into_iter().map(|(ty, texts)| (ty, values(ty, texts))).collect()
}

fn small_value(ty: Type, word: &str) -> Value {
    if ty == Type::REGCONFIG {
        return quorate_sql_search::built_in::configuration_named("english").map(Value::Oid).into();
    }
    let texts =
        [word, "2", "t", "{2}", "$", "2024-01-02 03:04:05", "::1", "[1,2]", &"f".repeat(32)];
    texts.iter().find_map(|text| parse(text, ty)).unwrap_or_default()
}

/// Each large value in each place, alone and with large values in all other places.
fn argument_lists(
    name: &str,
    types: &[Type],
    large: &BTreeMap<Type, Vec<Value>>,
) -> Vec<Vec<Value>> {
    let words =
        OPTIONS.iter().find(|(function, _)| *function == name).map_or(&["a"][..], |it| it.1);
    let mut lists = Vec::new();
    for word in words {
        let small = Vec::from_iter(types.iter().map(|ty| small_value(*ty, word)));
        for (place, ty) in types.iter().enumerate() {
            for value in large.get(ty).into_iter().flatten() {
                lists.push_mut(small.clone())[place] = value.clone();
            }
        }
    }
    if types.iter().filter(|ty| large.contains_key(ty)).count() > 1 {
        lists.extend((0..TEXT_UNITS.len() / 2).map(|round| {
            let value = |(place, ty): (usize, &Type)| match large.get(ty) {
                Some(values) => values[(round + place * (round / 2)) % values.len()].clone(),
                None => small_value(*ty, "a"),
            };
            types.iter().enumerate().map(value).collect()
        }));
    }
    lists
}

/// The executor has a checkpoint between two rows.
fn call(function: Function, arguments: &[Value]) -> Result<()> {
    let context = &mut FormatSettings::default();
    match function.kind() {
        FunctionKind::Scalar => function.call(arguments, context).map(drop),
        FunctionKind::SetReturning => {
            function.rows(arguments, context)?.take(2).try_for_each(|row| {
                work::spend(usize::MAX);
                row.map(drop)
            })
        }
        FunctionKind::Aggregate => {
            let mut state = function.aggregate()?;
            for _ in 0..2 {
                state.update(arguments, context)?;
                work::spend(usize::MAX);
            }
            state.finish().map(drop)
        }
        FunctionKind::Effect(_) | FunctionKind::Window(_) => Ok(()),
    }
}

fn describe(arguments: &[Value]) -> String {
    let start = |value: &Value| match value {
        Value::Array(array) => format!("{} elements", array.elements().len()),
        _ => {
            let text = text::to_string(value, Type::TEXT, &FormatSettings::default());
            text.unwrap_or_default().chars().take(12).collect()
        }
    };
    format!("{:?}", Vec::from_iter(arguments.iter().map(start)))
}

#[test]
#[ignore = "needs an optimised build: cargo xtask ci --only sql-checkpoints"]
fn every_function_and_cast_reaches_checkpoints_with_large_arguments() {
    let (large, mut faults, mut tested) = (large_values(), BTreeMap::new(), 0);
    let mut measure = |subject: &str, arguments: &[Value], work: &dyn Fn()| {
        let mut gap = Duration::ZERO;
        let is_always_too_long = (0..ATTEMPTS).all(|_| {
            gap = longest_gap(work);
            gap > GAP_MAX
        });
        if is_always_too_long {
            faults.insert(subject.to_owned(), format!("{gap:?} for {}", describe(arguments)));
        }
    };
    for entry in entries().filter(|entry| entry.oid != 0) {
        // No built-in range has texts as its bounds.
        let types = [Type::TEXT, Type::INT4].map(|element| crate::parameter_types(entry, element));
        let Some(types) = types.into_iter().flatten().next() else { continue };
        let resolved = resolve_function(entry.name, &types).or_else(|error| match types[..] {
            [left, right] => resolve_operator(entry.name, Some(left), right),
            [only] => resolve_operator(entry.name, None, only),
            _ => Err(error),
        });
        let Ok(resolved) = resolved else { continue };
        tested += 1;
        for arguments in argument_lists(entry.name, &resolved.arguments, &large) {
            let subject = entry.to_string();
            measure(&subject, &arguments, &|| drop(call(resolved.function, &arguments)));
        }
    }
    for (source, values) in &large {
        let casts =
            Type::ALL.iter().filter_map(|to| find_cast(*source, *to, CastContext::Explicit));
        for (cast, value) in casts.flat_map(|cast| values.iter().map(move |value| (cast, value))) {
            let apply = || drop(cast.apply(value.clone(), &FormatSettings::default()));
            measure(&format!("{cast:?}"), std::slice::from_ref(value), &apply);
        }
    }
    assert!(faults.is_empty(), "{faults:#?}");
    assert!(tested > 1000, "only {tested} signatures have an implementation");
}

/// Cancels after this many checkpoints.
struct Countdown(AtomicUsize);

impl Supervisor for Countdown {
    fn check(&self, _: Upcoming) -> Result<()> {
        match self.0.fetch_sub(1, Ordering::Relaxed) {
            0 => Err(SqlError::new(SqlState::QUERY_CANCELED, "cancelled")),
            _ => Ok(()),
        }
    }
}

/// Needs no clock: each call has a checkpoint at its start, and these must have several more.
#[test]
fn slow_passes_can_be_cancelled_halfway() {
    let (text, bytea) = (Type::TEXT, Type::BYTEA);
    let digits = "9".repeat(8 * work::PIECE_BYTES);
    let numbers = format!("[{}]", [&digits[..100_000]; 8].join(","));
    let names = format!("{{{}a}}", "a,".repeat(30_000));
    let calls: &[(&str, &[(Type, &str)])] = &[
        ("strpos", &[(text, &digits), (text, "a")]),
        ("strpos", &[(text, &digits), (text, &digits)]),
        ("position", &[(bytea, &digits), (bytea, "a")]),
        ("like", &[(bytea, &digits), (bytea, "a")]),
        ("like_escape", &[(text, &digits), (text, "a")]),
        ("similar_to_escape", &[(text, &digits)]),
        ("md5", &[(text, &digits)]),
        ("sha256", &[(bytea, &digits)]),
        ("pg_size_bytes", &[(text, &digits)]),
        ("jsonb_pretty", &[(Type::JSONB, &numbers)]),
        ("json_array_length", &[(Type::JSON, &numbers)]),
        ("jsonb_exists_all", &[(Type::JSONB, r#"["a"]"#), (Type::TEXT_ARRAY, &names)]),
    ];
    let runs_to_its_end = |name: &str, inputs: &[(Type, &str)]| {
        let types = Vec::from_iter(inputs.iter().map(|(ty, _)| *ty));
        let function = resolve_function(name, &types).expect(name).function;
        let arguments = Vec::from_iter(inputs.iter().map(|(ty, text)| parse(text, *ty).unwrap()));
        work::supervise(Arc::new(Countdown(3.into())), || call(function, &arguments)).is_ok()
    };
    let faults = calls.iter().filter(|(name, inputs)| runs_to_its_end(name, inputs));
    assert_eq!(Vec::from_iter(faults.map(|(name, _)| *name)), [""; 0]);
}
