//! The implementation of some overloads, and what other layers need to know about it.

use quorate_sql_types::BASE_LEVEL;
use quorate_sql_types::inverted::Operator;
use quorate_sql_types::vector::Metric;

use crate::aggregate::Kind;
use crate::call::Scalar;
use crate::sets::Start;
use crate::{CatalogFunction, CollationUse, Comparison, Effect, WindowFunction};

/// A line of a module's table. The methods of the same names explain the properties.
#[derive(Clone, Copy)]
pub(crate) struct Definition {
    /// In the notation of [`super::selector`]. Empty if the registry has derived it from an operator.
    pub selectors: &'static str,
    pub body: Body,
    pub role: Option<Role>,
    /// Releases below this format level lack it, so only then may the catalog store a call.
    pub since_level: u32,
    pub is_cheap: bool,
    pub reads_zone: bool,
    pub reads_catalog: bool,
    pub casts_to_text: bool,
    pub compares_elements: bool,
    pub spreads_null: bool,
    pub collation_use: CollationUse,
}

#[derive(Clone, Copy)]
pub(crate) enum Body {
    /// Keys and hashes can stand in for it.
    Comparison(Comparison),
    /// A comparison of values that hold records, whose fields may not be comparable.
    RecordComparison(Comparison),
    Scalar(Scalar),
    Aggregate(Kind),
    Set(Start),
    /// A function that returns rows gets them from the catalog as an array.
    Catalog(CatalogFunction),
    Feed,
    /// It returns the rows of this view of `pg_catalog`.
    View(&'static str),
    Window(WindowFunction),
    Effect(Effect),
}

/// A meaning that the binder or the planner relies on. A mere namesake of the function lacks it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Count,
    /// `min`, which the first key of an index can answer.
    Min,
    Max,
    /// LIKE. Matches begin with the literal prefix of the pattern.
    Like,
    /// `~`, with regard to case.
    RegexMatch,
    /// An operator that an inverted index on its left side can serve.
    Search(Operator),
    /// The same operator with its sides exchanged.
    SearchRight(Operator),
    /// The distance of two vectors. A sort by it can search for the nearest rows.
    Distance(Metric),
    /// `unnest`, whose rows have the fields of the array's elements.
    Unnest,
    /// Adds one element to the end of an array. PL/pgSQL can do that in place.
    Append,
    /// It reads only the bounds of an array, so the array's size costs nothing.
    Dimensions,
    /// It has a shortcut, such as [`Function::on_integers`](crate::Function::on_integers).
    Arithmetic(crate::Arithmetic),
    /// `pg_typeof`, whose result the binder knows.
    TypeOf,
    /// COLLATION FOR, whose result the binder knows too.
    CollationOf,
    /// `obj_description`. The binder replaces it for a large object, whose comment is a row.
    Comment,
    /// A cast that is written as a call. Casting its argument does all the work.
    Identity,
    /// An argument names the time zone. PostgreSQL counts such a function as immutable, although
    /// the session's zone can define abbreviations.
    NamesZone,
    /// The query names the fields of the result, as for `json_to_record`. The binder then appends
    /// an argument: a record of NULLs with these names and types.
    TakesColumns,
    /// It takes a `record`, but needs the row type, because it also reads the fields of NULL.
    ReadsFields,
    /// `jsonb_populate_record_valid`. The binder replaces it for a row type, whose domains only a plan can check.
    TestsRecord,
    /// `current_setting`, whose result a routine can change within one expression.
    Setting,
}

pub(crate) const fn define(selectors: &'static str, body: Body) -> Definition {
    Definition {
        selectors,
        body,
        role: None,
        since_level: BASE_LEVEL,
        is_cheap: false,
        reads_zone: false,
        reads_catalog: matches!(body, Body::Catalog(_)),
        casts_to_text: false,
        compares_elements: matches!(body, Body::Comparison(_)),
        spreads_null: false,
        collation_use: match body {
            Body::Comparison(Comparison::Eq | Comparison::Ne) => CollationUse::Equality,
            Body::Comparison(_) => CollationUse::Order,
            _ => CollationUse::None,
        },
    }
}

pub(crate) const fn scalar(selectors: &'static str, body: Scalar) -> Definition {
    define(selectors, Body::Scalar(body))
}

pub(crate) const fn rows(selectors: &'static str, start: Start) -> Definition {
    define(selectors, Body::Set(start))
}

pub(crate) const fn aggregate(selectors: &'static str, kind: Kind) -> Definition {
    define(selectors, Body::Aggregate(kind))
}

impl Definition {
    pub(crate) const fn role(self, role: Role) -> Self {
        Self { role: Some(role), ..self }
    }

    /// It is quick enough to run at a range, if it is immutable.
    pub(crate) const fn cheap(self) -> Self {
        Self { is_cheap: true, ..self }
    }

    /// It needs the session's time zone. That makes it stable, whatever PostgreSQL declares.
    pub(crate) const fn reads_zone(self) -> Self {
        Self { reads_zone: true, ..self }
    }

    /// Its result can change with the catalog. That makes it stable too.
    pub(crate) const fn reads_catalog(self) -> Self {
        Self { reads_catalog: true, ..self }
    }

    /// If it is declared stable, that is only because it takes any type, and casts that to text.
    pub(crate) const fn casts_to_text(self) -> Self {
        Self { casts_to_text: true, ..self }
    }

    /// The first argument, or its elements, must have an order.
    pub(crate) const fn compares_elements(self) -> Self {
        Self { compares_elements: true, ..self }
    }

    /// Its result depends on the collation of its arguments.
    pub(crate) const fn uses(self, collation_use: CollationUse) -> Self {
        Self { collation_use, ..self }
    }

    /// `VARIADIC NULL` stands for no arguments. For other functions, it makes the result NULL.
    pub(crate) const fn spreads_null(self) -> Self {
        Self { spreads_null: true, ..self }
    }
}
