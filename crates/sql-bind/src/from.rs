//! The elements of FROM.

use std::sync::Arc;

use quorate_sql_parser::ast::{self, ExprKind, Source};
use quorate_sql_plan::expr::{Expr, Var, Vars};
use quorate_sql_plan::tree::{Expand, JoinKind, Kind, Node, Scan, VirtualScan};
use quorate_sql_schema::{Privileges, Relation, TableLock};
use quorate_sql_types::{Result, Type};

use crate::names::{Clause, Entry, EntryKind, open_columns, relation_columns, rename_columns};
use crate::stored::Found;
use crate::{Binder, Column, Rows, at, error};

const SEQUENCE_COLUMNS: [(&str, Type); 3] =
    [("last_value", Type::INT8), ("log_cnt", Type::INT8), ("is_called", Type::BOOL)];

impl<'a> Binder<'a> {
    /// The product of the items, and of the target of an UPDATE or DELETE.
    pub(crate) fn tables(&mut self, target: Option<Node>, items: &[ast::FromItem]) -> Result<Node> {
        let mut product = target;
        for item in items {
            let earlier = self.level().entries.len();
            let node = self.table(item)?;
            self.level().check_unique_names(0, earlier)?;
            product = Some(match product {
                Some(left) => left.join(JoinKind::Inner, node, Vec::new()),
                None => node,
            });
        }
        Ok(product.unwrap_or_default())
    }

    /// Binds one item, and adds its entries to the open query.
    pub(crate) fn table(
        &mut self,
        ast::FromItem { source, alias }: &ast::FromItem,
    ) -> Result<Node> {
        self.count_relation()?;
        let (first, earlier) = (self.plan.var_count, self.level().entries.len());
        let alias_name = alias.as_ref().map(|alias| alias.table.name.as_str());
        let (node, mut entry) = match source {
            Source::Table(name) => match self.common_scan(name)? {
                Some(common) => common,
                None => self.relation(name, alias_name.unwrap_or(&name.name))?,
            },
            Source::Query(query) | Source::Lateral(query) => {
                self.level().hidden = if matches!(source, Source::Query(_)) { earlier } else { 0 };
                let Rows { node, columns, .. } = self.table_query(query)?;
                self.level().hidden = 0;
                (node, Entry { columns, kind: EntryKind::Query, ..Entry::default() })
            }
            Source::Functions { calls, ordinality } => {
                let (node, mut entry) = self.functions(calls, alias_name)?;
                if !ordinality {
                    entry.columns.pop();
                }
                if entry.columns.len() == 1 {
                    entry.kind = EntryKind::Scalar;
                }
                (node, entry)
            }
            Source::Join(join) => {
                let node = self.join(join)?;
                if alias.is_none() {
                    return Ok(node);
                }
                let columns = open_columns(&self.level().entries.split_off(earlier));
                (node, Entry { columns, ..Entry::default() })
            }
        };
        entry.vars = Vars { first, count: self.plan.var_count - first };
        if let Some(alias) = alias {
            rename_columns(&mut entry.columns, alias)?;
            entry = entry.renamed(&alias.table.name);
        }
        self.spend(entry.columns.len())?;
        self.level().entries.push(entry);
        Ok(node)
    }

