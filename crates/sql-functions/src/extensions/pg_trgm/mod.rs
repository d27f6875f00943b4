//! `pg_trgm`: the similarity of texts, by their trigrams.

mod extent;

use quorate_sql_types::inverted::Operator::Similar;
use quorate_sql_types::trigram::Similarity::{self, StrictWord, Whole, Word};
use quorate_sql_types::{Result, SqlError, Value, trigram, work};

use super::Extension;
use crate::call::{Call, Scalar};
use crate::registry::{Definition, Role, scalar};
use crate::{CollationUse, SettingScope};

pub(super) const EXTENSION: Extension = Extension {
    name: "pg_trgm",
    version: "1.6",
    comment: "finds similar strings by their trigrams",
    signatures: SIGNATURES,
    definitions: &[
        on_text("show_trgm", show),
        on_text("similarity", |c| measure(c, Whole, 0).map(Value::Float4)),
        on_text("word_similarity", |c| measure(c, Word, 0).map(Value::Float4)),
        on_text("strict_word_similarity", |c| measure(c, StrictWord, 0).map(Value::Float4)),
        on_text("<->, similarity_dist", |c| distance(c, Whole, 0)),
        on_text("<<->, word_similarity_dist_op", |c| distance(c, Word, 0)),
        on_text("<->>, word_similarity_dist_commutator_op", |c| distance(c, Word, 1)),
        on_text("<<<->, strict_word_similarity_dist_op", |c| distance(c, StrictWord, 0)),
        on_text("<->>>, strict_word_similarity_dist_commutator_op", |c| distance(c, StrictWord, 1)),
        on_text("%, similarity_op", |c| test(c, Whole, 0)).role(Role::Search(Similar(Whole))),
        on_text("<%, word_similarity_op", |c| test(c, Word, 0))
            .role(Role::SearchRight(Similar(Word))),
        on_text("%>, word_similarity_commutator_op", |c| test(c, Word, 1))
            .role(Role::Search(Similar(Word))),
        on_text("<<%, strict_word_similarity_op", |c| test(c, StrictWord, 0))
            .role(Role::SearchRight(Similar(StrictWord))),
        on_text("%>>, strict_word_similarity_commutator_op", |c| test(c, StrictWord, 1))
            .role(Role::Search(Similar(StrictWord))),
        scalar("show_limit", show_limit).role(Role::Setting),
        scalar("set_limit", |c| {
            let limit = (c.float(0)? as f32).to_string();
            c.context.set_setting(Whole.setting(), Some(&limit), SettingScope::Session)?;
            show_limit(c)
        }),
    ],
    ..Extension::EMPTY
};

const fn on_text(selectors: &'static str, body: Scalar) -> Definition {
    scalar(selectors, body).uses(CollationUse::Locale)
}

fn show(call: &mut Call<'_>) -> Result<Value> {
    let trigrams = work::stepping(trigram::set_of(call.text(0)?, call.collation()));
    Ok(Value::array(trigrams.map(|trigram| trigram.to_string().into()).collect()))
}

/// Looks for the argument at the place `sought` in the other one.
fn measure(call: &Call<'_>, kind: Similarity, sought: usize) -> Result<f32> {
    let (text, locale) = (call.text(1 - sought)?, call.collation());
    let sought = trigram::set_of(call.text(sought)?, locale);
    if kind != Whole {
        return Ok(extent::best_similarity(&sought, text, kind, locale));
    }
    let present = trigram::set_of(text, locale);
    let shared = work::stepping(&sought).filter(|one| present.binary_search(one).is_ok()).count();
    Ok(trigram::ratio(shared, sought.len() + present.len() - shared))
}

fn distance(call: &Call<'_>, kind: Similarity, sought: usize) -> Result<Value> {
    Ok(Value::Float4(1.0 - measure(call, kind, sought)?))
}

fn test(call: &mut Call<'_>, kind: Similarity, sought: usize) -> Result<Value> {
    Ok((f64::from(measure(call, kind, sought)?) >= threshold(call, kind)?).into())
}

fn threshold(call: &mut Call<'_>, kind: Similarity) -> Result<f64> {
    let text = call.context.setting(kind.setting())?;
    text.parse().map_err(|_| SqlError::internal("a threshold is not a number"))
}

fn show_limit(call: &mut Call<'_>) -> Result<Value> {
    Ok(Value::Float4(threshold(call, Whole)? as f32))
}

const SIGNATURES: &[&str] = &[
    "set_limit;float4;float4;fv!;0;15100",
    "show_limit;;float4;fs!;0;15101",
    "show_trgm;text;_text;fi!;0;15102",
    "similarity;text text;float4;fi!;0;15103",
    "similarity_op;text text;bool;fs!;0;15104",
    "word_similarity;text text;float4;fi!;0;15105",
    "word_similarity_op;text text;bool;fs!;0;15106",
    "word_similarity_commutator_op;text text;bool;fs!;0;15107",
    "similarity_dist;text text;float4;fi!;0;15108",
    "word_similarity_dist_op;text text;float4;fi!;0;15109",
    "word_similarity_dist_commutator_op;text text;float4;fi!;0;15110",
    "strict_word_similarity;text text;float4;fi!;0;15111",
    "strict_word_similarity_op;text text;bool;fs!;0;15112",
    "strict_word_similarity_commutator_op;text text;bool;fs!;0;15113",
    "strict_word_similarity_dist_op;text text;float4;fi!;0;15114",
    "strict_word_similarity_dist_commutator_op;text text;float4;fi!;0;15115",
    "%;text text;bool;os!;0;15116",
    "%>;text text;bool;os!;0;15117",
    "<%;text text;bool;os!;0;15118",
    "<->;text text;float4;oi!;0;15119",
    "<->>;text text;float4;oi!;0;15120",
    "<<->;text text;float4;oi!;0;15121",
    "%>>;text text;bool;os!;0;15122",
    "<<%;text text;bool;os!;0;15123",
    "<->>>;text text;float4;oi!;0;15124",
    "<<<->;text text;float4;oi!;0;15125",
];
