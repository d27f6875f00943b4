use std::net::Ipv4Addr;

use quorate_net::identity::member_id;

use super::urls::seen_from_outside;
use super::*;
use quorate_net::interfaces::own_address;

const THREE: &str = "--initial-cluster=a=http://h1:2380,b=http://h2:2380,c=http://h3:2380";

fn configure(arguments: &[&str]) -> Result<ServerConfig, ConfigError> {
    let arguments = arguments.iter().map(|&argument| argument.to_owned());
    ServerConfig::from_flags(&Flags::parse(arguments, [])?)
}

#[test]
fn without_flags_it_is_etcds_single_member() {
    let config = configure(&[]).expect("defaults");
    assert_eq!(config.name, "default");
    assert_eq!(config.data_directory, PathBuf::from("default.etcd"));
    let with_empty_flag = configure(&["--data-dir="]).expect("as without");
    assert_eq!(format!("{with_empty_flag:?}"), format!("{config:?}"));
    assert_eq!(config.members.len(), 1);
    // What etcd prints for its defaults.
    assert_eq!(format!("{:x}", config.member.0), "8e9e05c52164694d");
    assert_eq!(format!("{:x}", config.cluster.0), "cdf818194e3a8c32");
    assert_eq!(config.election_timeout_ms, 1000);
    assert_eq!(config.request_bytes_max, 1_572_864);
}

#[test]
fn three_members_agree_on_who_they_are() {
    let own = |name: &str, host: &str| {
        let advertise = format!("--initial-advertise-peer-urls=http://{host}:2380");
        configure(&[&format!("--name={name}"), &advertise, THREE]).expect("good flags")
    };
    let (a, b) = (own("a", "h1"), own("b", "h2"));
    assert_eq!((a.cluster, &a.members), (b.cluster, &b.members));
    assert_ne!(a.member, b.member);
    assert_eq!(a.peers().count(), 2);
    assert_eq!(b.members[&b.member].name, "b");
}

/// As in etcd: the name before each URL, in any order.
#[test]
fn a_member_may_have_several_peer_urls() {
    let config = configure(&[
        "--name=a",
        "--initial-cluster=a=http://h1:2380,b=http://h2:2380,a=http://h0:2380",
        "--initial-advertise-peer-urls=http://h1:2380,http://h0:2380",
    ])
    .expect("good flags");
    assert_eq!(config.members.len(), 2);
    let urls: Vec<_> = config.peer_urls(config.member).iter().map(Url::to_string).collect();
    assert_eq!(urls, ["http://h0:2380", "http://h1:2380"]);
    assert_eq!(config.member, member_id(&urls, "etcd-cluster", None));
    let alone = configure(&["--initial-advertise-peer-urls=http://h1:2380,http://h0:2380"]);
    let alone = alone.expect("etcd's default is one member with these URLs");
    assert_eq!((alone.member, alone.members.len()), (config.member, 1));
}

/// As in etcd, so that manifests work that leave this flag out.
#[test]
fn a_member_that_listens_on_all_addresses_advertises_its_own() {
    let peer_url = |arguments: &[&str]| {
        let arguments = arguments.iter().map(|&argument| argument.to_owned());
        let flags = Flags::parse(arguments, []).expect("flags");
        let address = || Some(Ipv4Addr::new(10, 0, 0, 7));
        seen_from_outside(&flags, "initial-advertise-peer-urls", "listen-peer-urls", address)
            .expect("URLs")
            .map(|url| url.to_string())
    };
    let any = "--listen-peer-urls=http://0.0.0.0:1234";
    assert_eq!(peer_url(&[any]).as_deref(), Some("http://10.0.0.7:1234"));
    let explicit = "--initial-advertise-peer-urls=http://127.0.0.1:2380";
    assert_eq!(peer_url(&[any, explicit]), None);
    assert_eq!(peer_url(&["--listen-peer-urls=http://10.0.0.8:1"]), None);
    assert_eq!(peer_url(&[]), None);

    // `--initial-cluster` can have that address, or still the default.
    let address = own_address().unwrap_or(Ipv4Addr::LOCALHOST);
    let url =
        |port: u16| Url::new(own_address().map_or("localhost".into(), |ip| ip.to_string()), port);
    let client =
        ["--listen-client-urls=http://0.0.0.0:1", "--advertise-client-urls=http://localhost:2379"];
    let config = configure(&[&client[..], &["--listen-peer-urls=http://0.0.0.0:2380"]].concat());
    let config = config.expect("defaults");
    assert_eq!(config.peer_urls(config.member), [url(2380)]);
    assert_eq!(config.advertise_client_urls, [url(if own_address().is_some() { 1 } else { 2379 })]);
    for host in [address.to_string(), "localhost".to_owned()] {
        let cluster = format!("--initial-cluster=default=http://{host}:2380");
        let config = configure(&["--listen-peer-urls=http://0.0.0.0:2380", &cluster]);
        let config = config.expect("it leads to this member");
        assert_eq!(config.peer_urls(config.member), [Url::new(host, 2380)]);
    }
}

