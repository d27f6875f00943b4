//! PostgreSQL's types, casts and signatures, as `postgres/export.sql` lists them.
//!
//! Resolution considers all of them, even if Quorate lacks the function. A call therefore never
//! reaches another overload than in PostgreSQL, and keeps its meaning when we add a function.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use quorate_sql_types::work;
use quorate_sql_types::{CastContext, Oid, Type};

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
    /// The names of the parameters. Spaces separate the items of this list and the next two.
    pub names: &'static str,
    pub default_values: &'static str,
    /// The OUT parameters, each as its name, a colon, and the OID of its type.
    pub outputs: &'static str,
    /// Empty for a function of PostgreSQL itself.
    pub extension: &'static str,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Class {
    Function,
    Operator,
    Aggregate,
    SetReturning,
    Window,
}

#[derive(Clone, Copy)]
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
    types: BTreeMap<Oid, TypeFacts>,
    /// By source and target.
    pub casts: BTreeMap<(Oid, Oid), CastFacts>,
    signatures: BTreeMap<&'static str, Vec<Signature>>,
}

/// PostgreSQL's grammar implements these keywords and subscripts. We turn them into calls.
const SYNTAX: [&str; 12] = [
    "[];jsonb _text;jsonb;fi!*;0;0",
    "[]=;jsonb jsonb any;jsonb;fi*;0;0",
    "IS JSON;text text bool;bool;fi!;0;0",
    "JSON_ARRAY;bool any;json;fs*;1;0",
    "JSON_OBJECT;bool bool any;json;fs*;1;0",
    "JSONB_ARRAY;bool any;jsonb;fs*;1;0",
    "JSONB_OBJECT;bool bool any;jsonb;fs*;1;0",
    "current_date;;date;fs;0;0",
    "current_time;;timetz;fs;0;0",
    "current_timestamp;;timestamptz;fs;0;0",
    "localtime;;time;fs;0;0",
    "localtimestamp;;timestamp;fs;0;0",
];

/// The functions of the schema `quorate`. The session runs them.
const OWN: &[&str] = &[
    "quorate.backup;text bool;int8;fv;2;0;location incremental;NULL true",
    "quorate.restore;text text text text text bool bool;int8;fv;7;0;\
     location database new_name at series placement dry_run;NULL NULL NULL NULL NULL true false",
    "quorate.current_position;;int8;fv!;0;0",
    "quorate.feed;text int8 int8 text bool interval;record;sv;6;0;\
     tables after until filter initial progress;NULL NULL NULL NULL NULL NULL;\
     position:20 operation:25 table_name:25 old:3802 new:3802",
];

pub(crate) static TABLES: LazyLock<Tables> = LazyLock::new(|| work::uninterrupted(load));

pub(crate) fn overloads(name: &str) -> &'static [Signature] {
    TABLES.signatures.get(name).map_or(&[], Vec::as_slice)
}

/// The facts about one of PostgreSQL's types, or about an enum or its array.
pub(crate) fn type_facts(oid: Oid) -> TypeFacts {
    TABLES.types.get(&oid).copied().unwrap_or_else(|| {
        let ty = Type::try_from(oid).expect("only users' types are not listed");
        TypeFacts {
            category: ty.category() as u8,
            preferred: false,
            element: ty.element().map(Type::oid),
        }
    })
}

/// The extension that provides the functions of this name in PostgreSQL.
pub fn extension_of(name: &str) -> Option<&'static str> {
    Some(overloads(name).first()?.extension).filter(|extension| !extension.is_empty())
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

/// A row of `pg_proc`.
pub struct Declaration {
    /// Its OID.
    pub oid: Oid,
    /// Its name.
    pub name: &'static str,
    /// The types of its parameters.
    pub parameters: &'static [Oid],
    /// The type of its result.
    pub result: Oid,
    /// `prokind`.
    pub kind: u8,
    /// `provolatile`.
    pub volatility: u8,
    /// Whether it returns rows.
    pub returns_set: bool,
    /// Whether a NULL argument makes its result NULL.
    pub is_strict: bool,
}

/// PostgreSQL's own functions, whether Quorate has them or not.
pub fn declarations() -> impl Iterator<Item = Declaration> {
    let all = TABLES.signatures.values().flatten();
    all.filter(|it| it.class != Class::Operator && it.oid != 0 && it.extension.is_empty()).map(
        |it| Declaration {
            oid: it.oid,
            name: it.name,
            parameters: &it.parameters,
            result: it.result,
            kind: match it.class {
                Class::Aggregate => b'a',
                Class::Window => b'w',
                _ => b'f',
            },
            volatility: b"isv"[it.volatility as usize],
            returns_set: it.class == Class::SetReturning,
            is_strict: it.strict,
        },
    )
}

fn fields<const N: usize>(line: &str, separator: char) -> [&str; N] {
    let mut fields = line.split(separator);
    std::array::from_fn(|_| fields.next().unwrap_or_default())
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
    for line in
        include_str!("../postgres/signatures.txt").lines().chain(SYNTAX).chain(OWN.iter().copied())
    {
        let [
            name,
            parameters,
            result,
            flags,
            defaults,
            oid,
            names,
            default_values,
            outputs,
            extension,
        ] = fields(line, ';');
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
            names,
            default_values,
            outputs,
            extension,
        });
    }
    tables
}
