//! `unaccent`. Its rules are in `sql-search`, since they are also a dictionary.

use quorate_sql_search::{Dictionary, Verdict, unaccent};
use quorate_sql_types::{Oid, Value};

use super::Extension;
use crate::registry::scalar;

pub(super) const EXTENSION: Extension = Extension {
    name: "unaccent",
    version: "1.1",
    comment: "turns accented letters into plain ones",
    signatures: &["unaccent;regdictionary text;text;fs!;0;15051", "unaccent;text;text;fs!;0;15052"],
    definitions: &[
        scalar("unaccent(text)", |c| unaccent(c.text(0)?).map(Value::from)),
        scalar("unaccent(regdictionary, text)", |c| {
            let dictionary = Dictionary::with_oid(c.int(0)? as Oid, c.context.user_types())?;
            match dictionary.lexize(c.text(1)?, c.collation())? {
                Verdict::Replaced(text) | Verdict::Lexeme(text) => Ok(text.into()),
                Verdict::Unknown | Verdict::StopWord => c.value(1).cloned(),
            }
        }),
    ],
    ..Extension::EMPTY
};
