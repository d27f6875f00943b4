//! The registry of all functions, operators and casts.
//!
//! It has an [`Entry`] for each signature of PostgreSQL, as `postgres/export.sql` lists them, even
//! if Quorate lacks the function. A call therefore never reaches another overload than in
//! PostgreSQL, and keeps its meaning when we add a function.
//!
//! Modules list [`Definition`]s, which give bodies to entries. No entry may get two, so the order
//! of modules and definitions does not matter.

mod definition;
mod entry;
mod selector;

use std::collections::BTreeMap;
use std::sync::LazyLock;

use quorate_sql_types::{CastContext, Oid, Type, work};

use crate::extensions::{EXTENSIONS, Extension, ExtensionCast};
use crate::{Volatility, aggregate, comparison, hosted, json, scalar, search, sets, template};
pub use definition::Role;
pub(crate) use definition::{Body, Definition, aggregate, define, rows, scalar};
pub use entry::{Class, Entry, Home};
use selector::Selector;

/// The definitions of PostgreSQL's own functions. An extension lists its own.
const BUILT_IN: &[&[Definition]] = &[
    aggregate::DEFINITIONS,
    comparison::DEFINITIONS,
    hosted::catalog::DEFINITIONS,
    hosted::effect::DEFINITIONS,
    hosted::inquiry::DEFINITIONS,
    hosted::large_object::DEFINITIONS,
    hosted::monitoring::DEFINITIONS,
    hosted::window::DEFINITIONS,
    json::DEFINITIONS,
    scalar::DEFINITIONS,
    scalar::array::DEFINITIONS,
    scalar::bits::DEFINITIONS,
    scalar::bytes::DEFINITIONS,
    scalar::enums::DEFINITIONS,
    scalar::extract::DEFINITIONS,
    scalar::float::DEFINITIONS,
    scalar::format::DEFINITIONS,
    scalar::hash::DEFINITIONS,
    scalar::inet::DEFINITIONS,
    scalar::integer::DEFINITIONS,
    scalar::interval::DEFINITIONS,
    scalar::like::DEFINITIONS,
    scalar::lsn::DEFINITIONS,
    scalar::mac_address::DEFINITIONS,
    scalar::make::DEFINITIONS,
    scalar::money::DEFINITIONS,
    scalar::numeric::DEFINITIONS,
    scalar::pattern::DEFINITIONS,
    scalar::point::DEFINITIONS,
    scalar::random::DEFINITIONS,
    scalar::range::DEFINITIONS,
    scalar::server::DEFINITIONS,
    scalar::session::DEFINITIONS,
    scalar::snapshot::DEFINITIONS,
    scalar::string::DEFINITIONS,
    scalar::syntax::DEFINITIONS,
    scalar::time::DEFINITIONS,
    scalar::transition::DEFINITIONS,
    scalar::xml::DEFINITIONS,
    search::DEFINITIONS,
    sets::DEFINITIONS,
    template::DEFINITIONS,
];

/// PostgreSQL's grammar implements these keywords and subscripts. We turn them into calls. The one
/// without a name stands for a cast that is written as a call.
const SYNTAX: &[&str] = &[
    ";any;any;fi!;0;0",
    "[];jsonb _text;jsonb;fi!*;0;0",
    "[]=;jsonb jsonb any;jsonb;fi*;0;0",
    "[];point int4;float8;fi!;0;0",
    "[]=;point float8 int4;point;fi;0;0",
    "RANGE;any any;anyrange;fi;0;0",
    "RANGE;any any text;anyrange;fi;0;0",
    "current_date;;date;fs;0;0",
    "current_time;;timetz;fs;0;0",
    "current_timestamp;;timestamptz;fs;0;0",
    "localtime;;time;fs;0;0",
    "localtimestamp;;timestamp;fs;0;0",
];

/// The functions of the schema `quorate`. The session runs them.
const OWN: &[&str] = &[
    "quorate.backup;text bool;int8;fv;2;0;location incremental;NULL true",
    "quorate.restore;text text text text text bool bool bool;int8;fv;8;0;\
     location database new_name at series placement dry_run allow_unmatched_oids;\
     NULL NULL NULL NULL NULL true false false",
    "quorate.restore_table;text text text text text text text bool bool bool text;int8;fv;9;0;\
     database table_name new_name into_database at location series placement dry_run \
     allow_unmatched_oids skip;NULL NULL NULL NULL NULL true false false NULL",
    "quorate.await_backup;;int8;fv!;0;0",
    "quorate.cancel_backup;;bool;fv!;0;0",
    "quorate.check_table;regclass;record;sv!;0;0;relation;;\
     table_name:25 problem:25 object_name:25 row_condition:25 detail:25 remedy:25",
    "quorate.current_position;;int8;fv!;0;0",
    "quorate.large_object_comment;oid;text;fs!;0;0",
    "quorate.feed;text int8 int8 text bool interval bool;record;sv;7;0;\
     tables after until filter initial progress placeholders;NULL NULL NULL NULL NULL NULL NULL;\
     position:20 operation:25 table_name:25 old:3802 new:3802",
];

