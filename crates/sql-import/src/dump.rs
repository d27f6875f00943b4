//! Reads the schema with `pg_dump`, and divides it into objects.

use std::process::Stdio;

use tokio::process::Command;

use crate::side::APPLICATION;
use crate::{Import, ImportError, Result};

/// A dump omits the rights that are the default in its program's version, such as those on the
/// schema `public`. So that version must have Quorate's defaults.
const VERSION_MIN: u32 = 18;

/// When an object is created.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stage {
    /// Before the rows. That includes primary keys, because adding one copies its table, and
    /// row security, because users can already log in.
    Tables,
    /// After the rows. That includes restrictive policies, which must precede the others.
    Indexes,
    /// Once all tables show the same moment: foreign keys, triggers and policies.
    Links,
}

impl Stage {
    pub(crate) const ALL: [Self; 3] = [Self::Tables, Self::Indexes, Self::Links];
}

/// The statements that create one object.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    /// Such as `INDEX public.orders_total`.
    pub(crate) label: String,
    pub(crate) sql: String,
    pub(crate) stage: Stage,
}

impl Entry {
    pub(crate) fn is_index(&self) -> bool {
        is_index(&self.label)
    }
}

pub(crate) fn is_index(label: &str) -> bool {
    label.starts_with("INDEX ") && !label.starts_with("INDEX ATTACH ")
}

/// `pg_dump` names each object in a comment, so it replaces the line ends in a name.
pub(crate) fn as_label(text: &str) -> String {
    text.replace(['\n', '\r'], " ")
}

/// Returns the objects in the order of their creation.
pub(crate) async fn read(import: &Import<'_>) -> Result<Vec<Entry>> {
    let mut entries = split(&run(import, &["--section=pre-data".into()]).await?);
    let mut stage = Stage::Indexes;
    for entry in split(&run(import, &["--section=post-data".into()]).await?) {
        let is = |kind: &str| entry.label.starts_with(kind);
        if entry.label.contains("PUBLICATION ") && entry.label.contains(crate::publication::PREFIX)
        {
            continue;
        }
        // Whatever follows the first link may depend on it.
        if is("TRIGGER ") || is("FK CONSTRAINT ") || is("POLICY ") || is("PUBLICATION ") {
            stage = Stage::Links;
        }
        let is_key = is("CONSTRAINT ") && entry.sql.contains(" PRIMARY KEY (");
        let own_stage = if is_key || is("ROW SECURITY ") {
            Stage::Tables
        } else if is("POLICY ") && entry.sql.contains(" AS RESTRICTIVE") {
            Stage::Indexes
        } else {
            stage
        };
        entries.push(Entry { stage: own_stage, ..entry });
    }
    for entry in &mut entries {
        entry.sql = import.role_map.translate(&entry.sql);
    }
    entries.sort_by_key(|entry| entry.stage);
    Ok(entries)
}

/// Returns these tables with all that belongs to them. Their names must be quoted as in SQL.
pub(crate) async fn of_tables(import: &Import<'_>, names: &[String]) -> Result<Vec<Entry>> {
    let selection = Vec::from_iter(names.iter().map(|name| format!("--table={name}")));
    Ok(split(&run(import, &selection).await?))
}

async fn run(import: &Import<'_>, selection: &[String]) -> Result<String> {
    let program = &import.options.pg_dump;
    let mut command = Command::new(program);
    command.args(["--schema-only", "--no-tablespaces", "--no-subscriptions"]).args(selection);
    command.args(["--encoding=UTF8", "--no-password"]);
    // The inherited variables describe the target. Unlike arguments, variables are private.
    for (name, _) in std::env::vars_os() {
        if name.as_encoded_bytes().starts_with(b"PG") {
            command.env_remove(name);
        }
    }
    let options = import.source.address.parameters.get("options").map_or("", String::as_str);
    command.envs(import.source.address.variables()).env("PGAPPNAME", APPLICATION);
    // The server writes parts of a dump, and the labels must not depend on its defaults.
    let plain = "-c standard_conforming_strings=on -c quote_all_identifiers=off";
    command.env("PGOPTIONS", format!("{options} {plain}"));
    import.has_given_way.set(false);
    let output = command.stdin(Stdio::null()).kill_on_drop(true).output().await;
    let output = output.map_err(|error| {
        let advice = "Install PostgreSQL's client programs, or pass --pg-dump";
        ImportError::Refused(format!("cannot run {}: {error}. {advice}", program.display()))
    })?;
    if !output.status.success() {
        if import.has_given_way.get() {
            return Err(ImportError::Disturbed("pg_dump has given way to a client".into()));
        }
        // If the source has gone, this error leads to another attempt.
        import.source.open().await?;
        return Err(ImportError::Dump(String::from_utf8_lossy(&output.stderr).trim().into()));
    }
    let dump = String::from_utf8(output.stdout);
    let dump = dump.or(Err(ImportError::Dump("its output is not UTF-8".into())))?;
    if version_of(&dump).is_none_or(|version| version < VERSION_MIN) {
        return Err(ImportError::Refused(format!(
            "{} is too old, so roles could get other rights: give --pg-dump the pg_dump of \
             PostgreSQL {VERSION_MIN} or later",
            program.display()
        )));
    }
    Ok(dump)
}

