//! Casts, and the common type of several expressions.

use quorate_sql_types::datetime::DAY;
use quorate_sql_types::vector::Precision;
use quorate_sql_types::work;
use quorate_sql_types::{
    Array, Bits, CastContext, Category, FormatContext, FormatSettings, Interval, Numeric, Oid,
    OtherSettings, Result,
};
use quorate_sql_types::{SqlError, SqlState, Time, TimeTz, Timestamp, Type, Typmod, Value, text};
use serde::{Deserialize, Serialize};

use crate::extensions::hstore;
use crate::registry::{listed_cast, type_facts};
use crate::scalar::{float, money};
use crate::{Resolver, Volatility};

/// Just outside the range of timestamps, and well within that of their integers.
const BEFORE_ALL_TIMES: Timestamp = Timestamp(-2_451_546 * DAY);
const AFTER_ALL_TIMES: Timestamp = Timestamp(106_751_984 * DAY);

#[derive(Clone, Copy, Debug, Eq, Serialize, Deserialize)]
pub struct Cast {
    source: Type,
    target: Type,
    /// See [`Cast::for_comparison`]. Its serial form is a variant of the programs' operations.
    #[serde(skip)]
    saturates: bool,
    /// See [`Cast::with_default_settings`]. A range has no other settings.
    #[serde(skip)]
    ignores_settings: bool,
    /// See [`Cast::for_search`].
    #[serde(skip)]
    is_searched: bool,
}

/// The cast in a comparison must match a written one in a key of GROUP BY or of an index. Both give
/// the same value wherever the written one gives any.
impl PartialEq for Cast {
    fn eq(&self, other: &Self) -> bool {
        (self.source, self.target) == (other.source, other.target)
    }
}

/// The cast that PostgreSQL permits in this context. Every type has one to itself. A domain
/// converts as its base does, and the caller enforces its constraints.
pub fn find_cast(source: Type, target: Type, context: CastContext) -> Option<Cast> {
    let (source, target) = (source.base(), target.base());
    let is_permitted = match (source.element(), target.element()) {
        (Some(from), Some(to)) if to.is_domain() => find_cast(from, to, context).is_some(),
        _ => exists(source, target.oid(), context),
    };
    is_permitted.then_some(Cast {
        source,
        target,
        saturates: false,
        ignores_settings: false,
        is_searched: false,
    })
}

/// The target may be a type that Quorate lacks.
fn exists(source: Type, target: Oid, context: CastContext) -> bool {
    let source = source.base();
    let is_any_row = source.is_composite() && target == Type::RECORD.oid();
    if source.oid() == target || source == Type::UNKNOWN || is_any_row {
        return true;
    }
    if let Some(cast) = listed_cast(source.oid(), target) {
        return cast.context <= context;
    }
    let facts = type_facts(target);
    if let (Some(from), Some(to)) = (source.element(), facts.element) {
        // PostgreSQL makes a vector only of `ARRAY[…]`. We also take other arrays.
        return (!is_vector(target) || context == CastContext::Explicit)
            && exists(from, to, context);
    }
    // All other casts go through the text form.
    (facts.category == Category::String as u8 && context >= CastContext::Assignment)
        || (source.category() == Category::String && context == CastContext::Explicit)
}

/// Most values of `pg_node_tree` only name their expression, so a search in their text would find
/// nothing. The others, which `sql-catalog` makes for known readers, begin as PostgreSQL's trees do.
fn searchable_tree(tree: &str) -> Result<&str> {
    if tree.starts_with(['(', '{', '<']) {
        return Ok(tree);
    }
    Err(SqlError::unsupported("searching in this pg_node_tree")
        .with_hint("Pass it to pg_get_expr, which prints the expression."))
}

fn is_vector(ty: Oid) -> bool {
    ty == Type::INT2VECTOR.oid() || ty == Type::OIDVECTOR.oid()
}

