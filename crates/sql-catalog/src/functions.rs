//! The functions that read the catalog.

use quorate_sql_functions::function_name;
use quorate_sql_schema::{ColumnRef, Relation};
use quorate_sql_types::{Oid, Result, SqlError, SqlState, Type, Typmod, Value};

use crate::definitions::{Style, view_definition};
use crate::{Viewer, fixed};

impl Viewer<'_> {
    /// Implements [`quorate_sql_functions::FunctionContext::catalog_function`]. A set of rows is
    /// returned as an array. Most functions return NULL for an unknown OID.
    pub fn function(&self, name: &str, arguments: &[Value]) -> Result<Value> {
        let first = arguments.first().unwrap_or(&Value::Null);
        let (oid, text) = (first.as_oid().unwrap_or(0), first.as_str().unwrap_or(""));
        let number = arguments.get(1).and_then(Value::as_int);
        let flag = arguments.last().and_then(Value::as_bool) == Some(true);
        let style = if flag { Style::Pretty } else { Style::Plain };
        let schema = |oid| Value::from(self.schema_name(oid));
        Ok(match name {
            "current_schema" => self.path.schemas.first().copied().map(schema).into(),
            "current_schemas" if flag => Value::array(self.path.searched().map(schema).collect()),
            "current_schemas" => {
                Value::array(self.path.schemas.iter().copied().map(schema).collect())
            }
            "format_type" => first.as_oid().map(|oid| format_type(oid, number)).into(),
            "pg_get_userbyid" => self.role_name(oid).into(),
            "pg_get_keywords" => fixed::keywords(),
            "pg_get_expr" => first.clone(),
            "pg_get_constraintdef" => self.constraint_definition(oid, style).into(),
            "pg_get_indexdef" => self
                .relation(oid)
                .and_then(|index| self.index_definition(index, number.unwrap_or(0), style))
                .into(),
            "pg_get_viewdef" => {
                let oid =
                    first.as_oid().map_or_else(|| self.object_oid(Type::REGCLASS, text), Ok)?;
                self.relation(oid).and_then(view_definition).into()
            }
            "pg_get_serial_sequence" => self
                .serial_sequence(text, arguments.get(1).and_then(Value::as_str).unwrap_or(""))?
                .into(),
            "pg_table_is_visible" => {
                self.relation(oid).map(|relation| self.is_visible(relation)).into()
            }
            "pg_type_is_visible" => Type::from_oid(oid).map(|_| true).into(),
            "pg_function_is_visible" => function_name(oid).map(|_| true).into(),
            "pg_collation_is_visible" => fixed::ROWS["pg_collation"]
                .iter()
                .any(|row| row["oid"] == *first)
                .then_some(true)
                .into(),
            "pg_relation_is_publishable" => {
                self.relation(oid).map(|found| matches!(found, Relation::Table(_))).into()
            }
            // No statement can create comments, partitions, rules, statistics objects or triggers.
            "col_description"
            | "obj_description"
            | "shobj_description"
            | "pg_get_partkeydef"
            | "pg_partition_ancestors"
            | "pg_get_ruledef"
            | "pg_get_statisticsobjdef_columns"
            | "pg_get_triggerdef" => Value::Null,
            "to_regclass" | "to_regnamespace" | "to_regproc" | "to_regrole" | "to_regtype" => {
                let ty = Type::from_name(&name["to_".len()..])?;
                match text.parse().or_else(|_| self.object_oid(ty, text)) {
                    Err(error) if error.code == SqlState::SYNTAX_ERROR => return Err(error),
                    found => found.map_or(Value::Null, Value::Oid),
                }
            }
            _ => return Err(SqlError::unsupported(format_args!("function {name}"))),
        })
    }

    fn serial_sequence(&self, table_name: &str, column_name: &str) -> Result<Option<String>> {
        let table = self.object_oid(Type::REGCLASS, table_name)?;
        let mut columns = self.relation(table).into_iter().flat_map(Relation::columns);
        let Some(column) = columns.find(|column| column.name == column_name) else {
            let message =
                format!("column \"{column_name}\" of relation \"{table_name}\" does not exist");
            return Err(SqlError::new(SqlState::UNDEFINED_COLUMN, message));
        };
        let owner = Some(ColumnRef { table, column: column.id });
        let sequence = self
            .relations()
            .find(|found| matches!(found, Relation::Sequence(it) if it.owned_by == owner));
        Ok(sequence.map(|sequence| self.qualified_name(sequence)))
    }
}

fn format_type(oid: Oid, typmod: Option<i64>) -> String {
    match (Type::from_oid(oid), typmod) {
        (Some(ty), Some(typmod)) => Typmod(typmod as i32).format(ty),
        (Some(ty), None) => ty.to_string(),
        (None, _) => if oid == 0 { "-" } else { "???" }.into(),
    }
}
