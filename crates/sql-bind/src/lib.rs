#![doc = include_str!("../README.md")]
//!
//! # Design
//!
//! The binder descends once through the syntax tree. Its state is divided into parts. Each part
//! keeps its fields private, and `Binder` (in `binder`) owns them all.
//!
//! | part | module | owns |
//! |---|---|---|
//! | `Lookup` | `lookup` | the catalog and the search path; what a stored text has recorded |
//! | `Budget` | `budget` | the size and the depth so far, and their limits |
//! | `Rights` | `rights` | the locks and privileges for each mention of a relation |
//! | `Records` | `record` | the fields of values of the type `record` |
//! | `GuardCache` | `domain` | the compiled constraints of domains |
//! | `TransactionIds` | `transaction_id` | the variables that hold an `xmin` or a transaction ID |
//! | `Inliner` | `inline` | which calls may be inlined, and which bodies are open |
//! | `Printing` | `print` | the printer, if the binder runs to print a stored text |
//! | `ViewDecisions` | `duplicate_columns` | how each view treats columns with the same value |
//!
//! Beside them is the [`Plan`](quorate_sql_plan::Plan) under construction, which hands out variables.
//!
//! A statement can use other *texts*: views, defaults, checks, policies and the bodies of functions.
//! Such a text must not see the statement's names. So these parts form a `Text`, which
//! `Binder::within` replaces for the duration of an inner text:
//!
//! | part | module | owns |
//! |---|---|---|
//! | `Names` | `names` | the open queries, with their tables and columns |
//! | `CommonNames` | `with` | the visible parts of WITH |
//! | `RoutineVariables` | `variables` | the variables of the routine to which the text belongs |
//! | `RelationChain` | `relation_chain` | the views and policies that lead here, and whose rights apply |
//!
//! `Lookup` also has state for each text: its stored form, and the recording. `Lookup::enter_text` and
//! `leave_text` switch that. So switch texts only with `Binder::within`, or with `Binder::enter_text` and
//! `leave_text`, which do both.
//!
//! ## What a function takes
//!
//! The descent takes the whole `Binder`, since any expression can contain a query or lead to a stored
//! text, and so needs every part. The descent through ordinary expressions and queries consists of
//! `Binder`'s methods. Other constructs, such as INSERT, joins or SQL/JSON, are functions in their own
//! modules, which call back into those methods.
//!
//! A function on expressions that are already bound takes only the parts that it needs. Four groups of
//! parts recur, so each has a type that borrows them:
//!
//! - `Collator` finds the collation of a value. It reads `Lookup` and `Records`.
//! - `Comparer` prepares values for a comparison. It also reads `TransactionIds`, `Printing` and the plan.
//! - `Extractor` replaces expressions with variables. It reads `Lookup`, and changes `Budget`, `Records`,
//!   `TransactionIds` and the plan.
//! - `Typer` inserts casts, and applies operators and functions. It can change all of the above, and
//!   `GuardCache`.
//!
//! None of them reaches `Rights` or `Text`. To bind the check of a domain, `Typer` starts another binder.
//!
//! ## The path of a statement
//!
//! Take `SELECT name FROM users WHERE id = '7'`, where `id` is an `integer`.
//!
//! 1. [`plan()`] creates a binder, and `select` opens a query in `Names`.
//! 2. `from` finds `users` through `Lookup`, and adds a mention to `Rights`. The plan supplies a variable
//!    for each column, and `Names` gets an entry with them. `policy` adds the filters of row security.
//! 3. `column` finds `name` in `Names`, and notes in `Rights` that it needs SELECT.
//! 4. `expression` descends into WHERE, and charges each node to `Budget`. It binds both operands of `=`,
//!    and passes them to `Typer`.
//! 5. `Typer` chooses the operator for integers, and so has `Lookup` read `'7'` as an integer. For
//!    strings, `Comparer` would now apply their collation.
//! 6. `select` puts a filter on the scan. For ORDER BY or GROUP BY, `Extractor` would turn the keys into
//!    variables.
//! 7. `statement` moves the mentions into the plan, and calls the optimizer. The session checks the
//!    privileges at each run, so it can keep the plan.

#![forbid(unsafe_code)]

mod aggregate;
mod assign;
mod assign_part;
mod binder;
mod body;
mod body_result;
mod budget;
mod built_in;
mod call;
mod change;
mod coerce;
mod collation;
mod column;
mod compare;
mod comparer;
mod composite;
mod copy;
mod cursor;
mod domain;
mod duplicate_columns;
mod expression;
mod extract;
mod from;
mod group;
mod grouping_sets;
mod index;
mod index_inputs;
mod inline;
mod insert;
mod join;
mod json;
mod key_action;
mod layout;
mod locking;
mod lookup;
mod marks;
mod merge;
mod names;
mod narrowed_id;
mod operator;
mod order;
mod overload;
mod partition;
mod policy;
mod print;
mod procedural;
mod range_constructor;
mod record;
mod relation_chain;
mod rights;
mod routine;
mod row;
mod row_expression;
mod row_type;
mod select;
mod set_operation;
mod signature;
mod statement;
mod stored;
mod styled_text;
mod subquery;
mod system_column;
mod table_function;
mod target;
mod tracking;
mod transaction_id;
mod trigger;
mod trigger_condition;
mod typer;
mod user_aggregate;
mod user_cast;
mod variables;
mod view;
mod window;
mod with;

