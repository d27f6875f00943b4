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
            let mut key = String::from("(");
            for &place in &table.key {
                key.push_str(if key.len() > 1 { ", " } else { "" });
                key.push_str(&value(place));
            }
            return Self { value: key + ")", hint: None };
        }
        let hint = hint_place(table).filter(|&place| row[place] != Field::Null).map(value);
        let hashes = row.iter().map(|field| field.text().map_or("-".into(), hash));
        if !table.columns.iter().any(|column| column.is_unstable) {
            return Self { value: literal(&hash(&String::from_iter(hashes))), hint };
        }
        // The copy reads such a value and prints it again, just as it prints the row's.
        let hashes = hashes.enumerate().map(|(place, hash)| match &table.columns[place] {
            Column { is_unstable: true, type_name, .. } if row[place] != Field::Null => {
                format!("md5(pg_catalog.concat({}::{type_name}))", text_of(&row[place]))
            }
            _ => literal(&hash),
        });
        Self { value: digest(&list(hashes)), hint }
    }

    /// Its size in a statement.
    pub(super) fn bytes(&self) -> usize {
        self.value.len()
    }

    fn condition(&self, table: &Table) -> String {
        format!("{} = {}", key_columns(table), self.value)
    }
}

fn hash(text: &str) -> String {
    hex::encode(Md5::digest(text))
}

fn hint_place(table: &Table) -> Option<usize> {
    table.columns.iter().position(|column| HINT_TYPES.contains(&column.type_name.as_str()))
}

/// An expression for the hash of a list of hashes.
fn digest(hashes: &str) -> String {
    format!("md5(pg_catalog.array_to_string(ARRAY[{hashes}]::text[], ''))")
}

fn text_of(field: &Field) -> String {
    field.text().map_or("NULL".into(), literal)
}

/// A comparison gives an untyped constant the domain's base type, and so runs no check.
fn constant(column: &Column, field: &Field) -> String {
    let text = text_of(field);
    if column.is_domain { text } else { format!("{text}::{}", column.type_name) }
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
    let digest = digest(&hashes);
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
             {digest} COLLATE \"C\" AS hash \
             FROM {name} {filter}) hashed \
           JOIN (VALUES {wanted}) wanted (hash, copies) USING (hash)) found \
         WHERE number <= copies)"
    )
}

/// Sets the sent columns outside the key. `None` if there is none.
pub(super) fn update(table: &Table, row: &Row) -> Option<String> {
    let places = (0..row.len()).filter(|place| !table.key.contains(place));
    let places = places.filter(|&place| row[place] != Field::Unchanged);
    let assignments = list(
        places.map(|place| format!("{} = {}", table.columns[place].name, text_of(&row[place]))),
    );
    let condition = Identity::of(table, row).condition(table);
    (!assignments.is_empty())
        .then(|| format!("UPDATE {} SET {assignments} WHERE {condition};", table.name))
}

/// The same for many rows with different keys, which all omit the same columns.
pub(super) fn update_all(table: &Table, rows: &[Row]) -> Option<String> {
    let (mut arrays, mut names, mut assignments, mut matches) =
        <(Vec<_>, Vec<_>, Vec<_>, Vec<_>)>::default();
    for (place, Column { name, type_name, is_scalar, .. }) in table.columns.iter().enumerate() {
        if rows.first()?[place] == Field::Unchanged {
            continue;
        }
        let array = literal(&array_of(rows.iter().map(|row| &row[place])));
        let value = if *is_scalar {
            arrays.push(format!("{array}::{type_name}[]"));
            format!("sent.{name}")
        } else {
            arrays.push(format!("{array}::text[]"));
            format!("sent.{name}::{type_name}")
        };
        names.push(name);
        if table.key.contains(&place) {
            matches.push(format!("copied.{name} = {value}"));
        } else {
            assignments.push(format!("{name} = {value}"));
        }
    }
    let columns = list(arrays.iter().map(|array| format!("pg_catalog.unnest({array})")));
    (!assignments.is_empty()).then(|| {
        format!(
            "UPDATE {} AS copied SET {} FROM ROWS FROM ({columns}) sent ({}) WHERE {}",
            table.name,
            list(assignments),
            list(names),
            matches.join(" AND ")
        )
    })
}

fn array_of<'a>(fields: impl Iterator<Item = &'a Field>) -> String {
    let mut array = String::from("{");
    for field in fields {
        if array.len() > 1 {
            array.push(',');
        }
        match field.text() {
            None => array.push_str("NULL"),
            Some(text) if text.contains('"') || text.contains('\\') => {
                array.extend(["\"", &text.replace('\\', r"\\").replace('"', "\\\""), "\""]);
            }
            Some(text) => array.extend(["\"", text, "\""]),
        }
    }
    array + "}"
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
