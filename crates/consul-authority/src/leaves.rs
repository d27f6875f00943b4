//! The certificates of services. An agent makes the key, and a server signs its public half.

use std::net::IpAddr;
use std::time::Duration;

use rcgen::{
    ExtendedKeyUsagePurpose, IsCa, KeyPair, PKCS_ECDSA_P256_SHA256, PublicKeyData, SanType,
    SignatureAlgorithm,
};
use serde::{Deserialize, Serialize};

use crate::Seconds;
use crate::answers::Leaf;
use crate::authority::Authority;
use crate::error::AuthorityError;
use crate::identity::{ServiceId, agent_uri};
use crate::root::{colon_hex, common_params, timestamp};

/// The key of a leaf that is not signed yet.
pub struct LeafKey(KeyPair);

impl LeafKey {
    /// A new key on P-256.
    pub fn generate() -> Result<Self, AuthorityError> {
        Ok(Self(KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?))
    }

    /// Reads a key that its owner has stored.
    pub fn from_pem(pem: &str) -> Result<Self, AuthorityError> {
        Ok(Self(KeyPair::from_pem(pem)?))
    }

    /// The half for [`Authority::sign`].
    pub fn public(&self) -> &[u8] {
        self.0.public_key_raw()
    }

    /// Joins the key with its certificate.
    pub fn into_leaf(self, service: &str, signed: &Signed, index: u64) -> Leaf {
        Leaf {
            serial_number: signed.serial_number.clone(),
            cert_pem: signed.chain.clone(),
            private_key_pem: self.0.serialize_pem(),
            service: service.to_owned(),
            service_uri: signed.uri.clone(),
            valid_after: timestamp(signed.not_before),
            valid_before: timestamp(signed.not_after),
            create_index: index,
            modify_index: index,
        }
    }
}

/// A certificate, as a server sends it to an agent.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Signed {
    /// The ID of the root that has signed it.
    pub root_id: String,
    pub(crate) chain: String,
    serial_number: String,
    uri: String,
    signed_at: Seconds,
    not_before: Seconds,
    pub(crate) not_after: Seconds,
}

impl Signed {
    /// The certificate and its links to earlier roots, in PEM.
    pub fn chain(&self) -> &str {
        &self.chain
    }

    /// From its signing to its end. Both are by the server's clock, so the agent's may be wrong.
    pub fn lifetime(&self) -> Duration {
        Duration::from_secs(self.not_after.saturating_sub(self.signed_at).max(1).unsigned_abs())
    }

    /// The age at which to renew: 60 to 90 % of the lifetime, so that agents spread their requests.
    pub fn renewal_age(&self, random: u64) -> Duration {
        self.lifetime().mul_f64(0.6 + 0.3 * (random as f64 / u64::MAX as f64))
    }
}

/// What a certificate stands for.
#[derive(Clone, Copy)]
pub enum Bearer<'a> {
    Service(&'a str),
    /// The agent of this node. No proxy takes its certificate for that of a service.
    Agent(&'a str),
}

struct PublicPoint<'a>(&'a [u8]);

impl PublicKeyData for PublicPoint<'_> {
    fn der_bytes(&self) -> &[u8] {
        self.0
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        &PKCS_ECDSA_P256_SHA256
    }
}

impl Authority {
    /// Refuses a name or key that no authority would sign.
    pub fn check_request(service: &str, public_key: &[u8]) -> Result<(), AuthorityError> {
        ServiceId::check_name(service)?;
        match public_key {
            [4, coordinates @ ..] if coordinates.len() == 64 => Ok(()),
            _ => Err(AuthorityError::LeafKey),
        }
    }

    /// Makes a certificate. `hosts` are names and IP addresses for clients outside the mesh. The caller
    /// has checked the right to it.
    pub fn sign(
        &self,
        datacenter: &str,
        bearer: Bearer<'_>,
        hosts: &[String],
        public_key: &[u8],
        now: Seconds,
    ) -> Result<Signed, AuthorityError> {
        let (Bearer::Service(name) | Bearer::Agent(name)) = bearer;
        Self::check_request(name, public_key)?;
        let trust_domain = self.trust_domain();
        let uri = match bearer {
            Bearer::Service(_) => {
                let (datacenter, service) = (datacenter.to_owned(), name.to_owned());
                ServiceId { trust_domain, datacenter, service }.to_string()
            }
            Bearer::Agent(_) => agent_uri(&trust_domain, datacenter, name),
        };
        let root = self.active_root()?;
        let not_after = root.not_after.min(now.saturating_add(self.lifetimes().leaf));
        let mut params = common_params(uri.clone(), now, not_after)?;
        for host in hosts {
            params.subject_alt_names.push(match host.parse::<IpAddr>() {
                Ok(address) => SanType::IpAddress(address),
                Err(_) => SanType::DnsName(host.as_str().try_into()?),
            });
        }
        params.is_ca = IsCa::ExplicitNoCa;
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ClientAuth, ExtendedKeyUsagePurpose::ServerAuth];
        let leaf = params.signed_by(&PublicPoint(public_key), &root.issuer(self.key()?))?;
        Ok(Signed {
            root_id: root.id,
            chain: leaf.pem() + &self.cross_certificates().concat(),
            serial_number: colon_hex(params.serial_number.as_ref().map_or(&[], AsRef::as_ref)),
            uri,
            signed_at: now,
            not_before: params.not_before.unix_timestamp(),
            not_after,
        })
    }
}
