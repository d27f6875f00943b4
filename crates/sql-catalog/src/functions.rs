//! The functions that read the catalog.

use quorate_sql_bind::{Style, resolve_type};
use quorate_sql_functions::declarations;
use quorate_sql_parser::parse_type_name;
use quorate_sql_schema::{ColumnRef, Extension, Privileges, Relation, StorageId, Table, oids};
use quorate_sql_types::{Oid, Result, SqlError, SqlState, Type, Typmod, Value};

use crate::fixed::{self, Fixed};
use crate::standard::Sizes;
use crate::{Cell, Viewer};

/// Resolution has checked the types. Each method gives a neutral value for another overload.
#[derive(Clone, Copy)]
struct Arguments<'a>(&'a [Value]);

impl<'a> Arguments<'a> {
    fn oid(self, place: usize) -> Oid {
        self.0.get(place).and_then(Value::as_oid).unwrap_or(0)
    }

    fn text(self, place: usize) -> Option<&'a str> {
        self.0.get(place)?.as_str()
    }

    fn number(self) -> Option<i64> {
        self.0.get(1)?.as_int()
    }

    fn flag(self) -> bool {
        self.0.last().and_then(Value::as_bool) == Some(true)
    }
}

impl Viewer<'_> {
    /// Implements [`quorate_sql_functions::FunctionContext::catalog_function`]. A set of rows is
    /// returned as an array. Most functions return NULL for an unknown OID.
    pub fn function(self, name: &str, values: &[Value]) -> Result<Value> {
        let arguments = Arguments(values);
        let (oid, number) = (arguments.oid(0), arguments.number());
        let schema = |oid| Value::from(self.schema_name(oid));
        if let Some(subject) = name.strip_prefix("pg_get_") {
            return self.definition(subject, arguments);
        }
        if let Some(subject) =
            name.strip_prefix("has_").and_then(|it| it.strip_suffix("_privilege"))
        {
            return self.has_privilege(subject, values).map(Value::from);
        }
        Ok(match (name, values) {
            ("current_schema", _) => self.path.schemas.first().copied().map(schema).into(),
            ("current_schemas", _) if arguments.flag() => {
                Value::array(self.path.searched().map(schema).collect())
            }
            ("current_schemas", _) => {
                Value::array(self.path.schemas.iter().copied().map(schema).collect())
            }
            ("format_type", [Value::Oid(0), _]) => "-".into(),
            ("format_type", [Value::Oid(_), _]) => {
                self.type_name(oid, number).unwrap_or_else(|| "???".into()).into()
            }
            ("format_type" | "pg_partition_ancestors" | "pg_partition_tree", _) => Value::Null,
            ("obj_description" | "shobj_description" | "col_description", _) => {
                self.comment(oid, number.unwrap_or(0), arguments.text(1)).into()
            }
            ("acldefault", &[Value::Char(kind), Value::Oid(owner)]) => {
                self.initial_acl(kind, owner)?
            }
            ("aclexplode", [Value::Array(items)]) => self.explode(items.elements())?,
            ("pg_options_to_table", [Value::Array(options)]) => split_options(options.elements()),
            ("pg_available_extensions", _) => available_extensions(),
            ("pg_has_role", _) => self.has_privilege("role", values)?.into(),
            ("pg_my_temp_schema", _) => Value::Oid(self.path.temporary.unwrap_or(0)),
            ("pg_is_other_temp_schema", _) => self.is_foreign_temporary(oid).into(),
            ("pg_tablespace_location", _) => "".into(),
            ("pg_relation_is_publishable", _) => {
                let table = self.catalog.table(oid).filter(|it| self.catalog.is_publishable(it));
                self.relation(oid).map(|_| table.is_some()).into()
            }
            _ if name.ends_with("_is_visible") => self.visibility(name, oid).into(),
            _ if name.starts_with("_pg_") => type_size(name, arguments).value(),
            ("to_regtypemod", [Value::Text(text)]) => self.type_modifier(text)?,
            (_, [Value::Text(text)]) if name.starts_with("to_reg") => {
                let ty = Type::from_name(&name["to_".len()..])?;
                match text.parse().or_else(|_| self.object_oid(ty, text)) {
                    Err(error)
                        if matches!(
                            error.code,
                            SqlState::SYNTAX_ERROR | SqlState::INSUFFICIENT_PRIVILEGE
                        ) =>
                    {
                        return Err(error);
                    }
                    found => found.ok().value(),
                }
            }
            _ => return Err(SqlError::unsupported(format_args!("function {name}"))),
        })
    }

    /// The function `to_regtypemod`.
    fn type_modifier(self, text: &str) -> Result<Value> {
        let name = parse_type_name(text)?;
        match resolve_type(&name, &self.scope()) {
            // PostgreSQL has this type. Only its modifiers have a meaning that we lack.
            Err(error) if error.code == SqlState::FEATURE_NOT_SUPPORTED => {
                if !name.modifiers.is_empty() || name.name.database.is_some() {
                    return Err(error);
                }
                Ok(Typmod::NONE.0.into())
            }
            found => Ok(found.ok().map(|(_, typmod)| typmod.0).into()),
        }
    }

    /// The functions `pg_get_<subject>`.
    fn definition(self, subject: &str, arguments: Arguments<'_>) -> Result<Value> {
        let (oid, text, number) =
            (arguments.oid(0), arguments.text(0).unwrap_or_default(), arguments.number());
        let style = if arguments.flag() { Style::Pretty } else { Style::Plain };
        let function = || declarations().find(|it| it.oid == oid);
        let types = |oids: &[Oid]| self.type_names(oids).join(", ");
        Ok(Value::from(match subject {
            "keywords" => return Ok(fixed::keywords()),
            "publication_tables" => return self.published_tables(arguments.0),
            "replica_identity_index" => {
                let table = self.relation(oid).and(self.catalog.table(oid));
                return Ok(table.and_then(|it| it.identity_index()).map(|it| it.oid).value());
            }
            "userbyid" => Some(self.role_name(oid)),
            "expr" => self.expression(text, style).transpose()?,
            "constraintdef" => self.constraint_definition(oid, style)?,
            "ruledef" => self.rule_definition(oid, style)?,
            "indexdef" => self.index_definition(oid, number.unwrap_or(0), style)?,
            "viewdef" => self.view_definition(
                self.subject_oid("table", &arguments.0[0])?,
                number.map_or(style, |_| Style::Pretty),
            )?,
            "serial_sequence" => {
                self.serial_sequence(text, arguments.text(1).unwrap_or_default())?
            }
            "function_arguments" | "function_identity_arguments" => {
                function().map(|it| types(it.parameters))
            }
            "function_result" => function().map(|it| {
                [if it.returns_set { "SETOF " } else { "" }, &types(&[it.result])].concat()
            }),
            // No statement can create functions, partitions, statistics objects or triggers.
            _ => None,
        }))
    }

    fn visibility(self, function: &str, oid: Oid) -> Option<bool> {
        let is_fixed = |table| Fixed::of(table).rows.get(&oid).map(|_| true);
        match function {
            "pg_table_is_visible" => {
                self.relation(oid).map(|it| self.is_visible(it.schema(), it.name()))
            }
            "pg_function_is_visible" => declarations().find(|it| it.oid == oid).map(|_| true),
            "pg_collation_is_visible" => is_fixed("pg_collation"),
            "pg_opclass_is_visible" => is_fixed("pg_opclass"),
            "pg_operator_is_visible" => is_fixed("pg_operator"),
            "pg_opfamily_is_visible" => is_fixed("pg_opfamily"),
            "pg_type_is_visible" => is_fixed("pg_type").or_else(|| {
                let it = self.catalog.enum_type(
                    self.catalog.type_with_oid(self.path.database, oid)?.definition()?,
                )?;
                Some(self.catalog.resolve_type(self.path, None, &it.name) == Ok(it.ty()))
            }),
            _ => None,
        }
    }

    fn serial_sequence(self, table: &str, column: &str) -> Result<Option<String>> {
        let table = self.object_oid(Type::REGCLASS, table)?;
        let owner = Some(ColumnRef { table, column: self.column_id(table, column)? });
        let found = self
            .catalog
            .users_of(table)
            .find(|it| matches!(it, Relation::Sequence(it) if it.owned_by == owner));
        Ok(found.map(|it| self.qualified_name(it.schema(), it.name())))
    }

    /// The data that a function such as `pg_table_size` adds up. `None` for an unknown OID.
    pub fn measured_storages(
        self,
        function: &str,
        arguments: &[Value],
    ) -> Result<Option<Vec<StorageId>>> {
        let parts = |table: &Table| {
            Vec::from_iter(
                [table.storage]
                    .into_iter()
                    .chain(table.secondary_indexes().iter().map(|it| it.storage)),
            )
        };
        let oid = self.subject_oid("database", &arguments[0])?;
        if function == "pg_database_size" {
            if !self.rights().acts_as(oids::READ_ALL_STATS) {
                self.rights().require(oid, Privileges::CONNECT)?;
            }
            let tables = self.catalog.relations(oid).filter_map(|it| self.catalog.table(it.oid()));
            return Ok(Some(tables.flat_map(|it| parts(it)).collect()));
        }
        Ok(self.relation(oid).map(|relation| match (function, relation) {
            _ if Arguments(arguments).text(1).is_some_and(|fork| fork != "main") => Vec::new(),
            ("pg_total_relation_size", Relation::Table(table)) => parts(table),
            ("pg_indexes_size", Relation::Table(table)) => parts(table).split_off(1),
            ("pg_indexes_size", _) => Vec::new(),
            (_, Relation::Table(table)) => vec![table.storage],
            (_, Relation::Index(table, place)) if !table.indexes[*place].is_primary() => {
                vec![table.indexes[*place].storage]
            }
            _ => Vec::new(),
        }))
    }
}

/// The helpers of `information_schema`, which some drivers call.
fn type_size(function: &str, arguments: Arguments<'_>) -> Option<i32> {
    let sizes = Sizes::of(Type::from_oid(arguments.oid(0))?, Typmod(arguments.number()? as i32));
    match function {
        "_pg_char_max_length" => sizes.characters,
        "_pg_char_octet_length" => sizes.bytes,
        "_pg_numeric_precision" => sizes.precision,
        "_pg_numeric_precision_radix" => sizes.radix,
        "_pg_numeric_scale" => sizes.scale,
        _ => sizes.fraction_digits,
    }
}

fn split_options(options: &[Value]) -> Value {
    let rows = options.iter().filter_map(Value::as_str).map(|option| {
        let mut parts = option.splitn(2, '=');
        Value::record([Type::TEXT; 2], vec![parts.next().into(), parts.next().into()])
    });
    Value::array(rows.collect())
}

fn available_extensions() -> Value {
    let rows = Extension::AVAILABLE.map(|(name, version)| {
        Value::record(
            [Type::NAME, Type::TEXT, Type::TEXT],
            vec![name.into(), version.into(), Value::Null],
        )
    });
    Value::array(rows.into())
}
