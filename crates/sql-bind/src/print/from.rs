//! The elements of FROM, and the names of their columns.

use quorate_sql_parser::ast::{self, JoinCondition, JoinKind};
use quorate_sql_plan::expr::{Expr, Op};
use quorate_sql_print::{Join, Piece, Range, Source, Term, list, pieces, unique_name};
use quorate_sql_schema::Relation;
use quorate_sql_types::Oid;

use super::Printer;
use crate::Column;
use crate::names::Entry;
use crate::record::Field;

impl Printer<'_> {
    pub(super) fn qualified(&self, schema: Option<Oid>, name: &str) -> Piece {
        let schema = schema.and_then(|oid| self.scope.catalog.schema(oid));
        pieces![schema.map(|it| pieces![Piece::name(&it.name), "."]), Piece::name(name)]
    }

    /// Makes the entry a range, under the names that its columns have today.
    pub(crate) fn add_range(&mut self, name: &str, aliases: usize, entry: &mut Entry<'_>) -> usize {
        let range = self.ranges.len();
        // The columns of a sequence have no origin.
        let present = entry.present.as_ref().filter(|all| all.iter().all(|it| it.origin.is_some()));
        let mut columns =
            Vec::from_iter(present.unwrap_or(&entry.columns).iter().map(|it| it.name.to_string()));
        let mut shows_columns = false;
        for (written, column) in entry.columns.iter_mut().enumerate() {
            let place = present.map_or(Ok(written), |all| {
                all.binary_search_by_key(&column.origin, |it| it.origin)
            });
            let Ok(place) = place else { continue };
            if written < aliases {
                shows_columns |= present.is_none() || columns[place] != column.name;
                rename(&mut columns, place, &column.name);
            }
            self.attach(&mut column.expr, Term::Column { range, place });
        }
        self.ranges.push(Range {
            name: name.into(),
            shows_name: true,
            columns,
            shows_columns,
            types: Vec::new(),
        });
        entry.range = range;
        self.row_types.push(entry.relation.map_or("record".into(), |it| self.relation_name(it)));
        range
    }

    /// Completes an element. The printer has seen its query, its calls or its join.
    pub(crate) fn table(
        &mut self,
        ast::FromItem { source, alias }: &ast::FromItem,
        entry: &mut Entry<'_>,
    ) {
        let relation = entry.relation;
        let own_name =
            relation.map(Relation::name).or(entry.name.as_deref()).unwrap_or("unnamed_subquery");
        let name = alias.as_ref().map_or(own_name, |it| &it.table.name).to_owned();
        // The columns of a join follow the renames of the columns inside it.
        let joined = entry.columns.iter().filter(|_| matches!(source, ast::Source::Join(_)));
        let inner_names = Vec::from_iter(joined.map(|it| self.shown_name(it).to_owned()));
        let aliases = alias.as_ref().map_or(0, |it| it.columns.len());
        let place = self.add_range(&name, aliases, entry);
        let range = &mut self.ranges[place];
        for (name, inner) in range.columns.iter_mut().zip(inner_names).skip(aliases) {
            *name = inner;
        }
        let source = match source {
            ast::Source::Table(written) => {
                range.shows_name = alias.is_some();
                Source::Written(
                    relation.map_or(Piece::name(&written.name), |it| self.relation_name(it)),
                )
            }
            ast::Source::Query(_) => Source::Query(self.take_query().into()),
            ast::Source::Lateral(_) => {
                Source::Lateral(Source::Query(self.take_query().into()).into())
            }
            ast::Source::Join(_) => self.take_source(),
            ast::Source::Functions { calls, lateral, ordinality } => {
                range.shows_columns = true;
                let is_lateral = std::mem::take(&mut self.current().is_lateral) || *lateral;
                let is_defined = calls.len() == 1 && !calls[0].fields.is_empty() && !ordinality;
                let types = entry
                    .columns
                    .iter()
                    .filter(|_| is_defined)
                    .map(|it| self.type_name(it.expr.ty, it.expr.typmod));
                self.ranges[place].types = types.collect();
                let source = Source::Written(pieces![
                    self.functions(place),
                    ordinality.then_some(" WITH ORDINALITY")
                ]);
                if is_lateral { Source::Lateral(source.into()) } else { source }
            }
        };
        let open = self.current();
        open.query.ranges.push(place);
        open.query.from.push(Source::Named(source.into(), place));
    }

    fn shown_name<'c>(&'c self, column: &'c Column<'_>) -> &'c str {
        let Term::Column { range, place } = self.term(&column.expr) else { return &column.name };
        &self.ranges[range].columns[place]
    }

    fn relation_name(&self, relation: &Relation) -> Piece {
        let found = self.scope.catalog.search(self.scope.path, relation.name());
        let mut common_names = self.open.iter().flat_map(|open| &open.common_names);
        let is_hidden = found.map(Relation::oid) != Some(relation.oid())
            || common_names.any(|it| it == relation.name());
        self.qualified(is_hidden.then(|| relation.schema()), relation.name())
    }

    fn take_source(&mut self) -> Source {
        self.current().query.from.pop().expect("an element of FROM has just been bound")
    }

    /// Sees one call in FROM, with its column definition list.
    pub(crate) fn function(&mut self, call: &Expr, fields: &[Field]) {
        let fields = Vec::from_iter(
            fields
                .iter()
                .map(|it| pieces![Piece::name(&it.name), " ", self.type_name(it.ty, it.typmod)]),
        );
        let is_unnest = matches!(&call.op, Op::Call(function) if function.name() == "unnest");
        let function = TableFunction {
            call: self.term(call),
            unnested: is_unnest.then(|| self.term(&call.args[0])),
            fields,
        };
        let open = self.current();
        open.is_lateral |= call.reads(&|var| var >= open.first_var);
        open.functions.push(function);
    }

    fn functions(&mut self, range: usize) -> Piece {
        let mut functions = std::mem::take(&mut self.current().functions);
        if functions.len() == 1
            && (functions[0].fields.is_empty() || !self.ranges[range].types.is_empty())
        {
            return functions.remove(0).call.into();
        }
        if let Some(arrays) =
            functions.iter().map(|it| it.unnested.clone()).collect::<Option<Vec<_>>>()
        {
            return pieces!["UNNEST(", list(arrays, ", "), ")"];
        }
        let each = functions.into_iter().map(|TableFunction { call, fields, .. }| {
            pieces![call, (!fields.is_empty()).then(|| pieces![" AS (", list(fields, ", "), ")"])]
        });
        pieces!["ROWS FROM(", list(each, ", "), ")"]
    }

    /// USING needs one name on both sides, so a renamed column gets its old name as an alias.
    pub(crate) fn merge(&mut self, sides: [&Column<'_>; 2], merged: &mut Column<'_>) {
        for side in sides {
            if let Term::Column { range, place } = self.term(&side.expr)
                && self.ranges[range].columns[place] != merged.name
            {
                rename(&mut self.ranges[range].columns, place, &merged.name);
                self.ranges[range].shows_columns = true;
            }
        }
        if merged.expr.notes.term.is_none() {
            self.attach(&mut merged.expr, Term::Name(None, merged.name.to_string()));
        }
        self.current().merged.push(Piece::name(&merged.name));
    }

    pub(crate) fn join(&mut self, join: &ast::Join, conditions: &[Expr]) {
        let merged = std::mem::take(&mut self.current().merged);
        let (on, alias) = match &join.condition {
            JoinCondition::On(_) => (Some(self.term(&conditions[0])), None),
            JoinCondition::Using(_, Some(alias)) => {
                (None, Some(pieces![" AS ", Piece::name(alias)]))
            }
            _ => (None, None),
        };
        let keyword = match join.kind {
            JoinKind::Inner if on.is_none() && merged.is_empty() => "CROSS JOIN",
            JoinKind::Inner => "JOIN",
            JoinKind::Left => "LEFT JOIN",
            JoinKind::Right => "RIGHT JOIN",
            JoinKind::Full => "FULL JOIN",
        };
        let using = if merged.is_empty() {
            (join.kind != JoinKind::Inner).then_some(" ON TRUE").into()
        } else {
            pieces![" USING (", list(merged, ", "), ")", alias]
        };
        let (right, left) = (self.take_source(), self.take_source());
        self.current()
            .query
            .from
            .push(Source::Join(Join { keyword, sides: [left, right], on, using }.into()));
    }
}

/// A call in FROM.
pub(super) struct TableFunction {
    call: Term,
    /// The argument of `unnest`.
    unnested: Option<Term>,
    fields: Vec<Piece>,
}

/// Another column with that name gets a suffix.
fn rename(columns: &mut [String], place: usize, name: &str) {
    columns[place] = name.into();
    if let Some(other) = (0..columns.len()).find(|other| *other != place && columns[*other] == name)
    {
        columns[other] = unique_name(name, &|name| columns.iter().any(|it| it == name));
    }
}
