//! The table that a statement changes, perhaps through views.

use std::sync::Arc;

use quorate_sql_parser::ast::{self, Body, Source};
use quorate_sql_plan::expr::{Expr, Vars};
use quorate_sql_plan::tree::{Kind, Node, ViewCheck};
use quorate_sql_schema::{self as schema, ColumnUse, Privileges, Relation, Table, TableLock, View};
use quorate_sql_types::{Result, SqlError, Type};

use crate::names::{Clause, Entry, relation_columns, rename_columns};
use crate::stored::Found;
use crate::view::{is_on, option};
use crate::{Binder, Parameters, Rows, Scope, error, unsupported};

pub(crate) struct Target<'a> {
    pub(crate) table: &'a Arc<Table>,
    pub(crate) old: Vars,
    pub(crate) new: Vars,
    mention: usize,
    /// From the view on the table to the view that the statement names.
    layers: Vec<Layer<'a>>,
    alias: Option<String>,
}

/// A view with one row for each row of the table that meets a condition.
struct Layer<'a> {
    view: &'a View,
    mention: usize,
    /// One for each column. These and the filter read the old row.
    values: Vec<Expr>,
    /// For each column, its position in the relation below, unless it is computed.
    sources: Vec<Option<usize>>,
    filter: Vec<Expr>,
}

/// Whether statements can assign to each column. `None` if they cannot change the relation at all.
pub fn updatable_columns(relation: &Relation, scope: &Scope<'_>) -> Option<Vec<bool>> {
    let mut binder = Binder::new(scope, Parameters::None);
    let target = binder.target_of(relation).ok()?;
    Some(
        (0..target.columns().len())
            .map(|place| binder.assigned(&target, place, Privileges::UPDATE).is_ok())
            .collect(),
    )
}

impl<'a> Target<'a> {
    /// The name of the outermost relation.
    fn name(&self) -> &'a str {
        self.layers.last().map_or(&self.table.name, |it| &it.view.name)
    }

    pub(crate) fn is_view(&self) -> bool {
        !self.layers.is_empty()
    }

    /// The columns that the statement sees.
    pub(crate) fn columns(&self) -> &'a [schema::Column] {
        self.layers.last().map_or(&self.table.columns, |it| &it.view.columns)
    }

    pub(crate) fn place_of(&self, name: &str, position: u32) -> Result<usize> {
        let place = self.columns().iter().position(|column| column.name == name);
        place.ok_or_else(|| {
            error!(
                UNDEFINED_COLUMN,
                position,
                "column \"{name}\" of relation \"{}\" does not exist",
                self.name()
            )
        })
    }

    /// Moves an expression from the old row to another.
    fn on_row(&self, expr: &Expr, row: Vars) -> Expr {
        let mut moved = expr.clone();
        moved.replace(&mut |part| Some(part.stand_in(row.at(self.old.position(part.as_var()?)?))));
        moved
    }

    /// What the views require of the old row.
    pub(crate) fn filter(&self) -> impl Iterator<Item = Expr> {
        self.layers.iter().flat_map(|layer| layer.filter.clone())
    }

    pub(crate) fn view_checks(&self) -> Vec<ViewCheck> {
        let check_option = |layer: &Layer<'a>| option(layer.view, "check_option");
        let cascade = self
            .layers
            .iter()
            .rposition(|it| check_option(it).is_some_and(|it| it.eq_ignore_ascii_case("cascaded")));
        let checked = self
            .layers
            .iter()
            .enumerate()
            .filter(|(place, it)| check_option(it).is_some() || Some(*place) < cascade);
        let checks = checked.map(|(_, Layer { view, filter, .. })| ViewCheck {
            view: view.name.clone(),
            conditions: filter.iter().map(|test| self.on_row(test, self.new)).collect(),
        });
        checks.collect()
    }
}

