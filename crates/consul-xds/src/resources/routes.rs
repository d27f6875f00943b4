//! The parts of routes that all HTTP listeners share, and the conditions of a router.

use std::time::Duration;

use quorate_consul_mesh::pattern;
use quorate_consul_mesh::router::{FieldMatch, HttpMatch};

use crate::messages::route::{
    HeaderMatcher, QueryParameterMatcher, Route, RouteAction, RouteConfiguration, RouteMatch,
    VirtualHost,
};
use crate::messages::tls::{RegexMatcher, StringMatcher};

pub(super) fn for_any_host(name: &str, routes: Vec<Route>) -> RouteConfiguration {
    let host = VirtualHost {
        name: "all".to_owned(),
        domains: vec!["*".to_owned()],
        routes,
        ..VirtualHost::default()
    };
    RouteConfiguration { name: name.to_owned(), virtual_hosts: vec![host] }
}

pub(super) fn for_any_path(action: RouteAction) -> Route {
    Route {
        r#match: Some(matching(&HttpMatch::default())),
        route: Some(action),
        ..Route::default()
    }
}

/// Zero is no limit. Envoy's default would end each request after 15 seconds.
pub(super) fn limited(request: Duration, idle: Duration) -> RouteAction {
    RouteAction {
        timeout: Some(request.into()),
        idle_timeout: (!idle.is_zero()).then(|| idle.into()),
        ..RouteAction::default()
    }
}

pub(super) fn matching(conditions: &HttpMatch) -> RouteMatch {
    let HttpMatch { path_exact, path_prefix, path_regex, header, query_param, methods } =
        conditions;
    let headers = header.iter().map(|test| HeaderMatcher {
        name: test.name.clone(),
        present_match: test.present.then_some(true),
        invert_match: test.invert.then_some(true),
        string_match: text_matcher(test),
    });
    let method = (!methods.is_empty()).then(|| HeaderMatcher {
        name: ":method".to_owned(),
        string_match: Some(StringMatcher::matching(methods.join("|"))),
        ..HeaderMatcher::default()
    });
    let parameters = query_param.iter().map(|test| QueryParameterMatcher {
        name: test.name.clone(),
        present_match: test.present.then_some(true),
        string_match: text_matcher(test),
    });
    let has_path = [path_exact, path_prefix, path_regex].iter().any(|path| !path.is_empty());
    RouteMatch {
        prefix: if has_path { path_prefix.clone() } else { "/".to_owned() },
        path: path_exact.clone(),
        safe_regex: regex(path_regex),
        headers: headers.chain(method).collect(),
        query_parameters: parameters.collect(),
    }
}

/// An entry sets only one of these fields.
fn text_matcher(test: &FieldMatch) -> Option<StringMatcher> {
    (!test.present).then(|| StringMatcher {
        exact: test.exact.clone(),
        prefix: test.prefix.clone(),
        suffix: test.suffix.clone(),
        safe_regex: regex(&test.regex),
    })
}

fn regex(text: &str) -> Option<RegexMatcher> {
    (!text.is_empty()).then(|| RegexMatcher { regex: pattern::for_bytes(text) })
}
