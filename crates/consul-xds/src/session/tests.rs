use Kind::{Cluster, Endpoints, Listener, Route, Secret};

use super::*;
use crate::messages::discovery::ErrorDetail;

/// A session whose resources are texts: the name, which is one letter, and then a version.
#[derive(Default)]
struct Story {
    session: Session,
    resources: Resources,
    nonces: BTreeMap<String, String>,
}

impl Story {
    /// Envoy has accepted one resource of each kind.
    fn settled() -> Self {
        let mut story = Self::default();
        story.answer_all();
        assert_eq!(story.sent(), "", "nothing is known yet");
        for (kind, text) in Kind::ALL.into_iter().zip(["c1", "e1", "s1", "l1"]) {
            story.set(kind, text);
        }
        for expected in ["c1 e1 s1", "l1 s1", ""] {
            assert_eq!(story.sent(), expected);
            story.answer_all();
        }
        story
    }

    fn set(&mut self, kind: Kind, text: &'static str) {
        self.resources.add(kind, &text[..1], Any { type_url: String::new(), value: text.into() });
    }

    fn request(&self, kind: Kind, names: &str) -> DiscoveryRequest {
        DiscoveryRequest {
            type_url: kind.type_url().to_owned(),
            resource_names: names.chars().map(String::from).collect(),
            response_nonce: self.nonces.get(kind.type_url()).cloned().unwrap_or_default(),
            ..Default::default()
        }
    }

    fn answer(&mut self, kind: Kind, names: &str) {
        assert_eq!(self.session.receive(self.request(kind, names)), Ok(None));
    }

    /// Returns whether the session reports it.
    fn reject(&mut self, kind: Kind, names: &str) -> bool {
        self.reject_with(self.request(kind, names))
    }

    fn reject_with(&mut self, request: DiscoveryRequest) -> bool {
        let error_detail = Some(ErrorDetail { message: "no".to_owned() });
        self.session.receive(DiscoveryRequest { error_detail, ..request }).unwrap().is_some()
    }

    fn summary(&self) -> String {
        self.session.summary_of_rejections().unwrap_or_default()
    }

    fn answer_all(&mut self) {
        for (kind, names) in Kind::ALL.into_iter().zip(["", "e", "s", ""]) {
            self.answer(kind, names);
        }
    }

    /// A word for each response that is due.
    fn sent(&mut self) -> String {
        let mut words = Vec::new();
        while let Some(response) = self.session.respond(&self.resources) {
            let texts =
                response.resources.iter().map(|resource| String::from_utf8_lossy(&resource.value));
            words.push(String::from_iter(texts));
            self.nonces.insert(response.type_url, response.nonce);
        }
        words.join(" ")
    }
}

#[test]
fn listeners_wait_for_clusters_but_intentions_do_not() {
    let mut story = Story::settled();
    story.set(Cluster, "d1");
    story.set(Listener, "m1");
    assert_eq!(story.sent(), "c1d1 e1 s1");
    story.answer(Secret, "s");
    story.set(Secret, "s2");
    assert_eq!(story.sent(), "s2");
    story.answer(Cluster, "");
    assert_eq!(story.sent(), "l1m1");
}

#[test]
fn a_cluster_comes_before_its_route_and_leaves_after_it() {
    let mut story = Story::settled();
    story.set(Route, "r1");
    story.answer(Route, "r");
    assert_eq!(story.sent(), "r1");
    story.answer(Route, "r");

    story.resources = Resources::default();
    for (kind, text) in [(Cluster, "d1"), (Listener, "l1"), (Route, "r2")] {
        story.set(kind, text);
    }
    assert_eq!(story.sent(), "c1d1");
    story.answer(Cluster, "");
    assert_eq!(story.sent(), "r2");
    story.answer(Route, "r");
    assert_eq!(story.sent(), "d1");
}

#[test]
fn a_cluster_that_has_left_still_gets_its_parts() {
    let mut story = Story::settled();
    for (kind, text) in [(Cluster, "d1"), (Endpoints, "d2"), (Secret, "d3")] {
        story.set(kind, text);
    }
    assert_eq!(story.sent(), "c1d1 e1 s1");
    story.resources = Story::settled().resources;
    story.answer(Endpoints, "de");
    story.answer(Secret, "ds");
    assert_eq!(story.sent(), "d2 d3");
    story.answer(Cluster, "");
    assert_eq!(story.sent(), "c1");
    assert!(story.session.cluster_parts.values().all(Named::is_empty));
}