    fn relation(&mut self, name: &ast::QualifiedName, alias: &str) -> Result<(Node, Entry<'a>)> {
        let Found { relation, binding } = self.find_relation(name)?;
        let (oid, first) = (relation.oid(), self.plan.var_count);
        let mention = self.use_relation(oid, TableLock::AccessShare, Privileges::SELECT);
        let columns = |vars: &mut dyn Iterator<Item = Var>| {
            relation_columns(oid, relation.columns(), vars, Some(mention))
        };
        let mut entry = Entry {
            name: Some(relation.name().into()),
            schema: Some(self.schema_name(relation.schema())),
            table_oid: Some(oid).filter(|_| relation.noun() != "view"),
            ..Entry::default()
        };
        let node = match relation {
            Relation::Table(table) => {
                let vars = self.row_vars(table);
                entry.kind = EntryKind::Table(table);
                entry.columns = columns(&mut vars.iter());
                Node::leaf(Kind::Scan(Scan::new(table, alias, vars).into()))
            }
            Relation::View(view) => {
                let rows = self.view(view)?;
                let mut vars = rows.columns.iter().filter_map(|column| column.expr.as_var());
                entry.kind = EntryKind::Query;
                entry.columns = columns(&mut vars);
                rows.node
            }
            Relation::Virtual(table) => {
                self.plan.reads_catalog = true;
                let (vars, table) = (self.plan.new_vars(table.columns.len()), Arc::clone(table));
                entry.columns = columns(&mut vars.iter());
                Node::leaf(Kind::Virtual(VirtualScan {
                    table,
                    alias: alias.into(),
                    vars,
                    equal: Vec::new(),
                    columns: Vec::new(),
                }))
            }
            Relation::Sequence(sequence) => {
                let vars = self.plan.new_vars(SEQUENCE_COLUMNS.len());
                let column = |(var, (name, ty))| Column::new(name, Expr::var(var, ty));
                entry.columns = vars.iter().zip(SEQUENCE_COLUMNS).map(column).collect();
                Node::leaf(Kind::Sequence(vars, Arc::clone(sequence)))
            }
            Relation::Index(..) => {
                return Err(error!(
                    WRONG_OBJECT_TYPE,
                    name.position, "cannot open relation \"{}\"", name.name
                )
                .with_detail("This operation is not supported for indexes."));
            }
        };
        self.mentions[mention].vars = Vars { first, count: self.plan.var_count - first };
        Ok((node, if let Some(binding) = binding { entry.bound_by(binding) } else { entry }))
    }

    /// The last column of the entry is the ordinality.
    fn functions(&mut self, calls: &[ast::Expr], alias: Option<&str>) -> Result<(Node, Entry<'a>)> {
        let first_var = self.next_var();
        self.level().clause = Clause::FromFunction;
        let mut results = Vec::new();
        for call in calls {
            let exprs = self.table_function(call).map_err(at(call.position))?;
            results.extend(exprs.into_iter().map(|expr| Column::new(self.column_name(call), expr)));
        }
        self.level().clause = Clause::From;
        self.level().set_calls = 0;
        let name = Some(results[0].name.clone());
        if let ([only], Some(alias)) = (&mut results[..], alias) {
            only.name = alias.to_owned().into();
        }
        let (mut sets, mut columns) = (Vec::new(), Vec::new());
        for mut result in results {
            if result.expr.args.iter().any(|arg| arg.any(&Expr::returns_set)) {
                let message = "set-returning functions must appear at top level of FROM";
                return Err(error!(FEATURE_NOT_SUPPORTED, result.expr.position, "{message}"));
            }
            sets.push(self.extract(&mut result.expr));
            match result.expr.ty {
                Type::RECORD => columns.extend(self.field_columns(&result.expr)?),
                _ => columns.push(result),
            }
        }
        let ordinality = self.plan.new_var();
        columns.push(Column::new("ordinality", Expr::var(ordinality, Type::INT8)));
        let node = Node::default().then(Kind::Expand(Expand { sets, ordinality }));
        let Rows { node, columns, .. } = self.compute_all(Rows { node, columns, first_var })?;
        Ok((node, Entry { name, columns, ..Entry::default() }))
    }

    /// `unnest(a, b)` is short for one call on each array.
    fn table_function(&mut self, expr: &ast::Expr) -> Result<Vec<Expr>> {
        let call = match &expr.kind {
            ExprKind::Call(call) if call.name.name == "unnest" && call.arguments.len() > 1 => call,
            _ => return Ok(vec![self.expr(expr)?]),
        };
        let mut single = ast::Call::clone(call);
        if !single.argument_names.is_empty() {
            return Err(crate::unsupported("calling unnest with named arguments", 0));
        }
        let calls = std::mem::take(&mut single.arguments).into_iter().map(|array| {
            single.arguments = vec![array];
            self.call(&single)
        });
        calls.collect()
    }
}
