//! The elements of FROM.

use std::sync::Arc;

use quorate_sql_parser::ast::{self, FromSource};
use quorate_sql_plan::expr::{Expr, Var, Vars};
use quorate_sql_plan::tree::{JoinKind, Kind, Node, VirtualScan};
use quorate_sql_schema::{Privileges, Relation, TableLock, VirtualTable};
use quorate_sql_types::{Result, Type};

use crate::duplicate_columns::separate_duplicates;
use crate::join::bind_join;
use crate::json::json_table;
use crate::lookup::Found;
use crate::names::{
    Entry, EntryKind, Whole, open_columns, relation_columns, rename_columns, row_vars,
};
use crate::partition::{Descent, rows_of};
use crate::policy::visible_rows;
use crate::system_column::Handles;
use crate::table_function::{bind_functions, function_results, numbered_results};
use crate::trigger::{transition_scan, transition_table};
use crate::{Binder, Column, Rows, error};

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
    pub(crate) fn table(&mut self, item: &ast::FromItem) -> Result<Node> {
        let ast::FromItem { source, alias } = item;
        self.budget.count_relation()?;
        let first = self.plan.var_count;
        let earlier = self.level().entries.len();
        let alias_name = alias.as_ref().map(|alias| alias.table.name.as_str());
        let (node, mut entry) = match source {
            FromSource::Table { name, only } => match self.common_scan(name)? {
                Some(common) => common,
                None => {
                    self.relation(name, alias_name.unwrap_or(&name.name), Descent::of(*only))?
                }
            },
            FromSource::Query(query)
            | FromSource::Lateral(query)
            | FromSource::SingleColumn(query) => {
                self.level().hidden =
                    if matches!(source, FromSource::Query(_)) { earlier } else { 0 };
                let rows = self.table_query(query, None)?;
                let Rows { node, columns, .. } = separate_duplicates(self, rows)?;
                self.level().hidden = 0;
                if matches!(source, FromSource::SingleColumn(_)) && columns.len() != 1 {
                    return Err(error!(SYNTAX_ERROR, 0, "subquery must return only one column"));
                }
                (node, Entry { columns, kind: EntryKind::Query, ..Entry::default() })
            }
            FromSource::Functions { calls, ordinality: true, lateral: _ } => {
                let results = function_results(self, calls, alias_name)?;
                let (node, entry) = numbered_results(&mut self.typer(), results)?;
                (node, Entry { kind: EntryKind::Other, whole: Whole::Columns, ..entry })
            }
            FromSource::Functions { calls, .. } => bind_functions(self, calls, alias_name)?,
            FromSource::JsonTable { table, lateral: _ } => json_table(self, table)?,
            FromSource::Join(join) => {
                let node = bind_join(self, join)?;
                if alias.is_none() {
                    return Ok(node);
                }
                let columns = open_columns(&self.level().entries.split_off(earlier));
                (node, Entry { columns, ..Entry::default() })
            }
        };
        entry.vars = Vars { first, count: self.plan.var_count - first };
        if let Some(alias) = alias {
            if entry.relation.is_some() && !alias.columns.is_empty() {
                entry.present.get_or_insert_with(|| entry.columns.clone());
            }
            rename_columns(&mut entry.columns, alias)?;
            entry = entry.renamed(&alias.table.name);
        }
        self.budget.spend(entry.columns.len())?;
        self.printer.show(|out| out.table(item, &mut entry));
        self.level().entries.push(entry);
        Ok(node)
    }

    pub(crate) fn relation(
        &mut self,
        name: &ast::QualifiedName,
        alias: &str,
        descent: Descent,
    ) -> Result<(Node, Entry<'a>)> {
        if let Some(table) = transition_table(&self.text.variables, name) {
            return transition_scan(&self.lookup, &mut self.plan, &name.name, table);
        }
        let Found { relation, binding } = self.lookup.find_relation(name)?;
        let oid = relation.oid();
        let first = self.plan.var_count;
        let mention = self.rights.use_relation(
            &self.text.chain,
            oid,
            TableLock::AccessShare,
            Privileges::SELECT,
        );
        let columns = |vars: &mut dyn Iterator<Item = Var>| {
            relation_columns(oid, relation.columns(), vars, Some(mention))
        };
        let mut entry = Entry {
            name: Some(relation.name().into()),
            schema: Some(self.lookup.schema_name(relation.schema())),
            relation: Some(relation),
            row_type: relation.row_type(),
            table_oid: (relation.noun() != "view").then_some(oid),
            ..Entry::default()
        };
        let node = match relation {
            Relation::Table(table) => {
                let vars = row_vars(&mut self.plan, table);
                entry.kind = EntryKind::Table(table);
                entry.handles = Handles::of_stored_row(vars.last());
                entry.columns = columns(&mut vars.iter());
                let scan = rows_of(self, table, alias, vars, descent)?;
                visible_rows(self, scan, mention, vars)?
            }
            Relation::View(view) if self.printer.is_active() => {
                entry.kind = EntryKind::Query;
                entry.columns = columns(&mut self.plan.new_vars(view.columns.len()).iter());
                Node::default()
            }
            Relation::View(view) => {
                let rows = self.view(view)?;
                let rows = separate_duplicates(self, rows)?;
                let mut vars = rows.columns.iter().filter_map(|column| column.expr.as_var());
                entry.kind = EntryKind::Query;
                entry.columns = columns(&mut vars);
                rows.node
            }
            Relation::Virtual(table) => {
                self.plan.reads_catalog = true;
                self.session_uses += 1;
                let vars = self.plan.new_vars(table.columns.len());
                let table = Arc::clone(table);
                entry.columns = columns(&mut vars.iter());
                virtual_scan(table, alias, vars)
            }
            Relation::Sequence(sequence) => {
                let vars = self.plan.new_vars(SEQUENCE_COLUMNS.len());
                let column = |(var, (name, ty))| Column::new(name, Expr::var(var, ty));
                entry.columns = vars.iter().zip(SEQUENCE_COLUMNS).map(column).collect();
                Node::leaf(Kind::Sequence(vars, Arc::clone(sequence)))
            }
            Relation::Index(..) | Relation::Composite(_) => {
                return Err(error!(
                    WRONG_OBJECT_TYPE,
                    name.position, "cannot open relation \"{}\"", name.name
                )
                .with_detail("An index or a composite type has no rows to read."));
            }
        };
        self.rights.set_vars(mention, Vars { first, count: self.plan.var_count - first });
        Ok((node, if let Some(binding) = binding { entry.bound_by(binding) } else { entry }))
    }
}

fn virtual_scan(table: Arc<VirtualTable>, alias: &str, vars: Vars) -> Node {
    Node::leaf(Kind::Virtual(VirtualScan {
        table,
        alias: alias.into(),
        vars,
        equal: Vec::new(),
        listed: None,
        columns: Vec::new(),
    }))
}
