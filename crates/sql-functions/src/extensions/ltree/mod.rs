//! `ltree`: paths of labels in a tree. `quorate-sql-types` has its three types.

mod matching;
mod paths;
mod signatures;

use quorate_sql_types::inverted::Operator::{self, Ancestor, Descendant};
use quorate_sql_types::inverted::Operator::{HasLabels, MatchesAnyPattern, MatchesPattern};
use quorate_sql_types::ltree::{labels, parse_path};
use quorate_sql_types::{Result, SqlError, SqlState, Value, work};

use super::Extension;
use crate::CollationUse::Locale;
use crate::Comparison::{Eq, Ge, Gt, Le, Lt, Ne};
use crate::call::{Call, Scalar};
use crate::registry::Role::{Search, SearchRight};
use crate::registry::{Body, Definition, define, scalar};

pub(super) const EXTENSION: Extension = Extension {
    name: "ltree",
    version: "1.3",
    comment: "paths of labels, with operators to search trees",
    signatures: signatures::SIGNATURES,
    definitions: &[
        define("=, ltree_eq", Body::Comparison(Eq)),
        define("<>, ltree_ne", Body::Comparison(Ne)),
        define("<, ltree_lt", Body::Comparison(Lt)),
        define("<=, ltree_le", Body::Comparison(Le)),
        define(">, ltree_gt", Body::Comparison(Gt)),
        define(">=, ltree_ge", Body::Comparison(Ge)),
        scalar("ltree_cmp", paths::compare),
        scalar("hash_ltree, hash_ltree_extended", paths::hash),
        scalar("nlevel", |c| Ok(Value::Int(labels(path(c.value(0)?)?).count() as i64))).cheap(),
        scalar("ltree2text", |c| Ok(path(c.value(0)?)?.into())),
        scalar("text2ltree", |c| parse_path(c.text(0)?)),
        scalar("||, ltree_addltree, ltree_addtext, ltree_textadd", paths::concatenate),
        scalar("subltree", |c| paths::between(path(c.value(0)?)?, c.int(1)?, c.int(2)?)),
        scalar("subpath", paths::subpath),
        scalar("index", paths::index),
        scalar("lca", paths::common_ancestor),
        scalar("@>", is_ancestor).cheap().role(Search(Ancestor)),
        scalar("<@", is_descendant).cheap().role(Search(Descendant)),
        with_query("~(_, lquery)", is_match).role(Search(MatchesPattern)),
        with_query("~(lquery, _)", is_match).role(SearchRight(MatchesPattern)),
        with_query("?(_, _lquery)", is_match).role(Search(MatchesAnyPattern)),
        with_query("?(_lquery, _)", is_match).role(SearchRight(MatchesAnyPattern)),
        with_query("@(_, ltxtquery)", is_match).role(Search(HasLabels)),
        with_query("@(ltxtquery, _)", is_match).role(SearchRight(HasLabels)),
        // The same tests, in forms that use no index.
        scalar("^@>, ltree_isparent, _ltree_isparent, _ltree_r_risparent", is_ancestor),
        scalar("^<@, ltree_risparent, _ltree_risparent, _ltree_r_isparent", is_descendant),
        with_query("^~, ltq_regex, ltq_rregex, _ltq_regex, _ltq_rregex", is_match),
        with_query("^?, lt_q_regex, lt_q_rregex, _lt_q_regex, _lt_q_rregex", is_match),
        with_query("^@, ltxtq_exec, ltxtq_rexec, _ltxtq_exec, _ltxtq_rexec", is_match),
        scalar("?@>, _ltree_extract_isparent", |c| first(c, Ancestor)),
        scalar("?<@, _ltree_extract_risparent", |c| first(c, Descendant)),
        with_query("?~, _ltq_extract_regex, ?@, _ltxtq_extract_exec", |c| first(c, MatchesPattern)),
    ],
    ..Extension::EMPTY
};

const fn with_query(selectors: &'static str, body: Scalar) -> Definition {
    scalar(selectors, body).cheap().uses(Locale)
}

fn path(value: &Value) -> Result<&str> {
    if let Value::Ltree(path) = value { Ok(path) } else { Err(SqlError::internal("not an ltree")) }
}

/// The elements of an array, or else the value itself.
fn members(value: &Value) -> Result<&[Value]> {
    let Value::Array(array) = value else { return Ok(std::slice::from_ref(value)) };
    if array.dimensions().len() > 1 {
        Err(SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, "array must be one-dimensional"))
    } else if array.elements().iter().any(Value::is_null) {
        Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, "array must not contain nulls"))
    } else {
        Ok(array.elements())
    }
}

fn is_ancestor(call: &mut Call<'_>) -> Result<Value> {
    Ok((!first(call, Ancestor)?.is_null()).into())
}

fn is_descendant(call: &mut Call<'_>) -> Result<Value> {
    Ok((!first(call, Descendant)?.is_null()).into())
}

fn is_match(call: &mut Call<'_>) -> Result<Value> {
    Ok((!first(call, MatchesPattern)?.is_null()).into())
}

/// The first member of the left side that passes the test with a member of the right, or NULL.
fn first(call: &Call<'_>, test: Operator) -> Result<Value> {
    let (lefts, rights) = (members(call.value(0)?)?, members(call.value(1)?)?);
    for left in lefts {
        for right in work::stepping(rights) {
            let passes = match (left, right) {
                (Value::LtreeQuery(query), other) | (other, Value::LtreeQuery(query)) => {
                    matching::matches(path(other)?, &query.tree, call.collation())
                }
                _ if test == Ancestor => paths::begins_with(path(right)?, path(left)?),
                _ => paths::begins_with(path(left)?, path(right)?),
            };
            if passes {
                return Ok(left.clone());
            }
        }
    }
    Ok(Value::Null)
}
