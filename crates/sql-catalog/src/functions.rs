//! The functions that read the catalog.

use quorate_sql_bind::{Style, resolve_type};
use quorate_sql_functions::{CatalogFunction, EXTENSIONS, Measure, Searched, Subject, TypeSize};
use quorate_sql_parser::parse_type_name;
use quorate_sql_schema::{
    ColumnRef, LargeObjectSchema, Privileges, Relation, StorageId, Table, oids,
};
use quorate_sql_types::CollationId;
use quorate_sql_types::{Oid, Result, SqlState, Type, Typmod, Value};

use crate::definitions::routine::Defaults;
use crate::fixed::{self, Fixed};
use crate::objects::RowId;
use crate::pg::publications;
use crate::standard::Sizes;
use crate::{Cell, Objects, SqlText, Viewer};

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

    fn style(self) -> Style {
        if self.flag() { Style::Pretty } else { Style::Plain }
    }

    fn letter(self) -> u8 {
        if let Some(Value::Char(letter)) = self.0.first() { *letter } else { 0 }
    }

    fn list(self, place: usize) -> &'a [Value] {
        self.0.get(place).and_then(Value::as_array).map_or(&[], |array| array.elements())
    }

    fn row(self) -> RowId {
        let column = self.0.get(2).and_then(Value::as_int).unwrap_or(0);
        RowId { class: self.oid(0), oid: self.oid(1), column }
    }

    fn elements(self) -> &'a [Value] {
        self.list(0)
    }
}

