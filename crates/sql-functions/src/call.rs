//! The arguments of one call, as implementations read them.

use quorate_sql_types::hstore::Hstore;
use quorate_sql_types::json::Node;
use quorate_sql_types::search::{TsQuery, TsVector};
use quorate_sql_types::{
    Array, Collation, Date, Inet, Interval, MacAddress, Numeric, Result, SqlError, SqlState, Time,
    TimeTz, Timestamp, Value,
};

use crate::{Function, FunctionContext};

pub(crate) type Scalar = fn(&mut Call<'_>) -> Result<Value>;

pub(crate) struct Call<'a> {
    pub function: &'a Function,
    pub arguments: &'a [Value],
    pub context: &'a mut dyn FunctionContext,
}

// A call can arrive from another node, so a wrong type is an error and not a panic.
macro_rules! accessors {
    ($($name:ident -> $type:ty { $($pattern:pat => $value:expr),* })*) => {$(
        pub(crate) fn $name(&self, place: usize) -> Result<$type> {
            match self.arguments.get(place) {
                $(Some($pattern) => Ok($value),)*
                _ => Err(self.function.misused()),
            }
        }
    )*};
}

impl<'a> Call<'a> {
    accessors! {
        value -> &'a Value { value => value }
        bool -> bool { Value::Bool(value) => *value }
        int -> i64 { Value::Int(number) => *number, Value::Oid(oid) => i64::from(*oid) }
        float -> f64 { Value::Float8(number) => *number, Value::Float4(number) => (*number).into() }
        numeric -> &'a Numeric { Value::Numeric(number) => number }
        text -> &'a str { Value::Text(text) | Value::Bpchar(text) => text }
        bytes -> &'a [u8] {
            Value::Bytea(bytes) => bytes,
            Value::Uuid(bytes) => bytes,
            Value::Text(text) | Value::Bpchar(text) => text.as_bytes()
        }
        bits -> &'a str { Value::Bits(bits) => bits.digits() }
        date -> Date { Value::Date(date) => *date }
        time -> Time { Value::Time(time) => *time }
        timetz -> TimeTz { Value::TimeTz(time) => *time }
        timestamp -> Timestamp { Value::Timestamp(time) | Value::TimestampTz(time) => *time }
        interval -> Interval { Value::Interval(interval) => *interval }
        inet -> Inet { Value::Inet(inet) => *inet }
        mac_address -> MacAddress { Value::MacAddress(address) => *address }
        money -> i64 { Value::Money(cents) => *cents }
        point -> [f64; 2] { Value::Point(point) => *point }
        hstore -> &'a Hstore { Value::Hstore(hstore) => hstore }
        jsonb -> Node<'a> { Value::Jsonb(document) => document.root() }
        tsvector -> &'a TsVector { Value::TsVector(vector) => vector }
        tsquery -> &'a TsQuery { Value::TsQuery(query) => query }
        range -> &'a quorate_sql_types::Range { Value::Range(range) => range }
        array -> &'a Array { Value::Array(array) => array }
    }

    pub(crate) fn collation(&self) -> Collation {
        self.function.collation
    }

    /// The same call with other arguments, for a function that another one implements.
    pub(crate) fn with<'b>(&'b mut self, arguments: &'b [Value]) -> Call<'b> {
        Call { function: self.function, arguments, context: self.context }
    }

    /// For an operation that compares single characters.
    pub(crate) fn deterministic_collation(&self, operation: &str) -> Result<Collation> {
        Some(self.collation()).filter(|collation| collation.is_deterministic()).ok_or_else(|| {
            let message = format!("nondeterministic collations are not supported for {operation}");
            SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
        })
    }

    /// The arguments from this place on.
    pub(crate) fn from(&self, place: usize) -> &'a [Value] {
        self.arguments.get(place..).unwrap_or_default()
    }

    /// `None` if the argument is left out or NULL.
    pub(crate) fn optional_int(&self, place: usize) -> Option<i64> {
        self.arguments.get(place)?.as_int()
    }

    /// `None` if the argument is left out or NULL.
    pub(crate) fn optional_text(&self, place: usize) -> Option<&'a str> {
        self.arguments.get(place)?.as_str()
    }

    /// False if the argument is left out or NULL.
    pub(crate) fn flag(&self, place: usize) -> bool {
        matches!(self.arguments.get(place), Some(Value::Bool(true)))
    }
}
