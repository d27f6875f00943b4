//! A compiled body.

use std::fmt;
use std::sync::{Arc, OnceLock};

use quorate_sql_bind::VariableConflict;
use quorate_sql_parser::plpgsql::{Condition, Counting, CurrentItem, ErrorField, Raise};
use quorate_sql_parser::utility::{Chain, Distance, Scroll};
use quorate_sql_parser::{Statement, ast};
use quorate_sql_schema::Column;
use quorate_sql_types::{CollationId, Result, SqlError, StringSyntax, Type, Typmod};

use super::compile::Lookup;
use super::error;
use super::names::{Names, Visible};
use super::trigger::{TriggerFact, TriggerSite};
use crate::{Ending, PreparedStatement};

/// The slot of FOUND.
pub(super) const FOUND: usize = 0;
/// The slot of the first parameter, or of NEW. The others follow.
pub(super) const FIRST_PARAMETER: usize = 1;

pub(super) struct Program {
    /// The routine's signature, as contexts show it.
    pub(super) title: String,
    pub(super) code: Vec<Step>,
    pub(super) slots: Vec<Slot>,
    pub(super) names: Names,
    /// The slots of the output parameters.
    pub(super) outputs: Vec<usize>,
    pub(super) expression_count: usize,
    pub(super) conflict: VariableConflict,
    pub(super) prints_strict_parameters: bool,
    /// The syntax in which the body was read. `None` if it has no backslash.
    pub(super) string_syntax: Option<StringSyntax>,
    /// What the declarations have found in the catalog.
    pub(super) lookups: Vec<Lookup>,
    pub(super) trigger: Option<TriggerSite>,
    /// The TG_ variables that the body mentions. Their slots follow NEW and OLD.
    pub(super) trigger_facts: Vec<&'static TriggerFact>,
}

/// The declaration of a variable.
pub(super) struct Slot {
    pub(super) name: String,
    pub(super) declared: SlotType,
    pub(super) is_constant: bool,
    pub(super) is_not_null: bool,
}

