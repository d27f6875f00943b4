//! Dates, times, timestamps and intervals.

use std::cmp::Ordering;
use std::hash::{Hash, Hasher};

use super::{Io, Operations};
use crate::binary::{int4, int8};
use crate::codec::{DATE, INTERVAL, TIME, TIMESTAMP, TIMESTAMPTZ, TIMETZ, put_numbers, signed};
use crate::datetime::{SECOND, parse, parse_interval, print};
use crate::key::{KeyReader, put_integer};
use crate::{Date, Interval, Result, Time, TimeTz, Timestamp, Type, Value};

pub(crate) struct DateOps;

impl Operations for DateOps {
    type Datum = Date;

    fn compare(left: &Date, right: &Date) -> Ordering {
        left.cmp(right)
    }

    fn hash(date: &Date, state: &mut impl Hasher) {
        date.0.hash(state);
    }

    fn read_text(text: &str, io: Io<'_>) -> Result<Value> {
        parse::input(text, io.ty, io.context.settings())
    }

    fn write_text(date: &Date, io: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        print::date(*date, io.context.settings().date_style, out);
        Ok(())
    }

    fn read_binary(input: &mut &[u8], _: Io<'_>) -> Result<Value> {
        match Date(int4(input)?) {
            date if date.is_finite() => Date::new(date.0.into()).map(Value::from),
            infinite => Ok(infinite.into()),
        }
    }

    fn write_binary(date: &Date, _: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        out.extend(date.0.to_be_bytes());
        Ok(())
    }

    fn read_stored(_: u8, input: &mut &[u8], _: usize) -> Option<Value> {
        Some(Date(signed(input)?).into())
    }

    fn write_stored(date: &Date, out: &mut Vec<u8>) {
        put_numbers(DATE, &[date.0.into()], out);
    }

    fn read_key(key: &mut KeyReader<'_, '_>, _: Type) -> Option<Value> {
        Some(Date(key.integer()?).into())
    }

    fn write_key(date: &Date, out: &mut Vec<u8>) {
        put_integer(date.0.into(), out);
    }
}

pub(crate) struct TimeOps;

impl Operations for TimeOps {
    type Datum = Time;

    fn compare(left: &Time, right: &Time) -> Ordering {
        left.cmp(right)
    }

    fn hash(time: &Time, state: &mut impl Hasher) {
        time.0.hash(state);
    }

    fn read_text(text: &str, io: Io<'_>) -> Result<Value> {
        parse::input(text, io.ty, io.context.settings())
    }

    fn write_text(time: &Time, _: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        print::clock(time.0, out);
        Ok(())
    }

    fn read_binary(input: &mut &[u8], _: Io<'_>) -> Result<Value> {
        Time::new(int8(input)?).map(Value::from)
    }

    fn write_binary(time: &Time, _: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        out.extend(time.0.to_be_bytes());
        Ok(())
    }

    fn read_stored(_: u8, input: &mut &[u8], _: usize) -> Option<Value> {
        Time::new(signed(input)?).ok().map(Value::from)
    }

    fn write_stored(time: &Time, out: &mut Vec<u8>) {
        put_numbers(TIME, &[time.0], out);
    }

    fn read_key(key: &mut KeyReader<'_, '_>, _: Type) -> Option<Value> {
        Time::new(key.integer()?).ok().map(Value::from)
    }

    fn write_key(time: &Time, out: &mut Vec<u8>) {
        put_integer(time.0.into(), out);
    }
}

pub(crate) struct TimeTzOps;

impl Operations for TimeTzOps {
    type Datum = TimeTz;

    fn compare(left: &TimeTz, right: &TimeTz) -> Ordering {
        left.sort_key().cmp(&right.sort_key())
    }

    fn hash(time: &TimeTz, state: &mut impl Hasher) {
        time.sort_key().hash(state);
    }

    fn read_text(text: &str, io: Io<'_>) -> Result<Value> {
        parse::input(text, io.ty, io.context.settings())
    }

    fn write_text(time: &TimeTz, _: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        print::clock(time.time.0, out);
        print::offset(time.offset, out);
        Ok(())
    }

    fn read_binary(input: &mut &[u8], _: Io<'_>) -> Result<Value> {
        TimeTz::new(Time::new(int8(input)?)?, int4(input)?.wrapping_neg()).map(Value::from)
    }

    fn write_binary(time: &TimeTz, _: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        out.extend(time.time.0.to_be_bytes());
        out.extend(time.offset.wrapping_neg().to_be_bytes());
        Ok(())
    }

    fn read_stored(_: u8, input: &mut &[u8], _: usize) -> Option<Value> {
        Some(TimeTz { time: Time::new(signed(input)?).ok()?, offset: signed(input)? }.into())
    }

    fn write_stored(time: &TimeTz, out: &mut Vec<u8>) {
        put_numbers(TIMETZ, &[time.time.0, time.offset.into()], out);
    }

    fn read_key(key: &mut KeyReader<'_, '_>, _: Type) -> Option<Value> {
        let (utc, west): (i64, i32) = (key.integer()?, key.integer()?);
        let time = Time::new(utc.checked_sub(i64::from(west) * SECOND)?).ok()?;
        Some(TimeTz { time, offset: west.checked_neg()? }.into())
    }

    fn write_key(time: &TimeTz, out: &mut Vec<u8>) {
        time.sort_key().iter().for_each(|number| put_integer((*number).into(), out));
    }
}

