//! What a consumer's publications choose together, under the catalog of each change.

use std::collections::BTreeSet;

use quorate_range_placement::Timestamp;
use quorate_sql_bind::{Purpose, Scope, compile_expression};
use quorate_sql_plan::expr::{Evaluator, Expr};
use quorate_sql_schema::{Catalog, Operation, Publication, SearchPath, Table};
use quorate_sql_store::{Lsn, PlainFormat};
use quorate_sql_types::{FormatSettings, Oid, Result, SqlError, SqlState, Value};

/// The publications of a stream. Before its creation, a publication has no tables.
#[derive(Clone, Debug)]
pub struct Selection {
    pub database: Oid,
    pub requested: Vec<RequestedPublication>,
    /// Whether the stream also has the logical messages of that database.
    pub has_messages: bool,
}

/// A publication that the consumer has named.
#[derive(Clone, Debug)]
pub struct RequestedPublication {
    pub name: String,
    /// The publication with that name at the stream's start. It stands in wherever the name is missing,
    /// so that a rename loses no changes.
    pub oid: Oid,
}

/// What a stream has of one table.
pub(crate) struct Choice {
    /// Ascending.
    pub(crate) positions: Vec<usize>,
    /// One for each publication. At least one must admit a change.
    rules: Vec<Rule>,
}

struct Rule {
    operations: Vec<Operation>,
    filter: Option<Expr>,
}

impl Selection {
    /// The tables that the feed must follow.
    pub fn tables(&self, catalog: &Catalog) -> Vec<Oid> {
        let tables = self.publications(catalog).flat_map(|it| it.tables(catalog));
        BTreeSet::from_iter(tables.map(|it| it.oid)).into_iter().collect()
    }

    /// Checks a commit, given the catalogs around it.
    ///
    /// # Errors
    /// 42704 if it has dropped one of the publications. The slot would otherwise move past changes that
    /// the consumer still expects.
    pub fn check_commit(&self, at: Timestamp, before: &Catalog, after: &Catalog) -> Result<()> {
        let is_dropped = |own: &&RequestedPublication| {
            own.is_in(before, self.database) && !own.is_in(after, self.database)
        };
        let Some(dropped) = self.requested.iter().find(is_dropped) else { return Ok(()) };
        let (name, position) = (&dropped.name, Lsn::after(at));
        let message = format!("publication \"{name}\" does not exist from position {position} on");
        Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message)
            .with_detail("The stream would leave out the later changes of its tables.")
            .with_hint(format!(
                "Stream without this publication. Or create it again, and move the slot to {position} \
                 with pg_replication_slot_advance. Copy the tables again that have changed in between."
            )))
    }

    fn publications<'a>(&self, catalog: &'a Catalog) -> impl Iterator<Item = &'a Publication> {
        catalog.publications(self.database).map(|it| &**it).filter(move |publication| {
            self.requested.iter().any(|own| own.means(publication, catalog))
        })
    }

    pub(crate) fn choice(&self, catalog: &Catalog, table: &Table) -> Result<Choice> {
        let scope =
            Scope { catalog, path: &SearchPath::default(), format: &PlainFormat::new(catalog) };
        let mut choice = Choice { positions: Vec::new(), rules: Vec::new() };
        for it in self.publications(catalog).filter(|it| it.shows_table(catalog, table)) {
            let earlier = std::mem::replace(&mut choice.positions, it.positions(table));
            if !choice.rules.is_empty() && earlier != choice.positions {
                let message =
                    format!("the publications list different columns of table \"{}\"", table.name);
                return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
            }
            let compile = |sql| compile_expression(sql, table, Purpose::RowFilter, &scope);
            let filter = it.filter(table).map(compile).transpose()?;
            choice.rules.push(Rule { operations: it.operations.clone(), filter });
        }
        Ok(choice)
    }
}

impl RequestedPublication {
    fn means(&self, publication: &Publication, catalog: &Catalog) -> bool {
        publication.name == self.name
            || publication.oid == self.oid
                && catalog.publications(publication.database).all(|other| other.name != self.name)
    }

    fn is_in(&self, catalog: &Catalog, database: Oid) -> bool {
        catalog.publications(database).any(|publication| self.means(publication, catalog))
    }
}

impl Choice {
    pub(crate) fn has(&self, operation: Operation) -> bool {
        self.rules.iter().any(|it| it.operations.contains(&operation))
    }

    /// Returns the row if a publication admits it.
    pub(crate) fn admit<'a>(
        &self,
        operation: Operation,
        row: Option<&'a [Value]>,
    ) -> Result<Option<&'a [Value]>> {
        let Some(values) = row else { return Ok(None) };
        for rule in self.rules.iter().filter(|it| it.operations.contains(&operation)) {
            let Some(filter) = &rule.filter else { return Ok(row) };
            let result =
                Evaluator::new(values, &[], &mut FormatSettings::default()).immediate(filter)?;
            if result.as_bool() == Some(true) {
                return Ok(row);
            }
        }
        Ok(None)
    }
}