#[derive(Clone, Copy)]
pub(crate) struct TypeFacts {
    pub category: u8,
    pub preferred: bool,
    pub element: Option<Oid>,
}

pub(crate) struct CastEntry {
    pub context: CastContext,
    pub volatility: Volatility,
}

#[derive(Default)]
struct Registry {
    types: BTreeMap<Oid, TypeFacts>,
    type_oids: BTreeMap<&'static str, Oid>,
    /// By source and target.
    casts: BTreeMap<(Oid, Oid), CastEntry>,
    overloads: BTreeMap<&'static str, Vec<Entry>>,
    /// Functions of extensions that `pg_catalog` has too. Calls reach the latter.
    copies: Vec<Entry>,
}

static REGISTRY: LazyLock<Registry> = LazyLock::new(|| work::uninterrupted(Registry::load));

/// PostgreSQL's functions and operators have separate catalogs, but their OIDs never collide.
static BY_OID: LazyLock<BTreeMap<Oid, &'static Entry>> = LazyLock::new(|| {
    let mut by_oid = BTreeMap::new();
    for entry in entries().filter(|entry| entry.oid != 0) {
        assert!(by_oid.insert(entry.oid, entry).is_none(), "the OID of {entry} is taken");
    }
    by_oid
});

/// All functions and operators, whether Quorate implements them or not.
pub fn entries() -> impl Iterator<Item = &'static Entry> {
    REGISTRY.overloads.values().flatten().chain(&REGISTRY.copies)
}

/// The entries that are rows of `pg_proc`, where their extension is installed.
pub fn functions() -> impl Iterator<Item = &'static Entry> {
    entries().filter(|entry| entry.is_listed_function())
}

pub fn entry_with_oid(oid: Oid) -> Option<&'static Entry> {
    BY_OID.get(&oid).copied()
}

/// The OIDs of the functions with this name, for `regproc`. Those of `pg_catalog` hide their
/// namesakes in extensions.
pub fn function_oids(name: &str) -> Vec<Oid> {
    overloads(name)
        .iter()
        .filter(|entry| entry.is_listed_function() && entry.home == home_of(name))
        .map(|entry| entry.oid)
        .collect()
}

/// Where a call without a schema finds the functions of this name.
pub fn home_of(name: &str) -> Home {
    overloads(name).first().map_or(Home::Catalog, |entry| entry.home)
}

/// The extensions that have a function or operator of this name, even if `pg_catalog` has one too.
pub fn extensions_with(name: &str) -> impl Iterator<Item = &'static Extension> {
    let copies = REGISTRY.copies.iter().filter(move |entry| entry.name == name);
    overloads(name).iter().chain(copies).filter_map(Entry::extension)
}

pub(crate) fn overloads(name: &str) -> &'static [Entry] {
    REGISTRY.overloads.get(name).map_or(&[], Vec::as_slice)
}

/// `None` also for the casts that follow from rules: those of arrays, and through the text form.
pub(crate) fn listed_cast(source: Oid, target: Oid) -> Option<&'static CastEntry> {
    REGISTRY.casts.get(&(source, target))
}

/// Reads a line of an extension's casts.
pub(crate) fn cast_of_line(line: &str) -> ExtensionCast {
    let [source, target] = fields(line, '|').map(|name| REGISTRY.type_oids[name]);
    ExtensionCast { source, target, context: REGISTRY.casts[&(source, target)].context }
}

/// The facts about one of PostgreSQL's types, or about an enum or its array.
pub(crate) fn type_facts(oid: Oid) -> TypeFacts {
    REGISTRY.types.get(&oid).copied().unwrap_or_else(|| {
        let ty = Type::try_from(oid).expect("only users' types are not listed");
        TypeFacts {
            category: ty.category() as u8,
            preferred: false,
            element: ty.element().map(Type::oid),
        }
    })
}

