//! Evaluates SQL/JSON paths.
//!
//! Each step passes its items on one at a time. So they can borrow from the document, and a test
//! for existence stops at the first.

mod method;
mod moment;
mod predicate;
mod search;
mod walk;
pub(super) mod zones;

use std::cell::{Cell, RefCell};

use quorate_sql_types::json::path::{Expr, JsonPath};
use quorate_sql_types::json::{Draft, Kind, Node};
use quorate_sql_types::{Collation, FormatContext, Jsonb, Result, SqlError, SqlState, Value};

use crate::call::Call;
use crate::template::standard::blames_template;
use crate::work::Work;
use moment::Moment;
pub use predicate::check_patterns;
pub(super) use search::{Passed, Search};

#[derive(Clone, Copy)]
enum Item<'a> {
    Json(Node<'a>),
    Moment(&'a Moment),
}

/// An item that outlives its step.
pub(crate) enum Kept {
    Json(Jsonb),
    Moment(Box<Moment>),
}

impl<'a> Item<'a> {
    fn node(self) -> Option<Node<'a>> {
        if let Self::Json(node) = self { Some(node) } else { None }
    }

    fn of_kind(self, kind: Kind) -> Option<Node<'a>> {
        self.node().filter(|node| node.kind() == kind)
    }
}

impl Kept {
    /// Outside a path, a date or time is a string.
    pub(super) fn to_document(&self) -> Result<Jsonb> {
        match self {
            Self::Json(document) => Ok(document.clone()),
            Self::Moment(moment) => Draft::String(moment.text()?.into()).finish(),
        }
    }

    fn item(&self) -> Item<'_> {
        match self {
            Self::Json(document) => Item::Json(document.root()),
            Self::Moment(moment) => Item::Moment(moment),
        }
    }
}

#[derive(Clone, Copy)]
enum Variables<'a> {
    /// The members of a function's argument.
    Object(Node<'a>),
    Passed(&'a [Passed]),
}

impl<'a> Variables<'a> {
    fn count(self) -> usize {
        match self {
            Self::Object(object) => object.count(),
            Self::Passed(all) => all.len(),
        }
    }

    fn get(self, name: &str) -> Option<Item<'a>> {
        match self {
            Self::Object(object) => object.get(name).map(Item::Json),
            Self::Passed(all) => Some(all.iter().find(|passed| passed.name == name)?.value.item()),
        }
    }
}

/// Why a sequence ends early.
enum Halt {
    Error(SqlError),
    /// The receiver needs no more items.
    Enough,
}

impl From<SqlError> for Halt {
    fn from(error: SqlError) -> Self {
        Self::Error(error)
    }
}

type Flow = Result<(), Halt>;
type Receiver<'r> = &'r mut dyn FnMut(Item<'_>) -> Flow;

/// One evaluation.
struct Run<'a> {
    path: &'a JsonPath,
    root: Node<'a>,
    variables: Variables<'a>,
    /// Only the functions that end in `_tz` and SQL/JSON may read the session's zone.
    session: Option<&'a dyn FormatContext>,
    /// For `like_regex`.
    collation: Collation,
    is_silent: bool,
    work: RefCell<Work>,
    kept_bytes: Cell<usize>,
    /// Counts the objects outside the document that `keyvalue()` has numbered.
    foreign_objects: Cell<i64>,
}

/// What an expression takes from the steps around it.
#[derive(Clone, Copy)]
struct Scope<'a> {
    current: Item<'a>,
    last: i64,
    /// A step that does not fit its item yields nothing, instead of an error.
    is_tolerant: bool,
    /// A predicate or a silent call will suppress errors.
    is_quiet: bool,
}

