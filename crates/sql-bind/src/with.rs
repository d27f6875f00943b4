//! WITH: common tables, also recursive ones and changes.

use quorate_sql_parser::ast::{self, Body};
use quorate_sql_plan::expr::{Expr, Var};
use quorate_sql_plan::tree::{CommonScan, Kind, Node, Recursive, With};
use quorate_sql_plan::{CommonTable, Plan, Timing};
use quorate_sql_types::{Result, SqlError, Type, Typmod};

use crate::collation::Compared;
use crate::names::{Entry, Names, rename_columns};
use crate::set_operation::append_into;
use crate::tracking::{Tracker, added_names, bind_tracker, track_first_term, track_recursive_term};
use crate::typer::Typer;
use crate::{Binder, Column, Rows, error, unsupported};

/// A name that WITH has introduced.
struct CommonName<'a> {
    alias: ast::Alias,
    meaning: Meaning<'a>,
    subquery_depth: usize,
    /// The number of open queries around the query with the WITH.
    outer_levels: usize,
    /// Whether all parts of that WITH are bound.
    is_complete: bool,
    /// The number of columns that SEARCH and CYCLE add.
    added_columns: usize,
    tracker: Option<Tracker>,
}

enum Meaning<'a> {
    /// WITH RECURSIVE defines it further on, and it reads this part in turn.
    Later,
    /// Its own query is being bound, outside the recursive term.
    Open,
    /// Its recursive term is being bound.
    Working(BoundCommonTable<'a>),
    Ready(BoundCommonTable<'a>),
    /// A change without RETURNING.
    Silent,
}

#[derive(Clone)]
pub(crate) struct BoundCommonTable<'a> {
    table: usize,
    columns: Vec<Column<'a>>,
    generation: Option<Var>,
}

fn not_recursive() -> SqlError {
    error!(SYNTAX_ERROR, 0, "WITH query is not recursive")
}

fn misplaced_recursion(name: &str, place: &str, position: u32) -> SqlError {
    error!(INVALID_RECURSION, position, "query \"{name}\" cannot refer to itself {place}")
}

/// The visible parts of WITH in one text.
#[derive(Default)]
pub(crate) struct CommonNames<'a> {
    /// From the outermost.
    visible: Vec<CommonName<'a>>,
}

impl<'a> CommonNames<'a> {
    pub(crate) fn count(&self) -> usize {
        self.visible.len()
    }

    /// Ends the scope of all names but the first `count`.
    pub(crate) fn truncate(&mut self, count: usize) {
        self.visible.truncate(count);
    }

    /// As in PostgreSQL, a star has the columns of SEARCH and CYCLE only in the query that has the WITH.
    fn note_added_columns(&mut self, names: &mut Names<'_>, place: usize, columns: &[Column<'a>]) {
        let common = &mut self.visible[place];
        let added =
            columns[columns.len() - common.added_columns..].iter().map(|column| &column.expr);
        let depth = names.levels().len() - common.outer_levels;
        if !common.is_complete || depth > 1 {
            names.hide_from_star(added.clone().filter_map(Expr::as_var));
        }
        // The UNION is one query, and its recursive term is the second.
        if let Some(tracker) = common.tracker.as_mut().filter(|_| depth == 2) {
            tracker.last = added.cloned().collect();
        }
    }

    /// Recursion has no meaning where more input can take rows out of the result.
    pub(crate) fn refuse_working_table(&self, node: &Node, construct: &str) -> Result<()> {
        for CommonName { alias, meaning, .. } in &self.visible {
            let Meaning::Working(source) = meaning else { continue };
            if node.reads(&|var| Some(var) == source.generation) {
                return Err(misplaced_recursion(
                    &alias.table.name,
                    &format!("within {construct}"),
                    0,
                ));
            }
        }
        Ok(())
    }
}

impl<'a> Binder<'a> {
    /// Introduces the names. Returns an operator for each table that depends on an outer row.
    pub(crate) fn with(
        &mut self,
        ast::With { recursive, tables }: &ast::With,
    ) -> Result<Vec<With>> {
        let first = self.text.common_names.visible.len();
        let subquery_depth = self.text.names.subquery_depth();
        let outer_levels = self.text.names.levels().len();
        let name = |table: &ast::CommonTable, meaning| CommonName {
            alias: table.alias.clone(),
            meaning,
            subquery_depth,
            outer_levels,
            is_complete: false,
            added_columns: table
                .tracking
                .as_deref()
                .map_or(0, |clauses| added_names(clauses).count()),
            tracker: None,
        };
        if *recursive {
            self.text
                .common_names
                .visible
                .extend(tables.iter().map(|table| name(table, Meaning::Later)));
        }
        let mut resets = Vec::new();
        for (place, table) in tables.iter().enumerate() {
            let ast::Identifier { name: own, position } = &table.alias.table;
            if tables[..place].iter().any(|earlier| earlier.alias.table.name == *own) {
                return Err(error!(
                    DUPLICATE_ALIAS,
                    *position, "WITH query name \"{own}\" specified more than once"
                ));
            }
            if *recursive {
                let place = first + place;
                self.text.common_names.visible[place].meaning = Meaning::Open;
                self.text.common_names.visible[place].meaning =
                    self.common_table(table, Some(place), &mut resets)?;
            } else {
                let meaning = self.common_table(table, None, &mut resets)?;
                self.text.common_names.visible.push(name(table, meaning));
            }
        }
        self.text.common_names.visible[first..]
            .iter_mut()
            .for_each(|common| common.is_complete = true);
        Ok(resets)
    }

