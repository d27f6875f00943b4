//! A client of `pgoutput` that turns each message into a line of text.

use bytes::{Buf as _, Bytes};
use quorate_sql_client::messages::copy::{CopyData, CopyDone};
use quorate_sql_client::messages::simplequery::Query;
use quorate_sql_client::{Backend, ClientError, Connection, Frontend, Report, Target};
use sql_tests::cluster::url;

pub(crate) struct Consumer {
    pub(crate) connection: Connection,
    /// That of the last message.
    pub(crate) position: u64,
    pub(crate) is_binary: bool,
}

impl Consumer {
    pub(crate) async fn connect_as(port: u16, user: &str) -> Result<Self, ClientError> {
        let mut target: Target = url(port).parse().unwrap();
        target.parameters.insert("replication".into(), "database".into());
        target.parameters.insert("user".into(), user.into());
        target.password = Some("secret".into());
        Ok(Self { connection: Connection::open(&target).await?, position: 0, is_binary: false })
    }

    pub(crate) async fn connect(port: u16) -> Self {
        Self::connect_as(port, "postgres").await.unwrap()
    }

    /// Streams from the slot `s`, at the last position.
    pub(crate) async fn start(&mut self, publications: &str) -> Result<(), ClientError> {
        let command = format!(
            "START_REPLICATION SLOT s LOGICAL {:X}/{:X} (proto_version '1', messages 'true', binary '{}', publication_names '{publications}')",
            self.position >> 32,
            self.position as u32,
            self.is_binary
        );
        self.connection.send(&Frontend::Query(Query::new(command)))?;
        match self.connection.receive().await? {
            Backend::CopyBothResponse(_) => Ok(()),
            Backend::ErrorResponse(error) => {
                self.connection.answer().await.and(Err(ClientError::Server(Report(error.fields))))
            }
            other => panic!("{other:?}"),
        }
    }

    pub(crate) async fn message(&mut self) -> String {
        loop {
            match self.connection.receive().await.unwrap() {
                Backend::CopyData(CopyData { data, .. }) if data[0] == b'k' => {}
                // PostgreSQL warns about a publication that is missing at a change.
                Backend::NoticeResponse(_) => {}
                Backend::CopyData(CopyData { data, .. }) => {
                    self.position = (&data[1..]).get_u64();
                    return describe(data.slice(25..));
                }
                other => panic!("{other:?}"),
            }
        }
    }

    /// The messages between the next BEGIN and its COMMIT.
    pub(crate) async fn transaction(&mut self) -> Vec<String> {
        assert_eq!(self.message().await, "B");
        let mut lines = Vec::new();
        loop {
            match self.message().await {
                commit if commit == "C" => return lines,
                line => lines.push(line),
            }
        }
    }

    /// Confirms the last position, and ends the stream.
    pub(crate) async fn stop(&mut self) {
        let status = [&b"r"[..], &self.position.to_be_bytes().repeat(3), &[0; 9]].concat();
        self.connection.send(&Frontend::CopyData(CopyData::new(status.into()))).unwrap();
        self.connection.send(&Frontend::CopyDone(CopyDone::new())).unwrap();
        assert_eq!(self.connection.answer().await.unwrap().tag, "START_REPLICATION");
    }
}

/// Leaves out positions, times and OIDs.
fn describe(mut data: Bytes) -> String {
    if data[0] == b'M' {
        let kind = if data.split_to(10)[1] == 1 { "M" } else { "bare M" };
        return format!("{kind} {} {}", string(&mut data), data[4..].escape_ascii());
    }
    let (letter, number) = (char::from(data.get_u8()), data.get_u32());
    let mut words = vec![letter.to_string()];
    match letter {
        'T' if data[0] == 0 => words.push(number.to_string()),
        'T' => words.push(format!("{number} flags {}", data[0])),
        'R' | 'Y' => words.push([string(&mut data), string(&mut data)].join(".")),
        _ => {}
    }
    while data.has_remaining() && "RIUD".contains(letter) {
        let (kind, part) = (char::from(data.get_u8()), if letter == 'R' { column } else { field });
        let parts = Vec::from_iter((0..data.get_u16()).map(|_| part(&mut data)));
        words.push(format!("{kind}({})", parts.join(",")));
    }
    words.join(" ")
}

/// A star marks the replica identity.
fn column(data: &mut Bytes) -> String {
    let name = "*".repeat(data.get_u8().into()) + &string(data);
    data.advance(8);
    name
}

fn field(data: &mut Bytes) -> String {
    let (kind, length) = match data.get_u8() {
        b'n' => return "null".into(),
        b'u' => return "unchanged".into(),
        kind => (kind, data.get_u32()),
    };
    let bytes = data.split_to(length as usize);
    if kind == b'b' { format!("{length} bytes") } else { String::from_utf8(bytes.into()).unwrap() }
}

fn string(data: &mut Bytes) -> String {
    std::iter::repeat_with(|| data.get_u8()).take_while(|it| *it != 0).map(char::from).collect()
}
