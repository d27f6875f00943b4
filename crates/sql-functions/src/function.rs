//! The handle of a resolved function or operator.

use std::cmp::Ordering;
use std::fmt;

use quorate_sql_types::{CastContext, Oid, Result, SqlError, Type, Value, check_size, work};
use serde::{Deserialize, Serialize};

use crate::call::{Call, Scalar};
use crate::signatures::{Class, Signature, overloads};
use crate::{AggregateState, FunctionContext, Rows, aggregate, find_cast, json, scalar, sets};

/// A function or operator for certain types. Its serial form holds only names and types, so
/// another version of Quorate either finds the same function or refuses it.
#[derive(Clone, Copy, Serialize, Deserialize)]
#[serde(try_from = "SerialForm", into = "SerialForm")]
pub struct Function {
    signature: &'static Signature,
    body: Body,
    /// The types of the first arguments, which tell all overloads apart; `void` where none is.
    pub(crate) types: [Type; 3],
    pub(crate) result: Type,
    /// The last argument is an array of the variadic arguments.
    pub(crate) spreads: bool,
}

#[derive(Clone, Copy)]
enum Body {
    Comparison(Comparison),
    Scalar(Scalar),
    Aggregate(aggregate::Kind),
    Set(sets::Start),
    Feed,
    Window(WindowFunction),
    Effect(Effect),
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

/// A strict function that the executor implements. A sequence is given by its OID.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// `nextval(regclass)`
    NextVal,
    /// `setval(regclass, bigint [, boolean])`
    SetVal,
    /// `currval(regclass)`
    CurrVal,
    /// `lastval()`
    LastVal,
    /// `pg_sleep(double precision)`, in seconds.
    Sleep,
    /// The session runs the function of this name, such as `pg_advisory_lock`.
    Session(&'static str),
}

/// A function that needs OVER.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WindowFunction {
    /// `row_number`
    RowNumber,
    /// `rank`
    Rank,
    /// `dense_rank`
    DenseRank,
    /// `percent_rank`
    PercentRank,
    /// `cume_dist`
    CumeDist,
    /// `ntile`
    Ntile,
    /// `lag`
    Lag,
    /// `lead`
    Lead,
    /// `first_value`
    FirstValue,
    /// `last_value`
    LastValue,
    /// `nth_value`
    NthValue,
}

impl WindowFunction {
    fn find(name: &str) -> Option<Self> {
        Some(match name {
            "row_number" => Self::RowNumber,
            "rank" => Self::Rank,
            "dense_rank" => Self::DenseRank,
            "percent_rank" => Self::PercentRank,
            "cume_dist" => Self::CumeDist,
            "ntile" => Self::Ntile,
            "lag" => Self::Lag,
            "lead" => Self::Lead,
            "first_value" => Self::FirstValue,
            "last_value" => Self::LastValue,
            "nth_value" => Self::NthValue,
            _ => return None,
        })
    }
}

/// For how long equal arguments give equal results.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Volatility {
    /// Always, and without a session.
    Immutable,
    /// Within a statement.
    Stable,
    /// Not even twice in a row.
    Volatile,
}

/// An operator that agrees with the order, the hash and the key encoding of values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Comparison {
    /// `=`
    Eq,
    /// `<>`
    Ne,
    /// `<`
    Lt,
    /// `<=`
    Le,
    /// `>`
    Gt,
    /// `>=`
    Ge,
}

impl Comparison {
    pub(crate) fn from_symbol(symbol: &str) -> Option<Self> {
        Some(match symbol {
            "=" => Self::Eq,
            "<>" => Self::Ne,
            "<" | "~<~" => Self::Lt,
            "<=" | "~<=~" => Self::Le,
            ">" | "~>~" => Self::Gt,
            ">=" | "~>=~" => Self::Ge,
            _ => return None,
        })
    }

    /// The result for operands in this order.
    #[inline]
    pub fn holds(self, order: Ordering) -> bool {
        match self {
            Self::Eq => order.is_eq(),
            Self::Ne => order.is_ne(),
            Self::Lt => order.is_lt(),
            Self::Le => order.is_le(),
            Self::Gt => order.is_gt(),
            Self::Ge => order.is_ge(),
        }
    }
}

/// Stands for a cast that is written as a call. Casting its argument does all the work.
static IDENTITY: Signature = Signature {
    oid: 0,
    name: "",
    parameters: Vec::new(),
    result: 0,
    class: Class::Function,
    volatility: Volatility::Immutable,
    strict: true,
    variadic: false,
    defaults: 0,
    names: "",
    default_values: "",
    outputs: "",
    extension: "",
};

