//! Keeps passwords and keys out of the log.
//!
//! A syntax tree cannot locate them: the statement may not parse, or may build another statement from
//! strings. So a plain search decides whether a text may have a secret *anywhere*. Such a text then
//! loses *all* its values. Only then does the tree matter: it says which words are certainly names.
//!
//! | sent | logged |
//! |---|---|
//! | `ALTER ROLE ada PASSWORD 'x' LOGIN` | `ALTER ROLE ada PASSWORD $1 LOGIN` |
//! | `ALTER ROLE ada PASSWORD x` | `ALTER ROLE ada (hidden)` |
//! | `DO $$BEGIN ALTER ROLE ada PASSWORD 'x'; END$$` | `DO $1`, then `ALTER ROLE ada PASSWORD $1` |
//! | `GRANT SELECT ON api_tokens TO ada` | the same |
//!
//! If such a text does not parse, or is longer than 32 KiB, at most its first three words stay. Its
//! errors lose their details, and the part of the message that could quote a value.
//!
//! Every nested statement counts as secret, because a routine can take its values from any table.
//! Nothing marks the secret in `SELECT f('x')` before `f` has used it.

use std::borrow::Cow;

use quorate_sql_parser::access::Access;
use quorate_sql_parser::ddl::Ddl;
use quorate_sql_parser::{Statement, parse, without_constants};
use quorate_sql_types::SqlError;

pub(super) const HIDDEN: &str = "(hidden)";

/// Parts of words, in lower case.
const SIGNS: [&str; 17] = [
    "passw",
    "pasw",
    "pwd",
    "passphrase",
    "secret",
    "credential",
    "token",
    "identified",
    "scram-sha-256$",
    "crypt",
    "hmac",
    "signature=",
    "apikey",
    "api_key",
    "access_key",
    "private_key",
    "private key",
];
/// No checkpoint interrupts the work on a line. So a longer text counts as secret without a search.
const SEARCHED_BYTES_MAX: usize = 1 << 20;
const PARSED_BYTES_MAX: usize = 32 << 10;
/// Enough for `ALTER ROLE name` and `INSERT INTO name`.
const OPENING_WORDS: usize = 3;
/// In a definition, only names precede the first of these words, parentheses or equals signs.
const WORDS_BEFORE_VALUES: [&str; 9] =
    ["as", "default", "execute", "password", "set", "using", "when", "where", "with"];
/// The messages of these SQLSTATEs quote no value.
const CODES_WITHOUT_VALUES: [&str; 13] = [
    "08", "22012", "23", "25", "2B", "40", "42501", "42710", "42P01", "42P07", "53", "55P03", "57",
];

/// Whether the text must be [`concealed`] before it is logged.
pub fn may_have_secret(text: &str) -> bool {
    if text.len() > SEARCHED_BYTES_MAX {
        return true;
    }
    let folded = text.to_ascii_lowercase();
    has_sign(&folded) || has_login_in_url(&folded) || defines_role(&folded)
}

pub(super) fn may_quote_secret(error: &SqlError) -> bool {
    let texts = [&error.detail, &error.hint, &error.context, &error.internal_query];
    texts.into_iter().flatten().chain([&error.message]).any(|text| may_have_secret(text))
}

/// A name ends after 63 bytes, so a URL in it can have lost its `@`.
pub(super) fn has_connection_string(name: &str) -> bool {
    let folded = name.to_ascii_lowercase();
    has_whole_secret(&folded) || (name.contains('=') && has_sign(&folded))
}

fn has_sign(folded: &str) -> bool {
    SIGNS.iter().any(|sign| folded.contains(sign))
}

/// A password that lacks its escapes can have a `/` before the `@`.
fn has_login_in_url(text: &str) -> bool {
    text.split("://").skip(1).filter_map(|rest| rest.split_once('@')).any(|(login, _)| {
        login.find([':', '/', '\'', ' ']).is_none_or(|end| login[end..].starts_with(':'))
    })
}

fn is_in_word(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}

pub(super) fn has_word(text: &str, wanted: &str) -> bool {
    text.split(|next| !is_in_word(next)).any(|word| word.eq_ignore_ascii_case(wanted))
}

