//! Under `quorate server`, flags choose the ports, their protection and the cluster. This compares
//! Consul's settings with them, so that a file cannot promise what the member does not do.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;

use quorate_net::tls::{TlsOptions, TlsVersion};
use quorate_net::url::Url;

use super::network::single_address;
use super::{Settings, SettingsError, invalid};

/// What the flags of `quorate server` have chosen.
pub struct MemberSetup<'a> {
    /// The URLs of Consul's HTTP API.
    pub http: &'a [Url],
    /// The addresses of DNS.
    pub dns: &'a [SocketAddr],
    /// Where the member listens for other members.
    pub peers: &'a [Url],
    /// For the URLs of `http` with TLS.
    pub client_tls: &'a TlsOptions,
    /// For the URLs of `peers` with TLS.
    pub peer_tls: &'a TlsOptions,
    /// Whether a peer's certificate must prove that it is a member.
    pub verifies_peer_identity: bool,
    /// The data directory.
    pub data_directory: &'a Path,
}

/// Refuses a setting unless the member does what it asks for.
fn require(is_met: bool, setting: &str, remedy: &str) -> Result<(), SettingsError> {
    if is_met {
        return Ok(());
    }
    let problem = format!(
        "`quorate server` takes this from its flags: {remedy}, or run `quorate consul agent`"
    );
    Err(invalid(setting, problem))
}

fn is_same_file(one: &Path, other: &Path) -> bool {
    let place = |path| fs::canonicalize(path).or_else(|_| std::path::absolute(path)).ok();
    place(one) == place(other)
        || fs::read(one).is_ok_and(|bytes| fs::read(other).is_ok_and(|it| it == bytes))
}

/// Whether a port demands certificates, and from the wanted authority if the settings name any.
fn has_authority(wanted: &TlsOptions, used: &TlsOptions) -> bool {
    used.trusted_ca_file.as_ref().is_some_and(|trusted| {
        wanted.trusted_ca_file.as_ref().is_none_or(|it| is_same_file(it, trusted))
    })
}

/// Whether a port listens nowhere else than at the listed address.
fn is_within(open: &Url, listed: &Url) -> bool {
    match (open.bind_address(), listed.bind_address()) {
        (Some((open, _)), Some((listed, _))) => listed.is_unspecified() || listed == open,
        (None, None) => open.socket_path() == listed.socket_path(),
        // Fewer callers reach a Unix socket than a port.
        (open, _) => open.is_none(),
    }
}

fn has_port(open: &Url, number: i32) -> bool {
    open.bind_address().map_or(number > 0, |(_, port)| i32::from(port) == number)
}

fn check_handshake(wanted: &TlsOptions, used: &TlsOptions) -> Result<(), SettingsError> {
    let is_as_new = used.versions.0 >= wanted.versions.0;
    require(is_as_new, "tls_min_version", "set --tls-min-version TLS1.3")?;
    let is_wanted = |suite| wanted.cipher_suites.contains(suite);
    let is_as_narrow = wanted.cipher_suites.is_empty()
        || used.versions.0 == TlsVersion::V13
        || (!used.cipher_suites.is_empty() && used.cipher_suites.iter().all(is_wanted));
    require(is_as_narrow, "tls_cipher_suites", "list the same suites in --cipher-suites")
}

impl Settings {
    /// Checks that a member of `quorate server` does what these settings ask for.
    ///
    /// # Errors
    /// The first setting that it would ignore, with the flags that are needed.
    pub fn check_member(&self, member: &MemberSetup<'_>) -> Result<(), SettingsError> {
        self.check_member_tls(member)?;
        self.check_member_ports(member)?;
        let is_own_directory =
            self.data_dir.is_empty() || is_same_file(self.data_dir.as_ref(), member.data_directory);
        let cluster = "remove it and use --initial-cluster";
        for (is_met, setting, remedy) in [
            (is_own_directory, "data_dir", "remove it or name the same in --data-dir"),
            (self.retry_join.is_empty(), "retry_join", cluster),
            (self.founders() == 0, "bootstrap and bootstrap_expect", cluster),
            (self.log_file.is_empty(), "log_file", "remove it and use --log-outputs"),
            (self.pid_file.is_empty(), "pid_file", "remove it"),
            (
                self.serf_lan_allowed_cidrs.is_empty(),
                "serf_lan_allowed_cidrs",
                "remove it and admit members by --peer-trusted-ca-file",
            ),
        ] {
            require(is_met, setting, remedy)?;
        }
        Ok(())
    }