#[test]
fn the_route_with_the_intentions_travels_first_and_alone() {
    let mut story = Story::settled();
    story.set(Cluster, "d1");
    story.set(Route, "a1");
    story.resources.add(Route, "inbound", Any { type_url: String::new(), value: "i1".into() });
    let names = vec!["a".to_owned(), "inbound".to_owned()];
    story
        .session
        .receive(DiscoveryRequest { resource_names: names, ..story.request(Route, "") })
        .unwrap();
    assert_eq!(story.sent(), "c1d1 e1 s1 i1");
}

#[test]
fn a_slow_envoy_gets_only_the_latest_state() {
    let mut story = Story::settled();
    let crossing = story.request(Secret, "s");
    for (text, sent) in [("s2", "s2"), ("s3", ""), ("s4", "")] {
        story.set(Secret, text);
        story.session.receive(crossing.clone()).unwrap();
        assert_eq!(story.sent(), sent);
    }
    story.answer(Secret, "s");
    assert_eq!(story.sent(), "s4");
}

#[test]
fn a_rejection_is_reported_once_and_only_a_change_is_sent() {
    let mut story = Story::settled();
    story.set(Endpoints, "e2");
    assert_eq!(story.sent(), "e2");
    let error_detail = Some(ErrorDetail { message: "é".repeat(5000) });
    let nack = DiscoveryRequest { error_detail, ..story.request(Endpoints, "e") };
    let rejection = Rejection { kind: Endpoints, reason: "é".repeat(REASON_CHARACTERS_MAX) };
    assert_eq!(story.session.receive(nack.clone()), Ok(Some(rejection)));
    assert_eq!(story.session.receive(nack), Ok(None));
    assert_eq!(story.sent(), "");
    story.set(Endpoints, "e3");
    assert_eq!(story.sent(), "e3");
}

#[test]
fn a_rejection_of_any_kind_lasts_and_is_repeated_until_envoy_accepts() {
    for (kind, text, names, summary) in [
        (Cluster, "c2", "", "Cluster: no"),
        (Endpoints, "e2", "e", "Endpoints e: no"),
        (Secret, "s2", "s", "Secret s: no"),
        (Listener, "l2", "", "Listener: no"),
        (Route, "r2", "r", "Route r: no"),
    ] {
        let mut story = Story::settled();
        story.set(kind, text);
        story.answer(kind, names);
        for is_first in [true, false] {
            assert!(story.sent().starts_with(text), "{kind:?}");
            assert_eq!(story.reject(kind, names), is_first);
            assert_eq!(story.sent(), "");
            story.session.repeat_rejected();
            assert_eq!(story.summary(), summary);
        }
        assert!(story.sent().starts_with(text), "{kind:?}");
        story.answer(kind, names);
        story.session.repeat_rejected();
        assert_eq!([story.summary(), story.sent()], ["", ""]);
    }
}

#[test]
fn a_rejected_resource_keeps_no_other_from_envoy() {
    let mut story = Story::settled();
    story.set(Secret, "s2");
    story.set(Secret, "t1");
    story.answer(Secret, "st");
    assert_eq!(story.sent(), "s2t1");
    story.reject(Secret, "st");
    assert_eq!(story.sent(), "s2");
    story.reject(Secret, "st");
    assert_eq!(story.sent(), "t1");
    story.answer(Secret, "st");
    assert_eq!([story.sent(), story.summary()], ["", "Secret s: no"]);
    story.answer(Secret, "t");
    assert_eq!(story.summary(), "", "Envoy no longer asks for it");
}

#[test]
fn envoy_has_the_fallback_while_it_rejects_a_route() {
    let mut story = Story::settled();
    story.resources.add(Route, "inbound", Any { type_url: String::new(), value: "i1".into() });
    let request = |story: &Story| DiscoveryRequest {
        resource_names: vec!["inbound".to_owned()],
        ..story.request(Route, "")
    };
    story.session.receive(request(&story)).unwrap();
    for _ in 0..2 {
        assert_eq!(story.sent(), "i1");
        story.reject_with(request(&story));
        assert!(story.sent().contains("inbound"));
        story.session.repeat_rejected();
        story.session.receive(request(&story)).unwrap();
        assert_eq!([story.sent(), story.summary()], ["", "Route inbound: no"]);
        story.session.repeat_rejected();
    }
}

