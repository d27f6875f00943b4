//! Decodes a slot's stream: version 1 of `pgoutput`, with values as text.

use bytes::Buf as _;

use crate::slot::Position;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Message {
    /// The source has sent all commits before this position.
    Keepalive(Position),
    /// Has the start of the commit record.
    Begin(Position),
    /// Has its end.
    Commit(Position),
    Relation {
        oid: u32,
        columns: Vec<SentColumn>,
    },
    Change {
        oid: u32,
        change: Change,
    },
    Truncate(Vec<u32>),
    /// The name of a type or an origin.
    Remark,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct SentColumn {
    pub(super) name: String,
    pub(super) is_identity: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Change {
    Insert(Row),
    /// Has the old identity if that has changed, is large, or is the whole row.
    Update {
        old: Option<Row>,
        new: Row,
    },
    Delete(Row),
}

pub(super) type Row = Vec<Field>;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) enum Field {
    #[default]
    Null,
    /// A large value that the update has kept. The stream omits it.
    Unchanged,
    Text(String),
}

impl Field {
    pub(super) fn text(&self) -> Option<&str> {
        if let Self::Text(text) = self { Some(text) } else { None }
    }
}

/// `None` if it is malformed.
pub(super) fn decode(data: &[u8]) -> Option<Message> {
    let mut reader = Reader(data);
    match reader.byte()? {
        b'k' => reader.position().map(Message::Keepalive),
        b'w' => {
            let _positions_and_time = reader.bytes(24)?;
            reader.payload()
        }
        _ => None,
    }
}

struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn payload(&mut self) -> Option<Message> {
        Some(match self.byte()? {
            b'B' => Message::Begin(self.position()?),
            b'C' => {
                let _flags_and_start = self.bytes(9)?;
                Message::Commit(self.position()?)
            }
            b'R' => {
                let oid = self.number()?;
                let _schema_name_and_identity = (self.name()?, self.name()?, self.byte()?);
                Message::Relation { oid, columns: self.list(Self::column)? }
            }
            kind @ (b'I' | b'U' | b'D') => {
                let oid = self.number()?;
                let change = match kind {
                    b'I' => Change::Insert(self.row(b"N")?),
                    b'D' => Change::Delete(self.row(b"KO")?),
                    _ if self.0.starts_with(b"N") => {
                        Change::Update { old: None, new: self.row(b"N")? }
                    }
                    _ => Change::Update { old: Some(self.row(b"KO")?), new: self.row(b"N")? },
                };
                Message::Change { oid, change }
            }
            b'T' => {
                let (count, _options) = (self.number()?, self.byte()?);
                Message::Truncate((0..count).map(|_| self.number()).collect::<Option<_>>()?)
            }
            b'Y' | b'O' => Message::Remark,
            _ => return None,
        })
    }

    fn column(&mut self) -> Option<SentColumn> {
        let (flags, name, _type) = (self.byte()?, self.name()?, self.bytes(8)?);
        Some(SentColumn { name, is_identity: flags & 1 == 1 })
    }

    fn row(&mut self, tags: &[u8]) -> Option<Row> {
        self.byte().filter(|tag| tags.contains(tag))?;
        self.list(|reader| match reader.byte()? {
            b'n' => Some(Field::Null),
            b'u' => Some(Field::Unchanged),
            b't' => {
                let length = reader.number()?;
                reader.text(length as usize).map(Field::Text)
            }
            _ => None,
        })
    }

    fn list<T>(&mut self, item: fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        (0..self.0.try_get_u16().ok()?).map(|_| item(self)).collect()
    }

    fn name(&mut self) -> Option<String> {
        let name = self.text(self.0.iter().position(|&byte| byte == 0)?);
        self.byte().and(name)
    }

    fn text(&mut self, length: usize) -> Option<String> {
        str::from_utf8(self.bytes(length)?).ok().map(Into::into)
    }

    fn bytes(&mut self, length: usize) -> Option<&'a [u8]> {
        self.0.split_off(..length)
    }

    fn byte(&mut self) -> Option<u8> {
        self.0.try_get_u8().ok()
    }

    fn number(&mut self) -> Option<u32> {
        self.0.try_get_u32().ok()
    }

    fn position(&mut self) -> Option<Position> {
        self.0.try_get_u64().ok().map(Position)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAYLOADS: [&[u8]; 3] = [
        b"U\0\0\0\x07K\0\x02t\0\0\0\x011nN\0\x02t\0\0\0\x012u",
        b"R\0\0\0\x07public\0t\0d\0\x01\x01id\0\0\0\0\x17\xff\xff\xff\xff",
        b"T\0\0\0\x02\0\0\0\0\x07\0\0\0\x08",
    ];

    fn framed(payload: &[u8]) -> Vec<u8> {
        [&b"w"[..], &[0; 24], payload].concat()
    }

    #[test]
    fn a_cut_message_is_refused() {
        for message in PAYLOADS.map(framed) {
            assert!(decode(&message).is_some());
            assert!((0..message.len()).all(|length| decode(&message[..length]).is_none()));
        }
    }

    #[test]
    fn fuzz_messages() {
        quorate_fuzz::fuzz(1, &PAYLOADS.map(framed), |data| decode(data).is_some());
    }
}
