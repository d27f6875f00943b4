//! Statistics objects. They get PostgreSQL's checks, so that a dump restores there.

use std::collections::BTreeSet;

use quorate_sql_bind::Purpose;
use quorate_sql_parser::QualifiedName;
use quorate_sql_parser::ddl::{CreateStatistics, KeyPart, Persistence, StatisticsChange};
use quorate_sql_schema::{
    ColumnId, Object, Part, Properties, StatisticsObject, StoredSql, Table, TableLock,
};
use quorate_sql_store::{Claim, FormatLevel};
use quorate_sql_types::{Notice, Oid, Result, SqlError, SqlState};

use super::{check_column_name, position_of};
use crate::Context;
use crate::context::vanished;
use crate::names::candidates;

/// The columns and expressions of one object.
const PARTS_MAX: usize = 8;

/// The list after ON, once it is bound.
#[derive(Default)]
struct Parts {
    columns: BTreeSet<ColumnId>,
    expressions: Vec<StoredSql>,
}

impl Context<'_> {
    pub(crate) async fn create_statistics(&mut self, create: &CreateStatistics) -> Result<()> {
        self.transaction.require_level(FormatLevel::TWO, "CREATE STATISTICS").await?;
        let table = self.open_table(&create.table, TableLock::ShareUpdateExclusive).await?;
        match self
            .define_statistics(&table, create.name.as_ref(), &create.kinds, &create.parts)
            .await
        {
            Err(error) if create.if_not_exists && error.code == SqlState::DUPLICATE_OBJECT => {
                self.notices.push(Notice::new(error.code, format!("{}, skipping", error.message)));
                Ok(())
            }
            defined => defined.map(drop),
        }
    }

    async fn define_statistics(
        &mut self,
        table: &Table,
        name: Option<&QualifiedName>,
        kinds: &[String],
        parts: &[KeyPart],
    ) -> Result<Oid> {
        let (schema, name) = match name {
            Some(name) => {
                (self.creation_schema(name, Persistence::Permanent).await?, name.name.clone())
            }
            None => (table.schema, self.generate_statistics_name(table, parts)),
        };
        self.check_creator(self.user(), schema)?;
        self.depend_on(&[schema, self.user()]).await?;
        self.reserve_statistics_name(schema, &name).await?;
        let Parts { columns, expressions } = self.bind_parts(table, parts).await?;
        let kinds = match (columns.len(), expressions.len()) {
            (0, 1) if kinds.is_empty() => Vec::new(),
            (0, 1) => {
                return Err(SqlError::unsupported("a kind of statistics on a single expression"));
            }
            (1, 0) => {
                return Err(error!(
                    INVALID_OBJECT_DEFINITION,
                    "extended statistics require at least 2 columns"
                ));
            }
            _ => checked_kinds(kinds)?,
        };
        let (oid, columns) = (self.transaction.new_oid().await?, Vec::from_iter(columns));
        self.put_statistics(StatisticsObject {
            oid,
            schema,
            name,
            owner: self.user(),
            table: table.oid,
            columns,
            expressions,
            kinds,
            target: None,
        });
        Ok(oid)
    }

    async fn bind_parts(&mut self, table: &Table, written: &[KeyPart]) -> Result<Parts> {
        if written.len() > PARTS_MAX {
            return Err(error!(
                TOO_MANY_COLUMNS,
                "cannot have more than {PARTS_MAX} columns in statistics"
            ));
        }
        let (mut parts, mut printed) = (Parts::default(), BTreeSet::new());
        for part in written {
            let mut add_column = |position: usize| {
                let column = &table.columns[position];
                (column.ty, parts.columns.insert(column.id))
            };
            let (ty, is_new) = match part {
                KeyPart::Column(name) if check_column_name(name).is_err() => {
                    return Err(SqlError::unsupported("statistics on a system column"));
                }
                KeyPart::Column(name) => add_column(position_of(table, name)?),
                KeyPart::Expression(source) => {
                    let bound = self.describe_for(table, source, Purpose::Statistics).await?;
                    if let Some(position) = bound.position {
                        add_column(position)
                    } else {
                        let text = self.source_of(table, &bound.sql, Purpose::Statistics)?.text;
                        parts.expressions.push(bound.sql);
                        (bound.ty, printed.insert(text))
                    }
                }
            };
            if !is_new {
                return Err(error!(
                    DUPLICATE_COLUMN,
                    "duplicate column or expression in statistics definition"
                ));
            }
            if (written.len() > 1 || parts.expressions.is_empty()) && !ty.is_ordered() {
                return Err(error!(
                    FEATURE_NOT_SUPPORTED,
                    "type {ty} cannot be used in statistics because it has no order"
                ));
            }
        }
        let read = parts.expressions.iter().flat_map(|sql| &sql.row).map(|column| &column.id);
        let generation = |id: &ColumnId| &table.columns[table.position_of(*id)].generation;
        if read.chain(&parts.columns).flat_map(generation).any(|own| own.is_virtual) {
            return Err(SqlError::unsupported("statistics on a virtual generated column"));
        }
        Ok(parts)
    }

    fn generate_statistics_name(&self, table: &Table, parts: &[KeyPart]) -> String {
        let names = parts.iter().map(|part| match part {
            KeyPart::Column(name) => name.as_str(),
            KeyPart::Expression(_) => "expr",
        });
        let columns = Vec::from_iter(names).join("_");
        let is_free = |name: &String| self.catalog().statistics_named(table.schema, name).is_none();
        candidates(&table.name, &columns, "stat").find(is_free).expect("they never end")
    }

    pub(crate) async fn reserve_statistics_name(&mut self, schema: Oid, name: &str) -> Result<()> {
        self.transaction.claim(&[Claim::NameIn(schema, name)]).await?;
        match self.catalog().statistics_named(schema, name) {
            Some(_) => Err(error!(DUPLICATE_OBJECT, "statistics object \"{name}\" already exists")),
            None => Ok(()),
        }
    }

    pub(crate) fn find_statistics(&self, name: &QualifiedName) -> Result<Oid> {
        let (catalog, path) = (self.catalog(), self.path());
        let found = match self.stated_schema(name)? {
            Some(schema) => {
                catalog.usable_schema(&path, &schema.name)?;
                catalog.statistics_named(schema.oid, &name.name)
            }
            None => catalog.search_statistics(&path, &name.name),
        };
        found.ok_or_else(|| error!(UNDEFINED_OBJECT, "statistics object \"{name}\" does not exist"))
    }

    /// Finds an object of the user's, in order to change or drop it.
    pub(crate) async fn open_statistics(
        &mut self,
        name: &QualifiedName,
    ) -> Result<StatisticsObject> {
        let oid = self.find_statistics(name)?;
        self.require_ownership(oid)?;
        let statistics = self.claim_statistics(oid).await?.ok_or_else(|| vanished(oid))?;
        self.require_ownership(oid).map(|()| statistics)
    }

    async fn claim_statistics(&mut self, oid: Oid) -> Result<Option<StatisticsObject>> {
        self.transaction.claim(&[Claim::Definition(oid)]).await?;
        Ok(self.catalog().statistics_object(oid).map(|own| StatisticsObject::clone(own)))
    }

    fn put_statistics(&mut self, statistics: StatisticsObject) {
        self.transaction.put(Object::StatisticsObject(statistics.into()));
    }

    pub(crate) async fn alter_statistics(
        &mut self,
        name: &QualifiedName,
        change: &StatisticsChange,
    ) -> Result<()> {
        match (self.open_statistics(name).await, change) {
            (Err(error), StatisticsChange::Target { if_exists: true, .. }) => self.skip(error),
            (opened, StatisticsChange::Header(change)) => {
                self.edit_header(opened?.oid).apply(change).await
            }
            (opened, StatisticsChange::Target { target, .. }) => {
                let target = self.checked_target(*target).await?;
                self.put_statistics(StatisticsObject { target, ..opened? });
                Ok(())
            }
        }
    }

    /// What would create the object again.
    fn parts_of(&self, table: &Table, statistics: &StatisticsObject) -> Result<Vec<KeyPart>> {
        let column =
            |id: &ColumnId| Ok(KeyPart::Column(table.columns[table.position_of(*id)].name.clone()));
        let expression =
            |sql| self.source_of(table, sql, Purpose::Statistics).map(KeyPart::Expression);
        statistics
            .columns
            .iter()
            .map(column)
            .chain(statistics.expressions.iter().map(expression))
            .collect()
    }

    /// Follows ALTER COLUMN TYPE.
    pub(super) async fn rebind_statistics(&mut self, old: &Table, new: &Table) -> Result<()> {
        for found in self.catalog().statistics_objects_on(old.oid) {
            let Some(statistics) = self.claim_statistics(found.oid).await? else { continue };
            let written = self.parts_of(old, &statistics)?;
            let Parts { columns, expressions } = self.bind_parts(new, &written).await?;
            let columns = Vec::from_iter(columns);
            self.put_statistics(StatisticsObject { columns, expressions, ..statistics });
        }
        Ok(())
    }

    /// LIKE … INCLUDING STATISTICS. Returns the comments that the copies could have.
    pub(super) async fn copy_statistics(
        &mut self,
        model: &Table,
        new: &Table,
    ) -> Result<Vec<Properties>> {
        let mut commented = Vec::new();
        for statistics in self.catalog().statistics_objects_on(model.oid) {
            let parts = self.parts_of(model, &statistics)?;
            let object = self.define_statistics(new, None, &statistics.kinds, &parts).await?;
            let properties = self.catalog().properties(statistics.oid);
            if properties.comments.contains_key(&Part::Whole) {
                commented.push(Properties { object, ..properties.clone() });
            }
        }
        Ok(commented)
    }
}

fn checked_kinds(written: &[String]) -> Result<Vec<String>> {
    let known = StatisticsObject::KINDS.map(|(name, _)| name.to_owned());
    if let Some(unknown) = written.iter().find(|kind| !known.contains(kind)) {
        return Err(error!(SYNTAX_ERROR, "unrecognized statistics kind \"{unknown}\""));
    }
    Ok(known.into_iter().filter(|kind| written.is_empty() || written.contains(kind)).collect())
}
