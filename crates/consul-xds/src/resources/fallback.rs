//! What replaces a resource that Envoy has rejected. A fallback never lets a request pass that the
//! resource would refuse, and never sends a request elsewhere.
//!
//! To leave a route out would give its requests to a later route. So a suspect route keeps its place,
//! matches at least the same requests without its expression, and refuses them. If that would be all
//! requests, the route stays as it is.

use prost::Message as _;

use super::{Kind, is_guard, routes, tls};
use crate::messages::route::{DirectResponseAction, Route, RouteConfiguration, RouteMatch};
use crate::messages::tls::{RegexMatcher, Secret, StringMatcher};
use crate::messages::{Any, Packed as _};

const UNAVAILABLE: u32 = 503;

/// `None` if nothing more can be given up. A rejected fallback can have a fallback too.
pub(crate) fn fallback(kind: Kind, name: &str, rejected: &Any) -> Option<Any> {
    let fallback = match kind {
        // Envoy would keep the earlier intentions.
        Kind::Route if is_guard(kind, name) => routes::for_any_host(name, Vec::new()).pack(),
        Kind::Secret if is_guard(kind, name) => {
            let roots = Secret::decode(&*rejected.value).ok()?.validation_context?.trusted_ca?;
            tls::no_callers(&roots.inline_string, name).pack()
        }
        // Envoy does not say which expression it means.
        Kind::Route => closed(rejected)?,
        _ => return None,
    };
    (fallback != *rejected).then_some(fallback)
}