/// On a machine whose address is 127.0.0.1, templates list it twice.
#[test]
fn each_url_counts_once() {
    let twice = "http://127.0.0.1:1,http://127.0.0.1:1";
    let lists = ["listen-client-urls", "advertise-client-urls", "initial-advertise-peer-urls"];
    let flags = lists.map(|flag| format!("--{flag}={twice}"));
    let peers = "--listen-peer-urls=http://127.0.0.1:2,http://127.0.0.1:2";
    let config = configure(&[&flags[0], &flags[1], &flags[2], peers]).expect("good flags");
    for urls in [config.listen_client_urls, config.advertise_client_urls, config.listen_peer_urls] {
        assert_eq!(urls.len(), 1);
    }
}

/// Talos, for example, leaves them out once a member has data.
#[test]
fn a_member_with_data_needs_no_peer_urls() {
    let restarted = |arguments: &[&str]| {
        let arguments = arguments.iter().map(|&argument| argument.to_owned());
        let flags = Flags::parse(arguments, []).expect("flags");
        let config = ServerConfig::from_flags_and_data(&flags, |_| true).expect("good flags");
        config.peer_urls(config.member)
    };
    assert_eq!(restarted(&["--listen-peer-urls=http://10.0.0.8:2380"]), []);
    let cluster = "--initial-cluster=default=http://h1:2380,b=http://h2:2380";
    assert_eq!(restarted(&[cluster]), [Url::new("h1", 2380)]);
    let own = "--initial-advertise-peer-urls=http://h3:2380";
    assert_eq!(restarted(&[cluster, own]), [Url::new("h3", 2380)]);
}

#[test]
fn a_member_that_joins_passes_over_members_that_have_yet_to_start() {
    let flags = [
        "--name=a",
        "--initial-advertise-peer-urls=http://h1:1",
        "--initial-cluster=a=http://h1:1,=http://h2:1,c=http://h3:1",
    ];
    let joining = configure(&[&flags[..], &["--initial-cluster-state=existing"]].concat());
    assert_eq!(joining.expect("as `member add` prints them").members.len(), 2);
    let error = configure(&flags).expect_err("a new cluster needs all names");
    let text = "--initial-cluster: \"=http://h2:1\" does not have the form name=url";
    assert_eq!(error.to_string(), text);
}

#[test]
fn no_error_repeats_the_password_in_a_url() {
    for flag in [
        "--listen-peer-urls=",
        "--advertise-client-urls=",
        "--consul-http-addr=",
        "--initial-cluster=",
        "--initial-cluster==",
        "--initial-cluster=default=",
    ] {
        for url in
            ["http://u:secret@a:1", "ftp://u:secret@a:1/b", "u:secret@a", "http://secret@a:1"]
        {
            let error = configure(&[&format!("{flag}{url}")]).expect_err(url).to_string();
            assert!(error.contains("@a") && !error.contains("secret"), "{error}");
        }
    }
}

#[test]
fn a_member_needs_a_name() {
    let error = configure(&["--name="]).expect_err("it is empty");
    assert_eq!(
        error.to_string(),
        "--name is empty: set it to the name of this member in --initial-cluster"
    );
}

#[test]
fn leases_need_pre_votes() {
    let mode = |flags: &[&str]| configure(flags).map(|config| config.lease_reads);
    assert_eq!(mode(&[]), Ok(LeaseMode::Off));
    assert_eq!(mode(&["--lease-reads=promise"]), Ok(LeaseMode::Promise));
    let error = mode(&["--lease-reads=serve", "--pre-vote=false"]).expect_err("no pre-votes");
    let text = "--lease-reads requires pre-votes: remove --pre-vote=false";
    assert_eq!(error.to_string(), text);
    let error = mode(&["--lease-reads=yes"]).expect_err("no such mode");
    let text = "--lease-reads: \"yes\" is not one of off, promise, serve";
    assert_eq!(error.to_string(), text);
}

#[test]
fn the_progress_interval_has_etcds_default_and_lower_bound() {
    for (text, ms) in [("0", 600_000), ("50ms", 100), ("1m30s", 90_000)] {
        let flag = format!("--watch-progress-notify-interval={text}");
        let config = configure(&[&flag]).expect("it is a duration");
        assert_eq!(config.watch_progress_interval_ms, ms);
    }
    let error = configure(&["--watch-progress-notify-interval=10"]).expect_err("no unit");
    assert_eq!(
        error.to_string(),
        "--watch-progress-notify-interval: \"10\" is not a duration such as 10m, 5s or 100ms"
    );
}