impl Viewer<'_> {
    /// Implements [`quorate_sql_functions::FunctionContext::catalog_function`]. A set of rows is
    /// returned as an array. Most functions return NULL for an unknown OID.
    pub fn function(self, function: CatalogFunction, values: &[Value]) -> Result<Value> {
        use CatalogFunction as F;

        let (objects, sql) = (self.objects(), self.sql_text());
        let arguments = Arguments(values);
        let (oid, number, style) = (arguments.oid(0), arguments.number(), arguments.style());
        let text = |place| arguments.text(place).unwrap_or_default();
        Ok(match function {
            F::AclDefault => objects.initial_acl(arguments.letter(), arguments.oid(1))?,
            F::AclExplode => objects.explode(arguments.elements())?,
            F::AvailableExtensions => available_extensions(),
            F::BaseType => objects.base_type(oid).value(),
            F::DescribeObject => self.describe_object(arguments.row())?.into(),
            F::IdentifyObject => self.identify_object(arguments.row())?,
            F::ObjectNames => self.object_names(arguments.row())?,
            F::FindObject => sql.find_object(text(0), arguments.list(1), arguments.list(2))?,
            F::ConstraintDefinition => sql.constraint_definition(oid, style)?.into(),
            F::CurrentSchema => {
                self.path.schemas.first().map(|oid| objects.schema_name(*oid)).into()
            }
            F::CurrentSchemas if arguments.flag() => schema_names(objects, self.path.searched()),
            F::CurrentSchemas => schema_names(objects, self.path.schemas.iter().copied()),
            F::Description => objects.description(oid, number.unwrap_or(0), arguments.text(1))?,
            F::Expression => sql.expression(text(0), style).transpose()?.into(),
            F::SatisfiesHashPartition => sql.satisfies_hash_partition(values)?.into(),
            F::FindOid(ty) => sql.find_oid(ty, text(0))?,
            F::FormatType => sql.format_type(values.first(), number),
            F::FunctionArguments => sql.function_arguments(oid, Defaults::Shown)?.into(),
            F::FunctionIdentity => sql.function_arguments(oid, Defaults::Hidden)?.into(),
            F::FunctionBody => sql.standard_body(oid)?.into(),
            F::ArgumentDefault => sql.argument_default(oid, number)?.into(),
            F::TriggerDefinition => sql.trigger_definition(oid, style)?.into(),
            F::FunctionDefinition => sql.function_definition(oid)?.into(),
            F::FunctionResult => sql.function_result(oid).into(),
            F::HasPrivilege(subject) => self.has_privilege(subject, values)?.into(),
            F::IndexDefinition => sql.index_definition(oid, number.unwrap_or(0), style)?.into(),
            F::Inquiry(inquiry) => self.inquire(inquiry, values)?,
            F::IsOtherTemporarySchema => self.access().is_foreign_temporary(oid).into(),
            F::IsPublishable => {
                let table = self.catalog.table(oid);
                let is_publishable = table.is_some_and(|table| self.catalog.is_publishable(table));
                objects.relation(oid).map(|_| is_publishable).into()
            }
            F::IsVisible(kind) => sql.visibility(kind, oid).into(),
            F::Keywords => fixed::keywords(),
            F::OptionsToTable => split_options(arguments.elements()),
            F::PartitionAncestors => Value::array(objects.partition_ancestors(oid).collect()),
            F::PartitionConstraint => sql.partition_constraint(oid)?.into(),
            F::PartitionKey => sql.partition_key(oid)?.into(),
            F::PartitionRoot => objects.partition_ancestors(oid).last().into(),
            F::PartitionTree => objects.partition_tree(oid),
            F::PublicationTables => publications::published_tables(objects, values)?,
            F::ReplicaIdentityIndex => {
                let table = objects.relation(oid).and(self.catalog.table(oid));
                table.and_then(|table| table.identity_index()).map(|index| index.oid).value()
            }
            F::RoleName => objects.role_name(oid).into(),
            F::RowSecurityActive => self.is_row_security_active(&values[0])?.into(),
            F::RuleDefinition => sql.rule_definition(oid, style)?.into(),
            F::SerialSequence => sql.serial_sequence(text(0), text(1))?.into(),
            F::StatisticsDefinition => sql.statistics_definition(oid)?.into(),
            F::StatisticsColumns => sql.statistics_columns(oid)?.into(),
            F::StatisticsExpressions => sql.statistics_expressions(oid, Style::Plain)?.value(),
            F::TemporarySchema => Value::Oid(self.path.temporary.unwrap_or(0)),
            F::TypeModifier => sql.type_modifier(text(0))?,
            F::TypeSize(size) => type_size(size, arguments).value(),
            F::ViewDefinition => {
                let view = sql.subject_oid(Subject::Table, &values[0])?;
                sql.view_definition(view, number.map_or(style, |_| Style::Pretty))?.into()
            }
        })
    }

    /// The data that a function such as `pg_table_size` adds up. `None` for an unknown OID.
    pub fn measured_storages(
        self,
        measure: Measure,
        arguments: &[Value],
    ) -> Result<Option<Vec<StorageId>>> {
        let parts = |table: &Table| {
            Vec::from_iter(
                [table.storage]
                    .into_iter()
                    .chain(table.secondary_indexes().iter().map(|index| index.storage)),
            )
        };
        if measure == Measure::Tablespace {
            return self.access().tablespace_storages(&arguments[0]).map(Some);
        }
        let oid = self.sql_text().subject_oid(Subject::Database, &arguments[0])?;
        if measure == Measure::Database {
            if !self.access().rights().acts_as(oids::READ_ALL_STATS) {
                self.access().rights().require(oid, Privileges::CONNECT)?;
            }
            let tables = self
                .catalog
                .relations(oid)
                .filter_map(|relation| self.catalog.table(relation.oid()));
            return Ok(Some(tables.flat_map(|table| parts(table)).collect()));
        }
        Ok(self.objects().relation(oid).map(|relation| match (measure, relation) {
            _ if Arguments(arguments).text(1).is_some_and(|fork| fork != "main") => Vec::new(),
            (Measure::Total | Measure::Relation, _) if oid == oids::PG_LARGEOBJECT => {
                let hidden = LargeObjectSchema::of(self.catalog, self.path.database);
                hidden.into_iter().flat_map(|own| own.tables).map(|table| table.storage).collect()
            }
            (Measure::Total, Relation::Table(table)) => parts(table),
            (Measure::Indexes, Relation::Table(table)) => parts(table).split_off(1),
            (Measure::Indexes, _) => Vec::new(),
            (_, Relation::Table(table)) => vec![table.storage],
            (_, Relation::Index(table, place)) if !table.indexes[*place].is_primary() => {
                vec![table.indexes[*place].storage]
            }
            _ => Vec::new(),
        }))
    }
}