/// The major version of the program, from the dump's heading.
fn version_of(dump: &str) -> Option<u32> {
    let (_, version) = dump.split_once("\n-- Dumped by pg_dump version ")?;
    version.split(|letter: char| !letter.is_ascii_digit()).next()?.parse().ok()
}

/// Divides a dump at the comments that name its objects. Drops the settings before the first, and
/// the commands for psql.
fn split(dump: &str) -> Vec<Entry> {
    let (mut entries, mut rest) = (Vec::new(), dump);
    while !rest.is_empty() {
        let token;
        (token, rest) = rest.split_at(token_length(rest));
        if let Some(label) = label_of(token) {
            entries.push(Entry { label, sql: String::new(), stage: Stage::Tables });
        } else if let Some(entry) = entries.last_mut()
            && !token.starts_with("--")
            && !token.starts_with('\\')
        {
            entry.sql.push_str(token);
        }
    }
    entries.retain(|entry| !entry.sql.trim().is_empty());
    entries
}

/// Divides SQL at the white space outside quotes. A semicolon is a word of its own.
pub(crate) fn words(sql: &str) -> Vec<&str> {
    let (mut words, mut start, mut end) = (Vec::new(), 0, 0);
    while end < sql.len() {
        let token = &sql[end..end + token_length(&sql[end..])];
        if token == ";" || token.trim_ascii().is_empty() {
            words.extend([&sql[start..end], token.trim_ascii()]);
            start = end + token.len();
        }
        end += token.len();
    }
    words.push(&sql[start..]);
    words.retain(|word| !word.is_empty());
    words
}

/// Quoted text is one token, since a routine's body can have any comment. `pg_dump` doubles quotes
/// even in strings with escapes, so backslashes do not matter there.
fn token_length(text: &str) -> usize {
    let is_word = |letter: char| letter.is_alphanumeric() || letter == '_' || !letter.is_ascii();
    let quoted = |length: usize| {
        let (mark, body) = text.split_at(length);
        body.find(mark).map(|end| end + 2 * length)
    };
    let length = match text.as_bytes() {
        [b'-', b'-', ..] | [b'\\', ..] => text.find('\n'),
        [b'\'' | b'"', ..] => quoted(1),
        [b'$', ..] => match text[1..].trim_start_matches(is_word).strip_prefix('$') {
            Some(body) => quoted(text.len() - body.len()),
            None => Some(1),
        },
        _ if text.starts_with(is_word) => text.find(|letter| !is_word(letter) && letter != '$'),
        _ => Some(1),
    };
    length.unwrap_or(text.len())
}

fn label_of(comment: &str) -> Option<String> {
    let (name, rest) = comment.strip_prefix("-- Name: ")?.rsplit_once("; Type: ")?;
    let (kind, rest) = rest.split_once("; Schema: ")?;
    let (schema, _owner) = rest.rsplit_once("; Owner: ")?;
    Some(match (kind, name.split_once(' ')) {
        _ if schema == "-" => format!("{kind} {name}"),
        ("COMMENT" | "ACL", Some((object, name))) => format!("{kind} {object} {schema}.{name}"),
        _ => format!("{kind} {schema}.{name}"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROUTINE: &str = "CREATE FUNCTION public.\"é'\"(a text = '--''$$') AS $_$ $1 $$\n\
        -- Name: x; Type: TABLE; Schema: public; Owner: o\n\\x $_$;";

    fn dump() -> String {
        format!(
            "\\restrict k\nSET a = 1;\n--\n-- Name: é'(text); Type: FUNCTION; Schema: public; \
             Owner: o\n--\n{ROUTINE}\n-- Name: s; Type: SCHEMA; Schema: -; Owner: o\n\
             CREATE SCHEMA s;\n\\unrestrict k\n"
        )
    }

    #[test]
    fn quoted_text_does_not_divide_a_dump() {
        let entries = split(&dump());
        let found = Vec::from_iter(entries.iter().map(|entry| [&entry.label, entry.sql.trim()]));
        assert_eq!(
            found,
            [["FUNCTION public.é'(text)", ROUTINE], ["SCHEMA s", "CREATE SCHEMA s;"]]
        );
    }

    #[test]
    fn fuzz_dumps() {
        quorate_fuzz::fuzz(1, &[dump()], |text| split(&String::from_utf8_lossy(text)).len() == 2);
    }
}