/// Finds the statements whose keyword PASSWORD is missing, misspelled or put together.
fn defines_role(folded: &str) -> bool {
    let nouns = ["role", "user", "group"];
    ["create", "alter"].iter().flat_map(|verb| folded.split(verb).skip(1)).any(|rest| {
        let rest = rest.trim_start_matches([' ', '\t', '\n', '\r', '\x0c', '_', '\'', '|']);
        ["--", "/*"].iter().any(|comment| rest.starts_with(comment))
            || rest.split(|next| !is_in_word(next)).next().is_some_and(|word| nouns.contains(&word))
    })
}

/// Where the grammar of a statement permits only names. An audit needs those.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Names {
    Nowhere,
    AtStart,
    Everywhere,
}

impl Names {
    fn of(statement: &Statement) -> Self {
        match statement {
            Statement::Ddl(Ddl::Access(access)) => match **access {
                Access::CreateRole(..) | Access::AlterRole(..) | Access::SetDefault(_) => {
                    Self::AtStart
                }
                Access::RenameRole(..)
                | Access::DropRoles { .. }
                | Access::Membership(_)
                | Access::Grant(..)
                | Access::DefaultPrivileges(_)
                | Access::ReassignOwned(..)
                | Access::DropOwned(..)
                | Access::GiveLargeObject(..)
                | Access::Comment(..) => Self::Everywhere,
            },
            Statement::Ddl(_) => Self::AtStart,
            Statement::Query(_) | Statement::Utility(_) => Self::Nowhere,
        }
    }

    /// The bytes at the start of the text that have no value.
    fn length_in(self, folded: &str) -> usize {
        match self {
            Self::Nowhere => 0,
            Self::Everywhere => folded.len(),
            Self::AtStart => {
                let value = unquoted_tokens(folded).find(|(_, token)| {
                    ["(", "="].contains(token) || WORDS_BEFORE_VALUES.contains(token)
                });
                value.map_or(folded.len(), |(start, _)| start)
            }
        }
    }
}

/// Who has put the values into a statement.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Author {
    Client,
    /// It can take them from arguments and tables, so nothing in the text need reveal a secret.
    Routine,
}

/// As much of a statement with a secret as is safe to show.
pub fn concealed(text: &str) -> String {
    // After a stray quote, a part of the secret looks like a name.
    match (text.len() <= PARSED_BYTES_MAX).then(|| parse(text)) {
        Some(Ok(parsed)) if parsed.len() == 1 => {
            mask(text, Names::of(&parsed[0].statement), Author::Client)
        }
        Some(Ok(_)) => masked(text),
        Some(Err(_)) | None => opening(text),
    }
}

/// The same for any statement that a routine runs.
pub(super) fn concealed_nested(text: &str, statement: &Statement) -> String {
    if text.len() > PARSED_BYTES_MAX {
        return opening(text);
    }
    mask(text, Names::of(statement), Author::Routine)
}

/// The same for the start of a statement that has parsed.
pub(super) fn masked(text: &str) -> String {
    mask(text, Names::Nowhere, Author::Client)
}

fn mask(text: &str, names: Names, author: Author) -> String {
    let shape = without_constants(text);
    let folded = shape.to_ascii_lowercase();
    if shape.is_empty() || has_whole_secret(&folded) {
        return opening(text);
    }
    if names == Names::Everywhere || (author == Author::Client && !has_sign(&folded)) {
        return shape;
    }
    let setting = (author == Author::Routine).then(|| bare_setting(&folded)).flatten();
    let hidden_from = bare_value(&folded).into_iter().chain(setting).min();
    let shown = &shape[..hidden_from.unwrap_or(shape.len())];
    let (start, rest) = shown.split_at(names.length_in(&folded).min(shown.len()));
    [start, &without_quoted_values(rest), hidden_from.map_or("", |_| HIDDEN)].concat()
}

/// The words and signs outside quoted names, each after its offset.
fn unquoted_tokens(shape: &str) -> impl Iterator<Item = (usize, &str)> {
    let (mut offset, mut is_quoted) = (0, false);
    std::iter::from_fn(move || {
        loop {
            let (start, rest) = (offset, &shape[offset..]);
            let first = rest.chars().next()?;
            let word_bytes = rest.find(|next| !is_in_word(next)).unwrap_or(rest.len());
            offset += word_bytes.max(first.len_utf8());
            is_quoted ^= first == '"';
            if !is_quoted && !matches!(first, '"' | ' ') {
                return Some((start, &shape[start..offset]));
            }
        }
    })
}