impl SqlText<'_> {
    fn format_type(self, ty: Option<&Value>, typmod: Option<i64>) -> Value {
        match ty {
            Some(Value::Oid(0)) => "-".into(),
            Some(Value::Oid(oid)) => {
                self.type_name(*oid, typmod).unwrap_or_else(|| "???".into()).into()
            }
            _ => Value::Null,
        }
    }

    /// `to_regclass` and the like return NULL for a missing object.
    fn find_oid(self, ty: Type, text: &str) -> Result<Value> {
        if text.trim().is_empty() {
            return Ok(Value::Null);
        }
        match text.parse().or_else(|_| self.object_oid(ty, text)) {
            Err(error)
                if matches!(
                    error.code,
                    SqlState::SYNTAX_ERROR | SqlState::INSUFFICIENT_PRIVILEGE
                ) =>
            {
                Err(error)
            }
            found => Ok(found.ok().value()),
        }
    }

    /// The function `to_regtypemod`.
    fn type_modifier(self, text: &str) -> Result<Value> {
        if text.trim().is_empty() {
            return Ok(Value::Null);
        }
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

    fn visibility(self, kind: Searched, oid: Oid) -> Option<bool> {
        let is_class_searched = || {
            let schema = crate::pg::operator_classes::schema_of(self.objects(), oid)?;
            Some(self.path.searched().any(|searched| searched == schema))
        };
        let is_fixed = |table| Fixed::of(table).rows.get(&oid).map(|_| true);
        match kind {
            Searched::Relation => self
                .objects()
                .relation(oid)
                .map(|relation| self.is_visible(relation.schema(), relation.name())),
            Searched::Statistics => self.is_statistics_visible(oid),
            Searched::Function => self.is_routine_visible(oid),
            Searched::SearchConfiguration => self.is_search_object_visible(Type::REGCONFIG, oid),
            Searched::SearchDictionary => self.is_search_object_visible(Type::REGDICTIONARY, oid),
            Searched::SearchParser => (oid == quorate_sql_search::built_in::PARSER).then_some(true),
            Searched::SearchTemplate => self.is_search_template_visible(oid),
            Searched::Collation => {
                let name = &self.objects().collation(CollationId(oid))?.name;
                Some(self.catalog.resolve_collation(self.path, None, name) == Ok(CollationId(oid)))
            }
            Searched::OperatorClass => is_fixed("pg_opclass").or_else(is_class_searched),
            Searched::Operator => is_fixed("pg_operator").or_else(|| {
                let schema = crate::pg::operators::schema_of(self.objects(), oid)?;
                Some(self.path.searched().any(|searched| searched == schema))
            }),
            Searched::OperatorFamily => is_fixed("pg_opfamily").or_else(is_class_searched),
            Searched::Type => is_fixed("pg_type").or_else(|| {
                let ty = self.catalog.type_with_oid(self.path.database, oid)?;
                let (_, name) = self.catalog.type_name(self.path.database, ty)?;
                Some(self.catalog.resolve_type(self.path, None, &name) == Ok(ty))
            }),
        }
    }

    fn serial_sequence(self, table: &str, column: &str) -> Result<Option<String>> {
        let table = self.object_oid(Type::REGCLASS, table)?;
        let owner = Some(ColumnRef { table, column: self.objects().column_id(table, column)? });
        let found = self.catalog.users_of(table).find(
            |user| matches!(user, Relation::Sequence(sequence) if sequence.owned_by == owner),
        );
        Ok(found.map(|sequence| self.qualified_name(sequence.schema(), sequence.name())))
    }
}

fn schema_names(objects: Objects<'_>, schemas: impl Iterator<Item = Oid>) -> Value {
    Value::array(schemas.map(|oid| objects.schema_name(oid).into()).collect())
}

fn type_size(size: TypeSize, arguments: Arguments<'_>) -> Option<i32> {
    let sizes = Sizes::of(Type::from_oid(arguments.oid(0))?, Typmod(arguments.number()? as i32));
    match size {
        TypeSize::Characters => sizes.characters,
        TypeSize::Bytes => sizes.bytes,
        TypeSize::Precision => sizes.precision,
        TypeSize::Radix => sizes.radix,
        TypeSize::Scale => sizes.scale,
        TypeSize::FractionDigits => sizes.fraction_digits,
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
    let rows = EXTENSIONS.iter().map(|extension| {
        Value::record(
            [Type::NAME, Type::TEXT, Type::TEXT],
            vec![extension.name.into(), extension.version.into(), extension.comment.into()],
        )
    });
    Value::array(rows.collect())
}