    fn check_member_tls(&self, member: &MemberSetup<'_>) -> Result<(), SettingsError> {
        let security = self.security()?;
        if member.http.iter().any(Url::is_secure) {
            let (wanted, used) = (&security.https, member.client_tls);
            let is_verified = has_authority(wanted, used);
            let remedy = "name the same authority in --trusted-ca-file";
            require(is_verified || !wanted.client_cert_auth, "verify_incoming for HTTPS", remedy)?;
            check_handshake(wanted, used)?;
        }
        let is_protected = |url: &Url| {
            url.socket_path().is_some()
                || (url.is_secure() && member.peer_tls.trusted_ca_file.is_some())
        };
        let setting = match security.uses_certificates {
            true => Some("verify_incoming, verify_outgoing or verify_server_hostname"),
            false => security.relies_on_key().then_some("encrypt"),
        };
        if let Some(setting) = setting {
            let remedy =
                "use https in --listen-peer-urls with --peer-cert-file and --peer-trusted-ca-file";
            require(member.peers.iter().all(is_protected), setting, remedy)?;
        }
        if member.peers.iter().any(Url::is_secure) {
            let is_met =
                !security.uses_certificates || has_authority(&security.rpc, member.peer_tls);
            let remedy = "name the same authority in --peer-trusted-ca-file";
            require(is_met, "ca_file or ca_path", remedy)?;
            // A check of the caller's host would also admit an agent's certificate.
            let is_met = !security.verifies_server_name || member.verifies_peer_identity;
            require(is_met, "verify_server_hostname", "set --peer-verify-identity")?;
            check_handshake(&security.rpc, member.peer_tls)?;
        }
        Ok(())
    }

    fn check_member_ports(&self, member: &MemberSetup<'_>) -> Result<(), SettingsError> {
        let (https, http): (Vec<_>, Vec<_>) = member.http.iter().cloned().partition(Url::is_secure);
        let dns = member.dns.iter().map(|it| Url::new(it.ip().to_string(), it.port())).collect();
        for (name, open, number, addresses, flag) in [
            ("http", http, self.ports.http, &self.addresses.http, "--consul-http-addr"),
            ("https", https, self.ports.https, &self.addresses.https, "--consul-http-addr"),
            ("dns", dns, self.ports.dns, &self.addresses.dns, "--consul-dns-addr"),
        ] {
            let remedy = format!("remove it or make {flag} agree");
            let is_met = number.is_none_or(|number| open.iter().all(|it| has_port(it, number)));
            require(is_met, &format!("ports.{name}"), &remedy)?;
            let setting = match (&**addresses, &*self.client_addr) {
                ("", "") => continue,
                ("", _) => "client_addr".to_owned(),
                _ => format!("addresses.{name}"),
            };
            // Only their addresses count.
            let listed = self.urls("http", addresses, 1)?;
            let is_met = open.iter().all(|open| listed.iter().any(|it| is_within(open, it)));
            require(is_met, &setting, &remedy)?;
        }
        let (peers, remedy) = (member.peers, "remove it or make --listen-peer-urls agree");
        let bound = single_address("bind_addr", &self.bind_addr)?;
        let bound = bound.map(|ip| Url::new(ip.to_string(), 1));
        let is_met = bound.is_none_or(|bound| peers.iter().all(|it| is_within(it, &bound)));
        require(is_met, "bind_addr", remedy)?;
        let number = self.ports.server;
        let is_met = number.is_none_or(|number| peers.iter().all(|it| has_port(it, number)));
        require(is_met, "ports.server", remedy)
    }
}

