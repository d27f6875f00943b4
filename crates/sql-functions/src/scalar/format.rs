//! Functions that take values of any type.

use quorate_sql_types::work;
use quorate_sql_types::{Result, SqlError, SqlState, Type, Value, check_size};
use quorate_sql_types::{binary, codec, quote_identifier, quote_literal, text};

use crate::call::Call;
use crate::registry::{Definition, scalar};

pub(crate) const DEFINITIONS: &[Definition] = &[
    scalar("concat", |c| join(c, c.arguments.iter(), Type::TEXT, "")),
    scalar("concat_ws", |c| match c.optional_text(0) {
        Some(separator) => join(c, c.arguments[1..].iter(), Type::TEXT, separator),
        None => Ok(Value::Null),
    }),
    scalar("format", format).spreads_null(),
    scalar("quote_literal, quote_nullable", |c| {
        Ok(as_text(c, 0)?.as_str().map_or("NULL".into(), quote_literal).into())
    })
    .casts_to_text(),
    scalar("num_nulls", |c| {
        Ok((c.arguments.iter().filter(|value| value.is_null()).count() as i64).into())
    }),
    scalar("num_nonnulls", |c| {
        Ok((c.arguments.iter().filter(|value| !value.is_null()).count() as i64).into())
    }),
    scalar("int2send, int4send, int8send, textsend, uuid_send", send),
    scalar(
        "array_send, boolsend, bpcharsend, byteasend, charsend, cidr_send, date_send, enum_send, \
         float4send, float8send, inet_send, interval_send, json_send, jsonb_send, jsonpath_send, \
         namesend, numeric_send, oidsend, pg_lsn_send, record_send, regclasssend, regtypesend, \
         time_send, timestamp_send, timestamptz_send, timetz_send, varcharsend, xid8send, xidsend",
        send,
    ),
    scalar("bit_send, varbit_send", send),
    scalar("cash_send, cidsend, macaddr_send, macaddr8_send, point_send, xml_send", send),
    scalar("pg_column_size", column_size),
    scalar("||(text, text|anynonarray); ||(anynonarray, text)", concatenate).casts_to_text(),
];

fn as_text(call: &Call<'_>, place: usize) -> Result<Value> {
    call.cast(call.value(place)?.clone(), call.function.types[place])
}

/// `||` casts its operands, so a boolean is `true` here and `t` in `concat`.
fn concatenate(call: &mut Call<'_>) -> Result<Value> {
    const INTEGER_BYTES_MAX: usize = 20;
    let sizes = call.arguments.iter().map(|part| part.as_str().map_or(INTEGER_BYTES_MAX, str::len));
    let mut joined = String::with_capacity(sizes.sum());
    for (place, part) in call.arguments.iter().enumerate() {
        // For the frequent types, finding the cast would take longer than the rest.
        match part {
            Value::Text(text) => joined.push_str(text),
            Value::Int(number) => joined.push_str(&number.to_string()),
            _ => joined.push_str(as_text(call, place)?.as_str().unwrap_or("")),
        }
    }
    Ok(joined.into())
}

/// Joins the text forms of the values that are not NULL.
pub(super) fn join<'a>(
    call: &Call<'_>,
    values: impl Iterator<Item = &'a Value> + Clone,
    ty: Type,
    separator: &str,
) -> Result<Value> {
    let values = values.filter(|value| !value.is_null());
    // A long separator between many values is refused before it has filled the memory.
    let separator_bytes = values.clone().skip(1).count().saturating_mul(separator.len());
    check_size(separator_bytes)?;
    let mut out = Vec::new();
    for (place, value) in values.enumerate() {
        if place > 0 {
            out.extend_from_slice(separator.as_bytes());
        }
        text::output(value, ty, call.context, &mut out)?;
        work::read(separator.len());
        check_size(out.len())?;
    }
    Ok(text::from_utf8(&out)?.into())
}

/// Reads specifiers of the form `%[position$][-][width | *[position$]]type`.
struct Specifiers<'a> {
    rest: &'a str,
    arguments: &'a [Value],
    last_used: usize,
}