fn to_vector(array: &Array, ty: Type) -> Result<Value> {
    if array.dimensions().len() > 1 || array.elements().iter().any(Value::is_null) {
        return Err(SqlError::new(
            SqlState::DATATYPE_MISMATCH,
            format!("array is not a valid {ty}"),
        ));
    }
    Ok(Array::vector(array.elements().to_vec()).into())
}

impl Resolver {
    /// Whether a built-in or a user's cast applies unasked. The target may be a type that Quorate lacks.
    pub fn is_implicit(&self, source: Type, target: Oid) -> bool {
        let leads_there = |[from, to]: &[Type; 2]| {
            *from == source.base() && to.oid() == target
                || source.base().element().map(Type::base) == Some(*from)
                    && to.array().map(Type::oid) == Some(target)
        };
        exists(source, target, CastContext::Implicit) || self.implicit_casts.iter().any(leads_there)
    }

    /// The type of the branches of UNION, CASE and the like, which `construct` names in errors.
    /// It is `text` if all are unknown.
    ///
    /// # Errors
    /// 42804 for types of different categories, and 42846 if one has no cast to the result.
    pub fn common_type(&self, types: &[Type], construct: &str) -> Result<Type> {
        // A domain remains only if all have it.
        if let [first, rest @ ..] = types
            && first.is_domain()
            && rest.iter().all(|ty| ty == first)
        {
            return Ok(*first);
        }
        let implicit = |from: Type, to: Type| {
            find_cast(from, to, CastContext::Implicit).is_some() || self.is_implicit(from, to.oid())
        };
        let mut known = types.iter().map(|ty| ty.base()).filter(|ty| *ty != Type::UNKNOWN);
        let mut common = known.next().unwrap_or(Type::TEXT);
        for ty in known {
            if ty.category() != common.category() {
                let message = format!("{construct} types {common} and {ty} cannot be matched");
                return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
            }
            if implicit(common, ty) && !implicit(ty, common) && !type_facts(common.oid()).preferred
            {
                common = ty;
            }
        }
        let Some(ty) = types.iter().find(|ty| !implicit(**ty, common)) else { return Ok(common) };
        let message = format!("{construct} could not convert type {ty} to {common}");
        Err(SqlError::new(SqlState::CANNOT_COERCE, message))
    }
}

/// Whether `pg_cast` has a built-in row for these types.
pub fn is_listed_cast(source: Type, target: Type) -> bool {
    listed_cast(source.oid(), target.oid()).is_some()
}

impl Cast {
    pub fn source(&self) -> Type {
        self.source
    }

    pub fn target(&self) -> Type {
        self.target
    }

    /// A date or timestamp that the wider type cannot hold still has an order. The returned cast
    /// puts it beyond all finite values, where it is good only for comparisons.
    #[must_use]
    pub fn for_comparison(self) -> Self {
        let Self { source, target, .. } = self.of_elements().unwrap_or(self);
        let saturates = matches!(source, Type::DATE | Type::TIMESTAMP)
            && matches!(target, Type::TIMESTAMP | Type::TIMESTAMPTZ);
        Self { saturates, ..self }
    }

    /// Whether [`Cast::for_comparison`] has changed it.
    pub fn saturates(&self) -> bool {
        self.saturates
    }

    /// The returned cast gives the same result in every session.
    #[must_use]
    pub fn with_default_settings(self) -> Self {
        Self { ignores_settings: true, ..self }
    }

    /// The returned cast refuses a `pg_node_tree` in which a search could find nothing.
    #[must_use]
    pub fn for_search(self) -> Self {
        Self { is_searched: self.source == Type::PG_NODE_TREE, ..self }
    }

