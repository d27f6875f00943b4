//! The flags of `quorate server`: their kinds, classes, defaults and help texts.

use quorate_api::etcd::EMULATED_VERSION;

use super::class::{Class, class_help};
use super::numbers::Unit;

/// Prefix that etcd gave to experimental flags, which older tools still pass.
const EXPERIMENTAL: &str = "experimental-";

pub(super) struct Flag {
    pub(super) name: &'static str,
    pub(super) kind: Kind,
    pub(super) class: Class,
    /// The value if none is given; empty if there is no fixed one.
    default: &'static str,
    help: &'static str,
}

/// The values that a flag accepts. Durations are checked where their limits are known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Text,
    Number,
    /// A number of this unit, or a size or duration with its own.
    Amount(Unit),
    Duration,
    Switch,
    /// Accepts anything, also no value.
    Ignored,
}

const fn text(name: &'static str, default: &'static str, help: &'static str) -> Flag {
    Flag { name, kind: Kind::Text, class: Class::Obeyed, default, help }
}

const fn number(name: &'static str, default: &'static str, help: &'static str) -> Flag {
    Flag { name, kind: Kind::Number, class: Class::Obeyed, default, help }
}

const fn bytes(name: &'static str, default: &'static str, help: &'static str) -> Flag {
    Flag { kind: Kind::Amount(Unit::Bytes), ..number(name, default, help) }
}

const fn milliseconds(name: &'static str, default: &'static str, help: &'static str) -> Flag {
    Flag { kind: Kind::Amount(Unit::Milliseconds), ..number(name, default, help) }
}

const fn seconds(name: &'static str, default: &'static str, help: &'static str) -> Flag {
    Flag { kind: Kind::Amount(Unit::Seconds), ..number(name, default, help) }
}

const fn duration(name: &'static str, default: &'static str, help: &'static str) -> Flag {
    Flag { name, kind: Kind::Duration, class: Class::Obeyed, default, help }
}

const fn switch(name: &'static str, default: &'static str, help: &'static str) -> Flag {
    Flag { name, kind: Kind::Switch, class: Class::Obeyed, default, help }
}

const fn without_effect(name: &'static str, kind: Kind) -> Flag {
    Flag { name, kind, class: Class::Tunes, default: "", help: "" }
}

const fn unsupported(name: &'static str, kind: Kind) -> Flag {
    Flag { name, kind, class: Class::Refused, default: "", help: "" }
}

/// Sections of the help text: the first flag of each, and its title.
const SECTIONS: [(&str, &str); 13] = [
    ("name", "Member"),
    ("initial-cluster", "Cluster"),
    ("heartbeat-interval", "Elections and replication"),
    ("max-request-bytes", "Requests and history"),
    ("initial-corrupt-check", "Corruption checks"),
    ("enable-grpc-gateway", "Client connections"),
    ("cert-file", "TLS for clients"),
    ("peer-cert-file", "TLS between members"),
    ("tls-min-version", "TLS for both"),
    ("auth-token", "Users"),
    ("backup-to", "Scheduled backups"),
    ("consul-http-addr", "Consul's API"),
    ("log-level", "Logs, metrics and others"),
];

