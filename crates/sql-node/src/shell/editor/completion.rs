//! Completes commands, keywords, files and the names of objects.

use std::time::Duration;

use quorate_sql_client::{Connection, Target};
use quorate_sql_types::quote_literal;
use rustyline::completion::{Completer, FilenameCompleter};
use rustyline::{Context, Helper, highlight, hint, validate};

use crate::shell::built_in::qualified;
use crate::shell::commands::HELP;
use crate::shell::script::is_word;

const PATIENCE: Duration = Duration::from_secs(3);
const STATEMENTS: &str = "ALTER ANALYZE BEGIN CALL COMMENT COMMIT COPY CREATE DECLARE DELETE DROP \
    EXECUTE EXPLAIN FETCH GRANT INSERT LISTEN MERGE NOTIFY PREPARE RESET REVOKE ROLLBACK SAVEPOINT \
    SELECT SET SHOW TABLE TRUNCATE UPDATE VALUES WITH";
const CLAUSES: &str = "BETWEEN CASCADE CHECK COLUMN CONFLICT CONSTRAINT DATABASE DEFAULT DESC \
    DISTINCT EXISTS EXTENSION FOREIGN FROM FUNCTION GROUP HAVING INDEX INTO ISOLATION JOIN LEFT \
    LIMIT NULL OFFSET ORDER PRIMARY PROCEDURE REFERENCES RENAME REPLACE RETURNING ROLE SCHEMA \
    SEQUENCE SERIALIZABLE TRIGGER TYPE UNION UNIQUE USER USING VIEW WHERE";
const SCHEMAS: &str = "SELECT quote_ident(nspname) FROM pg_namespace";
const DATABASES: &str = "SELECT quote_ident(datname) FROM pg_database";
const ROLES: &str = "SELECT quote_ident(rolname) FROM pg_roles";
const SETTINGS: &str = "SELECT lower(name) FROM pg_settings";
const FUNCTIONS: &str =
    "SELECT quote_ident(proname) FROM pg_proc WHERE pg_function_is_visible(oid)";

pub(super) struct Completion {
    target: Target,
}

impl Completion {
    pub(super) fn new(target: Target) -> Self {
        Self { target }
    }

    /// Uses a session of its own, so that Tab can neither fail a transaction nor take its snapshot.
    fn names(&self, query: &str, prefix: &str) -> Vec<String> {
        let prefix = if prefix.contains('"') { prefix.into() } else { prefix.to_ascii_lowercase() };
        let query = qualified(&format!(
            "SELECT DISTINCT name FROM ({query}) AS names (name) WHERE starts_with(name, {}) LIMIT 1000",
            quote_literal(&prefix)
        ));
        let ask = || {
            let runtime =
                tokio::runtime::Builder::new_current_thread().enable_all().build().ok()?;
            let answer = async { Connection::open(&self.target).await?.query(&query).await };
            let answer = runtime.block_on(async { tokio::time::timeout(PATIENCE, answer).await });
            runtime.shutdown_background();
            answer.ok()?.ok()
        };
        // The editor blocks the thread of the shell's runtime.
        let answer = std::thread::scope(|scope| scope.spawn(ask).join().ok()?).unwrap_or_default();
        let names = answer.rows.into_iter().flatten().flatten();
        names.filter(|name| !name.contains(char::is_control)).collect()
    }

