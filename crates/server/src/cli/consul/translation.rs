//! Turns Consul's settings into the flags of `quorate server`.

use quorate_consul::{Admission, Links, Settings};
use quorate_store_member::config::{TlsOptions, Url};
use tracing::Level;

use super::ConsulError;

/// Consul's default limit for a request. A higher one raises that of the member.
const REQUEST_BYTES_USUAL: usize = 512 << 10;
/// What a key and the encoding add to a request, and the room in the member's default limit.
const REQUEST_BYTES_SPARE: usize = 1 << 20;

type Flags = Vec<(String, String)>;

pub(super) fn level(settings: &Settings) -> Result<Level, ConsulError> {
    level_named(&settings.log_level)
}

pub(super) fn level_named(name: &str) -> Result<Level, ConsulError> {
    match &*name.to_lowercase() {
        "" | "info" => Ok(Level::INFO),
        "trace" | "debug" => Ok(Level::DEBUG),
        "warn" => Ok(Level::WARN),
        "err" | "error" | "panic" | "fatal" => Ok(Level::ERROR),
        _ => Err(ConsulError::Level(name.to_owned())),
    }
}

/// The flags for a member with these settings. Without an admission, it has data or is alone.
pub(super) fn member_flags(
    settings: &Settings,
    links: &Links,
    admission: Option<&Admission>,
) -> Result<Vec<String>, ConsulError> {
    let (network, own) = (&links.network, links.own_url());
    // Servers know only each other's addresses, so these are their names.
    let is_alone = admission.map_or(settings.founders() == 1, |it| it.members.len() == 1);
    let name_of =
        |url: &Url| if is_alone { "consul".to_owned() } else { url.address().to_string() };
    let members = admission.map_or(std::slice::from_ref(&own), |it| &it.members);
    let dns = Vec::from_iter(network.dns.iter().map(ToString::to_string));
    let flags = [
        ("data-dir", settings.data_dir.clone()),
        ("log-level", level(settings)?.as_str().to_lowercase()),
        ("log-format", if settings.log_json { "json" } else { "console" }.to_owned()),
        ("consul-http-addr", Url::list(&network.http)),
        ("consul-dns-addr", dns.join(",")),
    ];
    let mut flags = Flags::from_iter(flags.map(|(name, value)| (name.to_owned(), value)));
    let mut add = |name: &str, value: String| flags.push((name.to_owned(), value));
    if settings.request_bytes_max() > REQUEST_BYTES_USUAL {
        add(
            "max-request-bytes",
            settings.request_bytes_max().saturating_add(REQUEST_BYTES_SPARE).to_string(),
        );
    }
    if settings.server {
        add("name", name_of(&own));
        add("listen-peer-urls", links.peer_url(network.bound).to_string());
        add("initial-advertise-peer-urls", own.to_string());
        add(
            "initial-cluster",
            Vec::from_iter(members.iter().map(|url| format!("{}={url}", name_of(url)))).join(","),
        );
        add("initial-cluster-token", links.cluster_token.clone());
        match admission.map(|it| it.is_founder) {
            // All founders have answered already, and a slower one needs this member's answer now.
            Some(true) => add("initial-cluster-wait", "false".to_owned()),
            Some(false) => add("initial-cluster-state", "existing".to_owned()),
            None => {}
        }
        if links.security.verifies_members {
            add("peer-verify-identity", "true".to_owned());
        }
        flags.extend(
            links.security.peer_options()?.iter().flat_map(|options| tls_flags("peer-", options)),
        );
    }
    if network.http.iter().any(Url::is_secure) {
        flags.extend(tls_flags("", &links.security.https));
    }
    Ok(flags.into_iter().map(|(name, value)| format!("--{name}={value}")).collect())
}

fn tls_flags(prefix: &str, options: &TlsOptions) -> Flags {
    let files = [
        ("cert-file", &options.cert_file),
        ("key-file", &options.key_file),
        ("trusted-ca-file", &options.trusted_ca_file),
    ];
    let files = files
        .into_iter()
        .filter_map(|(name, path)| Some((name, path.as_ref()?.display().to_string())));
    let switches =
        [("client-cert-auth", options.client_cert_auth), ("auto-tls", options.automatic)];
    let switches =
        switches.into_iter().filter(|(_, is_on)| *is_on).map(|(name, _)| (name, "true".to_owned()));
    files.chain(switches).map(|(name, value)| (format!("{prefix}{name}"), value)).collect()
}