    /// Whether the value stays as it is, as from `varchar` to `text` or `integer` to `bigint`.
    pub fn is_noop(&self) -> bool {
        match (self.source, self.target) {
            (Type::INT2, Type::INT4) | (Type::INT2 | Type::INT4, Type::INT8) => true,
            (Type::CIDR, Type::INET) => true,
            (
                Type::TEXT | Type::VARCHAR | Type::NAME | Type::UNKNOWN,
                Type::TEXT | Type::VARCHAR,
            ) => true,
            (source, target) if source == target || (source.holds_oid() && target.holds_oid()) => {
                true
            }
            (_, target) => {
                !is_vector(target.oid()) && self.of_elements().is_some_and(|cast| cast.is_noop())
            }
        }
    }

    /// Whether some value may cause an error.
    pub fn can_fail(&self) -> bool {
        let safe = match self.target {
            Type::NUMERIC | Type::FLOAT4 | Type::FLOAT8 => {
                self.source.is_integer() || self.source == Type::FLOAT4
            }
            Type::TEXT | Type::VARCHAR | Type::BPCHAR | Type::NAME => self.source != Type::CHAR,
            _ => false,
        };
        !safe && !self.is_noop()
    }

    /// A cast is stable if it depends on the settings or the catalog.
    pub fn volatility(&self) -> Volatility {
        // The text of `money` follows `lc_monetary` in PostgreSQL, which must be able to load our dumps.
        let plain = |ty: Type| ty.category() != Category::Pseudo && ty.leaf() != Type::MONEY;
        let has_fixed_texts =
            text::output_is_immutable(self.source) && text::input_is_immutable(self.target);
        // PostgreSQL calls these text forms immutable, although settings change them.
        let styled = matches!(
            self.source.element().unwrap_or(self.source),
            Type::FLOAT4 | Type::FLOAT8 | Type::POINT | Type::BYTEA
        );
        match (listed_cast(self.source.oid(), self.target.oid()), self.of_elements()) {
            _ if self.is_noop() => Volatility::Immutable,
            (Some(facts), _) => facts.volatility,
            (None, Some(cast)) => cast.volatility(),
            // PostgreSQL declares the text forms of all range types stable.
            _ if self.source.leaf().is_range() || self.target.leaf().is_range() => {
                Volatility::Stable
            }
            _ if has_fixed_texts && plain(self.source) && plain(self.target) && !styled => {
                Volatility::Immutable
            }
            _ => Volatility::Stable,
        }
    }

    #[cold]
    fn apply_with_default_settings(
        self,
        value: &Value,
        names: &dyn FormatContext,
    ) -> Result<Value> {
        let context = OtherSettings { settings: FormatSettings::default(), names };
        self.convert_value(value, &context)
    }

    /// Converts a value, which may be NULL. The caller applies any type modifier afterwards.
    pub fn apply(&self, value: Value, context: &dyn FormatContext) -> Result<Value> {
        if value.is_null() || self.is_noop() {
            return Ok(value);
        }
        work::spend(1 + value.steps());
        if let (Value::Int(number), Type::TEXT) = (&value, self.target) {
            return Ok(number.to_string().into());
        }
        if self.ignores_settings {
            return self.apply_with_default_settings(&value, context);
        }
        self.convert_value(&value, context)
    }

