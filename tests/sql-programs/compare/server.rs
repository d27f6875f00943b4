//! Runs a statement on one server.

use quorate_sql_client::messages::extendedquery::{Bind, Describe, Execute, Parse, Sync};
use quorate_sql_client::messages::simplequery::Query;
use quorate_sql_client::{Backend, Connection, Frontend, Report, Target, fields_of};

/// What the grammars expect in the database.
const COMMON: &str = r#"
    CREATE EXTENSION pgcrypto; CREATE EXTENSION "uuid-ossp";
    CREATE TYPE mood AS ENUM ('ok', 'happy');
    ALTER TYPE mood ADD VALUE 'sad' BEFORE 'ok';
    ALTER TYPE mood ADD VALUE '"so, so"' AFTER 'ok';
    ALTER TYPE mood ADD VALUE 'fine' AFTER 'ok'"#;
/// From here on, the OIDs of the servers differ.
const FIRST_USER_OID: u32 = 16_384;

/// Where the servers listen.
pub(crate) struct Urls {
    pub postgres: String,
    /// Two nodes of Quorate, or one twice.
    pub nodes: [String; 2],
}

pub(crate) struct Statement {
    pub sql: String,
    pub rows: Rows,
}

/// How to fetch and compare the rows.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Rows {
    Unordered,
    Ordered,
    Binary,
    /// Only the columns, as they are known before planning.
    Described,
    /// Ordered, among the tags, warnings and errors, and followed by the state of the transaction.
    Transcript,
}

impl Statement {
    pub(crate) fn unordered(sql: String) -> Self {
        Self { sql, rows: Rows::Unordered }
    }
}

#[derive(Debug)]
pub(crate) struct Failure {
    pub code: String,
    pub message: String,
}

#[derive(Debug, Default, PartialEq)]
pub(crate) struct Success {
    pub columns: Vec<String>,
    pub rows: Vec<String>,
    pub tag: String,
}

pub(crate) type Outcome = Result<Success, Failure>;

pub(crate) struct Server(pub Connection);

impl Server {
    pub(crate) async fn open(url: &str) -> Self {
        let mut target: Target = url.parse().expect("a URL");
        let mut administrator = Connection::open(&target).await.expect("the server runs");
        for sql in ["DROP DATABASE IF EXISTS compare", "CREATE DATABASE compare"] {
            administrator.query(sql).await.expect(sql);
        }
        target.parameters.insert("database".into(), "compare".into());
        let mut connection = Connection::open(&target).await.expect("the server runs");
        connection.query(COMMON).await.expect(COMMON);
        Self(connection)
    }

    fn send(&mut self, Statement { sql, rows }: &Statement) {
        let messages = match rows {
            Rows::Binary => vec![
                Frontend::Parse(Parse::new(None, sql.clone(), vec![])),
                Frontend::Bind(Bind::new(None, None, vec![], vec![], vec![1])),
                Frontend::Describe(Describe::new(b'P', None)),
                Frontend::Execute(Execute::new(None, 0)),
                Frontend::Sync(Sync::new()),
            ],
            Rows::Described => vec![
                Frontend::Parse(Parse::new(None, sql.clone(), vec![])),
                Frontend::Describe(Describe::new(b'S', None)),
                Frontend::Sync(Sync::new()),
            ],
            _ => vec![Frontend::Query(Query::new(sql.clone()))],
        };
        messages.iter().for_each(|message| self.0.send(message).expect(sql));
    }

    pub(crate) async fn run(&mut self, statement @ Statement { sql, rows }: &Statement) -> Outcome {
        self.send(statement);
        let (mut success, mut failure) = (Success::default(), None);
        loop {
            let message = self.0.receive().await.expect(sql);
            if *rows == Rows::Transcript {
                success.rows.extend(transcribe(&message));
            }
            match message {
                Backend::RowDescription(_) | Backend::ErrorResponse(_)
                    if *rows == Rows::Transcript => {}
                Backend::RowDescription(description) => {
                    let fields = description.fields.iter();
                    success.columns = fields
                        .map(|it| {
                            format!(
                                "{} {}({})",
                                it.name,
                                it.type_id.min(FIRST_USER_OID),
                                it.type_modifier
                            )
                        })
                        .collect();
                }
                Backend::DataRow(row) if *rows == Rows::Binary => {
                    success.rows.push(format!("{:02x?}", &row.data[..]));
                }
                Backend::DataRow(row) => {
                    let fields = fields_of(&row).expect(sql).into_iter();
                    let shown = fields.map(|field| {
                        field
                            .map_or("NULL".into(), |text| format!("'{}'", text.replace('\'', "''")))
                    });
                    success.rows.push(Vec::from_iter(shown).join(", "));
                }
                Backend::CommandComplete(done) => success.tag = done.tag,
                Backend::ErrorResponse(error) => {
                    let report = Report(error.fields);
                    let [code, message] =
                        b"CM".map(|letter| report.field(letter).unwrap_or_default().to_owned());
                    failure = Some(Failure { code, message });
                }
                Backend::ReadyForQuery(_) => break,
                _ => {}
            }
        }
        if *rows == Rows::Unordered {
            success.rows.sort();
        }
        failure.map_or(Ok(success), Err)
    }
}

fn transcribe(message: &Backend) -> Option<String> {
    let code = |fields: &[(u8, String)]| Report(fields.to_vec()).field(b'C').map(str::to_owned);
    match message {
        Backend::CommandComplete(done) => Some(done.tag.clone()),
        Backend::ErrorResponse(error) => Some(format!("error {}", code(&error.fields)?)),
        Backend::NoticeResponse(notice) => Some(format!("notice {}", code(&notice.fields)?)),
        Backend::ReadyForQuery(ready) => Some(format!("{:?}", ready.status)),
        _ => None,
    }
}
