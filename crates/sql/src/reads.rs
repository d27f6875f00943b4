//! Positions in the order of commits, as users and PostgreSQL's tools write them.

use quorate_range_placement::Timestamp as Position;
use quorate_sql_store::ReadMode;
use quorate_sql_types::{Result, SqlError, SqlState, Timestamp, Type, Typmod, Value, text};

use crate::environment::Environment;

/// A shorter number is a compact date, or a mistake.
const POSITION_DIGITS_MIN: usize = 17;

/// The name of an exported snapshot. Its form is PostgreSQL's, because clients check it.
pub(crate) fn snapshot_name(at: Position) -> String {
    format!("{:08X}-{:08X}-1", at.0 >> 32, at.0 as u32)
}

pub(crate) fn snapshot_named(name: &str) -> Option<Position> {
    of_halves(name.strip_suffix("-1").filter(|halves| halves.len() == 17)?, '-')
}

fn of_halves(text: &str, separator: char) -> Option<Position> {
    let halves = <[&str; 2]>::from(text.split_once(separator)?);
    let [high, low] = halves.map(|half| u32::from_str_radix(half, 16).ok().map(u64::from));
    Some(Position(high? << 32 | low?))
}

impl Environment {
    /// Refuses an action while the session reads stale data or a past moment.
    pub(crate) fn require_present(&self, action: &str) -> Result<()> {
        match self.settings.current.read_mode() {
            ReadMode::Current => Ok(()),
            mode => Err(mode.refuse(action)),
        }
    }

    /// Reads a position, an LSN, a snapshot's name, a time, or an interval such as `5 minutes ago`.
    pub(crate) fn position_of(&self, given: &str) -> Result<Position> {
        let given = given.trim();
        let number = given.parse().ok().filter(|_| given.len() >= POSITION_DIGITS_MIN);
        if let Some(at) = number.map(Position).or(of_halves(given, '/')).or(snapshot_named(given)) {
            return Ok(at);
        }
        let read = |ty| text::input(given, ty, Typmod::NONE, self);
        let node = self.service.store().node();
        let micros = match read(Type::TIMESTAMPTZ).or_else(|_| read(Type::INTERVAL)) {
            Ok(Value::TimestampTz(time)) => i128::from(time.0),
            Ok(Value::Interval(offset)) if offset.span() < 0 => {
                let now =
                    Timestamp::from_unix_micros(node.unix_ms().cast_signed().saturating_mul(1000));
                i128::from(now.0).saturating_add(offset.span())
            }
            _ => {
                let hint =
                    "Write it as '2030-05-17 09:30:00+02', as '5 minutes ago', or as a position.";
                let message = format!("\"{given}\" is not a moment in the past");
                return Err(SqlError::invalid_parameter(message).with_hint(hint));
            }
        };
        if let ahead_s @ 1.. = node.timestamps_ahead_ms() / 1000 {
            let message = format!(
                "cannot find the position of \"{given}\": the cluster's timestamps are {ahead_s} s \
                 ahead of its clocks"
            );
            let hint = "Name the moment by a position, such as one from `quorate sql backups`.";
            return Err(
                SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message).with_hint(hint)
            );
        }
        let unix_ms = (micros / 1000 - i128::from(Timestamp::UNIX_EPOCH.0 / 1000)).max(0);
        Ok(Position::of_unix_ms(u64::try_from(unix_ms).unwrap_or(u64::MAX)))
    }

    /// A snapshot is only a timestamp, so the export stores nothing.
    pub(crate) async fn export_snapshot(&self) -> Result<Value> {
        let at = match self.snapshot {
            Some(at) => at,
            None => self.service.feeds().current_position().await?,
        };
        Ok(snapshot_name(at).into())
    }
}