/// Where any setting gets a name as its value.
fn bare_setting(folded: &str) -> Option<usize> {
    let after_set = unquoted_tokens(folded).skip_while(|(_, token)| *token != "set");
    let mut assignments = after_set.filter(|(_, token)| ["to", "="].contains(token));
    assignments.find_map(|(start, token)| {
        let value = folded[start + token.len()..].trim_start();
        (!value.starts_with('$')).then_some(folded.len() - value.len())
    })
}

/// These signs are a part of the secret itself, not the name of its place.
fn has_whole_secret(folded: &str) -> bool {
    ["://", "age-secret-key", "scram-sha-256$", "private key"]
        .iter()
        .any(|sign| folded.contains(sign))
}

/// A secret in the wrong quotes parses as a name. So a quoted name stays only beside a dot, or after
/// a keyword that no value can follow.
fn without_quoted_values(shape: &str) -> String {
    let keywords = ["from", "join", "into", "update", "set", "table", "column", "role", "user"];
    let (mut shown, mut rest) = (String::new(), shape);
    while let Some((before, quoted)) = rest.split_once('"') {
        let (name, after) = quoted.split_once('"').unwrap_or((quoted, ""));
        let last_word = before.split_whitespace().next_back().unwrap_or_default();
        let is_name = before.ends_with('.')
            || after.starts_with('.')
            || keywords.iter().any(|keyword| keyword.eq_ignore_ascii_case(last_word));
        shown.extend([before, "\"", if is_name { name } else { HIDDEN }, "\""]);
        rest = after;
    }
    shown + rest
}

/// Where a secret follows as a name, as in `SET app.secret = word` and `password = "word"`.
fn bare_value(folded: &str) -> Option<usize> {
    // Without SET, a name follows TO: that of a grantee, or the new one of an object.
    let has_set = has_word(folded, "set");
    let signs = SIGNS.iter().flat_map(|sign| folded.match_indices(sign));
    let values = signs.filter_map(|(start, _)| {
        let rest = folded[start..].trim_start_matches(|next| is_in_word(next) || next == '.');
        let rest = rest.trim_start_matches(['"', ' ']);
        let value =
            rest.strip_prefix("to").filter(|value| has_set && !value.starts_with(is_in_word));
        let value = value.or(rest.strip_prefix('='))?.trim_start();
        (!value.starts_with('$')).then_some(folded.len() - value.len())
    });
    values.min()
}

/// The first plain words, up to any sign of a secret.
pub(super) fn opening(text: &str) -> String {
    let mut shown = String::new();
    let start = &text[..text.floor_char_boundary(PARSED_BYTES_MAX)];
    let is_plain = |word: &&str| word.chars().all(|next| is_in_word(next) || next == '.');
    for word in start.split_whitespace().take(OPENING_WORDS).take_while(is_plain) {
        if has_sign(&word.to_ascii_lowercase()) {
            break;
        }
        shown.extend([word, " "]);
    }
    shown + HIDDEN
}

/// As much of the message about a statement with a secret as is safe to show.
pub(super) fn concealed_message(error: &SqlError) -> Cow<'_, str> {
    if error.is_raised {
        return HIDDEN.into();
    }
    let has_no_value =
        CODES_WITHOUT_VALUES.iter().any(|code| error.code.as_str().starts_with(code));
    if has_no_value && !has_connection_string(&error.message) {
        return error.message.as_str().into();
    }
    before_values(&error.message).into()
}

/// The classes 22, 42 and 0A concern the settings that the client has sent.
pub(super) fn refusal_message(error: &SqlError) -> Cow<'_, str> {
    let quotes_option =
        ["22", "42601", "0A"].iter().any(|code| error.code.as_str().starts_with(code));
    if quotes_option || has_connection_string(&error.message) {
        return before_values(&error.message).into();
    }
    error.message.as_str().into()
}

/// In a message without quotes, a value could be anywhere.
fn before_values(message: &str) -> String {
    let start = message.split_once('"').map_or("", |(start, _)| start);
    format!("{}{HIDDEN}", if has_connection_string(start) { "" } else { start })
}
