//! The record `exchange` sends single messages, one a line, and lists the answers:
//!
//! ```text
//! Query | SQL                            Parse | NAME | SQL | TYPE | ...
//! Describe | S or P | NAME               Bind | PORTAL | STATEMENT | RESULT FORMAT | VALUE | ...
//! Close | S or P | NAME                  Execute | PORTAL | ROWS
//! CopyData | VALUE                       Sync, Flush, CopyDone, CopyFail
//! ```
//!
//! `_` is the empty name. Values have `%0A` for bytes. A parameter is binary if it begins with `%`.

use percent_encoding::percent_decode_str;
use quorate_sql_client::messages::copy::{CopyData, CopyDone, CopyFail};
use quorate_sql_client::messages::extendedquery::{
    Bind, Close, Describe, Execute, Flush, Parse, Sync,
};
use quorate_sql_client::messages::simplequery::Query;
use quorate_sql_client::{Backend, Connection, Frontend, Report};

pub(crate) async fn run(connection: &mut Connection, script: &str) -> Vec<String> {
    let mut series = 0;
    for message in script.lines().map(message) {
        series += usize::from(matches!(message, Frontend::Sync(_) | Frontend::Query(_)));
        connection.send(&message).expect("it is small");
    }
    let mut lines = Vec::new();
    while series > 0 {
        let answer = connection.receive().await.unwrap_or_else(|error| panic!("{error}: {script}"));
        series -= usize::from(matches!(answer, Backend::ReadyForQuery(_)));
        lines.push(describe(answer).trim_end().to_owned());
    }
    lines
}

fn message(line: &str) -> Frontend {
    let name = |name: &str| (name != "_").then(|| name.to_owned());
    let number = |text: &str| text.parse::<i16>().expect(line);
    let bytes = |text| Vec::from_iter(percent_decode_str(text)).into();
    match Vec::from_iter(line.split(" | "))[..] {
        ["Query", sql] => Frontend::Query(Query::new(sql.into())),
        ["Parse", statement, sql, ref types @ ..] => {
            let types = types.iter().map(|oid| number(oid) as u32).collect();
            Frontend::Parse(Parse::new(name(statement), sql.into(), types))
        }
        ["Bind", portal, statement, format, ref values @ ..] => Frontend::Bind(Bind::new(
            name(portal),
            name(statement),
            values.iter().map(|value| value.starts_with('%').into()).collect(),
            values.iter().map(|&value| (value != "NULL").then(|| bytes(value))).collect(),
            format.split(',').map(number).collect(),
        )),
        ["Describe", kind, object] => {
            Frontend::Describe(Describe::new(kind.as_bytes()[0], name(object)))
        }
        ["Close", kind, object] => Frontend::Close(Close::new(kind.as_bytes()[0], name(object))),
        ["Execute", portal, rows] => {
            Frontend::Execute(Execute::new(name(portal), number(rows).into()))
        }
        ["Sync"] => Frontend::Sync(Sync::new()),
        ["Flush"] => Frontend::Flush(Flush::new()),
        ["CopyData", data] => Frontend::CopyData(CopyData::new(bytes(data))),
        ["CopyDone"] => Frontend::CopyDone(CopyDone::new()),
        ["CopyFail"] => Frontend::CopyFail(CopyFail::new("on purpose".into())),
        _ => panic!("not a message: {line}"),
    }
}

fn describe(answer: Backend) -> String {
    let report =
        |report: Report| b"SC".map(|letter| report.field(letter).unwrap_or_default()).join(" ");
    match answer {
        Backend::RowDescription(description) => {
            let fields = description.fields.iter().map(|field| {
                let (name, oid, size) = (&field.name, field.type_id, field.type_size);
                let (modifier, column, format) =
                    (field.type_modifier, field.column_id, field.format_code);
                format!("{name}: type {oid}/{size}/{modifier} column {column} format {format}")
            });
            format!("Columns {}", Vec::from_iter(fields).join(", "))
        }
        Backend::ParameterDescription(description) => format!("Parameters {:?}", description.types),
        Backend::DataRow(row) => format!("Row {}", row.data.escape_ascii()).replace("\\x00", "."),
        Backend::CopyData(copied) => format!("Data {}", copied.data.escape_ascii()),
        Backend::CopyInResponse(copy) => {
            format!("CopyIn {} {:?}", copy.format, copy.column_formats)
        }
        Backend::CopyOutResponse(copy) => {
            format!("CopyOut {} {:?}", copy.format, copy.column_formats)
        }
        Backend::CommandComplete(done) => done.tag,
        Backend::ErrorResponse(error) => report(Report(error.fields)),
        Backend::NoticeResponse(notice) => report(Report(notice.fields)),
        Backend::NotificationResponse(event) => {
            format!("Notification {} {}", event.channel, event.payload)
        }
        Backend::ParameterStatus(setting) => format!("{} = {}", setting.name, setting.value),
        Backend::ReadyForQuery(ready) => format!("Ready {:?}", ready.status),
        other => format!("{other:?}").split('(').take(1).collect(),
    }
}
