//! Derives the protection of each kind of connection from the settings for TLS and from `encrypt`.

use std::path::PathBuf;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use quorate_consul_catalog::formats::hex;
use quorate_consul_link::{Entrance, Protection};
use quorate_net::tls::{
    ClientTlsOptions, PeerCertificate, ServerNames, TlsClient, TlsError, TlsOptions, TlsServer,
    TlsSide, TlsVersion, with_shared_key,
};
use ring::hmac;
use serde::Deserialize;

use super::{Settings, SettingsError, invalid};

/// The block `tls`.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Tls {
    defaults: Stanza,
    https: Stanza,
    internal_rpc: Stanza,
    pub(super) grpc: Option<Stanza>,
}

/// The settings for one kind of connection.
#[derive(Clone, Default, Deserialize)]
#[serde(default)]
pub(super) struct Stanza {
    ca_file: String,
    ca_path: String,
    cert_file: String,
    key_file: String,
    tls_min_version: String,
    tls_cipher_suites: String,
    verify_incoming: Option<bool>,
    verify_outgoing: Option<bool>,
    verify_server_hostname: Option<bool>,
    /// Only in `tls.grpc`.
    use_auto_cert: bool,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct AutoEncrypt {
    /// On a server: an agent may prove itself with its token instead of a certificate.
    allow_tls: bool,
    /// On an agent: it does so.
    tls: bool,
    /// Further names in the certificate of its ports.
    dns_san: Vec<String>,
    ip_san: Vec<String>,
}

impl Stanza {
    /// Fills what is not set from a more general stanza.
    fn or(&self, general: &Self) -> Self {
        let text =
            |own: &String, general: &String| if own.is_empty() { general } else { own }.clone();
        let authorities =
            if self.ca_file.is_empty() && self.ca_path.is_empty() { general } else { self };
        Self {
            ca_file: authorities.ca_file.clone(),
            ca_path: authorities.ca_path.clone(),
            cert_file: text(&self.cert_file, &general.cert_file),
            key_file: text(&self.key_file, &general.key_file),
            tls_min_version: text(&self.tls_min_version, &general.tls_min_version),
            tls_cipher_suites: text(&self.tls_cipher_suites, &general.tls_cipher_suites),
            verify_incoming: self.verify_incoming.or(general.verify_incoming),
            verify_outgoing: self.verify_outgoing.or(general.verify_outgoing),
            verify_server_hostname: self.verify_server_hostname.or(general.verify_server_hostname),
            use_auto_cert: self.use_auto_cert,
        }
    }

