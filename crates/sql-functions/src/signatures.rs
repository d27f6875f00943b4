//! PostgreSQL's types, casts and signatures, as `postgres/export.sql` lists them.
//!
//! Resolution considers all of them, even if Quorate lacks the function. A call therefore never
//! reaches another overload than in PostgreSQL, and keeps its meaning when we add a function.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use quorate_sql_types::{CastContext, Oid};

use crate::Volatility;

pub(crate) struct Signature {
    pub oid: Oid,
    pub name: &'static str,
    pub parameters: Vec<Oid>,
    pub result: Oid,
    pub class: Class,
    pub volatility: Volatility,
    pub strict: bool,
    /// The last parameter can repeat.
    pub variadic: bool,
    /// So many of the last parameters are optional.
    pub defaults: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Class {
    Function,
    Operator,
    Aggregate,
    SetReturning,
    Window,
}

pub(crate) struct TypeFacts {
    pub category: u8,
    pub preferred: bool,
    pub element: Option<Oid>,
}

pub(crate) struct CastFacts {
    pub context: CastContext,
    pub volatility: Volatility,
}

#[derive(Default)]
pub(crate) struct Tables {
    pub types: BTreeMap<Oid, TypeFacts>,
    /// By source and target.
    pub casts: BTreeMap<(Oid, Oid), CastFacts>,
    signatures: BTreeMap<&'static str, Vec<Signature>>,
}

/// PostgreSQL's grammar implements these keywords. Our parser turns them into calls.
const KEYWORDS: [&str; 5] = [
    "current_date;;date;fs;0;0",
    "current_time;;timetz;fs;0;0",
    "current_timestamp;;timestamptz;fs;0;0",
    "localtime;;time;fs;0;0",
    "localtimestamp;;timestamp;fs;0;0",
];

pub(crate) static TABLES: LazyLock<Tables> = LazyLock::new(load);

pub(crate) fn overloads(name: &str) -> &'static [Signature] {
    TABLES.signatures.get(name).map_or(&[], Vec::as_slice)
}

/// The OIDs of PostgreSQL's functions with this name, for `regproc`.
pub fn function_oids(name: &str) -> Vec<Oid> {
    overloads(name).iter().filter(|s| s.class != Class::Operator).map(|s| s.oid).collect()
}

/// The name of PostgreSQL's function with this OID, for `regproc`.
pub fn function_name(oid: Oid) -> Option<&'static str> {
    let mut all = TABLES.signatures.values().flatten();
    all.find(|s| s.oid == oid && s.class != Class::Operator).map(|s| s.name)
}

fn fields<const N: usize>(line: &str, separator: char) -> [&str; N] {
    let mut fields = line.split(separator);
    std::array::from_fn(|_| fields.next().expect("each line has all fields"))
}

fn load() -> Tables {
    let number = |text: &str| text.parse::<u32>().expect("the field is a number");
    let volatility = |letter: &str| match letter {
        "i" => Volatility::Immutable,
        "s" => Volatility::Stable,
        _ => Volatility::Volatile,
    };
    let mut tables = Tables::default();
    let mut oids = BTreeMap::new();
    for line in include_str!("../postgres/types.txt").lines() {
        let [oid, name, category, preferred, element] = fields(line, '|');
        let element = Some(number(element)).filter(|oid| *oid != 0);
        let facts =
            TypeFacts { category: category.as_bytes()[0], preferred: preferred == "t", element };
        oids.insert(name, number(oid));
        tables.types.insert(number(oid), facts);
    }
    for line in include_str!("../postgres/casts.txt").lines() {
        let [source, target, context, letter] = fields(line, '|');
        let context = match context {
            "i" => CastContext::Implicit,
            "a" => CastContext::Assignment,
            _ => CastContext::Explicit,
        };
        let facts = CastFacts { context, volatility: volatility(letter) };
        tables.casts.insert((oids[source], oids[target]), facts);
    }
    for line in include_str!("../postgres/signatures.txt").lines().chain(KEYWORDS) {
        let [name, parameters, result, flags, defaults, oid] = fields(line, ';');
        tables.signatures.entry(name).or_default().push(Signature {
            oid: number(oid),
            name,
            parameters: parameters.split_terminator(' ').map(|name| oids[name]).collect(),
            result: oids[result],
            class: match &flags[..1] {
                "o" => Class::Operator,
                "a" => Class::Aggregate,
                "s" => Class::SetReturning,
                "w" => Class::Window,
                _ => Class::Function,
            },
            volatility: volatility(&flags[1..2]),
            strict: flags.contains('!'),
            variadic: flags.contains('*'),
            defaults: number(defaults) as usize,
        });
    }
    tables
}
