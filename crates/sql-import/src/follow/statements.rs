//! The SQL that applies changes.

use md5::{Digest as _, Md5};

use super::message::{Field, Row};
use crate::quote::{list, literal};
use crate::table::{Column, Table};

/// Equal text means equal values in these types, and comparing them is cheap.
const HINT_TYPES: [&str; 5] =
    ["bigint", "integer", "uuid", "timestamp with time zone", "timestamp without time zone"];

/// What finds a row in the copy.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Identity {
    /// The key as SQL. Without a key, a hash of the row's text, since not all types have equality.
    value: String,
    /// Without a key, one column's value. It saves hashing most rows, and may have an index.
    hint: Option<String>,
}

impl Identity {
    pub(super) fn of(table: &Table, row: &Row) -> Self {
        let value = |place: usize| constant(&table.columns[place], &row[place]);
        if !table.key.is_empty() {
            return Self {
                value: format!("({})", list(table.key.iter().copied().map(value))),
                hint: None,
            };
        }
        let hashes = row.iter().map(|field| field.text().map_or("-".into(), hash));
        let hint = hint_place(table).filter(|&place| row[place] != Field::Null).map(value);
        Self { value: literal(&hash(&String::from_iter(hashes))), hint }
    }

    fn condition(&self, table: &Table) -> String {
        format!("{} = {}", key_columns(table), self.value)
    }
}

fn hash(text: &str) -> String {
    format!("{:032x}", u128::from_be_bytes(Md5::digest(text).into()))
}

fn hint_place(table: &Table) -> Option<usize> {
    table.columns.iter().position(|column| HINT_TYPES.contains(&column.type_name.as_str()))
}

fn constant(column: &Column, field: &Field) -> String {
    field.text().map_or("NULL".into(), |text| format!("{}::{}", literal(text), column.type_name))
}

fn key_columns(table: &Table) -> String {
    format!("({})", list(table.key.iter().map(|&place| &table.columns[place].name)))
}

/// Deletes the given number of rows for each identity.
pub(super) fn delete(table: &Table, rows: &[(Identity, u64)]) -> String {
    let name = &table.name;
    if !table.key.is_empty() {
        let keys = list(rows.iter().map(|(identity, _)| &identity.value));
        return format!("DELETE FROM {name} WHERE {} IN ({keys})", key_columns(table));
    }
    // Unlike a cast, `concat` gives the text of the stream. IS NULL would look into a composite.
    // Without the schema, an application's function with exact types would be preferred.
    let hashes = list(table.columns.iter().map(|Column { name, .. }| {
        let text = format!("pg_catalog.concat({name})");
        format!("CASE pg_catalog.num_nulls({name}) WHEN 1 THEN '-' ELSE md5({text}) END")
    }));
    let hints: Option<Vec<_>> = rows.iter().map(|(identity, _)| identity.hint.as_ref()).collect();
    let filter = hint_place(table).zip(hints).map_or(String::new(), |(place, hints)| {
        format!("WHERE {} IN ({})", table.columns[place].name, list(hints))
    });
    let wanted =
        list(rows.iter().map(|(identity, count)| format!("({}, {count})", identity.value)));
    format!(
        "DELETE FROM {name} WHERE ctid IN (SELECT place FROM ( \
           SELECT place, copies, row_number() OVER (PARTITION BY hash) AS number \
           FROM (SELECT ctid AS place, \
             md5(pg_catalog.array_to_string(ARRAY[{hashes}]::text[], '')) COLLATE \"C\" AS hash \
             FROM {name} {filter}) hashed \
           JOIN (VALUES {wanted}) wanted (hash, copies) USING (hash)) found \
         WHERE number <= copies)"
    )
}

/// Sets the sent columns outside the key. `None` if there is none.
pub(super) fn update(table: &Table, row: &Row) -> Option<String> {
    let places = (0..row.len()).filter(|place| !table.key.contains(place));
    let assignments = list(places.filter(|&place| row[place] != Field::Unchanged).map(|place| {
        format!(
            "{} = {}",
            table.columns[place].name,
            row[place].text().map_or("NULL".into(), literal)
        )
    }));
    let condition = Identity::of(table, row).condition(table);
    (!assignments.is_empty())
        .then(|| format!("UPDATE {} SET {assignments} WHERE {condition};", table.name))
}

/// Reads the values that the stream has omitted from a row.
pub(super) fn select_unchanged(table: &Table, identity: &Identity, row: &Row) -> String {
    let omitted = table.columns.iter().zip(row).filter(|(_, field)| **field == Field::Unchanged);
    let columns = list(omitted.map(|(column, _)| &column.name));
    format!("SELECT {columns} FROM {} WHERE {}", table.name, identity.condition(table))
}

/// Appends a row in COPY's text format.
pub(super) fn write_line(row: &Row, output: &mut Vec<u8>) {
    for (place, field) in row.iter().enumerate() {
        if place > 0 {
            output.push(b'\t');
        }
        let Some(text) = field.text() else {
            output.extend_from_slice(b"\\N");
            continue;
        };
        for byte in text.bytes() {
            match byte {
                b'\\' => output.extend_from_slice(b"\\\\"),
                b'\t' => output.extend_from_slice(b"\\t"),
                b'\n' => output.extend_from_slice(b"\\n"),
                b'\r' => output.extend_from_slice(b"\\r"),
                _ => output.push(byte),
            }
        }
    }
    output.push(b'\n');
}
