//! The block `connect`, and the options of the authority, which its route shares.

use std::collections::BTreeMap;
use std::fmt::Display;

use quorate_consul_authority::{Authority, Configuration, KeyKind, Lifetimes, PrivateKey, Seconds};
use quorate_consul_catalog::formats::{GoDuration, is_uuid, json, now};
use quorate_consul_catalog::refusal::Refusal;
use serde::Deserialize;
use serde_json::Value;

use super::{SettingsError, classes, invalid};

const STATE_BYTES_MAX: usize = 1 << 10;

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Connect {
    enabled: Option<bool>,
    ca_provider: String,
    ca_config: Value,
    /// For the creation of the authority. Later changes need its route.
    #[serde(skip)]
    pub(crate) authority: AuthorityOptions,
}

impl Connect {
    pub(crate) fn is_enabled(&self) -> bool {
        self.enabled != Some(false)
    }

    pub(crate) fn require_enabled(&self) -> Result<(), Refusal> {
        match self.is_enabled() {
            true => Ok(()),
            false => Err(Refusal::failed("Connect must be enabled in order to use this endpoint")),
        }
    }

    /// Reads and checks the options, once all sources are merged. A mesh that is off needs none.
    pub(super) fn read_authority(&mut self) -> Result<(), SettingsError> {
        let refused = |error: &dyn Display| invalid("connect", error);
        if !self.is_enabled() {
            return Ok(());
        }
        let options = AuthorityOptions::read(&self.ca_provider, self.ca_config.take());
        self.authority = options.map_err(|error| refused(&error))?;
        let configuration = self.authority.configuration().map_err(|error| refused(&error))?;
        Authority::check(&configuration, now().as_second()).map_err(|error| refused(&error))
    }
}

/// `ca_config` in the settings, and `Config` in the API. Zero and empty values are not set.
#[derive(Clone, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct AuthorityOptions {
    pub(crate) cluster_id: String,
    leaf_cert_ttl: GoDuration,
    root_cert_ttl: GoDuration,
    pub(crate) intermediate_cert_ttl: GoDuration,
    private_key: String,
    private_key_type: String,
    /// A number, or its text, which Terraform sends.
    private_key_bits: Value,
    root_cert: String,
    /// Consul's own provider shows this as its `State`.
    pub(crate) test_state: BTreeMap<String, String>,
}

impl AuthorityOptions {
    pub(crate) fn read(provider: &str, options: Value) -> Result<Self, Refusal> {
        if !["", "consul"].contains(&provider) {
            return Err(Refusal::unsupported(&format!(
                "the CA provider {provider:?}: use \"consul\", if necessary with your own PrivateKey and RootCert"
            )));
        }
        if options.is_null() {
            return Ok(Self::default());
        }
        let (options, mut unknown) = json::decode::<Self>(options).map_err(Refusal::bad)?;
        unknown.retain(|name| !classes::tunes_authority(name));
        if let Some(name) = unknown.first() {
            return Err(Refusal::bad(format!("The authority has no option {name:?}")));
        }
        if !options.cluster_id.is_empty() && !is_uuid(&options.cluster_id) {
            return Err(Refusal::bad("cluster_id must be a UUID"));
        }
        if json::encoded_bytes(&options.test_state) > STATE_BYTES_MAX {
            return Err(Refusal::bad(format!("test_state exceeds {STATE_BYTES_MAX} bytes")));
        }
        options.key_kind().map(|_| options)
    }

    pub(crate) fn configuration(&self) -> Result<Configuration, Refusal> {
        let seconds = |given: GoDuration, default: Seconds| match given.is_zero() {
            true => default,
            false => given.0.as_secs().try_into().unwrap_or(Seconds::MAX),
        };
        let text = |given: &str| (!given.trim().is_empty()).then(|| given.to_owned());
        Ok(Configuration {
            lifetimes: Lifetimes {
                leaf: seconds(self.leaf_cert_ttl, Lifetimes::default().leaf),
                root: seconds(self.root_cert_ttl, Lifetimes::default().root),
            },
            key_kind: self.key_kind()?,
            private_key: text(&self.private_key).map(PrivateKey::from),
            root_certificate: text(&self.root_cert),
        })
    }

    fn key_kind(&self) -> Result<Option<KeyKind>, Refusal> {
        let bits = match &self.private_key_bits {
            Value::Null => Ok(0),
            Value::String(text) => text.parse(),
            number => number.to_string().parse(),
        };
        let bits = bits.map_err(|_| Refusal::bad("PrivateKeyBits must be a number"))?;
        Ok(Some(match (&*self.private_key_type.to_ascii_lowercase(), bits) {
            ("", 0) => return Ok(None),
            ("ec", 0) => KeyKind::default(),
            ("" | "ec", bits) => KeyKind::Ec(bits),
            ("rsa", bits) => KeyKind::Rsa(bits),
            _ => return Err(Refusal::bad("PrivateKeyType must be ec or rsa")),
        }))
    }
}

#[test]
fn a_mistake_in_the_block_stops_the_start() {
    let load = |text: &str| super::Settings::load(&[super::Source::Text(text.to_owned())]);
    for (text, problem) in [
        ("connect = true", "connect: expected one block"),
        (r#"connect { enabled = "yes" }"#, "expected a boolean"),
        (r#"connect { ca_provider = "vault" ca_config { token = "t" } }"#, "provider \"vault\""),
        (r#"connect { ca_config { cluster_id = "a/b" } }"#, "must be a UUID"),
        (r#"connect { ca_config { leaf_ttl = "1h" } }"#, "no option \"leaf_ttl\""),
        (r#"connect { ca_config { leaf_cert_ttl = "1s" } }"#, "LeafCertTTL"),
        (r#"connect { ca_config { private_key = "key" } }"#, "PrivateKey"),
    ] {
        let error = load(text).err().expect(text).to_string();
        assert!(error.contains(problem), "{text}: {error}");
    }
    assert!(load(r#"connect { enabled = false, ca_provider = "vault" }"#).is_ok());
}
