//! The handle of a resolved function or operator.

use std::fmt;

use quorate_sql_types::{
    CastContext, Collation, Oid, Result, SqlError, Type, Value, Volatility, check_size, work,
};
use serde::{Deserialize, Serialize};

use crate::aggregate::Kind;
use crate::call::Call;
use crate::comparison::checked_order;
use crate::polymorphic::ANY;
use crate::registry::{Body, Class, Definition, Entry, Role, overloads};
use crate::{AggregateState, Comparison, Effect, FunctionContext, Rows, WindowFunction};
use crate::{find_cast, sets};

/// A function or operator for certain types. Its serial form holds only names and types, so
/// another version of Quorate either finds the same function or refuses it.
#[derive(Clone, Copy, Serialize, Deserialize)]
#[serde(try_from = "SerialForm", into = "SerialForm")]
pub struct Function {
    entry: &'static Entry,
    pub(crate) definition: &'static Definition,
    /// The types of the first arguments, which tell all overloads apart; `void` where none is.
    pub(crate) types: [Type; 3],
    pub(crate) result: Type,
    /// The last argument is an array of the variadic arguments.
    pub(crate) spreads: bool,
    /// It is no part of the serial form.
    pub(crate) collation: Collation,
    /// It follows from the arguments, so comparisons of calls ignore it.
    pub(crate) reads_search_objects: bool,
}

/// How the executor runs a function.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FunctionKind {
    /// With [`Function::call`].
    Scalar,
    /// With [`Function::aggregate`].
    Aggregate,
    /// With [`Function::rows`], unless it is a feed.
    SetReturning,
    /// By itself, over a window.
    Window(WindowFunction),
    /// By itself, because the function waits.
    Effect(Effect),
}

impl Function {
    /// `None` if the entry has no implementation.
    pub(crate) fn new(entry: &'static Entry, arguments: &[Type], result: Type) -> Option<Self> {
        let types =
            std::array::from_fn(|place| arguments.get(place).copied().unwrap_or(Type::VOID));
        Some(Self {
            entry,
            definition: entry.definition?,
            types,
            result,
            spreads: false,
            collation: Collation::C,
            reads_search_objects: false,
        })
    }

    pub(crate) fn identity(ty: Type) -> Self {
        Self::new(&overloads("")[0], &[ty], ty).expect("the identity has a definition")
    }

