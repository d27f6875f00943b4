//! Times, sizes and notices for operators.

use quorate_range_placement::Timestamp;
use quorate_sql_types::datetime::Civil;
use quorate_sql_types::{Notice, SqlState};

/// Such as `2027-01-02 03:04:05.678+00`, which a restore accepts.
pub fn time(at: Timestamp) -> String {
    let ms = at.unix_ms();
    let days = quorate_sql_types::Timestamp::from_unix_micros(ms.cast_signed() * 1000).days();
    let Civil { year, month, day } = Civil::from_days(days);
    let (hour, minute, second) = (ms / 3_600_000 % 24, ms / 60_000 % 60, ms / 1000 % 60);
    format!("{year:04}-{month:02}-{day:02} {hour:02}:{minute:02}:{second:02}.{:03}+00", ms % 1000)
}

/// Such as `12 MiB`.
pub fn size(bytes: u64) -> String {
    match bytes {
        ..0xa0_0000 => format!("{} KiB", bytes.div_ceil(1 << 10)),
        0xa0_0000..0x2_8000_0000 => format!("{} MiB", bytes >> 20),
        _ => format!("{} GiB", bytes >> 30),
    }
}

pub(crate) fn notice(message: String) -> Notice {
    Notice::new(SqlState::SUCCESSFUL_COMPLETION, message)
}

pub(crate) fn warning(message: String) -> Notice {
    Notice::warning(SqlState::WARNING, message)
}