impl Slot {
    pub(super) fn check_writable(&self) -> Result<()> {
        if !self.is_constant {
            return Ok(());
        }
        Err(error!(ERROR_IN_ASSIGNMENT, "variable \"{}\" is declared CONSTANT", self.name))
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct SlotType {
    pub(super) ty: Type,
    pub(super) typmod: Typmod,
    pub(super) collation: Option<CollationId>,
}

impl From<Type> for SlotType {
    fn from(ty: Type) -> Self {
        Self { ty, typmod: Typmod::NONE, collation: None }
    }
}

impl From<&Column> for SlotType {
    fn from(column: &Column) -> Self {
        Self { ty: column.ty, typmod: column.typmod, collation: column.collation }
    }
}

impl Program {
    /// Where a frame keeps a variable's [former fields](super::former).
    #[inline]
    pub(super) fn hidden_slot(&self, slot: usize) -> usize {
        self.slots.len() + slot
    }

    /// The variable that this slot belongs to, also if it is hidden.
    pub(super) fn variable_of(&self, slot: usize) -> usize {
        slot % self.slots.len()
    }
}

pub(super) struct Step {
    pub(super) instruction: Instruction,
    pub(super) location: Location,
}

/// What a context says after the routine's name.
#[derive(Clone, Copy)]
pub(super) enum Location {
    Unknown,
    Statement { line: u32, name: &'static str },
    Declaration { line: u32 },
    Result,
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unknown => Ok(()),
            Self::Statement { line, name } => write!(f, " line {line} at {name}"),
            Self::Declaration { line } => {
                write!(f, " line {line} during statement block local variable initialization")
            }
            Self::Result => f.write_str(" while casting return value to function's return type"),
        }
    }
}

/// `to` is a place in the code.
pub(super) enum Instruction {
    Assign(Box<Expression>),
    /// Sets the variable in this slot to NULL.
    Clear(usize),
    Jump {
        to: usize,
    },
    JumpUnless {
        condition: Box<Expression>,
        to: usize,
    },
    /// Ends the open loops, blocks and handlers, except the outermost `depth`.
    Leave {
        depth: usize,
    },
    /// Opens a loop.
    Begin(Box<LoopSource>),
    /// Gives the innermost loop's next value to its targets, or else jumps.
    Next {
        targets: Targets,
        to: usize,
    },
    /// Opens a block that has handlers.
    Protect(Handlers),
    Return(Option<Box<Expression>>),
    ReturnNext(Option<Box<Expression>>),
    Fail(SqlError),
    RaiseAgain,
    Act(Box<Action>),
}

/// The instructions that always continue with the next one, and usually need the session.
pub(super) enum Action {
    Run(Command, Option<IntoTargets>),
    Perform(Command),
    Call(Command),
    ReturnQuery(Command),
    Raise(Raise<Box<Expression>>),
    Assert {
        condition: Box<Expression>,
        message: Option<Box<Expression>>,
    },
    Diagnostic(Target, CurrentItem),
    StackedDiagnostic(Target, ErrorField),
    Open(Opening),
    Fetch(Fetch),
    /// With the slot of the cursor's name.
    Close(usize),
    EndTransaction(Ending, Chain),
}

/// Where a loop gets its values.
pub(super) enum LoopSource {
    Count(Counting<Box<Expression>>),
    Rows(Command),
    Cursor(Opening),
    Elements(Elements),
}

pub(super) struct Elements {
    pub(super) array: Box<Expression>,
    /// A hidden slot for the array, so that its memory counts.
    pub(super) holder: usize,
    pub(super) slice: usize,
    pub(super) targets: Targets,
}

#[derive(Default)]
pub(super) struct Handlers {
    pub(super) list: Vec<Handler>,
    pub(super) sqlstate: usize,
    pub(super) sqlerrm: usize,
}

pub(super) struct Handler {
    pub(super) conditions: Vec<Condition>,
    pub(super) start: usize,
}

pub(super) struct Opening {
    pub(super) cursor: usize,
    pub(super) scroll: Scroll,
    pub(super) query: Command,
}

pub(super) struct Fetch {
    pub(super) cursor: usize,
    pub(super) distance: Distance,
    pub(super) count: Option<Box<Expression>>,
    pub(super) targets: Option<Targets>,
}

pub(super) enum Command {
    Static(Arc<Sql>),
    Dynamic { text: Box<Expression>, arguments: Vec<Expression> },
}

pub(super) struct IntoTargets {
    pub(super) is_strict: bool,
    pub(super) targets: Targets,
}

/// A variable, or one of its fields.
#[derive(Clone)]
pub(super) struct Target {
    pub(super) slot: usize,
    pub(super) field: Option<String>,
}

impl Target {
    pub(super) fn whole(slot: usize) -> Self {
        Self { slot, field: None }
    }
}

/// What receives a row.
#[derive(Clone)]
pub(super) enum Targets {
    /// The variable in this slot takes all of it.
    Whole(usize),
    /// Each takes one column.
    List(Vec<Target>),
}

/// A statement or an expression in the body.
pub(super) struct Sql {
    pub(super) quote: Quote,
    pub(super) tree: Result<Statement>,
    pub(super) visible: Visible,
    pub(super) prepared: OnceLock<PreparedStatement>,
}

/// SQL as errors show it.
#[derive(Clone)]
pub(super) struct Quote {
    pub(super) kind: QuoteKind,
    pub(super) text: Arc<str>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum QuoteKind {
    Statement,
    Expression,
    Assignment,
}

impl Quote {
    /// Names this text in an error: as the subject of its position, or else in its context.
    pub(super) fn blame(&self, mut error: SqlError) -> SqlError {
        if error.position.is_some() && error.internal_query.is_none() {
            error.internal_query = Some(self.text.to_string());
            return error;
        }
        error.within(self)
    }
}

impl fmt::Display for Quote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let noun = match self.kind {
            QuoteKind::Statement => "SQL statement",
            QuoteKind::Expression => "PL/pgSQL expression",
            QuoteKind::Assignment => "PL/pgSQL assignment",
        };
        write!(f, "{noun} \"{}\"", self.text)
    }
}

pub(super) struct Expression {
    /// Its place among the bindings.
    pub(super) id: usize,
    /// The query that computes it.
    pub(super) sql: Sql,
    /// Present if the text has no clause such as FROM.
    pub(super) plain: Option<ast::Expr>,
    pub(super) purpose: Purpose,
}

/// What happens to the value of an expression.
pub(super) enum Purpose {
    /// Its instruction takes it as it is.
    Any,
    /// Its instruction takes it after a conversion to this type.
    As(Type),
    /// The operand of CASE: this slot takes the value and its type.
    Operand(usize),
    Assign(Assignment),
}

pub(super) struct Assignment {
    pub(super) target: Target,
    /// The subscripts and fields within the target.
    pub(super) part: ast::Target,
    /// The same, with parameters for the subscripts. If the assignment needs a query, that computes
    /// them as further columns.
    pub(super) part_after_query: ast::Target,
    pub(super) subscript_columns: usize,
}