pub(crate) struct TimestampOps;

impl Operations for TimestampOps {
    type Datum = Timestamp;

    fn compare(left: &Timestamp, right: &Timestamp) -> Ordering {
        left.cmp(right)
    }

    fn hash(moment: &Timestamp, state: &mut impl Hasher) {
        moment.0.hash(state);
    }

    fn read_text(text: &str, io: Io<'_>) -> Result<Value> {
        parse::input(text, io.ty, io.context.settings())
    }

    fn write_text(moment: &Timestamp, io: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        print::timestamp(*moment, None, io.context.settings().date_style, out);
        Ok(())
    }

    fn read_binary(input: &mut &[u8], _: Io<'_>) -> Result<Value> {
        read_timestamp(input).map(Value::Timestamp)
    }

    fn write_binary(moment: &Timestamp, _: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        out.extend(moment.0.to_be_bytes());
        Ok(())
    }

    fn read_stored(_: u8, input: &mut &[u8], _: usize) -> Option<Value> {
        Some(Value::Timestamp(Timestamp(signed(input)?)))
    }

    fn write_stored(moment: &Timestamp, out: &mut Vec<u8>) {
        put_numbers(TIMESTAMP, &[moment.0], out);
    }

    fn read_key(key: &mut KeyReader<'_, '_>, _: Type) -> Option<Value> {
        Some(Value::Timestamp(Timestamp(key.integer()?)))
    }

    fn write_key(moment: &Timestamp, out: &mut Vec<u8>) {
        put_integer(moment.0.into(), out);
    }
}

pub(crate) struct TimestampTzOps;

impl Operations for TimestampTzOps {
    type Datum = Timestamp;

    fn compare(left: &Timestamp, right: &Timestamp) -> Ordering {
        left.cmp(right)
    }

    fn hash(moment: &Timestamp, state: &mut impl Hasher) {
        moment.0.hash(state);
    }

    fn read_text(text: &str, io: Io<'_>) -> Result<Value> {
        parse::input(text, io.ty, io.context.settings())
    }

    fn write_text(moment: &Timestamp, io: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        let settings = io.context.settings();
        print::timestamp(*moment, Some(&settings.time_zone), settings.date_style, out);
        Ok(())
    }

    fn read_binary(input: &mut &[u8], _: Io<'_>) -> Result<Value> {
        read_timestamp(input).map(Value::TimestampTz)
    }

    fn write_binary(moment: &Timestamp, _: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        out.extend(moment.0.to_be_bytes());
        Ok(())
    }

    fn read_stored(_: u8, input: &mut &[u8], _: usize) -> Option<Value> {
        Some(Value::TimestampTz(Timestamp(signed(input)?)))
    }

    fn write_stored(moment: &Timestamp, out: &mut Vec<u8>) {
        put_numbers(TIMESTAMPTZ, &[moment.0], out);
    }

    fn read_key(key: &mut KeyReader<'_, '_>, _: Type) -> Option<Value> {
        Some(Value::TimestampTz(Timestamp(key.integer()?)))
    }

    fn write_key(moment: &Timestamp, out: &mut Vec<u8>) {
        put_integer(moment.0.into(), out);
    }
}

fn read_timestamp(input: &mut &[u8]) -> Result<Timestamp> {
    match Timestamp(int8(input)?) {
        moment if moment.is_finite() => Timestamp::new(moment.0.into()),
        infinite => Ok(infinite),
    }
}

pub(crate) struct IntervalOps;

impl Operations for IntervalOps {
    type Datum = Interval;

    const KEY_IS_LOSSY: bool = true;

    fn compare(left: &Interval, right: &Interval) -> Ordering {
        left.span().cmp(&right.span())
    }

    fn hash(interval: &Interval, state: &mut impl Hasher) {
        interval.span().hash(state);
    }

    fn is_identical(left: &Interval, right: &Interval) -> bool {
        left == right
    }

    fn read_text(text: &str, io: Io<'_>) -> Result<Value> {
        parse_interval::input(text, io.typmod, io.context.settings().interval_style)
            .map(Value::from)
    }

    fn write_text(interval: &Interval, io: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        print::interval(*interval, io.context.settings().interval_style, out);
        Ok(())
    }

    fn read_binary(input: &mut &[u8], _: Io<'_>) -> Result<Value> {
        Ok(Interval { micros: int8(input)?, days: int4(input)?, months: int4(input)? }.into())
    }

    fn write_binary(interval: &Interval, _: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        out.extend(interval.micros.to_be_bytes());
        out.extend(interval.days.to_be_bytes());
        out.extend(interval.months.to_be_bytes());
        Ok(())
    }

    fn read_stored(_: u8, input: &mut &[u8], _: usize) -> Option<Value> {
        Some(
            Interval { months: signed(input)?, days: signed(input)?, micros: signed(input)? }
                .into(),
        )
    }

    fn write_stored(interval: &Interval, out: &mut Vec<u8>) {
        let Interval { months, days, micros } = *interval;
        put_numbers(INTERVAL, &[months.into(), days.into(), micros], out);
    }

    fn read_key(key: &mut KeyReader<'_, '_>, _: Type) -> Option<Value> {
        Interval::from_span(key.integer()?).map(Value::from)
    }

    fn write_key(interval: &Interval, out: &mut Vec<u8>) {
        put_integer(interval.span(), out);
    }
}
