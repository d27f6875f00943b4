//! Options of the HTTP pages, and of clients' connections.

use quorate_net::url::Url;
use quorate_process::browser::parse_origin;

use super::super::flags::Flags;
use super::error::ConfigError;
use super::urls::optional_urls;
use super::values::choose;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpOptions {
    /// URLs that serve only HTTP; the client URLs then serve only gRPC:
    /// `--listen-client-http-urls`.
    pub listen_urls: Vec<Url>,
    /// URLs that serve only metrics and health checks: `--listen-metrics-urls`.
    pub metrics_urls: Vec<Url>,
    /// Host names accepted in plaintext requests, `*` for any: `--host-whitelist`.
    pub host_whitelist: Vec<String>,
    /// Accepted origins of cross-origin requests, `*` for any: `--cors`.
    pub cors: Vec<String>,
    /// Whether to serve the JSON API: `--enable-grpc-gateway`.
    pub gateway: bool,
    /// Whether to serve the web console: `--enable-console`.
    pub console: bool,
    /// Whether the metrics include request latencies: `--metrics=extensive`.
    pub extensive_metrics: bool,
}

impl HttpOptions {
    pub(super) fn from_flags(flags: &Flags) -> Result<Self, ConfigError> {
        let metrics = [("basic", false), ("", false), ("extensive", true)];
        let extensive_metrics =
            choose("metrics", flags.value("metrics"), "basic, extensive", &metrics)?;
        let cors = flags.list("cors", &[',']);
        Ok(Self {
            listen_urls: optional_urls(flags, "listen-client-http-urls")?,
            metrics_urls: optional_urls(flags, "listen-metrics-urls")?,
            host_whitelist: flags.list("host-whitelist", &[',']),
            cors: cors.iter().map(|text| parse_origin(text)).collect::<Result<_, _>>()?,
            gateway: flags.is_on("enable-grpc-gateway"),
            console: flags.is_on("enable-console"),
            extensive_metrics,
        })
    }
}

/// Limit of gRPC's client in Go for the data that it has in flight.
const WAITING_BYTES_MAX_DEFAULT: u32 = 16 << 20;

/// Limits and timeouts of clients' connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConnectionOptions {
    /// Concurrent requests per connection: `--max-concurrent-streams`.
    pub streams_max: u32,
    /// Bytes of requests that may wait to be read, over all requests of a connection. A small
    /// message counts as half a kilobyte, which allows about thirty thousand. Beyond that, the
    /// connection is closed.
    pub waiting_bytes_max: u32,
    /// Idle time before a client is pinged, in milliseconds: `--grpc-keepalive-interval`.
    pub keepalive_interval_ms: u64,
    /// Time to wait for the ping's answer, in milliseconds: `--grpc-keepalive-timeout`.
    pub keepalive_timeout_ms: u64,
    /// Minimum interval between a client's own pings during a request, in milliseconds; 0 for no
    /// limit: `--grpc-keepalive-min-time`.
    pub ping_interval_min_ms: u64,
}

impl ConnectionOptions {
    pub(super) fn from_flags(flags: &Flags) -> Result<Self, ConfigError> {
        Ok(Self {
            streams_max: flags.positive_up_to("max-concurrent-streams", u32::MAX.into())?,
            waiting_bytes_max: WAITING_BYTES_MAX_DEFAULT,
            keepalive_interval_ms: flags.interval_ms("grpc-keepalive-interval")?,
            keepalive_timeout_ms: flags.interval_ms("grpc-keepalive-timeout")?,
            ping_interval_min_ms: flags.duration_ms("grpc-keepalive-min-time")?,
        })
    }
}
