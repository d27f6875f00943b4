//! `pg_snapshot` and `txid_snapshot`. A value is a `Bytea` that holds its binary form.

use crate::binary::take;
use crate::text::put;
use crate::{Result, SqlError, SqlState, Type, Value, work};

/// The transaction IDs that a snapshot divides into ended ones and others.
#[derive(Debug, PartialEq, Eq)]
pub struct TransactionSnapshot {
    /// Every lower ID has ended.
    pub xmin: u64,
    xmax: u64,
    /// Ascending, from `xmin` on and below `xmax`.
    open: Vec<u64>,
}

impl TransactionSnapshot {
    /// Counts only the IDs below the bound as ended.
    pub fn below(bound: u64) -> Self {
        // PostgreSQL cannot read an ID whose lower half is zero. A lower bound is safe too.
        let bound = if is_valid_id(bound) { bound } else { bound.saturating_sub(1).max(1) };
        Self { xmin: bound, xmax: bound, open: Vec::new() }
    }

    /// Reads the bytes of a value.
    ///
    /// # Errors
    /// 22P03.
    pub fn decode(mut bytes: &[u8]) -> Result<Self> {
        Self::read_binary(&mut bytes)
    }

    pub fn to_value(&self) -> Value {
        let mut bytes = Vec::from((self.open.len() as u32).to_be_bytes());
        let ids = [self.xmin, self.xmax].into_iter().chain(self.open.iter().copied());
        bytes.extend(ids.flat_map(u64::to_be_bytes));
        bytes.into()
    }

    /// `None` if the IDs are out of order.
    fn new(xmin: u64, xmax: u64, mut open: Vec<u64>) -> Option<Self> {
        let is_valid = is_valid_id(xmin)
            && is_valid_id(xmax)
            && xmin <= xmax
            && open.is_sorted()
            && open.iter().all(|id| (xmin..xmax).contains(id));
        open.dedup();
        is_valid.then_some(Self { xmin, xmax, open })
    }

    pub(super) fn read_text(text: &str) -> Result<Self> {
        let parsed = text.split_once(':').and_then(|(xmin, rest)| {
            let (xmax, list) = rest.split_once(':')?;
            let open = list.split_terminator(',').map(parse_id).collect::<Option<_>>()?;
            Self::new(parse_id(xmin)?, parse_id(xmax)?, open)
        });
        parsed.ok_or_else(|| SqlError::invalid_text(Type::PG_SNAPSHOT, text))
    }

    pub(super) fn write_text(&self, out: &mut Vec<u8>) {
        put(out, format_args!("{}:{}:", self.xmin, self.xmax));
        for (place, id) in self.open.iter().enumerate() {
            work::spend(1);
            put(out, format_args!("{}{id}", if place == 0 { "" } else { "," }));
        }
    }

    pub(super) fn read_binary(input: &mut &[u8]) -> Result<Self> {
        let invalid = || {
            let message = "invalid external pg_snapshot data";
            SqlError::new(SqlState::INVALID_BINARY_REPRESENTATION, message)
        };
        let count = u32::try_from(i32::from_be_bytes(take(input)?)).map_err(|_| invalid())?;
        let mut next_id = || {
            work::spend(1);
            take(input).map(u64::from_be_bytes)
        };
        let (xmin, xmax) = (next_id()?, next_id()?);
        let open = (0..count).map(|_| next_id()).collect::<Result<_>>()?;
        Self::new(xmin, xmax, open).ok_or_else(invalid)
    }
}

fn is_valid_id(id: u64) -> bool {
    id as u32 != 0
}

/// As in PostgreSQL, spaces and a plus sign may come first, and too large a number is the largest ID.
fn parse_id(text: &str) -> Option<u64> {
    work::spend(1);
    let text = text.trim_ascii_start();
    let digits = text.strip_prefix('+').unwrap_or(text);
    let is_number = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
    is_number.then(|| digits.parse().unwrap_or(u64::MAX))
}
