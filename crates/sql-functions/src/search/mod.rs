//! The functions and operators of full-text search. `sql-search` has the algorithms.

mod document;
mod inspect;
mod vector;

use quorate_sql_search::{Analyzer, QuerySyntax, Ranking, Rewriter, built_in, matches, queries};
use quorate_sql_types::inverted::Operator;
use quorate_sql_types::search::{Connective, TsQuery, TsVector};
use quorate_sql_types::{Oid, Result, SqlError, SqlState, Type, Value};

use crate::call::{Call, Scalar};
use crate::registry::{Body, Definition, Role, define, rows, scalar};
use crate::{CollationUse, Effect, Function, SessionFunction};

/// For a function that splits text into words, or converts their case.
const fn analyzing(selectors: &'static str, body: Scalar) -> Definition {
    scalar(selectors, body).uses(CollationUse::Locale)
}

const fn querying(selectors: &'static str, function: SessionFunction) -> Definition {
    define(selectors, Body::Effect(Effect::Session(function)))
}

pub(crate) const DEFINITIONS: &[Definition] = &[
    scalar("@@, @@@(tsvector, tsquery)", vector_matches)
        .cheap()
        .role(Role::Search(Operator::Matches)),
    scalar("@@, @@@(tsquery, tsvector)", query_matches)
        .cheap()
        .role(Role::SearchRight(Operator::Matches)),
    scalar("ts_match_vq", vector_matches),
    scalar("ts_match_qv", query_matches),
    analyzing("@@(text, text|tsquery); ts_match_tq, ts_match_tt", text_matches),
    scalar("ts_rank", |c| rank(c, Ranking::by_frequency)).cheap(),
    scalar("ts_rank_cd", |c| rank(c, Ranking::by_cover_density)).cheap(),
    scalar("tsvector_cmp, tsquery_cmp", |c| Ok((c.value(0)?.cmp(c.value(1)?) as i64).into())),
    scalar("get_current_ts_config", |c| default_configuration(c).map(Value::Oid)),
    analyzing("to_tsvector, json_to_tsvector, jsonb_to_tsvector", document::vector),
    analyzing("ts_headline", document::headline),
    analyzing("to_tsquery", |c| query(c, QuerySyntax::Operators)),
    analyzing("plainto_tsquery", |c| query(c, QuerySyntax::Plain)),
    analyzing("phraseto_tsquery", |c| query(c, QuerySyntax::Phrase)),
    analyzing("websearch_to_tsquery", |c| query(c, QuerySyntax::Web)),
    scalar("&&, tsquery_and(tsquery, tsquery)", |c| join(c, Connective::And)),
    scalar("||, tsquery_or(tsquery, tsquery)", |c| join(c, Connective::Or)),
    scalar("<->, tsquery_phrase(tsquery, ..)", |c| {
        join(c, Connective::phrase(c.optional_int(2).unwrap_or(1))?)
    }),
    scalar("!!, tsquery_not(tsquery)", |c| queries::negate(c.tsquery(0)?).map(Value::from)),
    scalar("@>, tsq_mcontains(tsquery, _)", |c| {
        Ok(queries::contains(c.tsquery(0)?, c.tsquery(1)?).into())
    })
    .role(Role::Search(Operator::Contains)),
    scalar("<@, tsq_mcontained(tsquery, _)", |c| {
        Ok(queries::contains(c.tsquery(1)?, c.tsquery(0)?).into())
    })
    .role(Role::Search(Operator::ContainedBy)),
    scalar("numnode", |c| Ok((c.tsquery(0)?.node_count() as i64).into())),
    scalar("querytree", |c| queries::indexable_text(c.tsquery(0)?).map(Value::from)),
    scalar("ts_rewrite(_, _, _)", |c| {
        Rewriter::once(c.tsquery(0)?, c.tsquery(1)?, c.tsquery(2)?).map(Value::from)
    }),
    querying("ts_rewrite(_, text)", SessionFunction::RewriteSearch),
    querying("ts_stat", SessionFunction::CountLexemes),
    scalar("length(tsvector)", |c| Ok((c.tsvector(0)?.len() as i64).into())).cheap(),
    scalar("||, tsvector_concat(tsvector, tsvector)", vector::concatenate),
    scalar("strip", vector::strip),
    scalar("setweight", vector::set_weight),
    scalar("ts_delete", vector::delete),
    scalar("ts_filter", vector::filter),
    scalar("array_to_tsvector", vector::from_array),
    scalar("tsvector_to_array", vector::to_array),
    rows("unnest(tsvector)", vector::unnest),
    analyzing("ts_lexize", inspect::lexize),
    rows("ts_token_type", inspect::token_types),
    rows("ts_parse", inspect::parse).uses(CollationUse::Locale),
    rows("ts_debug", inspect::debug).uses(CollationUse::Locale),
];