/// All known flags, in the order of the help text: name, default and help.
const FLAGS: &[Flag] = &[
    text("name", "default", "name of this member"),
    text("data-dir", "", "data directory (default: ${name}.etcd)"),
    text("wal-dir", "", "directory of the log (default: the data directory)"),
    switch("auto-repair", "true", "repair damaged data from a peer; wait out a full disk"),
    switch("auto-rejoin", "true", "let a member that lost its data rejoin and vote again"),
    duration("scrub-interval", "24h", "reread all data this often to find damage (0: never)"),
    text(
        "memory-budget",
        "",
        "for keys and caches, as 2GiB (default: 1/8 of memory, up to 256MiB)",
    ),
    text("config-file", "", "YAML or JSON file to use instead of flags and variables"),
    text("listen-peer-urls", "http://localhost:2380", "URLs to listen on for members"),
    text("listen-client-urls", "http://localhost:2379", "URLs to listen on for clients"),
    text("listen-client-http-urls", "", "URLs for HTTP only; client URLs then serve gRPC only"),
    text("listen-metrics-urls", "", "additional URLs for metrics and health checks"),
    text("advertise-client-urls", "http://localhost:2379", "URLs where clients reach this member"),
    text(
        "initial-advertise-peer-urls",
        "http://localhost:2380",
        "URLs where members reach this one",
    ),
    text(
        "initial-cluster",
        "",
        "all members, as name=url,name=url,...; repeat a name for more URLs",
    ),
    text("initial-cluster-state", "new", "new, or existing to join a cluster"),
    text("initial-cluster-token", "etcd-cluster", "unique name of the cluster"),
    switch("initial-cluster-wait", "true", "create the cluster only after all members answer"),
    switch("doubt-every-start", "false", "treat the data as an outdated copy at each start"),
    switch("force-new-cluster", "false", "remove all other members once, as `quorate recover`"),
    text("discovery-srv", "", "domain with SRV records of the initial members"),
    text("discovery-srv-name", "", "suffix of the service name in these records"),
    text("discovery-endpoints", "", "etcd cluster where the initial members find each other"),
    text("discovery-token", "", "name of the new cluster there"),
    text("discovery-cacert", "", "CA certificates that verify that cluster"),
    text("discovery-cert", "", "certificate for that cluster"),
    text("discovery-key", "", "private key of --discovery-cert"),
    switch("discovery-insecure-transport", "true", "use http for endpoints without a scheme"),
    switch("discovery-insecure-skip-tls-verify", "false", "skip certificate checks (insecure)"),
    switch("strict-reconfig-check", "true", "reject member changes that would lose the quorum"),
    number("max-learners", "1", "maximum number of learners"),
    milliseconds("heartbeat-interval", "100", "milliseconds between heartbeats"),
    milliseconds("election-timeout", "1000", "milliseconds without a leader before an election"),
    switch("pre-vote", "true", "run a pre-vote before each election"),
    text("lease-reads", "off", "off, promise or serve; see docs/store/hardware.md"),
    bytes("log-retained-bytes", "33554432", "log bytes kept for slow members"),
    bytes("catch-up-bytes-per-second", "16777216", "maximum rate of data sent to a slow member"),
    bytes("max-request-bytes", "1572864", "maximum size of a request in bytes"),
    bytes("quota-backend-bytes", "0", "size of the database at which puts are refused; 0: none"),
    number("max-txn-ops", "128", "maximum number of operations in a transaction"),
    duration(
        "watch-progress-notify-interval",
        "10m",
        "interval of progress notifications to idle watchers",
    ),
    text("auto-compaction-mode", "periodic", "periodic or revision"),
    text(
        "auto-compaction-retention",
        "",
        "history to keep: hours, or as 30m, or revisions (default: 0, all)",
    ),
    switch("initial-corrupt-check", "true", "compare checksums with all members after the start"),
    switch("compact-hash-check-enabled", "true", "as leader, compare checksums at intervals"),
    duration("compact-hash-check-time", "1m", "interval of these comparisons"),
    duration("corrupt-check-time", "0s", "interval at which all keys are compared too; 0s: never"),
    text("feature-gates", "", "InitialCorruptCheck=BOOL,CompactHashCheck=BOOL"),
    switch("enable-grpc-gateway", "true", "serve the JSON API under /v3/"),
    switch("enable-console", "true", "serve the web console under /console"),
    number("client-threads", "0", "threads for clients, up to 256 (0: automatic)"),
    number("max-concurrent-streams", "4294967295", "maximum concurrent requests per connection"),
    duration("grpc-keepalive-interval", "2h", "idle time before a client is pinged"),
    duration("grpc-keepalive-timeout", "20s", "time to wait for the ping's answer"),
    duration("grpc-keepalive-min-time", "5s", "minimum interval between a client's own pings"),
    text("host-whitelist", "*", "host names accepted in requests over plain HTTP"),
    text("cors", "", "other web sites whose pages may use the HTTP ports, or * for all"),
    text("cert-file", "", "server certificate"),
    text("key-file", "", "private key of the server certificate"),
    text(
        "trusted-ca-file",
        "",
        "CA certificates that verify clients, which then need a certificate",
    ),
    switch("client-cert-auth", "false", "require client certificates"),
    text("client-cert-file", "", "certificate for outgoing connections (default: --cert-file)"),
    text("client-key-file", "", "private key of --client-cert-file"),
    text("client-crl-file", "", "revocation list for client certificates"),
    text("client-cert-allowed-cn", "", "common names accepted in certificates (default: all)"),
    text(
        "client-cert-allowed-hostname",
        "",
        "host names accepted in client certificates (default: all)",
    ),
    switch("auto-tls", "false", "use a self-signed certificate"),
    text("peer-cert-file", "", "certificate for connections between members"),
    text("peer-key-file", "", "private key of --peer-cert-file"),
    text(
        "peer-trusted-ca-file",
        "",
        "CA certificates that verify members, which then need a certificate",
    ),
    switch("peer-client-cert-auth", "false", "require certificates of members"),
    text(
        "peer-client-cert-file",
        "",
        "certificate for outgoing connections (default: --peer-cert-file)",
    ),
    text("peer-client-key-file", "", "private key of --peer-client-cert-file"),
    text("peer-crl-file", "", "revocation list for certificates of members"),
    text("peer-cert-allowed-cn", "", "common names accepted in certificates (default: all)"),
    text("peer-cert-allowed-hostname", "", "host names accepted in certificates (default: all)"),
    switch("peer-verify-identity", "false", "require certificates to match their member's URL"),
    switch("peer-skip-client-san-verification", "false", "admit certificates of any host"),
    switch("peer-auto-tls", "false", "use a self-signed certificate"),
    text("tls-min-version", "TLS1.2", "TLS1.2 or TLS1.3"),
    text("tls-max-version", "TLS1.3", "TLS1.2 or TLS1.3"),
    text(
        "cipher-suites",
        "",
        "cipher suites for TLS 1.2, with Go's names (default: all secure ones)",
    ),
    number("self-signed-cert-validity", "1", "validity of self-signed certificates in years"),
    text("auth-token", "simple", "simple, jwt,sign-method=ALG,priv-key=FILE, or empty"),
    seconds("auth-token-ttl", "300", "validity of unused simple tokens in seconds"),
    number("bcrypt-cost", "10", "cost of new hashes of passwords, from 4 to 31"),
    switch("accept-logins-without-auth", "false", "let logins succeed while authentication is off"),
    text("backup-to", "", "directory or s3://BUCKET/PREFIX for backups"),
    text("backup-interval", "1h", "time between two backups"),
    text("backup-keep", "48", "backups to keep: a number, a duration, or all"),
    text("backup-recipients", "", "public keys of age for which backups are encrypted, or none"),
    text("consul-http-addr", "", "addresses or URLs for Consul's HTTP API, such as 127.0.0.1:8500"),
    text("consul-dns-addr", "", "addresses for Consul's DNS, such as 127.0.0.1:8600"),
    text("consul-config", "", "Consul's configuration files or directories, comma-separated"),
    text("consul-kv-prefix", "", "show Consul's keys to etcd's clients below this prefix, or off"),
    text("log-level", "info", "debug, info, warn or error"),
    text("log-format", "json", "json or console"),
    text("log-outputs", "stderr", "comma-separated: stderr, stdout or file paths"),
    duration(
        "warning-unary-request-duration",
        "300ms",
        "log requests that take longer (0: the default)",
    ),
    duration("warning-apply-duration", "100ms", "log requests whose execution alone takes longer"),
    text("metrics", "basic", "basic, or extensive to include request latencies"),
    switch("enable-distributed-tracing", "false", "send OpenTelemetry traces of requests"),
    text("distributed-tracing-address", "localhost:4317", "host and port of the collector (OTLP)"),
    text("distributed-tracing-service-name", "etcd", "service name, the same for all members"),
    text("distributed-tracing-instance-id", "", "unique ID of this member in traces"),
    number("distributed-tracing-sampling-rate", "0", "requests to trace, of a million"),
    text("emulated-version", EMULATED_VERSION, "etcd version to report to clients"),
    switch("version", "", "print the version and exit"),
    switch("help", "", "print this help and exit"),
    without_effect("snapshot-count", Kind::Number),
    without_effect("snapshot-catchup-entries", Kind::Number),
    without_effect("max-snapshots", Kind::Number),
    without_effect("max-wals", Kind::Number),
    without_effect("initial-election-tick-advance", Kind::Switch),
    without_effect("compaction-batch-limit", Kind::Number),
    without_effect("compaction-sleep-interval", Kind::Text),
    without_effect("enable-pprof", Kind::Switch),
    without_effect("logger", Kind::Text),
    without_effect("enable-log-rotation", Kind::Switch),
    without_effect("log-rotation-config-json", Kind::Text),
    without_effect("memory-mlock", Kind::Switch),
    without_effect("socket-reuse-port", Kind::Switch),
    without_effect("socket-reuse-address", Kind::Switch),
    without_effect("raft-read-timeout", Kind::Text),
    without_effect("raft-write-timeout", Kind::Text),
    without_effect("backend-bbolt-freelist-type", Kind::Text),
    without_effect("backend-batch-interval", Kind::Text),
    without_effect("backend-batch-limit", Kind::Number),
    without_effect("downgrade-check-time", Kind::Text),
    without_effect("bootstrap-defrag-threshold-megabytes", Kind::Number),
    // Every write is synced, which is safer than what was asked for.
    without_effect("unsafe-no-fsync", Kind::Switch),
    // Old set-ups of Patroni pass it. Each request of that API is refused with status 404.
    without_effect("enable-v2", Kind::Switch),
    // Checkpoints only shorten the extra time that a new leader gives a lease. With or without them,
    // a lease lasts at least its time, and has no latest end.
    without_effect("enable-lease-checkpoint", Kind::Switch),
    without_effect("enable-lease-checkpoint-persist", Kind::Switch),
    without_effect("txn-mode-write-with-shared-buffer", Kind::Switch),
    without_effect("stop-grpc-service-on-defrag", Kind::Switch),
    without_effect("v2-deprecation", Kind::Text),
    // Flags of etcd 3.5 and 3.6 that have no effect there either.
    without_effect("snapshot-catch-up-entries", Kind::Number),
    without_effect("proxy-failure-wait", Kind::Number),
    without_effect("proxy-refresh-interval", Kind::Number),
    without_effect("proxy-dial-timeout", Kind::Number),
    without_effect("proxy-write-timeout", Kind::Number),
    without_effect("proxy-read-timeout", Kind::Number),
    without_effect("cluster-active-size", Kind::Ignored),
    without_effect("cluster-remove-delay", Kind::Ignored),
    without_effect("cluster-sync-interval", Kind::Ignored),
    without_effect("config", Kind::Ignored),
    without_effect("force", Kind::Ignored),
    without_effect("max-result-buffer", Kind::Ignored),
    without_effect("max-retry-attempts", Kind::Ignored),
    without_effect("peer-heartbeat-interval", Kind::Ignored),
    without_effect("peer-election-timeout", Kind::Ignored),
    without_effect("retry-interval", Kind::Ignored),
    without_effect("snapshot", Kind::Ignored),
    without_effect("v", Kind::Ignored),
    without_effect("vv", Kind::Ignored),
    // Only tune discovery.
    without_effect("discovery-fallback", Kind::Text),
    without_effect("discovery-dial-timeout", Kind::Text),
    without_effect("discovery-request-timeout", Kind::Text),
    without_effect("discovery-keepalive-time", Kind::Text),
    without_effect("discovery-keepalive-timeout", Kind::Text),
    unsupported("discovery-user", Kind::Text),
    unsupported("discovery-password", Kind::Text),
    unsupported("proxy", Kind::Text),
    unsupported("discovery-proxy", Kind::Text),
    unsupported("discovery", Kind::Text),
    unsupported("enable-v2v3", Kind::Text),
    // Here the routes choose the address of a connection to a peer.
    unsupported("set-member-localaddr", Kind::Switch),
];

