use std::net::SocketAddr;
use std::sync::Arc;

use quorate_consul_catalog::definitions::proxy::ProxyService;
use quorate_consul_catalog::formats::{hex, sha256};
use quorate_consul_mesh::chain::{Chain, Target};
use quorate_consul_mesh::gateways::LinkedService;
use quorate_consul_mesh::{Action, Callers, DefaultPolicy, Protocol};
use serde_json::{Value, json};

use super::*;
use crate::fixtures::{self, assert_golden};
use crate::{Ingress, Instance, Pool, Reach, Sidecar, Terminated, TerminatedSubset, Terminating};

fn pool(weights: &[u32]) -> Pool {
    let instance = |(&weight, port)| Instance {
        place: SocketAddr::from(([127, 0, 0, 1], port)).into(),
        weight,
    };
    Pool {
        service: "db".to_owned(),
        instances: weights.iter().zip(22000..).map(instance).collect(),
    }
}

fn translate_role(service: &ProxyService, role: Role) -> Resources {
    Resources::new(&fixtures::state(service, role), Some(&Settings::of(service).unwrap()))
}

fn translate(callers: &Callers, pool: Option<&Pool>) -> Resources {
    let service = fixtures::service();
    translate_role(&service, Role::Sidecar(fixtures::sidecar(&service, callers, pool)))
}

fn remove_unset(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(remove_unset),
        Value::Object(fields) => {
            fields.retain(|name, field| {
                // Only in these does 0 mean something.
                let keeps_zero = ["nanos", "max_session_keys"].contains(&name.as_str());
                !field.is_null()
                    && *field != ""
                    && *field != json!([])
                    && (*field != 0 || keeps_zero)
            });
            fields.values_mut().for_each(remove_unset);
        }
        _ => {}
    }
}

/// `cargo xtask mesh` compares the same file with what a real Envoy has understood.
#[test]
fn every_setting_reaches_the_resources() {
    let callers =
        Callers::uniform(Action::Allow).with("api", Action::Deny).with("a b", Action::Deny);
    let resources = translate(&callers, Some(&pool(&[7])));
    let mut shown = json!(resources.kinds);
    remove_unset(&mut shown);
    // JSON does not show the numbers of the fields.
    let encoded =
        resources.kinds.values().flat_map(Named::values).flat_map(prost::Message::encode_to_vec);
    shown["sha256"] = hex(sha256(&Vec::from_iter(encoded))).into();
    assert_golden("resources.json", &shown);
}

#[test]
fn the_list_of_allowed_callers_is_never_empty() {
    let none = Callers::uniform(Action::Deny);
    for (callers, uri) in [
        (none.clone(), "spiffe://no-service.invalid"),
        (none.with("a b", Action::Allow), "spiffe://mesh.consul/ns/default/dc/dc1/svc/a%20b"),
    ] {
        let mut secret = json!(translate(&callers, None).kinds[&Kind::Secret]["callers"]);
        remove_unset(&mut secret);
        let names = &secret["validation_context"]["match_typed_subject_alt_names"];
        assert_eq!(*names, json!([{ "san_type": 3, "matcher": { "exact": uri } }]));
    }
}

#[test]
fn certificates_intentions_and_instances_change_no_listener_or_cluster() {
    let (service, callers) = (fixtures::service(), Callers::uniform(Action::Deny));
    let role = Sidecar { leaf: Arc::default(), ..fixtures::sidecar(&service, &callers, None) };
    let state = ProxyState { roots: "new", ..fixtures::state(&service, Role::Sidecar(role)) };
    let after = Resources::new(&state, Some(&Settings::of(&service).unwrap()));
    let before = translate(&Callers::uniform(Action::Allow), Some(&pool(&[1])));
    for kind in Kind::ALL {
        assert_eq!(before.of(kind) != after.of(kind), kind.is_requested_by_name(), "{kind:?}");
    }
}

#[test]
fn unknown_chains_and_invalid_settings_delete_nothing_and_delay_no_intention() {
    let (service, callers) = (fixtures::service(), Callers::uniform(Action::Deny));
    let role = || fixtures::sidecar(&service, &callers, None);
    for resources in [
        Resources::new(&fixtures::state(&service, Role::Sidecar(role())), None),
        translate_role(&service, Role::Sidecar(Sidecar { upstreams: vec![None, None], ..role() })),
    ] {
        assert_eq!(Vec::from_iter(resources.kinds.into_keys()), [Kind::Secret, Kind::Route]);
    }
}