impl Function {
    /// Tells a call its first argument, if that is a constant. Unless that is a built-in configuration
    /// or dictionary, a function of text search must look it up in the catalog.
    #[must_use]
    pub fn with_first_argument(mut self, constant: Option<&Value>) -> Self {
        let is_built_in = |oid| {
            built_in::configuration_name(oid).is_some() || built_in::dictionary_name(oid).is_some()
        };
        self.reads_search_objects = matches!(self.types[0], Type::REGCONFIG | Type::REGDICTIONARY)
            && self.collation_use() == CollationUse::Locale
            && !constant.and_then(Value::as_oid).is_some_and(is_built_in);
        self
    }

    /// Whether it may use a user's configuration or dictionary. It then counts as stable, but can
    /// still define an index.
    pub fn reads_search_objects(&self) -> bool {
        self.reads_search_objects
    }

    /// Present if the session must run a statement for it, such as a query among its arguments.
    pub fn query_runner(&self) -> Option<SessionFunction> {
        match self.definition.body {
            Body::Effect(Effect::Session(
                function @ (SessionFunction::CountLexemes
                | SessionFunction::RewriteSearch
                | SessionFunction::Check(_)),
            )) => Some(function),
            _ => None,
        }
    }
}

fn default_configuration(call: &mut Call<'_>) -> Result<Oid> {
    let name = call.context.setting("default_text_search_config")?;
    let known = name.strip_prefix("pg_catalog.").and_then(built_in::configuration_named);
    known.map_or_else(|| call.context.object_oid(Type::REGCONFIG, &name), Ok)
}

/// Removes the optional first argument, so that all overloads have the others at the same places.
fn take_configuration(call: &mut Call<'_>) -> Result<Oid> {
    let [Value::Oid(oid), rest @ ..] = call.arguments else { return default_configuration(call) };
    call.arguments = rest;
    Ok(*oid)
}

fn analyzer<'a>(configuration: Oid, call: &'a Call<'_>) -> Result<Analyzer<'a>> {
    Analyzer::new(configuration, call.collation(), &*call.context)
}

fn vector_matches(call: &mut Call<'_>) -> Result<Value> {
    Ok(matches(call.tsvector(0)?, call.tsquery(1)?).into())
}

fn query_matches(call: &mut Call<'_>) -> Result<Value> {
    Ok(matches(call.tsvector(1)?, call.tsquery(0)?).into())
}

fn text_matches(call: &mut Call<'_>) -> Result<Value> {
    let analyzer = analyzer(default_configuration(call)?, call)?;
    let query = match call.optional_text(1) {
        Some(text) => &analyzer.query(text, QuerySyntax::Plain)?,
        None => call.tsquery(1)?,
    };
    Ok(matches(&analyzer.vector([call.text(0)?])?, query).into())
}

fn query(call: &mut Call<'_>, syntax: QuerySyntax) -> Result<Value> {
    analyzer(take_configuration(call)?, call)?.query(call.text(0)?, syntax).map(Value::from)
}

fn join(call: &Call<'_>, connective: Connective) -> Result<Value> {
    queries::join(connective, call.tsquery(0)?, call.tsquery(1)?).map(Value::from)
}

fn rank(call: &mut Call<'_>, method: fn(&Ranking, &TsVector, &TsQuery) -> f32) -> Result<Value> {
    let mut ranking = Ranking::default();
    if let [Value::Array(weights), rest @ ..] = call.arguments {
        call.arguments = rest;
        let refuse = |code, problem| Err(SqlError::new(code, format!("array of weight {problem}")));
        if weights.dimensions().len() != 1 {
            return refuse(SqlState::ARRAY_SUBSCRIPT_ERROR, "must be one-dimensional");
        } else if weights.elements().len() < ranking.weights.len() {
            return refuse(SqlState::ARRAY_SUBSCRIPT_ERROR, "is too short");
        } else if weights.elements().iter().any(Value::is_null) {
            return refuse(SqlState::NULL_VALUE_NOT_ALLOWED, "must not contain nulls");
        }
        for (weight, given) in ranking.weights.iter_mut().zip(weights.elements()) {
            match *given {
                Value::Float4(given @ 0.0..=1.0) => *weight = given,
                Value::Float4(1.0..) => {
                    return Err(SqlError::invalid_parameter("weight out of range"));
                }
                // A negative weight keeps the default.
                _ => {}
            }
        }
    }
    ranking.normalization = call.optional_int(2).unwrap_or(0);
    Ok(method(&ranking, call.tsvector(0)?, call.tsquery(1)?).into())
}
