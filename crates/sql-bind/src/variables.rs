//! The names that a routine gives to its statements.

use quorate_sql_plan::Variable;
use quorate_sql_schema::{StoredSql, Transition};
use quorate_sql_types::{Oid, Result, Value};

/// The variables that one statement of a routine can see.
pub trait Variables: Sync {
    /// Resolves all parts of a name such as `x`, `label.x`, `row.field` or `label.row.field`.
    ///
    /// # Errors
    /// If the name leads into a record that lacks the field. A column of that name overrides the error.
    fn named(&self, name: &[&str]) -> Result<Option<Variable>>;

    /// Resolves `$1`, which has the place 0, and the following.
    fn numbered(&self, place: usize) -> Option<Variable>;

    /// Decides between a variable and a column of the same name.
    fn conflict(&self) -> VariableConflict;

    /// Whether a variable of an earlier plan still has that type and position. A record can change both.
    fn still_has(&self, variable: &Variable) -> bool;

    /// The present value of a variable that it still has.
    fn value(&self, variable: &Variable) -> Result<Value>;

    /// Resolves the name of a trigger's transition table.
    fn transition_table(&self, _name: &str) -> Option<TransitionTable> {
        None
    }

    /// What the statement's other names meant, if it comes from a body in standard SQL.
    fn stored(&self) -> Option<&StoredSql> {
        None
    }
}

/// The meaning of a name that is both a variable and a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VariableConflict {
    /// The statement fails with 42702.
    Error,
    /// The variable wins.
    UseVariable,
    /// The column wins.
    UseColumn,
}

/// The changed rows that a trigger can read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TransitionTable {
    /// The table whose columns they have.
    pub table: Oid,
    /// Their state.
    pub side: Transition,
}