    pub fn entry(&self) -> &'static Entry {
        self.entry
    }

    /// The name or symbol, for messages and printed SQL. Decide by [`Function::role`] instead.
    pub fn name(&self) -> &'static str {
        if self.role() == Some(Role::Identity) { self.result.name() } else { self.entry.name }
    }

    /// Its special meaning for the binder or the planner.
    pub fn role(&self) -> Option<Role> {
        self.definition.role
    }

    /// Whether the name is an operator's symbol.
    pub fn is_operator(&self) -> bool {
        self.entry.class == Class::Operator
    }

    /// The format level that a stored call needs.
    pub fn since_level(&self) -> u32 {
        let own = self.definition.since_level;
        self.entry.extension().map_or(own, |extension| extension.since_level.max(own))
    }

    /// Whether it is quick enough to run at a range.
    pub fn is_cheap(&self) -> bool {
        self.definition.is_cheap
    }

    #[inline]
    fn body(&self) -> Body {
        match self.definition.body {
            // Arrays of all types share one entry, so only the actual type shows records.
            Body::Comparison(comparison)
                if matches!(self.types[0], Type::RECORD | Type::RECORD_ARRAY) =>
            {
                Body::RecordComparison(comparison)
            }
            body => body,
        }
    }

    pub fn kind(&self) -> FunctionKind {
        match self.definition.body {
            Body::Catalog(_) | Body::Effect(_) if self.entry.class == Class::SetReturning => {
                FunctionKind::SetReturning
            }
            Body::Comparison(_)
            | Body::RecordComparison(_)
            | Body::Scalar(_)
            | Body::Catalog(_) => FunctionKind::Scalar,
            Body::Aggregate(_) => FunctionKind::Aggregate,
            Body::Set(_) | Body::Feed | Body::View(_) => FunctionKind::SetReturning,
            Body::Window(function) => FunctionKind::Window(function),
            Body::Effect(effect) => FunctionKind::Effect(effect),
        }
    }

    /// The view whose rows it returns, with its own choice of columns. An argument selects a `pid`.
    pub fn view(&self) -> Option<&'static str> {
        if let Body::View(name) = self.body() { Some(name) } else { None }
    }

    /// Whether the session supplies its rows, which may never end.
    pub fn is_feed(&self) -> bool {
        matches!(self.body(), Body::Feed)
    }

    /// What the session runs for it.
    pub fn session_function(&self) -> Option<crate::SessionFunction> {
        match self.definition.body {
            Body::Effect(crate::Effect::Session(function)) => Some(function),
            _ => None,
        }
    }

    /// Whether a NULL argument makes the result NULL.
    pub fn is_strict(&self) -> bool {
        self.entry.is_strict
    }

    /// As in PostgreSQL, except where it declares a function immutable that reads the session's
    /// time zone, or the names of roles. Immutable functions run without a session here.
    pub fn volatility(&self) -> Volatility {
        if self.definition.reads_zone || self.reads_catalog() || self.reads_search_objects {
            Volatility::Stable
        } else if self.only_casts_to_text() {
            let given = self.types.iter().filter(|ty| **ty != Type::VOID);
            let casts = given.filter_map(|ty| find_cast(*ty, Type::TEXT, CastContext::Explicit));
            casts.map(|cast| cast.volatility()).max().unwrap_or(Volatility::Stable)
        } else {
            self.entry.volatility
        }
    }

    /// Whether it is volatile, or reads the catalog or a setting, which a routine can change. Unlike
    /// [`Function::volatility`], this is cheap enough for each call.
    #[inline]
    pub fn may_change_within_statement(&self) -> bool {
        self.entry.volatility == Volatility::Volatile
            || self.definition.reads_catalog
            || matches!(self.definition.role, Some(Role::Setting))
    }

    /// Whether it casts its arguments to `text`, and so must follow users' casts.
    pub fn casts_to_text(&self) -> bool {
        self.definition.casts_to_text
    }

    /// Whether it is declared stable only because it takes any type, and casts that to text.
    /// PostgreSQL counts the text of every array as stable.
    fn only_casts_to_text(&self) -> bool {
        self.entry.volatility == Volatility::Stable
            && self.definition.casts_to_text
            && !self.types.iter().any(|ty| ty.is_array())
    }

    /// Whether it reveals nothing about its arguments except through its result.
    pub fn is_leakproof(&self) -> bool {
        self.entry.is_leakproof || !self.can_fail()
    }

    /// Whether some arguments may cause an error.
    pub fn can_fail(&self) -> bool {
        self.comparison().is_none()
    }

    /// Whether it calls [`FunctionContext::catalog_function`], or lists the labels of an enum.
    pub fn reads_catalog(&self) -> bool {
        self.definition.reads_catalog
    }

    /// Which comparison this is, if keys and hashes can stand in for it.
    pub fn comparison(&self) -> Option<Comparison> {
        if let Body::Comparison(comparison) = self.body() { Some(comparison) } else { None }
    }

    /// Runs a scalar function. Arguments may be NULL.
    pub fn call(&self, arguments: &[Value], context: &mut dyn FunctionContext) -> Result<Value> {
        if self.is_strict() && arguments.iter().any(Value::is_null) {
            return Ok(Value::Null);
        }
        if !matches!(self.definition.role, Some(Role::Dimensions)) {
            work::spend(1 + arguments.iter().map(Value::steps).sum::<usize>());
        }
        match (self.body(), arguments) {
            (Body::Comparison(comparison), [a, b]) => Ok(comparison.holds(a.cmp(b)).into()),
            (Body::RecordComparison(comparison), [a, b]) => {
                Ok(comparison.holds(checked_order(a, b)?).into())
            }
            (Body::Catalog(function), _) => context.catalog_function(function, arguments),
            (Body::Scalar(body), [fixed @ .., last]) if self.spreads => match last.as_array() {
                None if !self.definition.spreads_null => Ok(Value::Null),
                array => {
                    let arguments = &[fixed, array.map_or(&[], |it| it.elements())].concat();
                    body(&mut Call { function: self, arguments, context })
                }
            },
            (Body::Scalar(body), _) => {
                let result = body(&mut Call { function: self, arguments, context })?;
                // A function checks beforehand only if it can multiply the size of its arguments.
                match &result {
                    Value::Text(text) => check_size(text.len())?,
                    Value::Bytea(bytes) => check_size(bytes.len())?,
                    _ => {}
                }
                Ok(result)
            }
            _ => Err(self.misused()),
        }
    }

    /// Starts a set-returning function. Arguments may be NULL.
    pub fn rows(&self, arguments: &[Value], context: &mut dyn FunctionContext) -> Result<Rows> {
        if self.is_strict() && arguments.iter().any(Value::is_null) {
            return Ok(Box::new(std::iter::empty()));
        }
        work::spend(1 + arguments.iter().map(Value::steps).sum::<usize>());
        match self.body() {
            Body::View(_) => Err(crate::context::no_session()),
            Body::Set(start) => start(&mut Call { function: self, arguments, context }),
            Body::Catalog(function) => {
                context.catalog_function(function, arguments).map(sets::elements)
            }
            _ => Err(self.misused()),
        }
    }

    /// The names and types of the fields, if each row is a record of OUT parameters. Else empty.
    pub fn columns(&self) -> Vec<(&'static str, Type)> {
        let outputs = self.entry.outputs.split(' ').filter(|_| self.result == Type::RECORD);
        let column = |output: &'static str| {
            let (name, oid) = output.split_once(':')?;
            // The only polymorphic column holds an element of the first argument.
            Some((
                name,
                Type::from_oid(oid.parse().ok()?)
                    .filter(|ty| !ty.is_polymorphic())
                    .or(self.types[0].element())?,
            ))
        };
        outputs.filter_map(column).collect()
    }

    /// The name of the result, if that is a single OUT parameter.
    pub fn column_name(&self) -> Option<&'static str> {
        (self.result != Type::RECORD).then_some(self.entry.outputs.split_once(':')?.0)
    }

    pub fn takes_columns(&self) -> bool {
        self.role() == Some(Role::TakesColumns)
    }

    /// Whether the parameter for the argument at this place has the type `"any"`.
    pub fn takes_any(&self, place: usize) -> bool {
        let parameters = &self.entry.parameters;
        // A hypothetical row and its sort keys are cast to common types.
        parameters.get(place).or(parameters.last()) == Some(&ANY) && !self.ranks_hypothetical_row()
    }

    /// The place of the variadic parameter, if PostgreSQL passes its arguments as an array.
    pub fn variadic_from(&self) -> Option<usize> {
        let (last, fixed) = self.entry.parameters.split_last()?;
        (self.entry.is_variadic && *last != ANY).then_some(fixed.len())
    }

    /// Whether the call has the keyword VARIADIC.
    pub fn spreads_array(&self) -> bool {
        self.spreads
    }

    /// The number of arguments before WITHIN GROUP, if this aggregate needs that clause. Its rows
    /// must be sorted, and hold these arguments before the sorted values.
    pub fn direct_arguments(&self, sort_keys: usize) -> Option<usize> {
        if self.ranks_hypothetical_row() {
            return Some(sort_keys);
        }
        matches!(self.body(), Body::Aggregate(kind) if kind.is_ordered())
            .then(|| self.entry.parameters.len() - 1)
    }

    /// Whether it compares each direct argument with a key of WITHIN GROUP, as `rank` does.
    pub fn ranks_hypothetical_row(&self) -> bool {
        matches!(self.body(), Body::Aggregate(Kind::Hypothetical(_)))
    }

    /// Whether the state of this aggregate grows with its rows.
    pub fn grows(&self) -> bool {
        matches!(self.body(), Body::Aggregate(kind) if kind.grows())
    }

    /// The state of an aggregate before its first row.
    pub fn aggregate(&self) -> Result<AggregateState> {
        let Body::Aggregate(kind) = self.body() else { return Err(self.misused()) };
        Ok(AggregateState::new(kind, self.types[0], self.result))
    }

    /// Whether this aggregate supports [`AggregateState::partial`] and [`AggregateState::merge`].
    pub fn can_merge(&self) -> bool {
        matches!(self.body(), Body::Aggregate(kind) if kind.can_merge(self.result))
    }

    pub(crate) fn misused(&self) -> SqlError {
        SqlError::internal(format!("the call does not fit the signature of {self:?}"))
    }
}