    fn options(&self, side: TlsSide) -> Result<TlsOptions, SettingsError> {
        let file = |path: &String| (!path.is_empty()).then(|| PathBuf::from(path));
        if self.cert_file.is_empty() != self.key_file.is_empty() {
            return Err(invalid("tls", "set both cert_file and key_file, or neither"));
        }
        let mut options = TlsOptions {
            cert_file: file(&self.cert_file),
            key_file: file(&self.key_file),
            trusted_ca_file: file(&self.ca_file).or_else(|| file(&self.ca_path)),
            ..TlsOptions::new(side)
        };
        // TLS 1.3 has no choice of suites, and versions before 1.2 are never accepted.
        match &*self.tls_min_version.to_lowercase() {
            "tls13" | "tlsv1_3" => options.versions.0 = TlsVersion::V13,
            "" | "tls_auto" | "tls10" | "tls11" | "tls12" | "tlsv1_0" | "tlsv1_1" | "tlsv1_2" => {
                let suites = self.tls_cipher_suites.split(',').map(str::trim);
                options.cipher_suites =
                    suites.filter(|it| !it.is_empty()).map(str::to_owned).collect();
            }
            other => {
                let problem = format!("{other:?} is not a version of TLS: use TLSv1_2 or TLSv1_3");
                return Err(invalid("tls_min_version", problem));
            }
        }
        Ok(options)
    }
}

/// The value of `encrypt`. Each use gets a secret of its own, from which the key cannot be found.
#[derive(Clone)]
struct Key(hmac::Key);

impl Key {
    fn derive(&self, purpose: &str) -> [u8; 32] {
        let secret = hmac::sign(&self.0, format!("quorate {purpose}").as_bytes());
        secret.as_ref().try_into().expect("SHA-256 has 32 bytes")
    }
}

/// How `consul agent` protects its connections.
#[derive(Clone)]
#[non_exhaustive]
pub struct Security {
    /// For the port of HTTPS.
    pub https: TlsOptions,
    /// The name that the certificates of servers have, such as `server.dc1.consul`.
    pub server_name: String,
    /// Whether a member's certificate must prove its identity.
    pub verifies_members: bool,
    /// Whether the agent's certificate has the name of servers.
    pub(crate) is_named_server: bool,
    /// Whether certificates protect the connections between servers and from this agent.
    pub(crate) uses_certificates: bool,
    pub(crate) requires_certificates: bool,
    pub(crate) admits_tokens: bool,
    pub(crate) presents_token: bool,
    pub(super) verifies_server_name: bool,
    pub(super) rpc: TlsOptions,
    key: Option<Key>,
    data_directory: PathBuf,
}

impl Settings {
    /// The older settings at the top level, as a stanza.
    fn general_stanza(&self, verifies_incoming: bool) -> Stanza {
        self.tls.defaults.or(&Stanza {
            ca_file: self.ca_file.clone(),
            ca_path: self.ca_path.clone(),
            cert_file: self.cert_file.clone(),
            key_file: self.key_file.clone(),
            tls_min_version: self.tls_min_version.clone(),
            tls_cipher_suites: self.tls_cipher_suites.clone(),
            verify_incoming: Some(self.verify_incoming || verifies_incoming),
            verify_outgoing: Some(self.verify_outgoing),
            verify_server_hostname: Some(self.verify_server_hostname),
            use_auto_cert: false,
        })
    }

    fn https_stanza(&self) -> Stanza {
        self.without_stray_key(self.tls.https.or(&self.general_stanza(self.verify_incoming_https)))
    }

    fn rpc_stanza(&self) -> Stanza {
        self.without_stray_key(
            self.tls.internal_rpc.or(&self.general_stanza(self.verify_incoming_rpc)),
        )
    }

    /// An agent with `auto_encrypt` needs no certificate, and Consul ignores a key without one.
    fn without_stray_key(&self, mut stanza: Stanza) -> Stanza {
        if self.uses_auto_encrypt() && stanza.cert_file.is_empty() {
            stanza.key_file.clear();
        }
        stanza
    }

    pub(crate) fn uses_auto_encrypt(&self) -> bool {
        self.auto_encrypt.tls && !self.server
    }

    /// The names and addresses for the certificate of an agent with `auto_encrypt`.
    pub(crate) fn auto_encrypt_hosts(&self) -> Vec<String> {
        let AutoEncrypt { dns_san, ip_san, .. } = &self.auto_encrypt;
        let given = dns_san.iter().chain(ip_san).map(String::as_str);
        ["localhost", "127.0.0.1", "::1"].into_iter().chain(given).map(str::to_owned).collect()
    }

    pub(super) fn has_https_certificate(&self) -> bool {
        !self.https_stanza().cert_file.is_empty() || self.uses_auto_encrypt()
    }

    /// For `ports.grpc_tls`.
    pub(super) fn tls_of_grpc(&self) -> Result<TlsOptions, SettingsError> {
        let own = self.tls.grpc.clone().unwrap_or_default();
        let mut options =
            self.without_stray_key(own.or(&self.general_stanza(false))).options(TlsSide::Client)?;
        options.automatic =
            options.cert_file.is_none() && own.use_auto_cert && self.uses_auto_encrypt();
        // As in Consul, `verify_incoming` at the top level does not cover this port.
        options.client_cert_auth =
            own.verify_incoming.or(self.tls.defaults.verify_incoming) == Some(true);
        options.trusted_ca_file = options.trusted_ca_file.filter(|_| options.client_cert_auth);
        if options.cert_file.is_none() && !options.automatic {
            let remedy = "this port needs cert_file and key_file, or auto_encrypt and tls.grpc.use_auto_cert; -1 turns it off";
            return Err(invalid("ports.grpc_tls", remedy));
        }
        if options.client_cert_auth && options.trusted_ca_file.is_none() {
            return Err(invalid("tls.grpc", "verifying certificates needs ca_file or ca_path"));
        }
        Ok(options)
    }

