//! `citext`: text that ignores case.
//!
//! The type compares in lower case, so sorts, groups and indexes need nothing from here. Its other
//! functions are those of `text`, with arguments that make them ignore case.

use quorate_sql_types::{Result, Value, work};

use super::Extension;
use crate::CollationUse::{Case, Order, PatternOrder};
use crate::Comparison::{Eq, Ge, Gt, Le, Lt, Ne};
use crate::aggregate::Kind;
use crate::call::{Call, Scalar};
use crate::registry::{Body, Role, aggregate, define, rows, scalar};
use crate::scalar::like::like_ignoring_case;
use crate::scalar::pattern::{self, is_match_ignoring_case};
use crate::scalar::string;
use crate::sets::elements;

pub(super) const EXTENSION: Extension = Extension {
    name: "citext",
    version: "1.8",
    comment: "a text type that ignores case in comparisons",
    signatures: SIGNATURES,
    casts: &[
        "citext|text|i|i",
        "citext|varchar|i|i",
        "citext|bpchar|a|i",
        "text|citext|a|i",
        "varchar|citext|a|i",
        "bpchar|citext|a|i",
        "bool|citext|a|i",
        "inet|citext|a|i",
    ],
    definitions: &[
        define("=", Body::Comparison(Eq)),
        define("<>", Body::Comparison(Ne)),
        define("<", Body::Comparison(Lt)),
        define("<=", Body::Comparison(Le)),
        define(">", Body::Comparison(Gt)),
        define(">=", Body::Comparison(Ge)),
        define("~<~", Body::Comparison(Lt)).uses(PatternOrder),
        define("~<=~", Body::Comparison(Le)).uses(PatternOrder),
        define("~>~", Body::Comparison(Gt)).uses(PatternOrder),
        define("~>=~", Body::Comparison(Ge)).uses(PatternOrder),
        aggregate("min", Kind::Min).role(Role::Min).uses(Order),
        aggregate("max", Kind::Max).role(Role::Max).uses(Order),
        scalar("~~, ~~*", |c| Ok(like_ignoring_case(c)?.into())).cheap().uses(Case),
        scalar("!~~, !~~*", |c| Ok((!like_ignoring_case(c)?).into())).cheap().uses(Case),
        scalar("~, ~*", |c| Ok(is_match_ignoring_case(c)?.into())).uses(Case),
        scalar("!~, !~*", |c| Ok((!is_match_ignoring_case(c)?).into())).uses(Case),
        scalar("regexp_match", |c| with_flags(c, 2, pattern::first_match)).uses(Case),
        rows("regexp_matches", |c| with_flags(c, 2, pattern::all_matches).map(elements)).uses(Case),
        scalar("regexp_replace", |c| with_flags(c, 3, pattern::replace)).uses(Case),
        scalar("regexp_split_to_array", |c| with_flags(c, 2, pattern::split)).uses(Case),
        rows("regexp_split_to_table", |c| with_flags(c, 2, pattern::split).map(elements))
            .uses(Case),
        scalar("strpos", strpos).uses(Case),
        scalar("replace", replace).uses(Case),
        scalar("split_part", split_part).uses(Case),
        scalar("translate", translate).uses(Case),
    ],
    ..Extension::EMPTY
};

