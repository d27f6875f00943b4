//! The tables and views of `pg_catalog`.

pub(crate) mod cluster;
pub(crate) mod columns;
pub(crate) mod comments;
pub(crate) mod constraints;
pub(crate) mod dependencies;
pub(crate) mod publications;
pub(crate) mod relations;
pub(crate) mod roles;
pub(crate) mod types;

use quorate_sql_schema::ColumnId;
use quorate_sql_types::Oid;

/// The OIDs of the tables that list each kind of object.
mod class {
    use super::Oid;

    pub(super) const TYPE: Oid = 1247;
    pub(super) const RELATION: Oid = 1259;
    pub(super) const ROLE: Oid = 1260;
    pub(super) const DATABASE: Oid = 1262;
    pub(super) const DEFAULT: Oid = 2604;
    pub(super) const CONSTRAINT: Oid = 2606;
    pub(super) const SCHEMA: Oid = 2615;
    pub(super) const RULE: Oid = 2618;
    pub(super) const EXTENSION: Oid = 3079;
    pub(super) const PUBLICATION: Oid = 6104;
}

/// Names an object, or one of its columns.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Address {
    pub(crate) class: Oid,
    pub(crate) object: Oid,
    /// Zero for the whole object.
    pub(crate) column: ColumnId,
}

impl Address {
    fn of(class: Oid, object: Oid) -> Self {
        Self { class, object, column: 0 }
    }

    fn column(relation: Oid, column: ColumnId) -> Self {
        Self { class: class::RELATION, object: relation, column }
    }
}

/// The OID of a column's default, or with zero, of a view's rule. Neither has a stored one.
pub(crate) fn part_oid(relation: Oid, column: ColumnId) -> Oid {
    /// Above the highest column. It is odd, so relations stay apart after the product wraps.
    const STRIDE: Oid = 1601;
    relation.wrapping_mul(STRIDE).wrapping_add_signed(column.into())
}