    /// The certificates of health checks.
    pub(crate) fn tls_of_checks(&self) -> ClientTlsOptions {
        let options = self.https_stanza().options(TlsSide::Client).ok();
        let own = options.filter(|_| self.enable_agent_tls_for_checks).map(|it| ClientTlsOptions {
            trusted_ca_file: it.trusted_ca_file,
            certificate: it.cert_file.zip(it.key_file),
            takes_any: false,
        });
        own.unwrap_or_default()
    }

    fn key(&self) -> Result<Option<Key>, SettingsError> {
        if self.encrypt.is_empty() {
            return Ok(None);
        }
        let key =
            STANDARD.decode(self.encrypt.trim()).ok().filter(|it| [16, 24, 32].contains(&it.len()));
        let key = key.ok_or_else(|| {
            invalid(
                "encrypt",
                "expected 16, 24 or 32 bytes in Base64, as `consul keygen` prints them",
            )
        })?;
        // Consul's way to introduce a key: all agents get it before any relies on it.
        let is_used =
            ![self.encrypt_verify_incoming, self.encrypt_verify_outgoing].contains(&Some(false));
        Ok(is_used.then(|| Key(hmac::Key::new(hmac::HMAC_SHA256, &key))))
    }

    /// Checks the settings that protect connections. Writes nothing.
    ///
    /// # Errors
    /// The first invalid setting.
    pub fn security(&self) -> Result<Security, SettingsError> {
        let (web, stanza) = (self.https_stanza(), self.rpc_stanza());
        let (mut https, rpc) = (web.options(TlsSide::Client)?, stanza.options(TlsSide::Peer)?);
        // A trusted authority makes a port require certificates, so this port gets it only for that.
        https.client_cert_auth = web.verify_incoming == Some(true);
        https.trusted_ca_file = https.trusted_ca_file.filter(|_| https.client_cert_auth);
        https.automatic = https.cert_file.is_none() && self.has_https_certificate();
        let [incoming, outgoing, verifies_server_name] =
            [stanza.verify_incoming, stanza.verify_outgoing, stanza.verify_server_hostname]
                .map(|it| it == Some(true));
        let by_token = self.uses_auto_encrypt();
        let uses_certificates = incoming || outgoing || verifies_server_name || by_token;
        let lacks_authority = (uses_certificates && rpc.trusted_ca_file.is_none())
            || (https.client_cert_auth
                && https.trusted_ca_file.is_none()
                && self.ports.https > Some(0));
        if lacks_authority {
            return Err(invalid("tls", "verifying certificates needs ca_file or ca_path"));
        }
        if uses_certificates && self.server && rpc.cert_file.is_none() {
            return Err(invalid("tls", "a server with TLS needs cert_file and key_file"));
        }
        let server_name = format!("server.{}.{}", self.datacenter, self.domain);
        let own = rpc.cert_file.as_deref().and_then(PeerCertificate::read);
        let is_named_server = own.is_some_and(|own| own.is_valid_for(&server_name));
        Ok(Security {
            https,
            server_name,
            verifies_members: uses_certificates && (verifies_server_name || is_named_server),
            is_named_server,
            uses_certificates,
            requires_certificates: incoming,
            admits_tokens: self.auto_encrypt.allow_tls,
            presents_token: by_token,
            verifies_server_name: verifies_server_name || by_token,
            rpc,
            key: self.key()?,
            data_directory: self.data_dir.clone().into(),
        })
    }
}

impl Security {
    /// Whether only `encrypt` protects the connections between servers.
    pub(crate) fn relies_on_key(&self) -> bool {
        !self.uses_certificates && self.key.is_some()
    }

    /// TLS between servers, if they use it. For `encrypt`, writes a certificate to the data directory.
    ///
    /// # Errors
    /// That fails.
    pub fn peer_options(&self) -> Result<Option<TlsOptions>, TlsError> {
        match self.uses_certificates {
            true => Ok(Some(TlsOptions { client_cert_auth: true, ..self.rpc.clone() })),
            false => self.key_options(),
        }
    }

    /// The name that a server must have for another server.
    pub fn peer_names(&self) -> ServerNames {
        match self.verifies_members {
            true => ServerNames::HostOr(self.server_name.clone()),
            false => ServerNames::Any,
        }
    }

