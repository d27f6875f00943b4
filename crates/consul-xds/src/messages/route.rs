//! From `envoy.config.route.v3`.

use super::common::Duration;
use super::tls::{RegexMatcher, StringMatcher};
use super::{Any, NamedAny};

messages! {
    RouteConfiguration {
        1 name: String = [string],
        2 virtual_hosts: Vec<VirtualHost> = [message, repeated],
    }
    VirtualHost {
        1 name: String = [string],
        2 domains: Vec<String> = [string, repeated],
        3 routes: Vec<Route> = [message, repeated],
        15 typed_per_filter_config: Vec<NamedAny> = [message, repeated],
    }
    Route {
        1 r#match: Option<RouteMatch> = [message],
        2 route: Option<RouteAction> = [message],
        7 direct_response: Option<DirectResponseAction> = [message],
    }
    DirectResponseAction {
        1 status: u32 = [uint32],
    }
    RouteMatch {
        1 prefix: String = [string],
        2 path: String = [string],
        6 headers: Vec<HeaderMatcher> = [message, repeated],
        7 query_parameters: Vec<QueryParameterMatcher> = [message, repeated],
        10 safe_regex: Option<RegexMatcher> = [message],
    }
    HeaderMatcher {
        1 name: String = [string],
        7 present_match: Option<bool> = [bool, optional],
        8 invert_match: Option<bool> = [bool, optional],
        13 string_match: Option<StringMatcher> = [message],
    }
    QueryParameterMatcher {
        1 name: String = [string],
        5 string_match: Option<StringMatcher> = [message],
        6 present_match: Option<bool> = [bool, optional],
    }
    RouteAction {
        1 cluster: String = [string],
        3 weighted_clusters: Option<WeightedCluster> = [message],
        5 prefix_rewrite: String = [string],
        7 auto_host_rewrite: Option<bool> = [message],
        8 timeout: Option<Duration> = [message],
        9 retry_policy: Option<RetryPolicy> = [message],
        24 idle_timeout: Option<Duration> = [message],
    }
    WeightedCluster {
        1 clusters: Vec<ClusterWeight> = [message, repeated],
    }
    ClusterWeight {
        1 name: String = [string],
        2 weight: Option<u32> = [message],
    }
    RetryPolicy {
        1 retry_on: String = [string],
        2 num_retries: Option<u32> = [message],
        5 retry_host_predicate: Vec<RetryHostPredicate> = [message, repeated],
        6 host_selection_retry_max_attempts: u64 = [uint64],
        7 retriable_status_codes: Vec<u32> = [uint32, repeated],
    }
    RetryHostPredicate {
        1 name: String = [string],
        3 typed_config: Option<Any> = [message],
    }
}
