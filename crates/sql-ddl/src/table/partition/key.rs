//! PARTITION BY, and what it demands of the rest of the table.

use quorate_sql_bind::Purpose;
use quorate_sql_parser::ddl::{KeyColumn, KeyPart, PartitionBy, Strategy};
use quorate_sql_schema::{
    DeclaredMethod, ExclusionOperator, Index, IndexColumn, IndexKind, PartitionKey,
    PartitionStrategy, Table,
};
use quorate_sql_store::rule_options;
use quorate_sql_types::{Result, SqlError, Type};

use crate::table::index::KEY_COLUMNS_MAX;
use crate::table::{Editor, check_column_name};

impl Editor<'_, '_> {
    pub(in crate::table) async fn define_partition_key(
        &mut self,
        written: &PartitionBy,
    ) -> Result<()> {
        if self.table.is_unlogged {
            return Err(error!(FEATURE_NOT_SUPPORTED, "partitioned tables cannot be unlogged"));
        }
        if written.columns.len() > KEY_COLUMNS_MAX {
            return Err(error!(
                TOO_MANY_COLUMNS,
                "cannot partition using more than {KEY_COLUMNS_MAX} columns"
            ));
        }
        let strategy = match written.strategy {
            Strategy::List if written.columns.len() > 1 => {
                return Err(error!(
                    INVALID_OBJECT_DEFINITION,
                    "partitioning by list takes a single column"
                ));
            }
            Strategy::List => PartitionStrategy::List,
            Strategy::Range => PartitionStrategy::Range,
            Strategy::Hash => PartitionStrategy::Hash,
        };
        let mut key = PartitionKey {
            strategy,
            columns: Vec::new(),
            reads: Default::default(),
            incomplete_indexes: Default::default(),
        };
        for column in &written.columns {
            key.columns.push(self.partition_column(column, strategy).await?);
        }
        key.reads = key.stored_sql().flat_map(|sql| &sql.row).map(|column| column.id).collect();
        for (position, column) in self.table.columns.iter().enumerate() {
            if column.generation.is_some() && key.uses(&self.table, position) {
                return Err(error!(
                    INVALID_OBJECT_DEFINITION,
                    "cannot use generated column in partition key"
                )
                .with_detail(format!(
                    "The database computes \"{}\", which is a generated column.",
                    column.name
                )));
            }
        }
        self.table.partition_key = Some(key);
        Ok(())
    }

    /// A part of this key follows the rules for a part of an index's key, and some more.
    async fn partition_column(
        &mut self,
        written: &KeyColumn,
        strategy: PartitionStrategy,
    ) -> Result<IndexColumn> {
        if let KeyPart::Column(name) = &written.part
            && self.table.position(name).is_none()
        {
            return Err(match check_column_name(name) {
                Ok(()) => error!(
                    UNDEFINED_COLUMN,
                    "column \"{name}\" named in partition key does not exist"
                ),
                Err(_) => error!(
                    INVALID_OBJECT_DEFINITION,
                    "cannot use system column \"{name}\" in partition key"
                ),
            });
        }
        if let KeyPart::Expression(source) = &written.part {
            let ty = self.bind_expression(source, Purpose::PartitionKey).await?.ty;
            if ty == Type::UNKNOWN {
                return Err(error!(INVALID_TABLE_DEFINITION, "partition key has pseudo-type {ty}"));
            }
        }
        let is_hashed = strategy == PartitionStrategy::Hash;
        let method = if is_hashed { DeclaredMethod::Hash } else { DeclaredMethod::Btree };
        let column = self.key_column(written, method).await?;
        let catalog = self.statement.catalog();
        let ty = column.ty(&self.table);
        let sql = column.expression().map(|expression| &expression.sql);
        // Such a type can gain and lose fields, which would change the place of a row.
        let has_fields =
            catalog.definitions_within(ty).iter().any(|oid| catalog.relation(*oid).is_some());
        if has_fields || sql.is_some_and(|sql| sql.uses_row_type(self.table.oid)) {
            return Err(SqlError::unsupported("a row type in a partition key"));
        }
        if sql.is_some_and(|sql| sql.row.is_empty()) {
            return Err(error!(
                INVALID_OBJECT_DEFINITION,
                "cannot use constant expression as partition key"
            ));
        }
        if is_hashed && !column.key_collation.is_deterministic() {
            return Err(SqlError::unsupported(
                "PARTITION BY HASH with a nondeterministic collation",
            ));
        }
        if is_hashed && !quorate_sql_functions::can_hash_partitions(ty) {
            return Err(SqlError::unsupported(format_args!("PARTITION BY HASH for type {ty}")));
        }
        Ok(column)
    }
}

/// Refuses what a partitioned table cannot have. It follows each change of such a table.
pub(crate) fn check_partitioned(table: &Table) -> Result<()> {
    let Some(key) = &table.partition_key else { return Ok(()) };
    if rule_options(table).count() < table.options.len() {
        return Err(error!(WRONG_OBJECT_TYPE, "a partitioned table takes no storage parameters")
            .with_hint("Set them on the partitions that hold the rows."));
    }
    if table.checks.iter().any(|check| check.no_inherit) {
        return Err(error!(
            INVALID_TABLE_DEFINITION,
            "cannot add NO INHERIT constraint to partitioned table \"{}\"", table.name
        ));
    }
    if table.columns.iter().flat_map(|column| &column.not_null).any(|own| own.no_inherit) {
        return Err(error!(
            FEATURE_NOT_SUPPORTED,
            "NOT NULL on a partitioned table cannot be NO INHERIT"
        ));
    }
    for index in
        table.indexes.iter().filter(|index| index.kind != IndexKind::Plain || index.is_exclusion())
    {
        key.columns.iter().try_for_each(|part| check_unique(table, index, part))?;
    }
    Ok(())
}

/// Each partition checks only its own rows, so equal keys must meet in one partition.
fn check_unique(table: &Table, index: &Index, part: &IndexColumn) -> Result<()> {
    let kind = match index.kind {
        IndexKind::Primary => "PRIMARY KEY",
        IndexKind::Plain => "EXCLUDE",
        IndexKind::Unique | IndexKind::UniqueWithNulls => "UNIQUE",
    };
    if part.position().is_none() {
        return Err(error!(
            FEATURE_NOT_SUPPORTED,
            "the partition key rules out this {kind} constraint"
        )
        .with_detail(format!(
            "A table that is partitioned by an expression can have no {kind} constraint."
        )));
    }
    let is_same = |column: &IndexColumn| {
        column.position() == part.position()
            && column.collation == part.collation
            && column.exclusion.is_none_or(|operator| operator == ExclusionOperator::Equal)
            && column.compared_type(table) == part.compared_type(table)
    };
    if index.columns.iter().any(is_same) {
        return Ok(());
    }
    let name = &table.name;
    let column = part.name(table);
    Err(error!(
        FEATURE_NOT_SUPPORTED,
        "a unique key must contain every column of the partition key"
    )
    .with_detail(format!("The {kind} constraint of \"{name}\" leaves out column \"{column}\".")))
}