#[cfg(test)]
mod tests {
    use quorate_net::tls::TlsSide;

    use super::*;
    use crate::settings::Source;

    /// For a member with both kinds of HTTP on 10.0.0.1, whose ports trust this authority.
    fn check(text: &str, authority: Option<&str>) -> Result<(), String> {
        let urls = |list: &str| Vec::from_iter(list.split(' ').map(|it| Url::parse(it).unwrap()));
        let trusted_ca_file = authority.map(Into::into);
        let tls = TlsOptions { trusted_ca_file, ..TlsOptions::new(TlsSide::Client) };
        let member = MemberSetup {
            http: &urls("http://10.0.0.1:8500 https://10.0.0.1:8501"),
            dns: &[([10, 0, 0, 1], 8600).into()],
            peers: &urls("https://10.0.0.1:2380"),
            client_tls: &tls,
            peer_tls: &tls,
            verifies_peer_identity: false,
            data_directory: Path::new("data"),
        };
        let settings = Settings::load(&[Source::Text(text.to_owned())]).unwrap();
        settings.check_member(&member).map_err(|error| error.to_string())
    }

    #[test]
    fn a_port_must_be_as_protected_as_the_settings_demand() {
        for (text, flag) in [
            (r#"tls { https { ca_file = "a", verify_incoming = true } }"#, "--trusted-ca-file"),
            (r#"ca_file = "a" verify_incoming_rpc = true"#, "--peer-trusted-ca-file"),
            (r#"encrypt = "MDEyMzQ1Njc4OWFiY2RlZg==""#, "--peer-trusted-ca-file"),
        ] {
            assert!(check(text, None).unwrap_err().contains(flag), "{text}");
            assert_eq!(check(text, Some("a")), Ok(()), "{text}");
        }
        assert!(check(r#"ca_file = "a" verify_incoming = true"#, Some("other")).is_err());
    }

    #[test]
    fn peers_must_have_the_authority_and_the_identity_that_the_settings_demand() {
        for (switch, authority, remedy) in [
            ("verify_incoming_rpc", "other", "same authority in --peer-trusted-ca-file"),
            ("verify_outgoing", "other", "same authority in --peer-trusted-ca-file"),
            ("verify_server_hostname", "a", "--peer-verify-identity"),
        ] {
            let text = format!(r#"ca_file = "a" {switch} = true"#);
            assert!(check(&text, Some(authority)).unwrap_err().contains(remedy), "{text}");
        }
    }

    #[test]
    fn settings_that_the_flags_contradict_are_refused() {
        for (text, setting) in [
            (r#"tls_min_version = "TLSv1_3""#, "tls_min_version"),
            (r#"tls_cipher_suites = "A""#, "tls_cipher_suites"),
            ("ports { http = -1 }", "ports.http:"),
            ("ports { dns = 53 }", "ports.dns"),
            (r#"client_addr = "127.0.0.1""#, "client_addr"),
            (r#"addresses { http = "unix:///a" }"#, "addresses.http"),
            (r#"bind_addr = "10.0.0.2""#, "bind_addr"),
            (r#"data_dir = "other""#, "data_dir"),
            (r#"retry_join = ["a"]"#, "retry_join"),
            (r#"serf_lan_allowed_cidrs = ["10.0.0.0/8"]"#, "serf_lan_allowed_cidrs"),
        ] {
            assert!(check(text, None).unwrap_err().starts_with(setting), "{text}");
        }
        let agreeing = r#"client_addr = "0.0.0.0" bind_addr = "10.0.0.1" data_dir = "data"
            ports { http = 8500, https = 8501, server = 2380 }"#;
        assert_eq!(check(agreeing, None), Ok(()));
    }
}
