//! Finds the keys and virtual columns of a table that new rules of time zones can change. It errs towards yes.

use std::sync::Arc;

use quorate_sql_schema::{Catalog, Column, Index, Object, Routine, RoutineBody, Table};
use quorate_sql_types::{Oid, Result, Type};

use super::files::ChangedZones;
use crate::{IndexProgram, Services};

/// A text that makes a zone from a name has one of these words. Dynamic SQL can spell any of them.
const ZONE_WORDS: [&str; 9] = [
    "zone",
    "timestamptz",
    "timetz",
    "tstz",
    "to_timestamp",
    "date_trunc",
    "date_add",
    "date_subtract",
    "execute",
];

pub(super) struct AffectedKeys {
    pub(super) indexes: Vec<Oid>,
    pub(super) has_partition_key: bool,
    /// Their positions.
    pub(super) virtual_columns: Vec<usize>,
}

impl AffectedKeys {
    /// `None` if there are none.
    pub(super) fn of(
        table: &Table,
        changed: &ChangedZones,
        catalog: &Catalog,
        services: &Services,
    ) -> Option<Self> {
        let takes_changed_zone = |program: Result<Arc<dyn IndexProgram>>| {
            program.ok().is_none_or(|program| program.takes_zone(&|name| changed.may_include(name)))
        };
        let is_affected = |index: &Index| {
            let calls_affected_routine = || {
                let inputs = (services.index_inputs)(catalog, table, index);
                inputs.objects.values().any(may_use_zone)
            };
            index.stored_sql().next().is_some()
                && ((catalog.index_calls_routine(index) && calls_affected_routine())
                    || takes_changed_zone((services.compiler)(catalog, table, index)))
        };
        // Only the partitions have rows and entries.
        let virtual_columns = Vec::from_iter((0..table.columns.len()).filter(|&position| {
            !table.is_partitioned()
                && is_virtual(&table.columns[position])
                && takes_changed_zone((services.generator)(catalog, table, position))
        }));
        let indexes = table.indexes.iter().filter(|index| {
            let has_virtual_column = !virtual_columns.is_empty() && index.follows_whole_row(table);
            !table.is_partitioned() && (has_virtual_column || is_affected(index))
        });
        let indexes = Vec::from_iter(indexes.map(|index| index.oid));
        let has_partition_key = table.partition_key.as_ref().is_some_and(|key| {
            let (columns, reads) = (key.columns.clone(), key.reads.clone());
            is_affected(&Index { columns, reads, ..Index::default() })
        });
        let has_any = has_partition_key || !indexes.is_empty() || !virtual_columns.is_empty();
        has_any.then_some(Self { indexes, has_partition_key, virtual_columns })
    }
}

/// Whether an index or the partition key has an expression or a predicate.
pub(super) fn has_computed_keys(table: &Table) -> bool {
    let of_partitions = table.partition_key.iter().flat_map(|key| key.stored_sql());
    table.indexes.iter().flat_map(Index::stored_sql).chain(of_partitions).next().is_some()
}

pub(super) fn is_virtual(column: &Column) -> bool {
    column.generation.as_ref().is_some_and(|generation| generation.is_virtual)
}

fn has_zone_word(text: &str) -> bool {
    let text = text.to_ascii_lowercase();
    ZONE_WORDS.iter().any(|word| text.contains(word))
}

/// The text of such a value can name a zone.
fn has_zone(ty: Type) -> bool {
    matches!(ty.leaf(), Type::TIMESTAMPTZ | Type::TIMETZ | Type::TSTZRANGE)
}

fn may_use_zone(input: &Object) -> bool {
    let any_has_zone = |columns: &[Column]| columns.iter().any(|column| has_zone(column.ty));
    match input {
        Object::Routine(routine) => routine_may_use_zone(routine),
        Object::Domain(domain) => has_zone(domain.base),
        Object::RangeType(range) => has_zone(range.subtype),
        Object::Composite(composite) => any_has_zone(&composite.columns),
        Object::Table(table) => any_has_zone(&table.columns),
        Object::View(view) => any_has_zone(&view.columns),
        _ => false,
    }
}

fn routine_may_use_zone(routine: &Routine) -> bool {
    let has_zone_word_in_body = match &routine.body {
        RoutineBody::PlPgSql(text) | RoutineBody::Sql(text) => has_zone_word(text),
        body => body.stored_sql().iter().any(|sql| has_zone_word(&sql.text)),
    };
    let mut types = routine.parameters.iter().map(|parameter| parameter.ty).chain([routine.result]);
    has_zone_word_in_body
        || routine.settings.iter().any(|setting| has_zone_word(&setting.name))
        || types.any(has_zone)
}
