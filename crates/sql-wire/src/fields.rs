//! Reads the fields of a client's message in place.

use quorate_sql_session::{Format, Formats};
use quorate_sql_types::{Encoding, Result, SqlError, truncate_name};

use crate::violation;

/// The unread part of a message's body.
pub(crate) struct Fields<'a> {
    pub(crate) rest: &'a [u8],
    pub(crate) encoding: Encoding,
}

impl<'a> Fields<'a> {
    pub(crate) fn bytes<const COUNT: usize>(&mut self) -> Result<[u8; COUNT]> {
        let (bytes, rest) = self.rest.split_first_chunk().ok_or_else(malformed)?;
        self.rest = rest;
        Ok(*bytes)
    }

    fn until_zero(&mut self) -> Result<&'a [u8]> {
        let end = self.rest.iter().position(|&byte| byte == 0).ok_or_else(malformed)?;
        let string = &self.rest[..end];
        self.rest = &self.rest[end + 1..];
        Ok(string)
    }

    pub(crate) fn text(&mut self) -> Result<String> {
        Ok(self.encoding.decode(self.until_zero()?)?.into_owned())
    }

    /// The name of a statement or portal, cut as PostgreSQL does.
    pub(crate) fn name(&mut self) -> Result<String> {
        match self.until_zero()? {
            [] => Ok(String::new()),
            bytes => Ok(truncate_name(&self.encoding.decode(bytes)?).to_owned()),
        }
    }

    /// A count of 16 bits, and then that many items.
    pub(crate) fn list<T>(
        &mut self,
        mut item: impl FnMut(&mut Self) -> Result<T>,
    ) -> Result<Vec<T>> {
        let count = usize::from(u16::from_be_bytes(self.bytes()?));
        let mut items = Vec::with_capacity(count.min(self.rest.len()));
        for _ in 0..count {
            items.push(item(self)?);
        }
        Ok(items)
    }

    /// `None` is NULL.
    pub(crate) fn value(&mut self) -> Result<Option<&'a [u8]>> {
        let length = match i32::from_be_bytes(self.bytes()?) {
            -1 => return Ok(None),
            length => usize::try_from(length).map_err(|_| malformed())?,
        };
        self.rest.split_off(..length).map(Some).ok_or_else(malformed)
    }

    pub(crate) fn formats(&mut self) -> Result<Formats> {
        // Most clients say "text", which needs no allocation.
        if let Some(rest) = self.rest.strip_prefix(&[0, 1, 0, 0]) {
            self.rest = rest;
            return Ok(Formats::default());
        }
        self.list(Self::format).map(Formats)
    }

    pub(crate) fn format(&mut self) -> Result<Format> {
        match i16::from_be_bytes(self.bytes()?) {
            0 => Ok(Format::Text),
            1 => Ok(Format::Binary),
            code => Err(SqlError::invalid_parameter(format!("unsupported format code: {code}"))),
        }
    }

    /// Bytes after the last field would mean another statement than the client has sent.
    pub(crate) fn end(&self) -> Result<()> {
        if self.rest.is_empty() { Ok(()) } else { Err(malformed()) }
    }
}

#[cold]
pub(crate) fn malformed() -> SqlError {
    violation("invalid message format")
}