#[test]
fn each_mistake_is_named_with_its_remedy() {
    let cases: [(&[&str], &str); 15] = [
        (
            &["--initial-cluster=default=http://localhost:2380,default=http://h:1"],
            "--initial-cluster has default=http://h:1,default=http://localhost:2380, but \
             --initial-advertise-peer-urls is http://localhost:2380: make them equal",
        ),
        (
            &["--initial-cluster=default=http://localhost:2380,b=http://localhost:2380"],
            "--initial-cluster has the same URL http://localhost:2380 for both \"default\" and \"b\": \
             give each member its own",
        ),
        (
            &["--name=d", THREE],
            "this member's name \"d\" is not among the first members: add it to --initial-cluster \
             or correct --name",
        ),
        (
            &["--name=a", THREE, "--initial-advertise-peer-urls=http://h1:1"],
            "--initial-cluster has a=http://h1:2380, but --initial-advertise-peer-urls is \
             http://h1:1: make them equal",
        ),
        (
            &["--initial-cluster=http://h1:2380"],
            "--initial-cluster: \"http://h1:2380\" does not have the form name=url",
        ),
        (
            &["--initial-cluster=a=h1:2380"],
            "--initial-cluster: URL scheme must be http, https, unix, or unixs: h1:2380",
        ),
        (
            &["--listen-peer-urls=http://0.0.0.0:2379"],
            "--listen-client-urls and --listen-peer-urls both listen on \
             http://localhost:2379: change the port of one of them",
        ),
        (
            &["--listen-peer-urls=http://example.com:2380"],
            "--listen-peer-urls: cannot listen on a host name, so give an IP address \
             (http://example.com:2380)",
        ),
        (
            &["--listen-client-urls=http://127.0.0.1:1"],
            "--listen-client-urls needs --advertise-client-urls, so that clients can find it",
        ),
        (
            &["--election-timeout=499"],
            "--election-timeout[499ms] must be at least five times --heartbeat-interval[100ms]",
        ),
        (&["--election-timeout=50001"], "--election-timeout[50001] is too large: at most 50000"),
        (&["--heartbeat-interval=0"], "--heartbeat-interval[0] must be positive"),
        (&["--max-txn-ops=-1"], "--max-txn-ops[-1] must be positive"),
        (
            &["--initial-cluster-state=old"],
            "--initial-cluster-state: \"old\" is not one of new, existing",
        ),
        (&["--log-format=xml"], "--log-format: \"xml\" is not one of json, console"),
    ];
    for (arguments, message) in cases {
        let error = configure(arguments).expect_err(message);
        assert_eq!(error.to_string(), message);
        assert!(!error.is_usage());
    }
    assert!(configure(&["--nmae=x"]).expect_err("unknown").is_usage());
}

/// Units for etcd have such limits.
#[test]
fn requests_longer_than_recommended_are_allowed() {
    for (flag, bytes, is_long) in [
        ("10485760", 10 << 20, false),
        ("33554432", 32 << 20, true),
        ("2147483647", 48 << 20, true),
    ] {
        let config = configure(&[&format!("--max-request-bytes={flag}")]).expect("a warning");
        assert_eq!((config.request_bytes_max, config.allows_long_requests()), (bytes, is_long));
    }
}

/// Both flags were ignored. The names with etcd's former prefix are the same flags.
#[test]
fn the_limits_for_slow_requests_are_those_of_etcd() {
    let limits = |flags: &[&str]| configure(flags).expect("durations").slow;
    let default = SlowLimits::default();
    assert_eq!(limits(&[]), default);
    let ms = Duration::from_millis;
    assert_eq!(limits(&["--warning-unary-request-duration=5ms"]).request, ms(5));
    assert_eq!(limits(&["--experimental-warning-apply-duration=1s"]).apply, ms(1000));
    assert_eq!(limits(&["--warning-apply-duration=1ns"]).apply, Duration::from_nanos(1));
    let off = limits(&["--warning-unary-request-duration=0", "--warning-apply-duration=0"]);
    assert_eq!(off, SlowLimits { apply: Duration::ZERO, ..default });
    let error = configure(&["--warning-apply-duration=5"]).expect_err("no unit").to_string();
    assert!(error.starts_with("--warning-apply-duration: \"5\" is not a duration"), "{error}");
}

/// The flags were accepted without effect.
#[test]
fn traces_have_etcds_flags() {
    let traces = |flags: &[&str]| configure(flags).map(|config| config.traces);
    assert_eq!(traces(&["--distributed-tracing-sampling-rate=-1"]), Ok(None));
    let on = "--experimental-enable-distributed-tracing";
    let default = traces(&[on]).expect("defaults").expect("it is on");
    assert_eq!(default.collector, Url::new("localhost", 4317));
    assert_eq!((&*default.service_name, default.samples_per_million), ("etcd", 0));
    let all = traces(&[
        on,
        "--distributed-tracing-address=http://h:1",
        "--distributed-tracing-service-name=s",
        "--experimental-distributed-tracing-instance-id=m0",
        "--distributed-tracing-sampling-rate=1000000",
    ]);
    let expected = TraceOptions {
        collector: Url::new("h", 1),
        service_name: "s".to_owned(),
        instance_id: Some("m0".to_owned()),
        samples_per_million: 1_000_000,
    };
    assert_eq!(all, Ok(Some(expected)));
    for (flag, words) in [
        ("--distributed-tracing-sampling-rate=1000001", "is too large: at most 1000000"),
        ("--distributed-tracing-sampling-rate=-1", "must be positive"),
        ("--distributed-tracing-address=h", "does not have the form \"host:port\""),
    ] {
        let error = traces(&[on, flag]).expect_err(flag).to_string();
        assert!(error.contains(words), "{error}");
    }
}