#[test]
fn a_guard_that_the_proxy_lacks_admits_nobody_unless_its_service_is_awaited() {
    let service =
        ProxyService::runnable(json!({"Kind": "terminating-gateway", "Port": 1})).unwrap();
    let role = Terminating { services: Vec::new(), awaited: vec!["late".to_owned()] };
    let resources = translate_role(&service, Role::Terminating(role));
    let shown = |kind, name| resources.named(kind, name).map(|found| json!(*found).to_string());
    assert!(shown(Kind::Secret, "callers/gone/").unwrap().contains("no-service.invalid"));
    assert!(shown(Kind::Route, "inbound/gone/v1").unwrap().contains(r#""routes":[]"#));
    for (kind, name) in [
        (Kind::Secret, "callers/late/"),
        (Kind::Route, "inbound/late/v1"),
        (Kind::Secret, "leaf/gone"),
    ] {
        assert_eq!(shown(kind, name), None, "{name}");
    }
}

#[test]
fn a_subset_shares_no_cluster_with_a_service_of_the_same_label() {
    let upstream = |name, port| json!({"DestinationName": name, "LocalBindPort": port});
    let proxy = json!({"DestinationServiceName": "a", "Upstreams": [upstream("db", 1), upstream("v1.db", 2)]});
    let service = ProxyService::runnable(json!({"Kind": "connect-proxy", "Proxy": proxy})).unwrap();
    let mut role = fixtures::sidecar(&service, &Callers::uniform(Action::Deny), None);
    let subset =
        Target { service: "db".to_owned(), subset_name: "v1".to_owned(), ..Target::default() };
    let chain = Chain { targets: vec![subset], ..Chain::direct("db", Protocol::Tcp) };
    role.upstreams[0] = Some(Reach { chain: Arc::new(chain), pools: vec![None] });
    let clusters = &translate_role(&service, Role::Sidecar(role)).kinds[&Kind::Cluster];
    assert_eq!(clusters.keys().filter(|name| name.contains("v1.db.")).count(), 2);
}

#[test]
fn weights_stay_within_what_envoy_accepts() {
    let assignment = clusters::endpoints("db", &pool(&[0, u32::MAX, 5]));
    let weights =
        assignment.endpoints[0].lb_endpoints.iter().map(|endpoint| endpoint.load_balancing_weight);
    assert_eq!(Vec::from_iter(weights.flatten()), [u32::MAX / 2, 5]);
}

#[test]
fn an_upstream_also_accepts_its_name_in_lower_case() {
    let (service, callers) = (fixtures::service(), Callers::uniform(Action::Deny));
    let state =
        fixtures::state(&service, Role::Sidecar(fixtures::sidecar(&service, &callers, None)));
    let context = tls::callee(&state, "cluster", "Db").validation_context.unwrap();
    let names = context.match_typed_subject_alt_names.into_iter();
    let uris = Vec::from_iter(names.map(|name| name.matcher.unwrap().exact));
    assert_eq!(uris, [state.uri_of("Db"), state.uri_of("db")]);
}

#[test]
fn a_removed_subset_has_the_routes_of_the_default_subset() {
    let subset = |name: &str| TerminatedSubset { name: name.to_owned(), pool: None };
    let web = Terminated {
        link: LinkedService { name: "web".to_owned(), ..LinkedService::default() },
        leaf: None,
        callers: Arc::new(Callers::new(&[], DefaultPolicy::OfAcls(Action::Allow))),
        defaults: Arc::default(),
        default_subset: "v2".to_owned(),
        subsets: vec![subset(""), subset("v2")],
    };
    let service = ProxyService::runnable(fixtures::registration()).unwrap();
    let role = Role::Terminating(Terminating { services: vec![web], awaited: Vec::new() });
    let resources = translate_role(&service, role);
    let hosts = |name| {
        let routes = resources.named(Kind::Route, name).unwrap();
        <RouteConfiguration as prost::Message>::decode(&*routes.value).unwrap().virtual_hosts
    };
    assert_eq!(json!(hosts("inbound/web/v1")), json!(hosts("inbound/web/v2")));
    assert!(hosts("inbound/db/v1")[0].routes.is_empty());
}

#[test]
fn gateways_probe_silent_clients() {
    let entry = json!({"Listeners": [{"Port": 2, "Services": [{"Name": "db"}]}]});
    let chain = Arc::new(Chain::direct("db", Protocol::Tcp));
    let ingress = Ingress {
        leaf: fixtures::leaf(),
        entry: Arc::new(serde_json::from_value(entry).unwrap()),
        upstreams: vec![Some(Reach { chain, pools: vec![None] })],
    };
    for (kind, role) in [
        ("ingress-gateway", Role::Ingress(ingress)),
        ("terminating-gateway", Role::Terminating(Terminating::default())),
    ] {
        let service = ProxyService::runnable(json!({"Kind": kind, "Port": 1})).unwrap();
        let resources = translate_role(&service, role);
        let listener = json!(resources.kinds[&Kind::Listener].values().next());
        assert_eq!(listener["socket_options"][0], json!({"level": 1, "name": 9, "int_value": 1}));
    }
}

/// The resources of a terminating gateway with one service, and the TLS of its cluster.
pub(crate) fn terminated(link: Value, hosts: &[&str]) -> (Resources, Value) {
    let instance = |host: &&str| Instance {
        place: crate::Place::Port { host: (*host).to_owned(), port: 443 },
        weight: 1,
    };
    let pool = Pool { service: "bank".to_owned(), instances: hosts.iter().map(instance).collect() };
    let bank = Terminated {
        link: LinkedService { name: "bank".to_owned(), ..serde_json::from_value(link).unwrap() },
        leaf: Some(fixtures::leaf()),
        callers: Arc::new(Callers::uniform(Action::Allow)),
        defaults: Arc::default(),
        default_subset: String::new(),
        subsets: vec![TerminatedSubset { name: String::new(), pool: Some(Arc::new(pool)) }],
    };
    let service =
        ProxyService::runnable(json!({"Kind": "terminating-gateway", "Port": 1})).unwrap();
    let role = Role::Terminating(Terminating { services: vec![bank], awaited: Vec::new() });
    let resources = translate_role(&service, role);
    let mut cluster = json!(resources.kinds[&Kind::Cluster].values().next());
    remove_unset(&mut cluster);
    (resources, cluster["transport_socket"]["typed_config"].take())
}

#[test]
fn the_files_of_a_gateway_are_secrets() {
    let link = json!({"CAFile": "ca", "CertFile": "/tls//cert", "KeyFile": "/tls/./key"});
    let (resources, tls) = terminated(link, &["10.0.0.1"]);
    let secret = |source: &Value| {
        json!(*resources.named(Kind::Secret, source["name"].as_str().unwrap()).unwrap())
    };
    let context = &tls["common_tls_context"];
    let own = &secret(&context["tls_certificate_sds_secret_configs"][0])["tls_certificate"];
    assert_eq!(own["certificate_chain"]["filename"], "/tls/cert");
    assert_eq!(own["private_key"]["filename"], "/tls/key");
    let roots =
        secret(&context["combined_validation_context"]["validation_context_sds_secret_config"]);
    assert_eq!(roots["validation_context"]["trusted_ca"]["filename"], "./ca");
}

#[test]
fn a_gateway_verifies_the_name_of_its_instance() {
    let name = |san_type, name| json!({"san_type": san_type, "matcher": {"exact": name}});
    for (sni, hosts, names, by_host) in [
        ("a.example", &["b.example"][..], vec![name(2, "a.example")], None),
        ("", &["B.example."], vec![name(2, "b.example")], Some(true)),
        ("", &["::1", "::1", "b.example"], vec![name(4, "::1"), name(2, "b.example")], None),
        ("", &[], vec![name(2, "no-instance.invalid")], None),
    ] {
        let (_, tls) = terminated(json!({"CAFile": "ca", "SNI": sni}), hosts);
        let context = &tls["common_tls_context"]["combined_validation_context"];
        let accepted = &context["default_validation_context"]["match_typed_subject_alt_names"];
        assert_eq!(*accepted, json!(names));
        assert_eq!(tls["auto_host_sni"].as_bool(), by_host);
        assert_eq!(tls["auto_sni_san_validation"].as_bool(), by_host);
    }
}

#[test]
fn envoy_gets_an_expression_over_bytes_that_matches_the_same_texts() {
    let whole = |pattern: &str| regex_lite::Regex::new(&format!("^(?:{pattern})$")).unwrap();
    let sent = |pattern: &str| {
        let conditions = serde_json::from_value(json!({"PathRegex": pattern})).unwrap();
        routes::matching(&conditions).safe_regex.unwrap().regex
    };
    let patterns = r"é+ [äö] (?i)[^aä] /[\x{4e00}-\x{9fff}]+ .*\x{4e00} /(a|b)/\x{4e00} [\xff-я] []ä[:digit:]]
                     [\Wä] [--!] [^]-!] \[é\] [\x{d7ff}-\x{10ffff}]";
    let texts = "é éé ä å ö a A b 1 ] - ! / /一鿿 /ꀀ /a/一 /c/一 þ ÿ я ѐ [é] 😀";
    let as_latin1 = |text: &str| String::from_iter(text.bytes().map(char::from));
    for pattern in patterns.split_whitespace() {
        let (given, for_envoy) = (whole(pattern), whole(&as_latin1(&sent(pattern))));
        assert!(!sent(pattern).contains(r"\x{"), "{pattern}");
        for text in texts.split(' ') {
            assert_eq!(
                for_envoy.is_match(&as_latin1(text)),
                given.is_match(text),
                "{pattern} {text}"
            );
        }
    }
    assert_eq!(sent("[--!]"), r"(?:[\x21\x2D])");
    // An Envoy that reads UTF-8 takes this in the same way.
    assert_eq!(sent("é+[ä-æ]"), "(?-i:é)+(?:(?-i:ä)|(?-i:å)|(?-i:æ))");
    let unchanged = r"(?i)/[^/]+[\x{80}-\xff][--/][--\/]\\x{2}";
    assert_eq!(sent(unchanged), unchanged);
}

#[test]
fn no_upstream_has_the_name_of_a_secret_in_files() {
    let name = files::authorities("/ca");
    assert!(files::is_secret(Kind::Secret, &name));
    assert!(!files::is_secret(Kind::Secret, &format!("{name}.default.dc1.internal.mesh.consul")));
}