#[test]
fn envoy_reads_its_files_again_after_a_rejection_and_at_each_renewal() {
    let mut story = Story::settled();
    story.resources = Resources::refusing_all("");
    let request = |story: &Story| DiscoveryRequest {
        resource_names: vec!["callers".to_owned(), "files(/ca)".to_owned()],
        ..story.request(Secret, "")
    };
    story.session.receive(request(&story)).unwrap();
    let intentions = story.sent();
    assert!(intentions.contains("callers") && !intentions.contains("files"), "{intentions}");
    story.session.receive(request(&story)).unwrap();
    for (detours, is_accepted) in [(0, true), (1, false), (2, false), (1, true), (0, true)] {
        let sent = story.sent();
        assert!(sent.ends_with("/ca") && sent.matches("/.").count() == detours, "{sent}");
        if is_accepted {
            story.session.receive(request(&story)).unwrap();
            assert_eq!([story.sent(), story.summary()], ["", ""]);
            story.session.renew_files();
        } else {
            story.reject_with(request(&story));
            story.session.repeat_rejected();
        }
    }
    assert_eq!(reason("Invalid path: /././a, ././b"), "Invalid path: /a, ./b");
}

#[test]
fn a_part_is_sent_whenever_envoy_begins_to_name_it() {
    let mut story = Story::settled();
    story.set(Endpoints, "f1");
    for (names, sent) in [("e", ""), ("efx", "f1"), ("", ""), ("ef", "e1f1")] {
        story.answer(Endpoints, names);
        assert_eq!(story.sent(), sent);
    }
}

#[test]
fn a_new_stream_may_begin_with_old_nonces() {
    let mut story = Story { session: Session::default(), ..Story::settled() };
    story.answer_all();
    assert_eq!(story.sent(), "c1 e1 s1");
}

#[test]
fn other_kinds_and_long_lists_are_refused() {
    let mut story = Story::default();
    let routes = DiscoveryRequest { type_url: "routes".to_owned(), ..Default::default() };
    assert_eq!(story.session.receive(routes), Err(Violation::UnknownKind("routes".to_owned())));
    let long = story.request(Secret, &"s".repeat(NAMES_MAX + 1));
    assert_eq!(story.session.receive(long), Err(Violation::TooManyNames));
}

#[test]
fn a_rejection_ends_when_its_resource_is_removed() {
    let mut story = Story::settled();
    story.answer(Route, "r");
    for _ in 0..2 {
        story.set(Route, "r1");
        assert_eq!(story.sent(), "r1");
        story.reject(Route, "r");
        assert_eq!([story.sent(), story.summary()], ["", "Route r: no"]);
        story.resources = Resources::default();
        assert_eq!([story.sent(), story.summary()], ["", ""]);
    }
}

#[test]
fn new_instances_do_not_rebuild_a_cluster_whose_file_is_unreadable() {
    let with = |sni: &str, host: &str| {
        let link = serde_json::json!({"CAFile": "/ca", "SNI": sni});
        crate::resources::tests::terminated(link, &[host]).0
    };
    let request = |story: &Story| DiscoveryRequest {
        resource_names: vec!["files(/ca)".to_owned()],
        ..story.request(Secret, "")
    };
    for is_mended in [true, false] {
        let mut story = Story { resources: with("", "10.0.0.1"), ..Story::default() };
        story.answer(Cluster, "");
        story.session.receive(request(&story)).unwrap();
        assert!(story.sent().contains("10.0.0.1"));
        story.answer(Cluster, "");
        story.reject_with(request(&story));
        story.resources = with("", "10.0.0.2");
        story.session.repeat_rejected();
        assert!(!story.sent().contains("10.0.0.2"));
        if is_mended {
            story.session.receive(request(&story)).unwrap();
            assert!(story.sent().contains("10.0.0.2"));
        } else {
            story.resources = with("new.example", "10.0.0.2");
            assert!(story.sent().contains("new.example"));
        }
    }
}