impl<'a> Specifiers<'a> {
    fn eat(&mut self, c: char) -> bool {
        self.rest.strip_prefix(c).map(|rest| self.rest = rest).is_some()
    }

    fn number(&mut self) -> Result<i64> {
        let digits;
        (digits, self.rest) =
            self.rest.split_at(self.rest.bytes().take_while(u8::is_ascii_digit).count());
        let number: Result<i32, _> = if digits.is_empty() { Ok(0) } else { digits.parse() };
        number.map(i64::from).map_err(|_| SqlError::out_of_range("number is"))
    }

    fn position(&mut self) -> Result<Option<usize>> {
        let before = self.rest;
        match (self.number()?, self.eat('$')) {
            (0, true) => {
                Err(SqlError::invalid_parameter("format() has no argument 0: the first one is 1"))
            }
            (position, true) => Ok(Some(position as usize)),
            (_, false) => {
                self.rest = before;
                Ok(None)
            }
        }
    }

    fn argument(&mut self, position: Option<usize>) -> Result<&'a Value> {
        self.last_used = position.unwrap_or(self.last_used + 1);
        self.arguments
            .get(self.last_used)
            .ok_or_else(|| SqlError::invalid_parameter("too few arguments for format()"))
    }

    /// Negative if the text goes to the left.
    fn width(&mut self, call: &Call<'_>) -> Result<i64> {
        let left = self.eat('-');
        self.rest = self.rest.trim_start_matches('-');
        let width = if self.eat('*') {
            let given = self.position().and_then(|position| self.argument(position))?;
            let digits = if given.is_null() {
                "0".into()
            } else {
                text::to_string(given, Type::TEXT, call.context)?
            };
            text::input(&digits, Type::INT4, quorate_sql_types::Typmod::NONE, call.context)?
                .as_int()
                .unwrap_or(0)
        } else {
            self.number()?
        };
        Ok(if left { -width.abs() } else { width })
    }
}

fn format(call: &mut Call<'_>) -> Result<Value> {
    let Some(rest) = call.optional_text(0) else { return Ok(Value::Null) };
    let (mut input, mut out) =
        (Specifiers { rest, arguments: call.arguments, last_used: 0 }, String::new());
    while let Some((plain, rest)) = input.rest.split_once('%') {
        out.push_str(plain);
        input.rest = rest;
        if input.eat('%') {
            out.push('%');
            continue;
        }
        let (position, width) = (input.position()?, input.width(call)?);
        let Some(kind) = ['s', 'I', 'L'].into_iter().find(|kind| input.eat(*kind)) else {
            let message = format!("unrecognized format() type specifier \"{:.1}\"", input.rest);
            return Err(SqlError::invalid_parameter(message)
                .with_hint("Write \"%%\" to get a percent sign."));
        };
        let value = input.argument(position)?;
        let shown = match (kind, text::to_string(value, Type::TEXT, call.context)?) {
            ('I', _) if value.is_null() => {
                let message = "%I cannot format a null";
                return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message));
            }
            ('I', text) => quote_identifier(&text).into(),
            ('L', _) if value.is_null() => "NULL".into(),
            ('L', text) => quote_literal(&text),
            (_, text) => text,
        };
        let missing = (width.abs() - super::string::length(&shown)).max(0) as usize;
        check_size(out.len() + shown.len() + missing)?;
        work::allocate(missing);
        let padding = " ".repeat(missing);
        out.extend(if width < 0 { [shown, padding] } else { [padding, shown] });
    }
    Ok((out + input.rest).into())
}

pub(crate) fn send(call: &mut Call<'_>) -> Result<Value> {
    let mut bytes = Vec::new();
    binary::output(call.value(0)?, call.function.types[0], call.context, &mut bytes)?;
    Ok(bytes.into())
}

/// A type of fixed length has PostgreSQL's size. Other values have that of their stored form.
fn column_size(call: &mut Call<'_>) -> Result<Value> {
    if let length @ 1.. = call.function.types[0].length() {
        return Ok(i64::from(length).into());
    }
    let mut bytes = Vec::new();
    codec::encode(call.value(0)?, &mut bytes);
    Ok((bytes.len() as i64).into())
}
