//! Identifiers and literals as they appear in SQL text.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::LazyLock;

use crate::text::is_space;

/// PostgreSQL cuts identifiers and values of the type `name` to this length.
pub const NAME_BYTES_MAX: usize = 63;

/// Where the grammar accepts a keyword as an identifier without quotes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keyword {
    /// Only after AS or a dot.
    Reserved,
    /// As the name of a column or table, but not of a function or type.
    ColumnName,
    /// As the name of a function or type, but not of a column or table.
    TypeOrFunctionName,
}

const RESERVED: &str = "\
    all analyse analyze and any array as asc asymmetric both case cast check collate column \
    constraint create current_catalog current_date current_role current_time current_timestamp \
    current_user default deferrable desc distinct do else end except false fetch for foreign \
    from grant group having in initially intersect into lateral leading limit localtime \
    localtimestamp not null offset on only or order placing primary references returning select \
    session_user some symmetric system_user table then to trailing true union unique user using \
    variadic when where window with";
const COLUMN_NAMES: &str = "\
    between bigint bit boolean char character coalesce dec decimal exists extract float greatest \
    grouping inout int integer interval json json_array json_arrayagg json_exists json_object \
    json_objectagg json_query json_scalar json_serialize json_table json_value least \
    merge_action national nchar none normalize nullif numeric out overlay position precision \
    real row setof smallint substring time timestamp treat trim values varchar xmlattributes \
    xmlconcat xmlelement xmlexists xmlforest xmlnamespaces xmlparse xmlpi xmlroot xmlserialize \
    xmltable";
const TYPE_OR_FUNCTION_NAMES: &str = "\
    authorization binary collation concurrently cross current_schema freeze full ilike inner is \
    isnull join left like natural notnull outer overlaps right similar tablesample verbose";

impl Keyword {
    /// Classifies a word in lower case. `None` if it can be an identifier everywhere.
    pub fn find(word: &str) -> Option<Self> {
        static ALL: LazyLock<BTreeMap<&str, Keyword>> = LazyLock::new(|| {
            let class = |words: &'static str, class| words.split(' ').map(move |w| (w, class));
            class(RESERVED, Keyword::Reserved)
                .chain(class(COLUMN_NAMES, Keyword::ColumnName))
                .chain(class(TYPE_OR_FUNCTION_NAMES, Keyword::TypeOrFunctionName))
                .collect()
        });
        ALL.get(word).copied()
    }
}

/// Adds double quotes if the parser would not read the bare name back.
pub fn quote_identifier(name: &str) -> Cow<'_, str> {
    let plain = name.starts_with(|c| matches!(c, 'a'..='z' | '_'))
        && name.bytes().all(|c| matches!(c, b'a'..=b'z' | b'0'..=b'9' | b'_'))
        && Keyword::find(name).is_none();
    if plain { name.into() } else { format!("\"{}\"", name.replace('"', "\"\"")).into() }
}

/// Writes a string constant.
pub fn quote_literal(text: &str) -> String {
    let mut quoted = String::with_capacity(text.len() + "E''".len());
    quoted.push_str(if text.contains('\\') { "E'" } else { "'" });
    for character in text.chars() {
        if matches!(character, '\'' | '\\') {
            quoted.push(character);
        }
        quoted.push(character);
    }
    quoted + "'"
}

/// Cuts a name to [`NAME_BYTES_MAX`], between two characters.
pub fn truncate_name(name: &str) -> &str {
    &name[..name.floor_char_boundary(NAME_BYTES_MAX)]
}

/// Splits a qualified name or a search path, and folds the parts that have no quotes.
/// Returns `None` if the syntax is wrong.
pub fn split_identifiers(text: &str, separator: char) -> Option<Vec<String>> {
    let mut names = Vec::new();
    let mut rest = text.trim_start_matches(is_space);
    while !rest.is_empty() {
        if !names.is_empty() {
            rest = rest.strip_prefix(separator)?.trim_start_matches(is_space);
        }
        let mut pieces = Vec::new();
        while let Some(quoted) = rest.strip_prefix('"') {
            let (piece, after) = quoted.split_once('"')?;
            pieces.push(piece);
            rest = after;
        }
        let name = if pieces.is_empty() {
            let end = rest.find(|c| c == separator || is_space(c)).unwrap_or(rest.len());
            let (word, after) = rest.split_at(end);
            rest = after;
            (!word.is_empty()).then(|| word.to_ascii_lowercase())?
        } else {
            pieces.join("\"")
        };
        names.push(truncate_name(&name).to_owned());
        rest = rest.trim_start_matches(is_space);
    }
    Some(names)
}
