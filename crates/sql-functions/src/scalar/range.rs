//! Functions and operators of range types.

use quorate_sql_types::inverted::Operator::{ContainedBy, Contains, Overlaps};
use quorate_sql_types::{
    Cut, Range, Result, SqlError, SqlState, Type, Typmod, Value, binary, text,
};

use crate::call::{Call, Scalar};
use crate::registry::Role::Search;
use crate::registry::{Definition, overloads, scalar};
use crate::{Function, Resolved};

/// No statement can name it, since a user's range type has constructors with its own name.
const CONSTRUCTOR: &str = "RANGE";
const MICROSECONDS_PER_SECOND: f64 = 1e6;

const fn of_ranges(selectors: &'static str, body: Scalar) -> Definition {
    scalar(selectors, body).cheap()
}

pub(crate) const DEFINITIONS: &[Definition] = &[
    of_ranges("int4range, int8range, numrange, tsrange, tstzrange, daterange, RANGE", construct),
    of_ranges("lower(anyrange)", |c| Ok(lower(c)?.and_then(Cut::value).cloned().into())),
    of_ranges("upper(anyrange)", |c| Ok(upper(c)?.and_then(Cut::value).cloned().into())),
    of_ranges("isempty(anyrange)", |c| Ok(c.range(0)?.is_empty().into())),
    of_ranges("lower_inc(anyrange)", |c| Ok(matches!(lower(c)?, Some(Cut::Below(_))).into())),
    of_ranges("upper_inc(anyrange)", |c| Ok(matches!(upper(c)?, Some(Cut::Above(_))).into())),
    of_ranges("lower_inf(anyrange)", |c| Ok(matches!(lower(c)?, Some(Cut::Lowest)).into())),
    of_ranges("upper_inf(anyrange)", |c| Ok(matches!(upper(c)?, Some(Cut::Highest)).into())),
    of_ranges("&&, range_overlaps(anyrange, anyrange)", |c| both(c, Range::overlaps))
        .role(Search(Overlaps)),
    of_ranges("@>, range_contains(anyrange, anyrange)", |c| both(c, Range::contains))
        .role(Search(Contains)),
    of_ranges("<@, range_contained_by(anyrange, anyrange)", |c| both(c, |a, b| b.contains(a)))
        .role(Search(ContainedBy)),
    of_ranges("@>, range_contains_elem(anyrange, anyelement)", |c| {
        Ok(c.range(0)?.contains_value(c.value(1)?).into())
    })
    .role(Search(Contains)),
    of_ranges("<@, elem_contained_by_range(anyelement, anyrange)", |c| {
        Ok(c.range(1)?.contains_value(c.value(0)?).into())
    })
    .role(Search(ContainedBy)),
    of_ranges("-|-, range_adjacent(anyrange, anyrange)", |c| both(c, Range::is_adjacent_to)),
    of_ranges("<<, range_before(anyrange, anyrange)", |c| {
        cuts(c, |[_, upper], [from, _]| upper <= from)
    }),
    of_ranges(">>, range_after(anyrange, anyrange)", |c| {
        cuts(c, |[lower, _], [_, to]| lower >= to)
    }),
    of_ranges("&<, range_overleft(anyrange, anyrange)", |c| {
        cuts(c, |[_, upper], [_, to]| upper <= to)
    }),
    of_ranges("&>, range_overright(anyrange, anyrange)", |c| {
        cuts(c, |[lower, _], [from, _]| lower >= from)
    }),
    of_ranges("*, range_intersect, range_intersect_agg_transfn(anyrange, anyrange)", |c| {
        both(c, Range::intersection)
    }),
    of_ranges("+, range_union(anyrange, anyrange)", |c| Ok(c.range(0)?.union(c.range(1)?)?.into())),
    of_ranges("-, range_minus(anyrange, anyrange)", |c| {
        Ok(c.range(0)?.difference(c.range(1)?)?.into())
    }),
    of_ranges("range_merge(anyrange, anyrange)", |c| both(c, Range::merge)),
    of_ranges("range_cmp", |c| both(c, |a, b| a.cmp(b) as i32)),
    of_ranges("int4range_canonical, int8range_canonical, daterange_canonical", |c| {
        c.value(0).cloned()
    }),
    of_ranges(
        "int4range_subdiff, int8range_subdiff, numrange_subdiff, daterange_subdiff, \
         tsrange_subdiff, tstzrange_subdiff",
        distance,
    ),
    scalar("range_send", |c| {
        let mut bytes = Vec::new();
        binary::output(c.value(0)?, c.function.types[0], c.context, &mut bytes)?;
        Ok(bytes.into())
    }),
];

/// The constructor of a user's range type that takes this many arguments.
pub fn range_constructor(ty: Type, argument_count: usize) -> Option<Resolved> {
    let entry = overloads(CONSTRUCTOR).iter().find(|own| own.parameters.len() == argument_count)?;
    let subtype = ty.subtype()?;
    let arguments = [subtype, subtype, Type::TEXT][..argument_count].to_vec();
    Some(Resolved { function: Function::new(entry, &arguments, ty)?, arguments, result: ty })
}

fn construct(call: &mut Call<'_>) -> Result<Value> {
    let brackets = match call.arguments.get(2) {
        None => "[)",
        Some(Value::Null) => {
            let message = "range constructor flags argument must not be null";
            return Err(SqlError::new(SqlState::DATA_EXCEPTION, message));
        }
        Some(_) => call.text(2)?,
    };
    if !matches!(brackets, "[]" | "[)" | "(]" | "()") {
        return Err(SqlError::new(SqlState::SYNTAX_ERROR, "invalid range bound flags")
            .with_hint("Write \"[\" or \"(\", and then \"]\" or \")\"."));
    }
    let lower = Cut::lower(call.value(0)?.clone(), brackets.starts_with('['));
    let upper = Cut::upper(call.value(1)?.clone(), brackets.ends_with(']'));
    Range::new(lower, upper, call.function.result).map(Value::from)
}

fn lower<'a>(call: &Call<'a>) -> Result<Option<&'a Cut>> {
    Ok(call.range(0)?.cuts().map(|[lower, _]| lower))
}

fn upper<'a>(call: &Call<'a>) -> Result<Option<&'a Cut>> {
    Ok(call.range(0)?.cuts().map(|[_, upper]| upper))
}

fn both<T: Into<Value>>(call: &Call<'_>, operation: fn(&Range, &Range) -> T) -> Result<Value> {
    Ok(operation(call.range(0)?, call.range(1)?).into())
}

fn cuts(call: &Call<'_>, test: fn(&[Cut; 2], &[Cut; 2]) -> bool) -> Result<Value> {
    Ok(call.range(0)?.relates(call.range(1)?, test).into())
}

/// Users' range types name these functions as their `subtype_diff`.
fn distance(call: &mut Call<'_>) -> Result<Value> {
    Ok(Value::Float8(match call.arguments {
        [Value::Int(a), Value::Int(b)] => *a as f64 - *b as f64,
        [Value::Numeric(a), Value::Numeric(b)] => {
            // The text form has the errors for numbers beyond the range of floats.
            let difference = a.subtract(b)?.to_string();
            return text::input(&difference, Type::FLOAT8, Typmod::NONE, call.context);
        }
        [Value::Date(a), Value::Date(b)] => f64::from(a.0) - f64::from(b.0),
        _ => (call.timestamp(0)?.0 as f64 - call.timestamp(1)?.0 as f64) / MICROSECONDS_PER_SECOND,
    }))
}
