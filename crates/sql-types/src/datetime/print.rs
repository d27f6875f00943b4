//! Writes dates, times and intervals in all of PostgreSQL's styles.

use super::{Civil, HOUR, MINUTE, MONTHS, SECOND, WEEKDAYS, weekday};
use crate::text::put;
use crate::{Date, DateFormat, DateOrder, DateStyle, Interval, IntervalStyle, TimeZone, Timestamp};

fn infinity(sign: i64, out: &mut Vec<u8>) {
    out.extend(if sign < 0 { "-infinity" } else { "infinity" }.bytes());
}

fn day(civil: Civil, style: DateStyle, out: &mut Vec<u8>) {
    let (year, Civil { month, day, .. }) = (civil.year_of_era(), civil);
    let (first, second) = if style.order == DateOrder::Dmy { (day, month) } else { (month, day) };
    match style.format {
        DateFormat::Iso => put(out, format_args!("{year:04}-{month:02}-{day:02}")),
        DateFormat::Sql => put(out, format_args!("{first:02}/{second:02}/{year:04}")),
        DateFormat::Postgres => put(out, format_args!("{first:02}-{second:02}-{year:04}")),
        DateFormat::German => put(out, format_args!("{day:02}.{month:02}.{year:04}")),
    }
}

fn era(civil: Civil, out: &mut Vec<u8>) {
    if civil.year <= 0 {
        out.extend(b" BC");
    }
}

pub(crate) fn date(date: Date, style: DateStyle, out: &mut Vec<u8>) {
    if !date.is_finite() {
        return infinity(date.0.into(), out);
    }
    let civil = Civil::from_days(date.0.into());
    day(civil, style, out);
    era(civil, out);
}

/// Writes hours, minutes and seconds without a sign.
pub(crate) fn clock(micros: i64, out: &mut Vec<u8>) {
    put(out, format_args!("{:02}", (micros / HOUR).abs()));
    after_hours(micros, out);
}

fn after_hours(micros: i64, out: &mut Vec<u8>) {
    let micros = (micros % HOUR).abs();
    put(out, format_args!(":{:02}:{:02}", micros / MINUTE, micros % MINUTE / SECOND));
    fraction(micros, out);
}

fn fraction(micros: i64, out: &mut Vec<u8>) {
    if micros % SECOND != 0 {
        put(out, format_args!(".{:06}", (micros % SECOND).abs()));
        while out.pop_if(|digit| *digit == b'0').is_some() {}
    }
}

pub(crate) fn offset(east: i32, out: &mut Vec<u8>) {
    let seconds = east.unsigned_abs();
    put(out, format_args!("{}{:02}", if east < 0 { '-' } else { '+' }, seconds / 3600));
    match (seconds / 60 % 60, seconds % 60) {
        (0, 0) => {}
        (minutes, 0) => put(out, format_args!(":{minutes:02}")),
        (minutes, seconds) => put(out, format_args!(":{minutes:02}:{seconds:02}")),
    }
}

pub(crate) fn timestamp(
    time: Timestamp,
    zone: Option<&TimeZone>,
    style: DateStyle,
    out: &mut Vec<u8>,
) {
    if !time.is_finite() {
        return infinity(time.0, out);
    }
    let local = zone.map_or(time, |zone| zone.to_local(time));
    let civil = Civil::from_days(local.days());
    if style.format == DateFormat::Postgres {
        let name = WEEKDAYS[weekday(local.days()) as usize];
        let (month, day) = (MONTHS[civil.month as usize - 1], civil.day);
        match style.order {
            DateOrder::Dmy => put(out, format_args!("{name:.3} {day:02} {month:.3} ")),
            _ => put(out, format_args!("{name:.3} {month:.3} {day:02} ")),
        }
        clock(local.time().0, out);
        put(out, format_args!(" {:04}", civil.year_of_era()));
    } else {
        day(civil, style, out);
        out.push(b' ');
        clock(local.time().0, out);
    }
    match (zone, style.format) {
        (None, _) => {}
        (Some(_), DateFormat::Iso) => offset(((local.0 - time.0) / SECOND) as i32, out),
        (Some(zone), _) => put(out, format_args!(" {}", zone.abbreviation(time))),
    }
    era(civil, out);
}