use std::borrow::Cow;

use quorate_sql_plan::Tree;
use quorate_sql_plan::expr::{Expr, Var};
use quorate_sql_plan::tree::{Kind, Node};
use quorate_sql_schema::{Catalog, ColumnRef, SearchPath};
use quorate_sql_types::{FormatContext, SqlError, StringSyntax, Type};

use crate::binder::Binder;

pub use crate::layout::Style;
pub use body::{Arguments, StandardBody, check_query, describe_body, parse_body};
pub use body_result::check_final_statement;
pub use coerce::resolve_type;
pub use collation::resolve_collation;
pub use copy::{CopyFrom, has_default, plan_copy_from};
pub use cursor::plan_cursor;
pub use domain::{Reach, compile_domain_check, compile_guards};
pub use index::{formats_of_routines, is_routine_key};
pub use index_inputs::{index_inputs, printable_search_objects};
pub use key_action::{ChildChange, plan_key_action};
pub use partition::compile_bounds;
pub use print::{
    print_body, print_expression, print_index_key, print_operator, print_parameter_default,
    print_partition_bound, print_partition_constraint, print_trigger_condition, print_view,
};
pub use procedural::{Destination, SimpleExpression, bind_conversion, bind_simple};
pub use routine::{describe_parameter_default, plan_call};
pub use row_expression::{Described, Purpose, WholeRow, compile_expression, describe_expression};
pub use signature::RoutineSignature;
pub use statement::{
    can_wait_for_run, outline, plan, plan_arguments, plan_default, plan_validation, plan_view,
    relations_reached,
};
pub use target::updatable_columns;
pub use trigger::has_row_trigger;
pub use trigger_condition::{describe_trigger_condition, plan_trigger_condition};
pub use user_aggregate::{SupportFunction, find_support_function, has_values_of};
pub use variables::{TransitionTable, VariableConflict, Variables};
pub use view::{describe_view, is_security_invoker, view_column_origins};

/// The most columns in a result, as in PostgreSQL.
const COLUMNS_MAX: usize = 1_664;

/// What gives meaning to the names and literals of a statement.
#[derive(Clone, Copy)]
pub struct Scope<'a> {
    pub catalog: &'a Catalog,
    /// Where to look for names without a schema.
    pub path: &'a SearchPath,
    /// Reads literals.
    pub format: &'a dyn FormatContext,
}

impl Scope<'_> {
    pub fn string_syntax(&self) -> StringSyntax {
        self.format.settings().string_syntax
    }
}

/// The parameters that a statement may use.
#[derive(Clone, Copy)]
pub enum Parameters<'a> {
    None,
    /// Any number. Their use decides the types that are not given here.
    Inferred(&'a [Option<Type>]),
    /// The variables of a routine. Each variable that the statement reads becomes a parameter.
    Variables(&'a dyn Variables),
}

/// Builds an error from the name of its SQLSTATE, its position or 0, and its message.
macro_rules! error {
    ($code:ident, $position:expr, $($message:tt)+) => {
        $crate::at($position)(quorate_sql_types::SqlError::new(
            quorate_sql_types::SqlState::$code,
            format!($($message)+),
        ))
    };
}
use error;

/// Adds a position to an error. 0 stands for none.
fn at(position: u32) -> impl Fn(SqlError) -> SqlError {
    move |error| if position == 0 { error } else { error.with_position(position) }
}

fn unsupported(what: impl std::fmt::Display, position: u32) -> SqlError {
    at(position)(SqlError::unsupported(what))
}

/// A bound query.
struct Rows<'a> {
    node: Node,
    /// Expressions on the node's rows. A literal may still have the type `unknown`.
    columns: Vec<Column<'a>>,
    /// Variables below this one belong to outer queries.
    first_var: Var,
}

#[derive(Clone)]
struct Column<'a> {
    name: Cow<'a, str>,
    expr: Expr,
    origin: Option<ColumnRef>,
    /// The mention of the origin, if using the column takes a privilege.
    mention: Option<usize>,
}

impl<'a> Column<'a> {
    fn new(name: impl Into<Cow<'a, str>>, expr: Expr) -> Self {
        Self { name: name.into(), expr, origin: None, mention: None }
    }
}

impl Rows<'_> {
    fn push(&mut self, kind: Kind) {
        self.node = std::mem::take(&mut self.node).then(kind);
    }

    fn exprs(&self) -> Vec<Expr> {
        self.columns.iter().map(|column| column.expr.clone()).collect()
    }

    fn into_tree(self) -> Tree {
        Tree {
            root: self.node,
            outputs: self.columns.into_iter().map(|column| column.expr).collect(),
        }
    }
}
