//! Finds the objects whose names can become part of a routine's result.
//!
//! Such a result changes with a rename. It also depends on the search path, because a printed name lacks
//! its schema if the path has that.

use quorate_sql_schema::{Catalog, Extension, Object, Schema, names_search_objects};
use quorate_sql_types::{Oid, Type};

use super::Findings;

/// With these words, code can see the name of a type, or the message of an error that has one.
const TYPE_PROBES: [&str; 4] = ["pg_typeof", "regclass", "regtype", "sqlerrm"];
/// The same for the items of GET STACKED DIAGNOSTICS. Elsewhere these are ordinary names.
const MESSAGE_ITEMS: [&str; 3] = ["message_text", "pg_exception_detail", "pg_exception_hint"];
/// These items never have a schema before the name, so only a rename changes them.
const NAME_ITEMS: [&str; 5] =
    ["column_name", "constraint_name", "pg_datatype_name", "schema_name", "table_name"];
const ROUTINE_PROBES: [&str; 4] = ["pg_context", "pg_exception_context", "regproc", "regprocedure"];
const COLLATION_PROBES: [&str; 2] = ["pg_collation_for", "regcollation"];
/// Code usually passes a value of these types to text search, and prints none. If it does so
/// unforeseen, the index refuses: see [`printable_search_objects`](super::printable_search_objects).
const SEARCH_ALIASES: [&str; 2] = ["regconfig", "regdictionary"];
/// The other ways to get such a value.
const SEARCH_SOURCES: [&str; 3] = ["execute", "get_current_ts_config", "ts_debug"];

/// The values of these types print as names, with the word that a cast to each would have.
const ALIASES: [(Type, &str); 5] = [
    (Type::REGCLASS, "regclass"),
    (Type::REGCOLLATION, "regcollation"),
    (Type::REGPROC, "regproc"),
    (Type::REGPROCEDURE, "regprocedure"),
    (Type::REGTYPE, "regtype"),
];

/// How much evidence it takes. A needless rebuild costs once, and an unused index with each query.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Certainty {
    Possible,
    Likely,
}

pub(super) struct PrintedObject<'a> {
    pub(super) oid: Oid,
    pub(super) name: String,
    pub(super) schema: &'a Schema,
}

/// Which kinds of names the code can print.
#[derive(Default, PartialEq, Eq)]
pub(super) struct PrintedKinds {
    pub(super) types: bool,
    pub(super) routines: bool,
    pub(super) collations: bool,
    pub(super) search_objects: bool,
}

impl PrintedKinds {
    /// Whether this object is of a kind that can hide a printed one.
    pub(super) fn can_hide(&self, oid: Oid, catalog: &Catalog) -> bool {
        match catalog.member(oid) {
            Some(Object::NamedCollation(_)) => self.collations,
            Some(Object::SearchConfiguration(_) | Object::SearchDictionary(_)) => {
                self.search_objects
            }
            _ if catalog.routine(oid).is_some() => self.routines,
            _ => self.types,
        }
    }
}

impl Findings {
    /// Whether the code can have a value of `regconfig` or `regdictionary`.
    pub(super) fn has_search_values(&self) -> bool {
        let mut sources = SEARCH_ALIASES.iter().chain(&SEARCH_SOURCES);
        sources.any(|word| self.texts.words.contains(*word))
            || self.types.iter().any(|ty| names_search_objects(*ty))
    }

    pub(super) fn printed_kinds(&self, certainty: Certainty) -> PrintedKinds {
        let texts = &self.texts;
        let is_possible = certainty == Certainty::Possible;
        let has_values = |word: &str| {
            let mut aliases = ALIASES.iter().filter(|(_, name)| *name == word);
            aliases.any(|(alias, _)| self.types.iter().any(|ty| ty.leaf() == *alias))
        };
        let has_any = |probes: &[&str]| {
            probes.iter().any(|word| texts.effective_names.contains(*word) || has_values(word))
                || (is_possible && texts.words.contains("execute"))
        };
        let reads_item = has_any(&MESSAGE_ITEMS) || (is_possible && has_any(&NAME_ITEMS));
        let routines = has_any(&ROUTINE_PROBES);
        PrintedKinds {
            // The context of an error has the types of each routine's parameters.
            types: has_any(&TYPE_PROBES) || (has_any(&["stacked"]) && reads_item) || routines,
            routines,
            collations: has_any(&COLLATION_PROBES),
            search_objects: (is_possible && self.has_search_values())
                || has_any(&["get_current_ts_config"])
                || SEARCH_ALIASES.iter().any(|word| texts.converted_names.contains(*word)),
        }
    }

    pub(super) fn printed_objects<'a>(
        &self,
        catalog: &'a Catalog,
        database: Oid,
        certainty: Certainty,
    ) -> Vec<PrintedObject<'a>> {
        let kinds = self.printed_kinds(certainty);
        let is_printed = |object: &&Object| match object {
            Object::Routine(_) => kinds.routines,
            Object::NamedCollation(_) => kinds.collations,
            Object::SearchConfiguration(_) | Object::SearchDictionary(_) => kinds.search_objects,
            _ => kinds.types,
        };
        let objects = self.inputs.objects.values().filter(is_printed).filter_map(Object::header);
        let objects = objects.filter_map(|header| Some((header.oid, header.name, header.parent?)));
        let installed = catalog.database(database).into_iter().flat_map(|own| &own.extensions);
        let extensions = installed.filter(|extension| kinds.types && self.has_type_of(extension));
        let extensions = extensions.map(|own| (own.oid, &*own.name, own.schema));
        let locate = |(oid, name, schema): (Oid, &str, Oid)| {
            Some(PrintedObject { oid, name: name.to_owned(), schema: catalog.schema(schema)? })
        };
        objects.chain(extensions).filter_map(locate).collect()
    }

    /// Whether the code can print the name of an object that a built statement uses, and that is
    /// therefore unknown. The statement can print it, or its result or error can reveal it.
    pub(super) fn builds_probe(&self) -> bool {
        let has = |word: &&str| {
            self.bodies.has_in_string(word) || self.texts.effective_names.contains(*word)
        };
        let mut probes = TYPE_PROBES.iter().chain(&ROUTINE_PROBES).chain(&COLLATION_PROBES);
        self.bodies.words.contains("execute")
            && (probes.any(has) || (has(&"stacked") && MESSAGE_ITEMS.iter().any(has)))
    }

    pub(super) fn has_type_of(&self, extension: &Extension) -> bool {
        Type::of_extension(&extension.name).any(|ty| {
            self.types.iter().any(|own| own.leaf() == ty) || self.texts.words.contains(ty.name())
        })
    }
}