const SIGNATURES: &[&str] = &[
    "=;citext citext;bool;oi!;0;15902",
    "<>;citext citext;bool;oi!;0;15903",
    "<;citext citext;bool;oi!;0;15904",
    "<=;citext citext;bool;oi!;0;15905",
    ">;citext citext;bool;oi!;0;15906",
    ">=;citext citext;bool;oi!;0;15907",
    "~<~;citext citext;bool;oi!;0;15908",
    "~<=~;citext citext;bool;oi!;0;15909",
    "~>~;citext citext;bool;oi!;0;15910",
    "~>=~;citext citext;bool;oi!;0;15911",
    "~~;citext citext;bool;oi!;0;15912",
    "~~;citext text;bool;oi!;0;15913",
    "~~*;citext citext;bool;oi!;0;15914",
    "~~*;citext text;bool;oi!;0;15915",
    "!~~;citext citext;bool;oi!;0;15916",
    "!~~;citext text;bool;oi!;0;15917",
    "!~~*;citext citext;bool;oi!;0;15918",
    "!~~*;citext text;bool;oi!;0;15919",
    "~;citext citext;bool;oi!;0;15920",
    "~;citext text;bool;oi!;0;15921",
    "~*;citext citext;bool;oi!;0;15922",
    "~*;citext text;bool;oi!;0;15923",
    "!~;citext citext;bool;oi!;0;15924",
    "!~;citext text;bool;oi!;0;15925",
    "!~*;citext citext;bool;oi!;0;15926",
    "!~*;citext text;bool;oi!;0;15927",
    "min;citext;citext;ai;0;15928",
    "max;citext;citext;ai;0;15929",
    "regexp_match;citext citext;_text;fi!;0;15930;string pattern",
    "regexp_match;citext citext text;_text;fi!;0;15931;string pattern flags",
    "regexp_matches;citext citext;_text;si!;0;15932;string pattern",
    "regexp_matches;citext citext text;_text;si!;0;15933;string pattern flags",
    "regexp_replace;citext citext text;text;fi!;0;15934;string pattern replacement",
    "regexp_replace;citext citext text text;text;fi!;0;15935;string pattern replacement flags",
    "regexp_split_to_array;citext citext;_text;fi!;0;15936;string pattern",
    "regexp_split_to_array;citext citext text;_text;fi!;0;15937;string pattern flags",
    "regexp_split_to_table;citext citext;text;si!;0;15938;string pattern",
    "regexp_split_to_table;citext citext text;text;si!;0;15939;string pattern flags",
    "strpos;citext citext;int4;fi!;0;15940",
    "replace;citext citext citext;text;fi!;0;15941",
    "split_part;citext citext int4;text;fi!;0;15942",
    "translate;citext citext text;text;fi!;0;15943",
];

/// Runs a function whose optional flags are at `place`. It ignores case unless they have `c`.
fn with_flags(call: &mut Call<'_>, place: usize, function: Scalar) -> Result<Value> {
    let flags = call.optional_text(place).unwrap_or("");
    let flags = if flags.contains('c') { flags.into() } else { format!("{flags}i") };
    let arguments =
        Vec::from_iter(call.arguments.iter().take(place).cloned().chain([flags.into()]));
    function(&mut call.with(&arguments))
}

/// A regular expression that matches only this text.
fn escaped(text: &str) -> Value {
    let mut pattern = String::with_capacity(2 * text.len());
    for character in work::stepping(text.chars()) {
        pattern.extend(character.is_ascii_punctuation().then_some('\\'));
        pattern.push(character);
    }
    pattern.into()
}

fn strpos(call: &mut Call<'_>) -> Result<Value> {
    let (text, wanted) =
        (call.collation().lower(call.text(0)?), call.collation().lower(call.text(1)?));
    Ok(text.find(&*wanted).map_or(0, |start| text[..start].chars().count() as i64 + 1).into())
}

/// As in PostgreSQL, a backslash in the replacement has the meaning of `regexp_replace`.
fn replace(call: &mut Call<'_>) -> Result<Value> {
    let arguments =
        [call.value(0)?.clone(), escaped(call.text(1)?), call.value(2)?.clone(), "gi".into()];
    pattern::replace(&mut call.with(&arguments))
}

/// Unlike that of `text`, it returns NULL for a part that does not exist.
fn split_part(call: &mut Call<'_>) -> Result<Value> {
    let (arguments, number) =
        ([call.value(0)?.clone(), escaped(call.text(1)?), "i".into()], call.int(2)?);
    let parts = pattern::split(&mut call.with(&arguments))?;
    Ok(parts.as_array().map(|parts| parts.get(&[number as i32])).into())
}

fn translate(call: &mut Call<'_>) -> Result<Value> {
    let (old, new, mut text) = (call.text(1)?, call.value(2)?, call.value(0)?.clone());
    for old in [call.collation().lower(old), call.collation().upper(old)] {
        text = string::translate(&mut call.with(&[text, Value::text(old), new.clone()]))?;
    }
    Ok(text)
}