/// `None` if no route can be closed. A route stays open if it would shadow all later routes.
fn closed(rejected: &Any) -> Option<Any> {
    let mut all = RouteConfiguration::decode(&*rejected.value).ok()?;
    let is_suspect = |pattern: &RegexMatcher| {
        // Such as a list of methods.
        let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "|-".contains(letter);
        !pattern.regex.chars().all(is_plain)
    };
    let mut has_closed = false;
    for route in all.virtual_hosts.iter_mut().flat_map(|host| &mut host.routes) {
        let mut widened = route.r#match.clone()?;
        let has_suspect = widen(&mut widened, &is_suspect);
        let RouteMatch { prefix, headers, query_parameters, .. } = &widened;
        let matches_all = prefix == "/" && headers.is_empty() && query_parameters.is_empty();
        if has_suspect && !matches_all {
            let direct_response = Some(DirectResponseAction { status: UNAVAILABLE });
            *route = Route { r#match: Some(widened), route: None, direct_response };
            has_closed = true;
        }
    }
    has_closed.then(|| all.pack())
}

/// Replaces each suspect expression by a condition that it implies. Returns whether there was any.
fn widen(conditions: &mut RouteMatch, is_suspect: &impl Fn(&RegexMatcher) -> bool) -> bool {
    let mut has_widened = false;
    if let Some(pattern) = conditions.safe_regex.take_if(|pattern| is_suspect(pattern)) {
        literal_start(&pattern.regex).clone_into(&mut conditions.prefix);
        has_widened = true;
    }
    let mut remove = |test: &mut Option<StringMatcher>| {
        let removed = test.take_if(|test| test.safe_regex.as_ref().is_some_and(is_suspect));
        has_widened |= removed.is_some();
        removed.is_some()
    };
    for parameter in &mut conditions.query_parameters {
        if remove(&mut parameter.string_match) {
            parameter.present_match = Some(true);
        }
    }
    conditions.headers.retain_mut(|header| {
        if !remove(&mut header.string_match) {
            return true;
        }
        header.present_match = Some(true);
        header.invert_match.is_none()
    });
    has_widened
}

/// How all paths begin that match the expression.
fn literal_start(pattern: &str) -> &str {
    let pattern = pattern.strip_prefix('^').unwrap_or(pattern);
    let is_literal = |letter: char| letter.is_ascii_alphanumeric() || "/_-".contains(letter);
    let rest = pattern.trim_start_matches(is_literal);
    let optional = usize::from(rest.starts_with(['*', '?', '{']));
    let start = &pattern[..(pattern.len() - rest.len()).saturating_sub(optional)];
    if start.starts_with('/') && !may_have_other_start(rest) { start } else { "/" }
}

/// Whether a `|` may be outside all groups. After a class or an escape, any `|` may be.
fn may_have_other_start(rest: &str) -> bool {
    let mut depth = 0;
    for (place, letter) in rest.char_indices() {
        match letter {
            '(' => depth += 1,
            ')' => depth -= 1,
            '|' if depth == 0 => return true,
            '[' | '\\' => return rest[place..].contains('|'),
            _ => {}
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::messages::route::RouteAction;

    const LARGE: &str = "[a-z]{400}";

    fn table(conditions: &[Value]) -> Any {
        let route = |conditions: &Value| Route {
            r#match: Some(routes::matching(&serde_json::from_value(conditions.clone()).unwrap())),
            ..routes::for_any_path(RouteAction::default())
        };
        routes::for_any_host("web", conditions.iter().map(route).collect()).pack()
    }

    fn field(table: &Any, name: &str) -> Vec<Value> {
        let routes = &json!(table)["virtual_hosts"][0]["routes"];
        routes.as_array().unwrap().iter().map(|route| route[name].clone()).collect()
    }

    fn open_routes(table: &Any) -> Vec<bool> {
        field(table, "route").iter().map(Value::is_object).collect()
    }

    #[test]
    fn a_suspect_route_refuses_all_that_it_could_match_and_spares_the_others() {
        let others = [json!({"Methods": ["GET", "PUT"]}), json!({})];
        let suspects = [
            json!({"Header": [{"Name": "a", "Regex": LARGE}, {"Name": "b", "Exact": "c"}]}),
            json!({"PathPrefix": "/a", "Header": [{"Name": "a", "Regex": LARGE, "Invert": true}]}),
            json!({"QueryParam": [{"Name": "a", "Regex": LARGE}]}),
            json!({"PathRegex": format!("/admin/(a|b){LARGE}")}),
        ];
        let widened = [
            json!({"Header": [{"Name": "a", "Present": true}, {"Name": "b", "Exact": "c"}]}),
            json!({"PathPrefix": "/a"}),
            json!({"QueryParam": [{"Name": "a", "Present": true}]}),
            json!({"PathPrefix": "/admin/"}),
        ];
        let first =
            fallback(Kind::Route, "web", &table(&[&suspects[..], &others].concat())).unwrap();
        let expected = table(&[&widened[..], &others].concat());
        assert_eq!(field(&first, "match"), field(&expected, "match"));
        assert_eq!(open_routes(&first), [false, false, false, false, true, true]);
        assert_eq!(field(&first, "direct_response")[0], json!({"status": 503}));
        assert!(fallback(Kind::Route, "web", &first).is_none());
    }

    #[test]
    fn a_fallback_never_refuses_all_requests() {
        let routes = table(&[json!({"PathRegex": format!(".*{LARGE}")}), json!({})]);
        assert!(fallback(Kind::Route, "web", &routes).is_none());

        let routes = [json!({"PathRegex": ".*css"}), json!({"PathRegex": format!("/a/{LARGE}")})];
        let closed = fallback(Kind::Route, "web", &table(&routes)).unwrap();
        assert_eq!(open_routes(&closed), [true, false]);
    }

    #[test]
    fn the_start_of_a_pattern_has_no_optional_part() {
        let patterns = ["^/a/b.*", "/ab?", "/ab{0,1}", "/ab+", "/a|/b", "(?i)/a", "/?", "é"];
        assert_eq!(patterns.map(literal_start), ["/a/b", "/a", "/a", "/ab", "/", "/", "/", "/"]);
    }

    #[test]
    fn rejected_intentions_admit_no_caller() {
        let routes = fallback(Kind::Route, "inbound", &table(&[json!({})])).unwrap();
        assert!(open_routes(&routes).is_empty());

        let closed = tls::no_callers("ROOTS", "callers");
        let mut open = closed.clone();
        open.validation_context.as_mut().unwrap().match_typed_subject_alt_names.clear();
        assert_eq!(fallback(Kind::Secret, "callers", &open.pack()), Some(closed.pack()));
    }
}