    #[inline]
    fn convert_value(&self, value: &Value, context: &dyn FormatContext) -> Result<Value> {
        let Self { source, target, .. } = *self;
        let read = |text: &str| text::input(text, target, Typmod::NONE, context);
        let to_string = target.category() == Category::String;
        match (value, self.of_elements()) {
            (Value::Array(array), Some(cast)) => {
                let array = array.map(&|element| cast.apply(element.clone(), context))?;
                if is_vector(target.oid()) { to_vector(&array, target) } else { Ok(array.into()) }
            }
            (Value::Array(array), _) if target == Type::HSTORE => {
                hstore::convert::from_array(array)
            }
            (Value::Hstore(pairs), _) if !to_string => {
                hstore::convert::to_document(pairs, quorate_sql_types::json::quote, target)
            }
            // Unlike the text form, this cast keeps the declaration.
            (Value::Xml(text), _) => read(text),
            (Value::Bpchar(text), _) if to_string => read(text.trim_end_matches(' ')),
            // Unlike the text form, this cast takes no number.
            (Value::Text(name), _)
                if target == Type::REGCLASS && matches!(source, Type::TEXT | Type::VARCHAR) =>
            {
                context.object_oid(target, name).map(Value::Oid)
            }
            (Value::Text(tree), _) if self.is_searched => read(searchable_tree(tree)?),
            (Value::Text(text) | Value::Bpchar(text), _) => read(text),
            (Value::Bool(value), _) if to_string && target != Type::NAME => {
                read(&value.to_string())
            }
            (Value::Char(0 | 0x80..), _) if target == Type::BPCHAR => Err(SqlError::new(
                SqlState::CHARACTER_NOT_IN_REPERTOIRE,
                "the byte is not a character",
            )),
            // Unlike the text form, this cast always shows the prefix.
            (Value::Inet(inet), _) if to_string && target != Type::NAME => read(&inet.to_string()),
            _ if to_string || matches!(target, Type::JSON | Type::JSONB) => {
                read(&text::to_string(value, source, context)?)
            }
            _ if Precision::of(source).or(Precision::of(target)).is_some() => {
                crate::extensions::cast_vector(value, target)
            }
            (Value::Jsonb(document), _) => crate::json::cast_scalar(document.root(), target),
            (Value::Inet(inet), _) => Ok(inet.network().into()),
            (Value::Bits(bits), _) => crate::scalar::bits::cast(bits, target),
            (Value::MacAddress(address), _) => address.cast(target),
            _ if source == Type::MONEY || target == Type::MONEY => money::cast(value),
            (Value::Int(number), _) => self.convert_integer(*number),
            (Value::Float4(number), _) => self.convert_float((*number).into()),
            (Value::Float8(number), _) => self.convert_float(*number),
            (Value::Numeric(number), _) if target.is_integer() => {
                numeric_to_integer(number, target)
            }
            (Value::Numeric(number), _) => read(&number.to_string()),
            (Value::Bool(value), _) => Ok(i64::from(*value).into()),
            (Value::Char(byte), _) => Ok(i64::from(*byte as i8).into()),
            (Value::Oid(oid), _) if target == Type::INT4 => Ok((*oid as i32).into()),
            (Value::Oid(oid), _) => Ok(i64::from(*oid).into()),
            (Value::Bytea(bytes), _) if target.is_integer() => bytes_to_integer(bytes, target),
            _ if self.saturates => Ok(self.convert_time(value, context).unwrap_or_else(|_| {
                let is_late = matches!(value, Value::Date(date) if date.0 > 0)
                    || matches!(value, Value::Timestamp(time) if time.0 > 0);
                (if is_late { AFTER_ALL_TIMES } else { BEFORE_ALL_TIMES }).into_value(target)
            })),
            _ => self.convert_time(value, context),
        }
    }

    fn of_elements(&self) -> Option<Self> {
        Some(Self {
            source: self.source.element()?.base(),
            target: self.target.element()?.base(),
            ..*self
        })
    }

    fn convert_integer(&self, number: i64) -> Result<Value> {
        Ok(match self.target {
            Type::INT2 | Type::INT4 => Value::integer(number, self.target)?,
            Type::NUMERIC => Numeric::from(number).into(),
            Type::FLOAT4 => (number as f32).into(),
            Type::FLOAT8 => (number as f64).into(),
            Type::BIT => Bits::of_integer(number),
            Type::BOOL => (number != 0).into(),
            Type::BYTEA if self.source.is_integer() => {
                number.to_be_bytes()[8 - self.source.length() as usize..].into()
            }
            Type::CHAR => Value::Char(
                i8::try_from(number).map_err(|_| SqlError::out_of_range(Type::CHAR))? as u8,
            ),
            _ if self.source == Type::INT8 => {
                Value::Oid(number.try_into().map_err(|_| SqlError::out_of_range("OID"))?)
            }
            _ => Value::Oid(number as u32),
        })
    }