pub(crate) fn interval(interval: Interval, style: IntervalStyle, out: &mut Vec<u8>) {
    match style {
        _ if !interval.is_finite() => infinity(interval.micros, out),
        IntervalStyle::Postgres => postgres(interval, out),
        IntervalStyle::PostgresVerbose => verbose(interval, out),
        IntervalStyle::SqlStandard => standard(interval, out),
        IntervalStyle::Iso8601 => iso(interval, out),
    }
}

const UNITS: [&str; 5] = ["year", "mon", "day", "hour", "min"];

/// The amounts of [`UNITS`].
fn amounts(Interval { months, days, micros }: Interval) -> [i64; 5] {
    [(months / 12).into(), (months % 12).into(), days.into(), micros / HOUR, micros % HOUR / MINUTE]
}

fn plural(amount: i64) -> &'static str {
    if amount == 1 { "" } else { "s" }
}

fn seconds(micros: i64, out: &mut Vec<u8>) {
    put(out, format_args!("{}{}", if micros < 0 { "-" } else { "" }, micros.abs() / SECOND));
    fraction(micros, out);
}

fn postgres(interval: Interval, out: &mut Vec<u8>) {
    // A positive amount has a sign if it follows a negative one.
    let lead = |previous: i64, amount: i64| match (previous, amount) {
        (0, _) => "",
        (..0, 1..) => " +",
        _ => " ",
    };
    let mut previous = 0;
    for (amount, unit) in amounts(interval).into_iter().zip(&UNITS[..3]).filter(|(n, _)| *n != 0) {
        put(out, format_args!("{}{amount} {unit}{}", lead(previous, amount), plural(amount)));
        previous = amount;
    }
    if previous == 0 || interval.micros != 0 {
        out.extend(lead(previous, interval.micros).bytes());
        out.extend((interval.micros < 0).then_some(b'-'));
        clock(interval.micros, out);
    }
}

fn verbose(interval: Interval, out: &mut Vec<u8>) {
    let rest = interval.micros % MINUTE;
    let sign = amounts(interval).into_iter().find(|amount| *amount != 0).unwrap_or(rest).signum();
    out.push(b'@');
    for (amount, unit) in amounts(interval).into_iter().zip(UNITS).filter(|(n, _)| *n != 0) {
        put(out, format_args!(" {} {unit}{}", amount * sign, plural(amount * sign)));
    }
    if rest != 0 {
        out.push(b' ');
        seconds(rest * sign, out);
        out.extend(if rest.abs() == SECOND { " sec" } else { " secs" }.bytes());
    }
    match sign {
        0 => out.extend(b" 0"),
        ..0 => out.extend(b" ago"),
        _ => {}
    }
}

fn standard(interval: Interval, out: &mut Vec<u8>) {
    let [years, months, days, hours, _] = amounts(interval).map(i64::abs);
    let minus = if interval.span() < 0 { "-" } else { "" };
    match interval.parts().map(i128::signum) {
        [0, 0, 0] => return out.push(b'0'),
        [_, 0, 0] => return put(out, format_args!("{minus}{years}-{months}")),
        [0, 0, _] => put(out, format_args!("{minus}{hours}")),
        [0, a, b] if a != -b => put(out, format_args!("{minus}{days} {hours}")),
        // The standard has no form for this, so each part gets its sign.
        signs => {
            let [a, b, c] = signs.map(|sign| if sign < 0 { '-' } else { '+' });
            put(out, format_args!("{a}{years}-{months} {b}{days} {c}{hours}"));
        }
    }
    after_hours(interval.micros, out);
}

fn iso(interval: Interval, out: &mut Vec<u8>) {
    if interval == Interval::default() {
        return out.extend(b"PT0S");
    }
    out.push(b'P');
    for (amount, unit) in amounts(interval).into_iter().zip("YMDHM".chars()) {
        out.extend((unit == 'H' && interval.micros != 0).then_some(b'T'));
        if amount != 0 {
            put(out, format_args!("{amount}{unit}"));
        }
    }
    if interval.micros % MINUTE != 0 {
        seconds(interval.micros % MINUTE, out);
        out.push(b'S');
    }
}
