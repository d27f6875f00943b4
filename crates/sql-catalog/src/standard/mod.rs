//! The views of `information_schema`. They list only objects on which the user has some right.

mod columns;
mod constraints;
mod grants;
mod objects;
pub(crate) mod routines;
pub(crate) mod triggers;
mod types;
pub(crate) mod usage;

use quorate_sql_schema::{Privileges, Relation};

pub(crate) use self::columns::{Sizes, columns, element_types, interval_fields};
pub(crate) use self::constraints::{
    checks, foreign_keys, key_columns, table_constraints, used_columns, used_tables,
};
pub(crate) use self::grants::{
    applicable_roles, column_privileges, enabled_roles, routine_privileges, row_type_privileges,
    table_privileges, usage_privileges,
};
pub(crate) use self::objects::{database, schemata, sequence, table, view, view_tables};
pub(crate) use self::types::{
    attributes, composite_type, domain, domain_base, domain_checks, domain_columns,
    domain_constraints,
};
use crate::{Objects, Sink, UserAccess, fill};

fn yes_no(is_so: bool) -> &'static str {
    if is_so { "YES" } else { "NO" }
}

impl UserAccess<'_> {
    /// Whether the user owns the relation, or has a privilege other than the ignored ones.
    fn concerns(self, relation: &Relation, ignored: Privileges) -> bool {
        let rights = self.rights();
        let granted =
            || (rights.on(relation.oid()) | rights.on_any_column(relation)) - Privileges::MAINTAIN;
        !self.is_foreign_temporary(relation.schema())
            && (rights.acts_as(relation.owner()) || !(granted() - ignored).is_empty())
    }

    fn shows_table(self, relation: &Relation) -> bool {
        matches!(relation.noun(), "table" | "view") && self.concerns(relation, Privileges::NONE)
    }
}

impl<'a> Objects<'a> {
    pub(crate) fn database_name(self) -> &'a str {
        self.catalog.database(self.database).map_or("", |database| &database.name)
    }

    fn name_table(self, relation: &Relation, out: &mut Sink<'_>) {
        fill!(
            out,
            table_catalog = self.database_name(),
            table_schema = self.schema_name(relation.schema()),
            table_name = relation.name()
        );
    }
}