    fn convert_float(&self, number: f64) -> Result<Value> {
        match self.target {
            Type::FLOAT4 | Type::FLOAT8 => float::product(number, self.target, &[number]),
            Type::NUMERIC => {
                let digits = if self.source == Type::FLOAT4 { f32::DIGITS } else { f64::DIGITS };
                let rounded = Numeric::parse(&format!("{number:.*e}", digits as usize - 1))?;
                Ok(rounded.round(rounded.min_scale())?.into())
            }
            target => match i64::try_from(number.round_ties_even() as i128) {
                Ok(whole) if !number.is_nan() => Value::integer(whole, target),
                _ => Err(SqlError::out_of_range(target)),
            },
        }
    }

    fn convert_time(&self, value: &Value, context: &dyn FormatContext) -> Result<Value> {
        let (zone, now) = (&context.settings().time_zone, context.settings().now);
        Ok(match (value, self.target) {
            (Value::Date(date), Type::TIMESTAMP) => Value::Timestamp(date.midnight()?),
            (Value::Date(date), _) => Value::TimestampTz(zone.to_utc(date.midnight()?)?),
            (Value::Timestamp(time) | Value::TimestampTz(time), Type::TIME | Type::TIMETZ)
                if !time.is_finite() =>
            {
                Value::Null
            }
            (Value::Timestamp(time), Type::DATE) => time.date().into(),
            (Value::Timestamp(time), Type::TIME) => time.time().into(),
            (Value::Timestamp(time), _) => Value::TimestampTz(zone.to_utc(*time)?),
            (Value::TimestampTz(time), Type::TIMESTAMP) => {
                Value::Timestamp(zone.to_local(*time).shift(0)?)
            }
            (Value::TimestampTz(time), Type::TIMETZ) => {
                TimeTz { time: zone.to_local(*time).time(), offset: zone.offset_at(*time) }.into()
            }
            (Value::TimestampTz(time), _) => {
                self.convert_time(&Value::Timestamp(zone.to_local(*time)), context)?
            }
            (Value::Time(time), Type::INTERVAL) => {
                Interval { micros: time.0, ..Interval::default() }.into()
            }
            (Value::Time(time), _) => {
                let today = zone.to_local(now).date().midnight()?;
                TimeTz { time: *time, offset: zone.offset_of_local(today.shift(time.0)?) }.into()
            }
            (Value::TimeTz(time), _) => time.time.into(),
            (Value::Interval(span), _) if span.is_finite() => {
                Time(span.micros.rem_euclid(DAY)).into()
            }
            (Value::Interval(_), _) => {
                let message = "cannot convert infinite interval to time";
                return Err(SqlError::new(SqlState::DATETIME_FIELD_OVERFLOW, message));
            }
            (_, target) => {
                return Err(SqlError::unsupported(format_args!(
                    "cast from {} to {target}",
                    self.source
                )));
            }
        })
    }
}

fn bytes_to_integer(bytes: &[u8], ty: Type) -> Result<Value> {
    if bytes.len() > ty.length() as usize {
        return Err(SqlError::out_of_range(ty));
    }
    let bits = bytes.iter().fold(0, |bits, byte| bits << 8 | i64::from(*byte));
    Ok(crate::scalar::integer::wrap(bits, ty))
}

pub(crate) fn numeric_to_integer(number: &Numeric, ty: Type) -> Result<Value> {
    if !number.is_finite() {
        let message =
            format!("cannot convert {} to {ty}", if number.is_nan() { "NaN" } else { "infinity" });
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    Value::integer(number.to_i64().ok_or_else(|| SqlError::out_of_range(ty))?, ty)
}