impl PartialEq for Function {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self.entry, other.entry)
            && self.types == other.types
            && self.spreads == other.spreads
            && self.collation == other.collation
    }
}

impl Eq for Function {}

impl fmt::Debug for Function {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())?;
        f.debug_list().entries(self.types.iter().filter(|ty| **ty != Type::VOID)).finish()
    }
}

#[derive(Serialize, Deserialize)]
struct SerialForm {
    name: String,
    parameters: Vec<Oid>,
    types: [Type; 3],
    result: Type,
    spreads: bool,
}

impl From<Function> for SerialForm {
    fn from(Function { entry, types, result, spreads, .. }: Function) -> Self {
        Self {
            name: entry.name.into(),
            parameters: if entry.name.is_empty() { Vec::new() } else { entry.parameters.clone() },
            types,
            result,
            spreads,
        }
    }
}

impl TryFrom<SerialForm> for Function {
    type Error = SqlError;

    fn try_from(form: SerialForm) -> Result<Self> {
        if form.name.is_empty() {
            return Ok(Self::identity(form.result));
        }
        overloads(&form.name)
            .iter()
            .find(|entry| entry.parameters == form.parameters)
            .and_then(|entry| Self::new(entry, &form.types, form.result))
            .map(|function| Self { spreads: form.spreads, ..function })
            .ok_or_else(|| SqlError::unsupported(format_args!("function {}", form.name)))
    }
}