fn fields<const N: usize>(line: &str, separator: char) -> [&str; N] {
    let mut fields = line.split(separator);
    std::array::from_fn(|_| fields.next().unwrap_or_default())
}

fn number(field: &str) -> u32 {
    field.parse().expect("the field is a number")
}

fn volatility(letter: &str) -> Volatility {
    match letter {
        "i" => Volatility::Immutable,
        "s" => Volatility::Stable,
        _ => Volatility::Volatile,
    }
}

impl Registry {
    fn load() -> Self {
        let mut registry = Self::default();
        include_str!("../../postgres/types.txt").lines().for_each(|line| registry.add_type(line));
        // This adds the types of extensions.
        registry.type_oids.extend(Type::ALL.iter().map(|ty| (ty.name(), ty.oid())));
        // Our row types of the catalog have other OIDs, so a function takes them as records.
        registry
            .type_oids
            .extend(["pg_attribute", "pg_type"].map(|name| (name, Type::RECORD.oid())));
        include_str!("../../postgres/casts.txt").lines().for_each(|line| registry.add_cast(line));

        let exported = include_str!("../../postgres/signatures.txt").lines();
        for line in exported.chain(SYNTAX.iter().chain(OWN).copied()) {
            registry.add_signature(line, None);
        }
        for definition in BUILT_IN.iter().copied().flatten() {
            registry.add_definition(definition, None);
        }
        registry.add_operator_functions();

        for extension in EXTENSIONS {
            extension.casts.iter().for_each(|line| registry.add_cast(line));
            for line in extension.signatures {
                registry.add_signature(line, Some(extension));
            }
            for definition in extension.definitions {
                registry.add_definition(definition, Some(extension));
            }
        }
        registry
    }

    fn add_type(&mut self, line: &'static str) {
        let [oid, name, category, preferred, element] = fields(line, '|');
        let element = Some(number(element)).filter(|oid| *oid != 0);
        let facts =
            TypeFacts { category: category.as_bytes()[0], preferred: preferred == "t", element };
        self.type_oids.insert(name, number(oid));
        self.types.insert(number(oid), facts);
    }

    fn add_cast(&mut self, line: &str) {
        let [source, target, context, letter] = fields(line, '|');
        let context = match context {
            "i" => CastContext::Implicit,
            "a" => CastContext::Assignment,
            _ => CastContext::Explicit,
        };
        let entry = CastEntry { context, volatility: volatility(letter) };
        self.casts.insert((self.type_oids[source], self.type_oids[target]), entry);
    }

    fn add_signature(&mut self, line: &'static str, extension: Option<&'static Extension>) {
        let entry = Entry::parse(line, extension, &self.type_oids);
        let overloads = self.overloads.entry(entry.name).or_default();
        if extension.is_some() && overloads.iter().any(|known| known.parameters == entry.parameters)
        {
            self.copies.push(entry);
        } else {
            overloads.push(entry);
        }
    }

    /// Lets the function behind each operator call that operator, unless it has a body of its own.
    fn add_operator_functions(&mut self) {
        let lines = include_str!("../../postgres/operators.txt").lines();
        let functions =
            BTreeMap::<Oid, Oid>::from_iter(lines.map(|line| fields(line, '|').map(number).into()));
        let mut operators = BTreeMap::<Oid, _>::new();
        for operator in self.overloads.values().flatten() {
            if let Some(&function) = functions.get(&operator.oid) {
                operators.insert(function, (operator.oid, operator.definition));
            }
        }
        for entry in self.overloads.values_mut().flatten() {
            let Some(&(operator, definition)) = operators.get(&entry.oid) else { continue };
            entry.operator = Some(operator);
            if let (None, Some(definition)) = (entry.definition, definition) {
                entry.definition =
                    Some(Box::leak(Box::new(scalar::transition::behind(definition))));
            }
        }
    }

    /// A definition reaches only the entries of its own extension, or those without one.
    fn add_definition(&mut self, definition: &'static Definition, extension: Option<&Extension>) {
        for selector in Selector::parse_all(definition.selectors, &self.type_oids) {
            for name in selector.names() {
                let overloads = self.overloads.get_mut(name).into_iter().flatten();
                let selected = overloads.filter(|entry| {
                    entry.extension() == extension && selector.accepts(&entry.parameters)
                });
                let mut count = 0;
                for entry in selected {
                    let former = entry.definition.replace(definition);
                    assert!(former.is_none(), "{entry} has two definitions");
                    count += 1;
                }
                assert!(count > 0, "no overload of {name} fits {}", definition.selectors);
            }
        }
    }
}
