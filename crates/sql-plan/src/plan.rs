//! A planned statement.

use std::any::Any;
use std::sync::{Arc, OnceLock};

use quorate_sql_schema::{Catalog, ColumnRef, RelationUse, RowLayouts};
use quorate_sql_types::{CollationId, Oid, SqlError, Type, Typmod, Value};

use crate::expr::{Expr, Op, Var, Vars};
use crate::tree::{Kind, Node};
use crate::{LeafUse, ProcedureCall, RoutineCall, Variable};

/// A statement that is ready to run. It is valid for one version of the catalog and one search
/// path. Unless the planner was given the values of the parameters, it is valid for any.
#[derive(Debug, Default)]
pub struct Plan {
    /// What the command tag says.
    pub command: Command,
    /// The columns of the result. For COPY FROM, those of the input.
    pub columns: Arc<Vec<ResultColumn>>,
    /// For a cursor: after its columns, each row has a handle from each of these tables.
    pub cursor_tables: Vec<Oid>,
    /// False for a change without RETURNING. A SELECT returns rows even without columns.
    pub returns_rows: bool,
    /// The types of `$1` and the following.
    pub parameters: Vec<Type>,
    /// In a routine, the variable behind each parameter.
    pub variables: Vec<Variable>,
    /// Arrays that depend only on those. Once sorted, they are the next parameters.
    pub lists: Vec<Expr>,
    /// The relations to check rights for, in the order in which to lock them.
    pub relations: Vec<RelationUse>,
    /// The row types whose definitions its built-in functions look up while it runs.
    pub consulted_rows: RowLayouts,
    /// Its scans of partitioned tables.
    pub leaf_uses: Vec<LeafUse>,
    /// The routines on which the user needs EXECUTE, including inlined ones.
    pub routines: Vec<Oid>,
    /// Whether an expression calls a routine, which can read what the plan does not show.
    pub calls_routines: bool,
    /// Whether such a routine is volatile, and so can also write.
    pub calls_volatile_routines: bool,
    pub changes_settings: bool,
    /// Whether it may take the text of a `pg_node_tree`, in which it must not search.
    pub casts_node_tree: bool,
    /// The calls that have the same result for all rows, so that the executor runs them once.
    pub fixed_calls: Vec<Arc<RoutineCall>>,
    pub has_triggers: bool,
    /// Whether one of its scans needs the statement's snapshot.
    pub reads_snapshot: bool,
    /// Whether its result depends on the definition of a table that it need not read, as after the removal
    /// of a join. A node that has missed a change of that table learns so only from a new timestamp.
    pub has_unread_tables: bool,
    /// Whether it calls `pg_current_snapshot`, for which failed nodes must be fenced before the snapshot.
    pub bounds_open_transactions: bool,
    /// Present for CALL.
    pub procedure: Option<ProcedureCall>,
    /// An error that only running the statement raises, and not preparing it.
    pub refusal: Option<SqlError>,
    /// Whether it changes or locks rows. Functions on sequences do not count.
    pub writes: bool,
    /// Whether its result depends on more of the catalog than its relations.
    pub reads_catalog: bool,
    /// Whether it reads `ctid`, `xmin` or `xmax` of a stored row.
    pub reads_system_columns: bool,
    /// The tables whose `xmin` it reads.
    pub xmin_tables: Vec<Oid>,
    /// Whether it reads a feed, so that any time may pass between two rows.
    pub has_feed: bool,
    /// False if the meaning of a literal depends on the time or on settings.
    pub is_cacheable: bool,
    /// The settings that decide which indexes it may use, and what its inlined routines mean.
    pub formats: crate::FormatSet,
    /// Those under which it was made. Some tell the executor which shortcuts it may take.
    pub rules: crate::Rules,
    /// About how many bytes of memory it takes.
    pub size: usize,
    /// The estimated cost of one run, with all subqueries.
    pub cost: f64,
    /// Whether the values of its parameters could lead to a better plan.
    pub depends_on_values: bool,
    /// The computed columns of views and subqueries that have only FROM and WHERE, in ascending order.
    /// PostgreSQL merges such a query into its user, so these columns run only where they are used.
    pub mergeable_columns: Vec<crate::expr::Var>,
    /// The statement itself.
    pub main: Tree,
    /// The queries inside expressions.
    pub subqueries: Vec<Subquery>,
    /// The parts of WITH, and the working tables of recursive queries.
    pub common_tables: Vec<CommonTable>,
    /// All variables are below this number.
    pub var_count: usize,
    /// The IDs of all nodes are below this number.
    pub node_count: usize,
    /// What the executor compiles from the plan at its first run, for all later ones.
    pub compiled: OnceLock<Box<dyn Any + Send + Sync>>,
}

impl Plan {
    /// Whether the statement must take its snapshot before it runs: because a routine could wait for
    /// another transaction ahead of the first read, or for [`Self::has_unread_tables`].
    pub fn needs_early_snapshot(&self) -> bool {
        let may_wait = self.has_triggers || self.calls_volatile_routines;
        (self.has_unread_tables || self.reads_snapshot && may_wait) && !self.has_feed
    }

    /// Whether two runs of the main query on the same data may differ.
    pub fn is_volatile(&self) -> bool {
        self.main.is_volatile()
    }