pub(super) const GATES_FLAG: &str = "feature-gates";

/// The names in `--feature-gates`. As in etcd, any other name is an error.
pub(super) const GATES: &[(&str, Class)] = &[
    ("InitialCorruptCheck", Class::Obeyed),
    ("CompactHashCheck", Class::Obeyed),
    ("StopGRPCServiceOnDefrag", Class::Tunes),
    ("TxnModeWriteWithSharedBuffer", Class::Tunes),
    ("LeaseCheckpoint", Class::Tunes),
    ("LeaseCheckpointPersist", Class::Tunes),
    ("FastLeaseKeepAlive", Class::Tunes),
    ("PriorityRequest", Class::Tunes),
    ("AllBeta", Class::Tunes),
    ("SetMemberLocalAddr", Class::Refused),
    // It includes the gate above.
    ("AllAlpha", Class::Refused),
];

/// The flags that limit access. A configuration file replaces all flags, but must not drop these.
pub(super) const GUARDS: &[&str] = &[
    "host-whitelist",
    "cors",
    "trusted-ca-file",
    "client-cert-auth",
    "client-crl-file",
    "client-cert-allowed-cn",
    "client-cert-allowed-hostname",
    "peer-trusted-ca-file",
    "peer-client-cert-auth",
    "peer-crl-file",
    "peer-cert-allowed-cn",
    "peer-cert-allowed-hostname",
    "peer-verify-identity",
    "tls-min-version",
    "cipher-suites",
    "backup-recipients",
    "consul-config",
];