impl<'a> Binder<'a> {
    pub(crate) fn target(
        &mut self,
        name: &ast::QualifiedName,
        alias: Option<&str>,
    ) -> Result<Target<'a>> {
        let relation = self.find_relation(name)?.relation;
        self.plan.writes = true;
        Ok(Target { alias: alias.map(String::from), ..self.target_of(relation)? })
    }

    fn target_of(&mut self, relation: &'a Relation) -> Result<Target<'a>> {
        self.count_relation()?;
        self.spend(relation.columns().len())?;
        let mention = self.use_relation(relation.oid(), TableLock::RowExclusive, Privileges::NONE);
        match relation {
            Relation::Table(table) if table.materialized.is_none() => {
                let (old, new) = (self.row_vars(table), self.row_vars(table));
                Ok(Target { table, old, new, mention, layers: Vec::new(), alias: None })
            }
            Relation::View(view) => self.within_view(view, |binder, query| {
                binder.nested(|binder| binder.layer(view, mention, query))
            }),
            Relation::Virtual(_) => Err(unsupported("changing a system table", 0)),
            other => Err(error!(
                WRONG_OBJECT_TYPE,
                0,
                "cannot change {} \"{}\"",
                other.noun(),
                other.name()
            )),
        }
    }

    fn layer(&mut self, view: &'a View, mention: usize, query: &ast::Query) -> Result<Target<'a>> {
        let ast::Query {
            with: None, body: Body::Select(select), limit: None, offset: None, ..
        } = query
        else {
            return Err(not_updatable(view));
        };
        let ([ast::FromItem { source: Source::Table { name, .. }, alias }], [], None, None) =
            (&select.from[..], &select.group_by[..], &select.having, &select.distinct)
        else {
            return Err(not_updatable(view));
        };
        if view.columns.iter().any(|column| column.default.is_some()) {
            return Err(unsupported("changing rows through a view that has defaults", 0));
        }
        self.open_level(Clause::Select);
        let Found { relation, binding } = self.find_relation(name)?;
        let mut target = self.target_of(relation)?;
        let mut entry =
            binding.into_iter().fold(self.target_entry(&target, target.old), Entry::bound_by);
        if let Some(alias) = alias {
            rename_columns(&mut entry.columns, alias)?;
            entry = entry.renamed(&alias.table.name);
        }
        self.level().entries.push(entry);
        let first_subquery = self.plan.subqueries.len();
        self.named_windows(&select.windows)?;
        let (columns, written) = self.items(&select.items)?;
        let mut rows = Rows { node: Node::default(), columns, first_var: target.old.at(0) };
        let width = self.order_by(&mut rows, &written, &query.order_by)?.width;
        let filter = self.filter(select.filter.as_ref(), Clause::Where)?;
        let level = self.level();
        if level.has_aggregates || level.set_calls > 0 || !level.windows.is_empty() {
            return Err(not_updatable(view));
        }
        self.plan.subqueries[first_subquery..].iter_mut().for_each(|it| it.is_shared = true);
        let (mut values, mut sources) = (Vec::new(), Vec::new());
        for mut column in rows.columns.into_iter().take(width) {
            self.settle(&mut column.expr)?;
            sources.push(
                column.origin.and_then(|origin| {
                    target.columns().iter().position(|it| it.id == origin.column)
                }),
            );
            values.push(column.expr);
        }
        target.layers.push(Layer { view, mention, values, sources, filter });
        Ok(target)
    }

    /// The outermost relation, on this row of the table.
    pub(crate) fn target_entry(&self, target: &Target<'a>, row: Vars) -> Entry<'a> {
        let entry = match target.layers.last() {
            None => self.table_entry(target.table, row, Some(target.mention)),
            Some(Layer { view, mention, values, .. }) => {
                let mut columns = relation_columns(
                    view.oid,
                    &view.columns,
                    std::iter::repeat(row.last()),
                    Some(*mention),
                );
                columns
                    .iter_mut()
                    .zip(values)
                    .for_each(|(column, value)| column.expr = target.on_row(value, row));
                let (name, schema) =
                    (Some(target.name().into()), Some(self.schema_name(view.schema)));
                Entry {
                    name,
                    schema,
                    columns,
                    vars: row,
                    row_type: Some(Type::of_row(view.oid)),
                    ..Entry::default()
                }
            }
        };
        if let Some(alias) = &target.alias { entry.renamed(alias) } else { entry }
    }

    /// The rows that the outermost relation shows.
    pub(crate) fn target_rows(&mut self, target: &Target<'a>) -> Result<Node> {
        let mut node = self.scan(
            target.table,
            target.alias.as_ref().unwrap_or(&target.table.name),
            target.old,
        )?;
        for Layer { view, filter, .. } in &target.layers {
            node = node.then(Kind::Filter(filter.clone()));
            if is_on(view, "security_barrier") {
                node = node.then(Kind::Barrier);
            }
        }
        Ok(node)
    }

    /// Follows a column of the outermost relation to its position in the table. It needs the
    /// privilege at each step.
    pub(crate) fn assigned(
        &mut self,
        target: &Target<'a>,
        mut place: usize,
        privilege: Privileges,
    ) -> Result<usize> {
        for Layer { view, mention, sources, .. } in target.layers.iter().rev() {
            let schema::Column { id, name, .. } = &view.columns[place];
            self.need(*mention, privilege).columns.push(ColumnUse { id: *id, privilege });
            place = sources[place].ok_or_else(|| {
                error!(
                    FEATURE_NOT_SUPPORTED,
                    0, "cannot change column \"{name}\" of view \"{}\"", view.name
                )
            })?;
        }
        self.need_at(target, place, privilege);
        Ok(place)
    }

    /// A privilege on the table's column at this position.
    pub(crate) fn need_at(&mut self, target: &Target<'a>, position: usize, privilege: Privileges) {
        let id = target.table.columns[position].id;
        self.need(target.mention, privilege).columns.push(ColumnUse { id, privilege });
    }

    /// A privilege on the table, and on each view above it.
    pub(crate) fn need_all(&mut self, target: &Target<'a>, privilege: Privileges) {
        for mention in target.layers.iter().map(|it| it.mention).chain([target.mention]) {
            self.need(mention, privilege);
        }
    }
}

fn not_updatable(view: &View) -> SqlError {
    error!(OBJECT_NOT_IN_PREREQUISITE_STATE, 0, "cannot change view \"{}\"", view.name)
        .with_detail("Only a view that selects plain rows of one table or view is updatable.")
}
