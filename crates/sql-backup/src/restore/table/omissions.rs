//! Finds the keys, publications and large objects that a restored table does not get back.
//!
//! Nothing would fail without them: rows would lose their parents, and subscribers their changes. So
//! the user must name each kind.

use std::collections::BTreeSet;

use quorate_sql_schema::{Catalog, Column, LargeObjectSchema, Namesakes, Table};
use quorate_sql_types::{Notice, Oid, SqlError, SqlState, Type, quote_identifier};

use super::detach::{definition, qualified_name};
use crate::error::{Result, refusal};
use crate::words::{notice, warning};

/// A word of `--skip`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    IncomingKeys,
    Publications,
    LargeObjects,
}

/// What the restored table is to the other objects of its database.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Standing {
    /// It has its former name.
    Successor,
    /// It has another name, so keys and publications belong to the original.
    Copy,
}

struct Omission {
    /// `None` if the database loses nothing by it.
    kind: Option<Kind>,
    sentence: String,
}

pub(super) struct Omissions<'a> {
    search: &'a Namesakes<'a>,
    root: &'a Table,
    standing: Standing,
    found: Vec<Omission>,
}

impl Kind {
    const ALL: [Self; 3] = [Self::IncomingKeys, Self::Publications, Self::LargeObjects];

    /// Reads words between commas.
    pub(super) fn parse_list(text: &str) -> Result<BTreeSet<Self>> {
        let words = text.split(',').map(str::trim).filter(|word| !word.is_empty());
        let kinds = words.map(|word| {
            Self::ALL.into_iter().find(|kind| kind.word() == word).ok_or_else(|| {
                refusal(
                    SqlState::INVALID_PARAMETER_VALUE,
                    format!("a restore cannot skip \"{word}\""),
                    &format!("Choose among {}.", Self::ALL.map(Self::word).join(", ")),
                )
            })
        });
        kinds.collect()
    }

    fn word(self) -> &'static str {
        match self {
            Self::IncomingKeys => "incoming-keys",
            Self::Publications => "publications",
            Self::LargeObjects => "large-objects",
        }
    }

    fn remedy(self) -> &'static str {
        match self {
            Self::IncomingKeys => "Afterwards, add the keys with these statements.",
            Self::Publications => {
                "Afterwards, add the table to its publications, and let the subscribers copy it again."
            }
            Self::LargeObjects => {
                "If large objects have changed since, copy them from a restore of the whole database."
            }
        }
    }
}

impl<'a> Omissions<'a> {
    pub(super) fn find(
        search: &'a Namesakes<'a>,
        source_database: Oid,
        root: &'a Table,
        standing: Standing,
    ) -> Self {
        let mut omissions = Self { search, root, standing, found: Vec::new() };
        let tree = BTreeSet::from_iter(search.source.partition_tree(root.oid));
        for table in tree.iter().filter_map(|oid| search.source.table(*oid)) {
            omissions.add_incoming_keys(table, &tree);
            omissions.add_publications(table, source_database);
        }
        if LargeObjectSchema::of(search.source, source_database).is_some() {
            omissions.add_large_objects();
        }
        omissions
    }

    /// Returns a message for each, or fails if the user has not named all kinds.
    pub(super) fn admit(self, skipped: &BTreeSet<Kind>) -> Result<Vec<Notice>> {
        let kinds = BTreeSet::from_iter(self.found.iter().filter_map(|it| it.kind));
        if kinds.is_subset(skipped) {
            let message = |Omission { kind, sentence }| match kind {
                Some(_) => warning(sentence),
                None => notice(sentence),
            };
            return Ok(self.found.into_iter().map(message).collect());
        }
        let losses = self.found.iter().filter(|it| it.kind.is_some());
        let lines = String::from_iter(losses.map(|it| format!("\n  {}", it.sentence)));
        let name = qualified_name(self.search.source, self.root);
        let message = format!("table {name} cannot return with all that it had:{lines}");
        let words = Vec::from_iter(kinds.iter().map(|kind| kind.word())).join(",");
        let remedies = Vec::from_iter(kinds.iter().map(|kind| kind.remedy())).join(" ");
        let error = SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message);
        Err(error.with_hint(format!("To accept that, add --skip {words}. {remedies}")).into())
    }

    /// A missing table brings its own keys back when it is restored.
    fn add_incoming_keys(&mut self, table: &Table, tree: &BTreeSet<Oid>) {
        let Namesakes { source, target, database } = *self.search;
        for (child, key) in source.references_to(table.oid) {
            if tree.contains(&child.oid) || child.inheritance_of(key.oid).is_some() {
                continue;
            }
            // Its OID finds a table that was renamed.
            let is_present = self.search.of(child.oid).is_some()
                || target.database_with(child.oid) == Some(database);
            let statement = definition(source, child, table, key);
            self.found.push(Omission {
                kind: (is_present && self.standing == Standing::Successor)
                    .then_some(Kind::IncomingKeys),
                sentence: format!("this foreign key of another table is not restored: {statement}"),
            });
        }
    }

    fn add_publications(&mut self, table: &Table, source_database: Oid) {
        let Namesakes { source, target, database } = *self.search;
        let schema = self.search.of(table.schema);
        for former in source.publications(source_database) {
            let was_member = table.publication_entry(former.oid).is_some()
                || table.oid == self.root.oid
                    && former.has_schema(table.schema)
                    && source.is_publishable(table);
            let present = (target.publication_named(database, &former.name).ok())
                .or_else(|| target.publication(former.oid).filter(|it| it.database == database));
            let stays_member = present.is_some_and(|it| {
                it.has_all_tables || schema.is_some_and(|own| it.has_schema(own))
            });
            if was_member && !stays_member {
                self.found.push(Omission {
                    kind: (present.is_some() && self.standing == Standing::Successor)
                        .then_some(Kind::Publications),
                    sentence: format!(
                        "the place of table {} in publication {} is not restored",
                        qualified_name(source, table),
                        quote_identifier(&former.name)
                    ),
                });
            }
        }
    }

    /// Some programs store the OIDs of large objects as text or numbers, which only they can tell.
    fn add_large_objects(&mut self) {
        let source = self.search.source;
        let column = self.root.columns.iter().find(|column| holds_oids(source, column));
        let sentence = "the large objects of the database are not restored";
        self.found.push(Omission {
            kind: column.map(|_| Kind::LargeObjects),
            sentence: match column {
                Some(column) => format!("{sentence}, and column \"{}\" can name them", column.name),
                None => sentence.into(),
            },
        });
    }
}

fn holds_oids(catalog: &Catalog, column: &Column) -> bool {
    let leaf = column.ty.leaf();
    let row = leaf.definition().and_then(|oid| catalog.relation(oid));
    leaf == Type::OID
        || row.is_some_and(|row| row.columns().iter().any(|field| holds_oids(catalog, field)))
}