    fn common_table(
        &mut self,
        definition: &ast::CommonTable,
        recursive: Option<usize>,
        resets: &mut Vec<With>,
    ) -> Result<Meaning<'a>> {
        let ast::CommonTable { alias, materialized, query, tracking } = definition;
        let change = if let Body::Change(change) = &query.body { Some(change) } else { None };
        if change.is_some() && self.budget.depth() > 1 {
            let message = "only the outermost WITH can change data";
            return Err(error!(FEATURE_NOT_SUPPORTED, alias.table.position, "{message}"));
        }
        let tracker = bind_tracker(self, definition)?;
        let marks = tracker.as_ref().map(|tracker| tracker.marks.clone());
        if let Some(place) = recursive {
            self.text.common_names.visible[place].tracker = tracker;
        }
        let mut rows = self.table_query(query, recursive)?;
        if tracking.is_some() && rows.node.count(|kind| matches!(kind, Kind::Recursive(_))) == 0 {
            return Err(not_recursive());
        }
        self.printer.show(|out| out.common_table(definition, marks.as_ref()));
        rename_columns(&mut rows.columns, alias)?;
        let columns = rows.columns.clone();
        let first_var = rows.first_var;
        let mut tree = rows.into_tree();
        let parameters = self.extractor().capture(&mut tree, first_var);
        let table = self.plan.common_tables.len();
        let generation =
            (!parameters.is_empty()).then(|| new_generation(&mut self.plan, &mut self.generations));
        resets.extend(generation.map(|generation| With { table, generation, parameters }));
        self.plan.common_tables.push(CommonTable {
            name: alias.table.name.clone(),
            timing: if change.is_some() { Timing::After } else { Timing::OnDemand },
            readers: 0,
            may_inline: *materialized != Some(true)
                && generation.is_none()
                && !matches!(tree.root.kind, Kind::Recursive(_))
                && !tree.is_volatile(),
            tree: Some(tree),
        });
        Ok(match change {
            Some(change) if change.returning.is_none() => Meaning::Silent,
            _ => Meaning::Ready(BoundCommonTable { table, columns, generation }),
        })
    }

    /// Reads the common table with this name, if there is one.
    pub(crate) fn common_scan(
        &mut self,
        name: &ast::QualifiedName,
    ) -> Result<Option<(Node, Entry<'a>)>> {
        let ast::QualifiedName { schema: None, name, position, .. } = name else { return Ok(None) };
        let Some(place) = self
            .text
            .common_names
            .visible
            .iter()
            .rposition(|common| common.alias.table.name == *name)
        else {
            return Ok(None);
        };
        let common = &self.text.common_names.visible[place];
        let misplaced = |place| Err(misplaced_recursion(name, place, *position));
        let BoundCommonTable { table, mut columns, generation } = match &common.meaning {
            Meaning::Later => {
                return Err(unsupported("mutual recursion between parts of WITH", *position));
            }
            Meaning::Silent => {
                return Err(error!(
                    FEATURE_NOT_SUPPORTED,
                    *position, "cannot read WITH query \"{name}\", which lacks RETURNING"
                ));
            }
            Meaning::Open => return misplaced("outside the second term of a UNION"),
            Meaning::Working(_) if common.subquery_depth != self.text.names.subquery_depth() => {
                return misplaced("within a subquery");
            }
            Meaning::Working(source) if self.plan.common_tables[source.table].readers > 0 => {
                return misplaced("more than once");
            }
            Meaning::Working(source) | Meaning::Ready(source) => source.clone(),
        };
        let common = &mut self.plan.common_tables[table];
        common.readers += 1;
        if common.timing == Timing::After {
            common.timing = Timing::Before;
        }
        let is_working_table = common.tree.is_none();
        self.level().reads_working_table |= is_working_table;
        let vars = self.plan.new_vars(columns.len());
        for (column, var) in columns.iter_mut().zip(vars.iter()) {
            self.xids.trace_xids(&self.plan, &column.expr, var);
            column.expr = column.expr.stand_in(var);
        }
        self.text.common_names.note_added_columns(&mut self.text.names, place, &columns);
        let generation = generation.map(|var| Expr::var(var, Type::INT8).into());
        let node = Node::leaf(Kind::Common(CommonScan { table, vars, generation }));
        Ok(Some((node, Entry { columns, ..Entry::default() }.renamed(name))))
    }

    /// Lets the second term of a UNION read rows like those of the first.
    pub(crate) fn open_working_table(
        &mut self,
        place: usize,
        first_term: &mut Rows<'a>,
    ) -> Result<()> {
        if let Some(tracker) = self.text.common_names.visible[place].tracker.take() {
            track_first_term(self, &tracker, first_term)?;
            self.text.common_names.visible[place].tracker = Some(tracker);
        }
        let table = self.plan.common_tables.len();
        let generation = Some(new_generation(&mut self.plan, &mut self.generations));
        let mut columns =
            Vec::from_iter(first_term.columns.iter().map(|Column { name, expr, .. }| {
                let ty = if expr.ty == Type::UNKNOWN { Type::TEXT } else { expr.ty };
                let typmod = expr.typmod;
                let collation = expr.collation.implicit();
                let value = Expr { typmod, collation, ..Expr::null(ty) };
                Column::new(name.clone(), self.records.with_fields_of(&self.lookup, value, [expr]))
            }));
        let common = &mut self.text.common_names.visible[place];
        rename_columns(&mut columns, &common.alias)?;
        common.meaning = Meaning::Working(BoundCommonTable { table, columns, generation });
        let name = common.alias.table.name.clone();
        let timing = Timing::OnDemand;
        self.plan.common_tables.push(CommonTable {
            name,
            tree: None,
            timing,
            readers: 0,
            may_inline: false,
        });
        Ok(())
    }

    /// Returns the working table if the second term has read it.
    pub(crate) fn close_working_table(
        &mut self,
        place: usize,
        first_term: &Rows<'a>,
        second_term: &mut Rows<'a>,
    ) -> Result<Option<BoundCommonTable<'a>>> {
        let common = &mut self.text.common_names.visible[place];
        let tracker = common.tracker.take();
        match std::mem::replace(&mut common.meaning, Meaning::Open) {
            Meaning::Working(source) if self.plan.common_tables[source.table].readers > 0 => {
                if let Some(tracker) = tracker {
                    track_recursive_term(self, &tracker, first_term, second_term)?;
                }
                Ok(Some(source))
            }
            _ if tracker.is_some() => Err(not_recursive()),
            _ => Ok(None),
        }
    }
}