    /// Whether a verified certificate proves a server at this host.
    pub(crate) fn certifies_server(
        &self,
        certificate: Option<&PeerCertificate>,
        host: &str,
    ) -> bool {
        certificate.is_some_and(|certificate| {
            !self.verifies_members
                || certificate.is_valid_for(&self.server_name)
                // Where servers have their own name, an agent's certificate for its host must not do.
                || (!self.is_named_server && certificate.is_valid_for(host))
        })
    }

    fn key_options(&self) -> Result<Option<TlsOptions>, TlsError> {
        let directory = &self.data_directory;
        self.key.as_ref().map(|key| with_shared_key(&key.derive("tls"), directory)).transpose()
    }

    /// Proves the knowledge of `encrypt` inside TLS; empty without a key.
    pub(crate) fn key_proof(&self) -> String {
        self.key.as_ref().map(|key| hex(key.derive("proof"))).unwrap_or_default()
    }

    /// Tells keys apart, and may be public; empty unless the servers rely on the key.
    pub(crate) fn key_name(&self) -> String {
        let key = self.key.as_ref().filter(|_| self.relies_on_key());
        key.map(|key| hex(&key.derive("name")[..8])).unwrap_or_default()
    }

    /// How this agent calls servers.
    pub(crate) fn protection(&self, settings: &Settings) -> Result<Protection, TlsError> {
        let Some(options) = self.peer_options()? else { return Ok(Protection::Plain) };
        let names = match settings.server || !self.verifies_server_name {
            true => self.peer_names(),
            false => ServerNames::Only(self.server_name.clone()),
        };
        let tls = TlsClient::expecting(&options, names)?;
        Ok(if self.uses_certificates {
            Protection::Certificates(tls)
        } else {
            Protection::SharedKey(tls)
        })
    }

    /// What this server accepts.
    pub(crate) fn entrance(&self) -> Result<Entrance, TlsError> {
        let certified = self.rpc.cert_file.as_ref().map(|_| TlsServer::open_to_all(&self.rpc));
        let keyed = self.key_options()?.filter(|_| !self.requires_certificates);
        Ok(Entrance {
            admits_plain: !self.requires_certificates && self.key.is_none(),
            certificates: certified.transpose()?,
            shared_key: keyed.as_ref().map(TlsServer::open).transpose()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::Source;

    fn security(text: &str) -> Result<Security, String> {
        let settings = Settings::load(&[Source::Text(text.to_owned())]).unwrap();
        settings.security().map_err(|error| error.to_string())
    }

    #[test]
    fn a_stanza_overrides_the_defaults_and_these_the_older_settings() {
        let text = r#"ca_file = "old" cert_file = "c" key_file = "k" tls_min_version = "tls13"
            tls { defaults { ca_path = "all", verify_incoming = true } https { verify_incoming = false } }"#;
        let found = security(text).ok().unwrap();
        assert!(found.requires_certificates && !found.https.client_cert_auth);
        assert_eq!(
            (found.rpc.trusted_ca_file, found.https.trusted_ca_file),
            (Some("all".into()), None)
        );
        assert_eq!(found.https.versions.0, TlsVersion::V13);
    }

    #[test]
    fn only_auto_encrypt_makes_up_for_a_missing_certificate() {
        let files = r#"ca_file = "a" key_file = "k""#;
        assert!(security(files).err().unwrap().contains("set both"));
        let found = security(&format!("{files} auto_encrypt {{ tls = true }}")).ok().unwrap();
        assert!(found.uses_certificates && found.rpc.key_file.is_none());
    }

    #[test]
    fn protection_that_cannot_work_is_refused() {
        for (text, error) in [
            ("verify_outgoing = true", "needs ca_file"),
            ("auto_encrypt { tls = true }", "needs ca_file"),
            (r#"server = true verify_incoming = true ca_file = "a""#, "needs cert_file"),
            (r#"encrypt = "c2hvcnQ=""#, "consul keygen"),
            (r#"tls_min_version = "1.3""#, "not a version of TLS"),
        ] {
            assert!(security(text).err().unwrap().contains(error), "{text}");
        }
    }
}