    /// Whether any expression reads this variable, or any operator passes it on.
    pub fn reads(&self, var: Var) -> bool {
        let subqueries = self.subqueries.iter().map(|subquery| &subquery.tree);
        let common_tables = self.common_tables.iter().map(|table| &table.tree);
        let is_wanted = |read: Var| read == var;
        subqueries.chain(common_tables).flatten().chain([&self.main]).any(|tree| {
            let mut is_passed = false;
            tree.root.walk(&mut |node| is_passed |= node.output.contains(&var));
            is_passed
                || tree.root.reads(&is_wanted)
                || tree.outputs.iter().any(|output| output.reads(&is_wanted))
        })
    }

    /// Fills [`Self::consulted_rows`].
    pub fn note_consulted_rows(&mut self, catalog: &Catalog) {
        let rows = &mut self.consulted_rows;
        let subqueries = self.subqueries.iter().map(|subquery| &subquery.tree);
        let common_tables = self.common_tables.iter().map(|table| &table.tree);
        for tree in subqueries.chain(common_tables).flatten().chain([&self.main]) {
            tree.outputs.iter().for_each(|output| output.add_consulted_rows(rows, catalog));
            tree.root.walk(&mut |node| {
                node.kind.each_expr(&mut |expr| expr.add_consulted_rows(rows, catalog));
                let calls = match &node.kind {
                    Kind::Aggregate(own) | Kind::SortedAggregate(own) => &own.calls[..],
                    Kind::Window(window) => &window.calls[..],
                    _ => &[],
                };
                calls.iter().flat_map(|call| &call.args).for_each(|arg| rows.add(arg.ty, catalog));
            });
        }
    }

    /// Replaces the parameters with constants.
    pub(crate) fn bind_parameters(&mut self, values: &[Value]) {
        let subqueries = self.subqueries.iter_mut().map(|subquery| &mut subquery.tree);
        let common_tables = self.common_tables.iter_mut().map(|table| &mut table.tree);
        for tree in subqueries.chain(common_tables).flatten().chain([&mut self.main]) {
            tree.rewrite(&mut |expr| {
                expr.replace(&mut |part| {
                    let Op::Parameter(place) = part.op else { return None };
                    Some(Expr::constant(values.get(place)?.clone(), part.ty))
                });
            });
        }
    }

    pub fn new_vars(&mut self, count: usize) -> Vars {
        self.var_count += count;
        Vars { first: self.var_count - count, count }
    }

    pub(crate) fn new_node_id(&mut self) -> usize {
        self.node_count += 1;
        self.node_count - 1
    }

    pub fn new_var(&mut self) -> Var {
        self.new_vars(1).at(0)
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Command {
    /// SELECT, VALUES or TABLE.
    #[default]
    Select,
    /// INSERT or COPY FROM.
    Insert,
    Update,
    Delete,
    Merge,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResultColumn {
    /// Its name, which need not be unique.
    pub name: String,
    pub ty: Type,
    pub typmod: Typmod,
    /// For a table or a view that is made from the query.
    pub collation: ColumnCollation,
    /// The column of a relation that it shows unchanged.
    pub origin: Option<ColumnRef>,
}

/// The collation of a query's column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ColumnCollation {
    /// The collation of the column's type, if any.
    OfType,
    /// Another one.
    Own(CollationId),
    /// Its sources disagree.
    Indeterminate,
}

/// Operators, and the values to take from each of their rows.
#[derive(Debug, Default)]
pub struct Tree {
    pub root: Node,
    /// One for each column.
    pub outputs: Vec<Expr>,
}

impl Tree {
    /// Whether a second run could have another result, or an effect.
    pub fn is_volatile(&self) -> bool {
        self.root.is_volatile() || self.outputs.iter().any(Expr::is_volatile)
    }

    /// Visits all expressions.
    pub fn rewrite(&mut self, visit: &mut dyn FnMut(&mut Expr)) {
        self.root.rewrite(visit);
        self.outputs.iter_mut().for_each(visit);
    }
}

/// A query inside an expression. It sees the outer row only through its parameters.
#[derive(Debug)]
pub struct Subquery {
    /// How its rows become a value.
    pub kind: SubqueryKind,
    /// They receive the arguments of the expression.
    pub parameters: Vec<Var>,
    /// Whether several expressions may run it, so that it cannot become a join.
    pub is_shared: bool,
    /// `None` if no expression of the plan needs it any more.
    pub tree: Option<Tree>,
}

/// How the rows of a [`Subquery`] become a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SubqueryKind {
    /// The output of the only row, or NULL without a row.
    Scalar,
    /// Whether there is a row.
    Exists,
    /// An array of the outputs.
    Array,
    /// The OR of the outputs.
    Any {
        /// So many of the first parameters are the left side of the comparison.
        operands: usize,
    },
    /// Like `Any`, but no true output follows a NULL.
    HashedAny,
}

/// Rows that are computed once, for any number of readers.
#[derive(Debug)]
pub struct CommonTable {
    /// Its name in WITH.
    pub name: String,
    /// `None` if it is unused or inlined, or if a recursive query supplies the rows.
    pub tree: Option<Tree>,
    pub timing: Timing,
    /// The number of its scans.
    pub readers: usize,
    /// Whether its tree may replace its only scan.
    pub may_inline: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Timing {
    /// As far as its readers need: a query.
    OnDemand,
    /// Before the main statement: a change that has readers. So no change ever starts between
    /// another change's lock and its write.
    Before,
    /// After the main statement's changes: a change without readers.
    After,
}