impl<'a> Run<'a> {
    fn new(call: &'a Call<'_>) -> Result<Self> {
        let Value::JsonPath(path) = call.value(1)? else { return Err(call.function.misused()) };
        let variables = (call.arguments.len() > 2).then(|| call.jsonb(2)).transpose()?;
        if variables.is_some_and(|it| it.kind() != Kind::Object) {
            return Err(SqlError::invalid_parameter("\"vars\" argument is not an object"));
        }
        Ok(Self {
            path,
            root: call.jsonb(0)?,
            variables: variables.map_or(Variables::Passed(&[]), Variables::Object),
            // Only the variants with the suffix `_tz` are stable.
            session: (call.function.volatility() == crate::Volatility::Stable)
                .then_some(&*call.context),
            collation: call.collation(),
            is_silent: call.function.is_operator() || call.flag(3),
            work: RefCell::default(),
            kept_bytes: Cell::new(0),
            foreign_objects: Cell::new(0),
        })
    }

    fn scope(&self) -> Scope<'a> {
        Scope {
            current: Item::Json(self.root),
            last: 0,
            is_tolerant: !self.path.is_strict,
            is_quiet: self.is_silent,
        }
    }

    fn spend(&self, item: Item<'_>) -> Result<()> {
        const STEPS_PER_ITEM: usize = 4;
        let steps = item.node().map_or(0, |node| match node.kind() {
            // Converting a number takes quadratic time.
            Kind::Number => node.size().pow(2) / Work::BYTES_PER_STEP.pow(2),
            _ => node.count() + node.size() / Work::BYTES_PER_STEP,
        });
        self.work.borrow_mut().spend(STEPS_PER_ITEM + steps)
    }

    fn has_items(&self, expr: &Expr, scope: Scope<'_>) -> Result<bool> {
        // PostgreSQL does not apply a final sign here, and skips the items that could not take it.
        if let (Expr::Sign(_, operand), false) = (expr, self.path.is_strict) {
            return Ok(self
                .operands(operand, scope)?
                .iter()
                .any(|it| it.item().of_kind(Kind::Number).is_some()));
        }
        let mut found = false;
        ended(self.each(expr, scope, &mut |_| {
            found = true;
            // A strict path must also report later errors.
            if self.path.is_strict { Ok(()) } else { Err(Halt::Enough) }
        }))?;
        Ok(found)
    }
}

fn ended(flow: Flow) -> Result<()> {
    if let Err(Halt::Error(error)) = flow { Err(error) } else { Ok(()) }
}

/// Whether the document caused the error. Predicates and silent calls suppress only these.
pub(super) fn is_about_data(error: &SqlError) -> bool {
    error.code.as_str().starts_with("22")
        && !blames_template(error)
        && !matches!(
            error.code,
            SqlState::INVALID_PARAMETER_VALUE | SqlState::INVALID_REGULAR_EXPRESSION
        )
}

pub(super) fn exists(call: &mut Call<'_>) -> Result<Value> {
    let run = Run::new(call)?;
    match run.has_items(&run.path.expr, run.scope()) {
        Err(error) if run.is_silent && is_about_data(&error) => Ok(Value::Null),
        found => found.map(Value::from),
    }
}

/// A silent call returns the items before an error.
pub(super) fn query(call: &Call<'_>) -> Result<Vec<Jsonb>> {
    let run = Run::new(call)?;
    let mut items = run.sequence();
    match ended(run.each(&run.path.expr, run.scope(), &mut |item| items.push(item))) {
        Err(error) if run.is_silent && is_about_data(&error) => {}
        outcome => outcome?,
    }
    items.iter().map(Kept::to_document).collect()
}

pub(super) fn matches(call: &mut Call<'_>) -> Result<Value> {
    match &query(call)?[..] {
        [only] if matches!(only.root().kind(), Kind::Null | Kind::False | Kind::True) => {
            Ok(only.root().as_bool().into())
        }
        _ if Run::new(call)?.is_silent => Ok(Value::Null),
        _ => Err(SqlError::new(
            SqlState::SINGLETON_SQL_JSON_ITEM_REQUIRED,
            "single boolean result is expected",
        )),
    }
}