impl Function {
    /// `None` if the signature has no implementation.
    pub(crate) fn new(
        signature: &'static Signature,
        arguments: &[Type],
        result: Type,
    ) -> Option<Self> {
        let types =
            std::array::from_fn(|place| arguments.get(place).copied().unwrap_or(Type::VOID));
        let name = signature.name;
        let body = match (signature.class, name) {
            (Class::Window, _) => Body::Window(WindowFunction::find(name)?),
            (Class::Aggregate, _) => Body::Aggregate(aggregate::find(name, types[0])?),
            (_, "quorate.feed") => Body::Feed,
            (Class::SetReturning, _) => Body::Set(sets::find(name, types[0])?),
            (_, "nextval") => Body::Effect(Effect::NextVal),
            (_, "setval") => Body::Effect(Effect::SetVal),
            (_, "currval") => Body::Effect(Effect::CurrVal),
            (_, "lastval") => Body::Effect(Effect::LastVal),
            (_, "pg_sleep") => Body::Effect(Effect::Sleep),
            _ if scalar::session::asks_cluster(name) => Body::Effect(Effect::Session(name)),
            _ => match (scalar::find(name, types, result), Comparison::from_symbol(name)) {
                (Some(body), _) => Body::Scalar(body),
                (None, comparison) => Body::Comparison(comparison?),
            },
        };
        Some(Self { signature, body, types, result, spreads: false })
    }

    pub(crate) fn identity(ty: Type) -> Self {
        let body = Body::Scalar(|call| call.value(0).cloned());
        Self {
            signature: &IDENTITY,
            body,
            types: [ty, Type::VOID, Type::VOID],
            result: ty,
            spreads: false,
        }
    }