    fn candidates(&self, line: &str, before: &str, word: &str) -> Vec<String> {
        let before = before.rsplit(';').next().unwrap_or_default().to_ascii_lowercase();
        let words =
            Vec::from_iter(before.split_whitespace().map(|word| word.trim_end_matches('+')));
        let query = match words[..] {
            [] => return keywords(word),
            ["show" | "set" | "reset"] | [.., "system", "set" | "reset"] => SETTINGS,
            [.., "\\c" | "\\connect" | "\\l" | "database"] => DATABASES,
            [.., "\\du" | "role" | "user"] => ROLES,
            [.., "\\dn" | "schema"] => SCHEMAS,
            [.., "\\df" | "\\sf" | "function" | "procedure" | "call"] => FUNCTIONS,
            [.., "\\di" | "index"] => &relations("'i'", word),
            [.., "\\ds" | "sequence"] => &relations("'S'", word),
            [.., last] if precedes_table(last) => &relations("'r', 'p', 'v', 'm'", word),
            _ => {
                let (qualifier, prefix) = word.split_at(word.rfind('.').map_or(0, |dot| dot + 1));
                let names = self.names(&columns(line), prefix).into_iter();
                return names
                    .map(|name| format!("{qualifier}{name}"))
                    .chain(keywords(word))
                    .collect();
            }
        };
        self.names(query, word)
    }
}

fn precedes_table(word: &str) -> bool {
    let words =
        ["from", "join", "into", "update", "table", "truncate", "copy", "references", "view"];
    word.starts_with('\\') || words.contains(&word)
}

/// In the case that the user has begun with.
fn keywords(prefix: &str) -> Vec<String> {
    let upper = prefix.to_ascii_uppercase();
    let words = STATEMENTS.split(' ').chain(CLAUSES.split(' '));
    let words = words.filter(|word| !prefix.is_empty() && word.starts_with(&upper));
    words.map(|word| if prefix == upper { word.into() } else { word.to_lowercase() }).collect()
}

fn relations(kinds: &str, prefix: &str) -> String {
    let from = format!(
        "FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE relkind IN ({kinds})"
    );
    if prefix.contains('.') {
        return format!("SELECT format('%I.%I', nspname, relname) {from}");
    }
    format!(
        "SELECT CASE WHEN pg_table_is_visible(c.oid) THEN quote_ident(relname) \
         ELSE quote_ident(nspname) || '.' END {from} AND (nspname <> 'pg_catalog' OR {})",
        prefix.starts_with("pg")
    )
}

/// The columns of the tables that the line names, or else of all tables of users.
fn columns(line: &str) -> String {
    let words =
        Vec::from_iter(line.split(|c| !is_word(c)).map(|word| quote_literal(&word.to_lowercase())));
    format!(
        "WITH named AS (SELECT oid FROM pg_class WHERE lower(relname) IN ({})) \
         SELECT quote_ident(attname) FROM pg_attribute WHERE attnum > 0 AND NOT attisdropped AND \
         (attrelid IN (TABLE named) OR attrelid >= 16384 AND NOT EXISTS (TABLE named))",
        words.join(", ")
    )
}

impl Completer for Completion {
    type Candidate = String;

    fn complete(
        &self,
        line: &str,
        position: usize,
        _: &Context<'_>,
    ) -> rustyline::Result<(usize, Vec<String>)> {
        let typed = &line[..position];
        if let ["\\i" | "\\ir", _, ..] | ["\\copy", _, _, _, ..] =
            Vec::from_iter(typed.split(' '))[..]
        {
            let (start, files) = FilenameCompleter::new().complete_path(line, position)?;
            return Ok((start, files.into_iter().map(|file| file.replacement).collect()));
        }
        let before = typed.trim_end_matches(|c| is_word(c) || ['.', '"', '\\'].contains(&c));
        let word = &typed[before.len()..];
        let mut found = if word.starts_with('\\') {
            HELP.split([' ', ',']).filter(|name| name.starts_with(word)).map(Into::into).collect()
        } else {
            self.candidates(line, before, word)
        };
        found.sort();
        found.dedup();
        if let [only] = &mut found[..]
            && !only.ends_with('.')
        {
            only.push(' ');
        }
        Ok((before.len(), found))
    }
}

impl Helper for Completion {}
impl highlight::Highlighter for Completion {}
impl validate::Validator for Completion {}
impl hint::Hinter for Completion {
    type Hint = String;
}