fn new_generation(plan: &mut Plan, generations: &mut Vec<Var>) -> Var {
    let var = plan.new_var();
    generations.push(var);
    var
}

pub(crate) fn recursive_union<'a>(
    typer: &mut Typer<'_, 'a>,
    union: &ast::SetOperation,
    terms: [Rows<'a>; 2],
    working: &BoundCommonTable<'a>,
    first_var: Var,
) -> Result<Rows<'a>> {
    let vars = typer.plan.new_vars(working.columns.len());
    let mut rows = append_into(typer, vars, terms, "UNION", first_var)?;
    for (number, (first, overall)) in (1..).zip(working.columns.iter().zip(&rows.columns)) {
        let position = overall.expr.position;
        if !union.all {
            typer.lookup.check_groupable(&overall.expr)?;
        }
        if first.expr.ty == overall.expr.ty
            && first.expr.ty.is_collatable()
            && !typer.collator().compare_alike(&first.expr, &overall.expr)
        {
            let name = &typer.plan.common_tables[working.table].name;
            let problem = "has another collation in its non-recursive term than overall";
            return Err(error!(
                COLLATION_MISMATCH,
                position, "recursive query \"{name}\" column {number} {problem}"
            )
            .with_hint("Add COLLATE to that column before the UNION."));
        }
        let [first, overall] =
            [&first.expr, &overall.expr].map(|expr| Typmod::format(expr.typmod, expr.ty));
        if first != overall {
            let name = &typer.plan.common_tables[working.table].name;
            let types = format!("type {first} before the UNION, but needs type {overall}");
            return Err(error!(
                DATATYPE_MISMATCH,
                position, "recursive query \"{name}\" column {number} has {types}"
            )
            .with_hint("Cast that column before the UNION to the type that it needs."));
        }
    }
    let columns = rows
        .columns
        .iter()
        .map(|column| typer.collator().collating(&column.expr, Compared::Equality));
    let distinct = (!union.all).then(|| columns.collect::<Result<_>>()).transpose()?;
    let generation = working.generation.expect("a working table has generations");
    rows.node.kind =
        Kind::Recursive(Recursive { working_table: working.table, generation, vars, distinct });
    Ok(rows)
}