    /// The name or symbol.
    pub fn name(&self) -> &'static str {
        if self.signature.name.is_empty() { self.result.name() } else { self.signature.name }
    }

    /// Whether the name is an operator's symbol.
    pub fn is_operator(&self) -> bool {
        self.signature.class == Class::Operator
    }

    /// How to run it.
    pub fn kind(&self) -> FunctionKind {
        match self.body {
            Body::Comparison(_) | Body::Scalar(_) => FunctionKind::Scalar,
            Body::Aggregate(_) => FunctionKind::Aggregate,
            Body::Set(_) | Body::Feed => FunctionKind::SetReturning,
            Body::Window(function) => FunctionKind::Window(function),
            Body::Effect(effect) => FunctionKind::Effect(effect),
        }
    }

    /// Whether the session supplies its rows, which may never end.
    pub fn is_feed(&self) -> bool {
        matches!(self.body, Body::Feed)
    }

    /// Whether a NULL argument makes the result NULL.
    pub fn is_strict(&self) -> bool {
        self.signature.strict
    }

    /// As in PostgreSQL, except where it declares a function immutable that reads the session's
    /// time zone, or the names of roles. Immutable functions run without a session here.
    pub fn volatility(&self) -> Volatility {
        let reads_zone = match self.name() {
            "age" | "date_add" | "date_subtract" | "date_trunc" | "generate_series" => {
                self.types.contains(&Type::TIMESTAMPTZ)
            }
            "timezone" => self.types[0] != Type::INTERVAL,
            _ => false,
        };
        if reads_zone || self.reads_catalog() {
            Volatility::Stable
        } else if self.only_casts_to_text() {
            let given = self.types.iter().filter(|ty| **ty != Type::VOID);
            let casts = given.filter_map(|ty| find_cast(*ty, Type::TEXT, CastContext::Explicit));
            casts.map(|cast| cast.volatility()).max().unwrap_or(Volatility::Stable)
        } else {
            self.signature.volatility
        }
    }

    /// Whether it is declared stable only because it takes any type, and casts that to text.
    /// PostgreSQL counts the text of every array as stable.
    fn only_casts_to_text(&self) -> bool {
        self.signature.volatility == Volatility::Stable
            && matches!(self.name(), "||" | "quote_literal" | "quote_nullable")
            && !self.types.iter().any(|ty| ty.is_array())
    }

    /// Whether some arguments may cause an error.
    pub fn can_fail(&self) -> bool {
        self.comparison().is_none()
    }

    /// Whether it calls [`FunctionContext::catalog_function`], or lists the labels of an enum.
    pub fn reads_catalog(&self) -> bool {
        scalar::reads_catalog(self.name()) || scalar::enums::find(self.name()).is_some()
    }

    /// Which comparison this is, if keys and hashes can stand in for it.
    pub fn comparison(&self) -> Option<Comparison> {
        if let Body::Comparison(comparison) = self.body { Some(comparison) } else { None }
    }

    /// Runs a scalar function. Arguments may be NULL.
    pub fn call(&self, arguments: &[Value], context: &mut dyn FunctionContext) -> Result<Value> {
        if self.is_strict() && arguments.iter().any(Value::is_null) {
            return Ok(Value::Null);
        }
        work::spend(1 + arguments.iter().map(Value::steps).sum::<usize>());
        match (self.body, arguments) {
            (Body::Comparison(comparison), [a, b]) => Ok(comparison.holds(a.cmp(b)).into()),
            (Body::Scalar(body), [fixed @ .., last]) if self.spreads => match last.as_array() {
                None if self.name() != "format" => Ok(Value::Null),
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
        let Body::Set(start) = self.body else { return Err(self.misused()) };
        if self.is_strict() && arguments.iter().any(Value::is_null) {
            return Ok(Box::new(std::iter::empty()));
        }
        work::spend(1 + arguments.iter().map(Value::steps).sum::<usize>());
        start(&mut Call { function: self, arguments, context })
    }

    /// The names and types of the fields, if each row is a record of OUT parameters. Else empty.
    pub fn columns(&self) -> Vec<(&'static str, Type)> {
        let outputs = self.signature.outputs.split(' ').filter(|_| self.result == Type::RECORD);
        let column = |output: &'static str| {
            let (name, oid) = output.split_once(':')?;
            // The only polymorphic column holds an element of the first argument.
            Some((name, Type::from_oid(oid.parse().ok()?).or(self.types[0].element())?))
        };
        outputs.filter_map(column).collect()
    }

    /// The name of the result, if that is a single OUT parameter.
    pub fn column_name(&self) -> Option<&'static str> {
        Some(self.signature.outputs.split_once(':')?.0).filter(|_| self.result != Type::RECORD)
    }

    /// Whether the query names the fields of the result. The caller then appends an argument: a
    /// record of NULLs with these names and types.
    pub fn takes_columns(&self) -> bool {
        json::takes_columns(self.name())
    }

    /// The place of the variadic parameter, if PostgreSQL passes its arguments as an array.
    pub fn variadic_from(&self) -> Option<usize> {
        let (last, fixed) = self.signature.parameters.split_last()?;
        (self.signature.variadic && *last != crate::polymorphic::ANY).then_some(fixed.len())
    }

    /// Whether the call has the keyword VARIADIC.
    pub fn spreads_array(&self) -> bool {
        self.spreads
    }

    /// The number of arguments before WITHIN GROUP, if this aggregate needs that clause. Its rows
    /// must be sorted, and hold these arguments before the sorted value.
    pub fn direct_arguments(&self) -> Option<usize> {
        matches!(self.body, Body::Aggregate(kind) if kind.is_ordered())
            .then(|| self.signature.parameters.len() - 1)
    }

    /// Whether the state of this aggregate grows with its rows.
    pub fn grows(&self) -> bool {
        matches!(self.body, Body::Aggregate(kind) if kind.grows())
    }

    /// The state of an aggregate before its first row.
    pub fn aggregate(&self) -> Result<AggregateState> {
        let Body::Aggregate(kind) = self.body else { return Err(self.misused()) };
        Ok(AggregateState::new(kind, self.types[0], self.result))
    }

    /// Whether this aggregate supports [`AggregateState::partial`] and [`AggregateState::merge`].
    pub fn can_merge(&self) -> bool {
        matches!(self.body, Body::Aggregate(kind) if kind.can_merge(self.result))
    }

    pub(crate) fn misused(&self) -> SqlError {
        SqlError::internal(format!("the call does not fit the signature of {self:?}"))
    }
}

impl PartialEq for Function {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self.signature, other.signature)
            && self.types == other.types
            && self.spreads == other.spreads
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
    fn from(Function { signature, types, result, spreads, .. }: Function) -> Self {
        Self {
            name: signature.name.into(),
            parameters: signature.parameters.clone(),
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
        let signature = overloads(&form.name).iter().find(|s| s.parameters == form.parameters);
        signature
            .and_then(|signature| Self::new(signature, &form.types, form.result))
            .map(|function| Self { spreads: form.spreads, ..function })
            .ok_or_else(|| SqlError::unsupported(format_args!("function {}", form.name)))
    }
}
