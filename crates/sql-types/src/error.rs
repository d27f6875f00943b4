//! Errors and notices, with the fields of PostgreSQL's protocol.

use std::fmt;
use std::ops::{Deref, DerefMut};

use serde::{Deserialize, Serialize};

use crate::{SqlState, Type};

/// Deep recursion adds no further lines to a context of this size.
const CONTEXT_BYTES_MAX: usize = 64 << 10;

/// The result of anything that a statement does.
pub type Result<T, E = SqlError> = std::result::Result<T, E>;

/// An error for the client. It is one pointer wide, and dereferences to its [`Report`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SqlError(Box<Report>);

/// The fields of an error or a notice.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// What programs act on.
    pub code: SqlState,
    /// One line, without a capital or a full stop.
    pub message: String,
    /// Further facts, in sentences.
    pub detail: Option<String>,
    /// Advice, in sentences.
    pub hint: Option<String>,
    /// The place in the statement's text, in characters from 1.
    pub position: Option<u32>,
    /// What was running, such as a line of COPY.
    pub context: Option<String>,
    /// The schema of the object concerned.
    pub schema: Option<String>,
    pub table: Option<String>,
    pub column: Option<String>,
    /// The constraint that was violated.
    pub constraint: Option<String>,
    /// The type concerned. This field and the following never travel between nodes.
    #[serde(skip)]
    pub datatype: Option<String>,
    /// The statement of a routine to which `position` refers, instead of the client's statement.
    #[serde(skip)]
    pub internal_query: Option<String>,
    /// Whether it comes from RAISE. Its code then says nothing about the cluster.
    #[serde(skip)]
    pub is_raised: bool,
    /// Whether PostgreSQL would fail too.
    #[serde(skip)]
    pub parity: Parity,
}

/// Whether PostgreSQL has an error too.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Parity {
    /// A limit then counts as Quorate's own, and any other error as PostgreSQL's. So a new limit cannot be
    /// forgotten, and neither can a limit that a range reports.
    #[default]
    Unstated,
    /// PostgreSQL would have gone on.
    OnlyQuorate,
    /// PostgreSQL has the same limit.
    SharedLimit,
}

macro_rules! setters {
    ($($setter:ident => $field:ident,)*) => {$(
        #[doc = concat!("Sets [`Report::", stringify!($field), "`].")]
        #[must_use]
        pub fn $setter(mut self, $field: impl Into<String>) -> Self {
            self.$field = Some($field.into());
            self
        }
    )*};
}

impl SqlError {
    /// An error with only a code and a message.
    #[cold]
    pub fn new(code: SqlState, message: impl Into<String>) -> Self {
        Self(Box::new(Report {
            code,
            message: message.into(),
            detail: None,
            hint: None,
            position: None,
            context: None,
            schema: None,
            table: None,
            column: None,
            constraint: None,
            datatype: None,
            internal_query: None,
            is_raised: false,
            parity: Parity::Unstated,
        }))
    }

    /// 0A000: "`what` is not supported".
    pub fn unsupported(what: impl fmt::Display) -> Self {
        Self::missing_feature(format!("{what} is not supported"))
    }

    /// The same for what PostgreSQL refuses too.
    pub fn unsupported_by_postgres(what: impl fmt::Display) -> Self {
        Self::new(SqlState::FEATURE_NOT_SUPPORTED, format!("{what} is not supported"))
    }

    /// 0A000 for what Quorate lacks. A handler for OTHERS does not catch it.
    pub fn missing_feature(message: impl Into<String>) -> Self {
        Self::new(SqlState::FEATURE_NOT_SUPPORTED, message).only_in_quorate()
    }

    /// Marks a refusal that PostgreSQL does not make. A handler for OTHERS does not catch it.
    #[must_use]
    pub fn only_in_quorate(mut self) -> Self {
        self.parity = Parity::OnlyQuorate;
        self
    }