/// The flag of this name, with or without etcd's former prefix `experimental-`.
pub(super) fn find(name: &str) -> Option<&'static Flag> {
    let known = |name: &str| FLAGS.iter().find(|flag| flag.name == name);
    known(name).or_else(|| known(name.strip_prefix(EXPERIMENTAL)?))
}

/// The value of a flag that is not given; empty if it has no fixed default.
pub(in crate::config) fn default_value(name: &str) -> &'static str {
    find(name).map_or("", |flag| flag.default)
}

pub fn flag_help() -> String {
    let mut text = String::from(
        "Run one member of a cluster, with etcd's flags and environment variables\n\n\
         Usage: quorate server [flags]\n\n\
         Each flag can also be set with an environment variable: ETCD_DATA_DIR for --data-dir.\n\
         Setting both is an error. Sizes and times take units, as in 8GB, 2MiB, 500ms or 7d.\n",
    );
    for Flag { name, default, help, .. } in FLAGS.iter().filter(|flag| flag.class == Class::Obeyed)
    {
        if let Some((_, title)) = SECTIONS.iter().find(|(first, _)| first == name) {
            text.push_str(&format!("\n{title}:\n"));
        }
        text.push_str(&format!("  --{name:<31} {help}"));
        if !default.is_empty() {
            text.push_str(&format!(" (default: {default})"));
        }
        text.push('\n');
    }
    let flags = FLAGS.iter().map(|flag| (flag.name.to_owned(), flag.class));
    let gates = GATES.iter().map(|&(gate, class)| (format!("{GATES_FLAG}={gate}"), class));
    text.push_str(&class_help(&Vec::from_iter(flags.chain(gates))));
    text.push_str(
        "\nExit status:\n  \
         0  Stopped on request, or removed from the cluster\n  \
         1  Invalid configuration, or the data directory or a port cannot be used, or the cluster\n     \
            continues without this member\n  \
         2  Invalid command line\n  \
         3  Disk, log or program fault; the last line on standard error describes it\n",
    );
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_help_names_every_flag() {
        let help = flag_help();
        for flag in FLAGS {
            let shown =
                help.split_whitespace().any(|word| word.strip_prefix("--") == Some(flag.name));
            assert!(shown, "{}", flag.name);
        }
        for (_, title) in SECTIONS {
            assert!(help.contains(&format!("\n\n{title}:\n  --")), "{title}");
        }
        for line in help.lines() {
            assert!(line.len() <= 105, "{line}");
        }
    }

    /// The text of all files below `path`, without tests and without this table.
    fn code(path: &std::path::Path) -> String {
        if let Ok(entries) = std::fs::read_dir(path) {
            return entries.map(|entry| code(&entry.unwrap().path())).collect();
        }
        if path.ends_with("table.rs") || path.ends_with("tests.rs") {
            return String::new();
        }
        std::fs::read_to_string(path).unwrap().split("mod tests {").next().unwrap().to_owned()
    }

    #[test]
    fn every_name_has_one_class_and_code_reads_each_obeyed_name() {
        let root = std::path::Path::new(env!("CARGO_MANIFEST_DIR"));
        let readers = ["src/config", "../net/src/tls/options.rs", "../server/src/cli/server.rs"];
        let code = readers.map(|path| code(&root.join(path))).concat();
        let mut names = std::collections::BTreeSet::new();
        for (name, class) in FLAGS.iter().map(|it| (it.name, it.class)).chain(GATES.to_vec()) {
            assert!(names.insert(name), "{name} has two classes");
            assert!(class != Class::Obeyed || code.contains(&format!("\"{name}\"")), "{name}");
        }
        for guard in GUARDS {
            assert_eq!(find(guard).map(|flag| flag.class), Some(Class::Obeyed), "{guard}");
        }
    }
}