    /// 54000 for a limit that PostgreSQL has too.
    pub fn shared_limit(message: impl Into<String>) -> Self {
        let mut error = Self::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message);
        error.parity = Parity::SharedLimit;
        error
    }

    /// Whether PostgreSQL may have gone on, so that the author of a routine cannot expect it.
    pub fn is_only_in_quorate(&self) -> bool {
        let limits = [SqlState::PROGRAM_LIMIT_EXCEEDED, SqlState::STATEMENT_TOO_COMPLEX];
        match self.parity {
            Parity::Unstated => !self.is_raised && limits.contains(&self.code),
            Parity::OnlyQuorate => true,
            Parity::SharedLimit => false,
        }
    }

    /// XX000: a fault of Quorate's.
    pub fn internal(message: impl Into<String>) -> Self {
        Self::new(SqlState::INTERNAL_ERROR, message)
    }

    /// XX001: stored bytes cannot be decoded.
    pub fn corrupt(what: impl fmt::Display) -> Self {
        Self::new(SqlState::DATA_CORRUPTED, format!("stored {what} is damaged"))
    }

    /// 22023: an argument or a setting has an invalid value.
    pub fn invalid_parameter(message: impl Into<String>) -> Self {
        Self::new(SqlState::INVALID_PARAMETER_VALUE, message)
    }

    /// 22003: a result does not fit its type.
    pub fn out_of_range(what: impl fmt::Display) -> Self {
        Self::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, format!("{what} out of range"))
    }

    /// 22012.
    pub fn division_by_zero() -> Self {
        Self::new(SqlState::DIVISION_BY_ZERO, "division by zero")
    }

    pub(crate) fn invalid_text(ty: Type, text: &str) -> Self {
        crate::work::read(text.len());
        let message = format!("invalid input syntax for type {ty}: \"{text}\"");
        Self::new(SqlState::INVALID_TEXT_REPRESENTATION, message)
    }

    /// Sets [`Report::position`], unless an inner step has set a more exact one.
    #[must_use]
    pub fn with_position(mut self, position: u32) -> Self {
        self.position.get_or_insert(position);
        self
    }

    /// Adds a line to the context, for the next outer routine or statement.
    #[must_use]
    pub fn within(mut self, place: impl fmt::Display) -> Self {
        let context = self.context.get_or_insert_default();
        if context.len() < CONTEXT_BYTES_MAX {
            context.extend((!context.is_empty()).then_some('\n'));
            context.push_str(&place.to_string());
        }
        self
    }

    setters! {
        with_datatype => datatype,
        with_detail => detail,
        with_hint => hint,
        with_context => context,
        with_schema => schema,
        with_table => table,
        with_column => column,
        with_constraint => constraint,
    }
}

impl Deref for SqlError {
    type Target = Report;

    fn deref(&self) -> &Report {
        &self.0
    }
}

impl DerefMut for SqlError {
    fn deref_mut(&mut self) -> &mut Report {
        &mut self.0
    }
}

impl fmt::Display for SqlError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.code, self.message)
    }
}

impl std::error::Error for SqlError {}

/// A message to the client that does not end the statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notice {
    /// Clients filter by this, with `client_min_messages`.
    pub severity: Severity,
    /// The same fields as an error has.
    pub report: SqlError,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// For the author of a routine.
    Debug,
    /// For the operator.
    Log,
    /// Output that the statement requested.
    Info,
    /// Something that the user may want to know.
    Notice,
    /// A likely mistake.
    Warning,
}

impl Severity {
    /// The word that the protocol uses.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Debug => "DEBUG",
            Self::Log => "LOG",
            Self::Info => "INFO",
            Self::Notice => "NOTICE",
            Self::Warning => "WARNING",
        }
    }
}

impl Notice {
    /// A message of the severity NOTICE.
    pub fn new(code: SqlState, message: impl Into<String>) -> Self {
        Self { severity: Severity::Notice, report: SqlError::new(code, message) }
    }

    pub fn warning(code: SqlState, message: impl Into<String>) -> Self {
        Self { severity: Severity::Warning, report: SqlError::new(code, message) }
    }
}
