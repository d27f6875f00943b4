//! The replicated state of the authority, and its changes.
//!
//! Proxies learn of a rotation at different times, and of roots and leaves in any order. Two rules
//! let every pair of them talk meanwhile:
//!
//! - A retired root stays trusted until its last leaf has expired. So new roots accept old leaves.
//! - Each root signs its successor, and a leaf comes with all of these certificates. So old roots
//!   accept new leaves, also after several rotations.

use rcgen::KeyPair;
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};

use crate::Seconds;
use crate::answers::{RootInfo, Roots};
use crate::configuration::{Configuration, Lifetimes};
use crate::error::AuthorityError::{self, RootCert};
use crate::keys::{KeyKind, PrivateKey};
use crate::root::{Root, colon_hex, timestamp};

/// Each retired root adds a certificate to a chain, and rustls follows at most six.
const RETIRED_MAX: usize = 6;
/// Operators leave room for the renewal of an expiring root.
const RETIRED_BY_OPERATORS_MAX: usize = RETIRED_MAX - 1;
/// A generated root is replaced in the last of so many parts of its life.
const LIFE_PARTS: Seconds = 5;

/// What a rotation does about the earlier roots.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Handover {
    /// They stay trusted, and vouch for the new root. No call fails.
    CrossSigned,
    /// They stay trusted, but a proxy refuses new leaves until it knows the new root.
    WithoutCrossSigning,
    /// They lose all trust at once, as they must after a key has leaked.
    DropOldRoots,
}

/// The root that signs.
#[derive(Clone, Debug, Deserialize, PartialEq, Eq, Serialize)]
struct Active {
    certificate: String,
    key: PrivateKey,
    /// Whether an operator has supplied the certificate.
    is_supplied: bool,
    /// Until then, leaves from before the last change of lifetimes can be valid.
    trusted_until: Seconds,
}

/// An earlier root. Its key is gone.
#[derive(Clone, Debug, Deserialize, PartialEq, Eq, Serialize)]
struct Retired {
    certificate: String,
    /// The next root, signed by this one.
    successor: Option<String>,
    trusted_until: Seconds,
}

/// The authority of a cluster. Its serialized form contains the private key.
#[derive(Clone, Debug, Deserialize, PartialEq, Eq, Serialize)]
pub struct Authority {
    cluster_id: String,
    lifetimes: Lifetimes,
    active: Active,
    /// The oldest comes first.
    retired: Vec<Retired>,
}

fn trust_domain(cluster_id: &str) -> String {
    format!("{cluster_id}.consul")
}

impl Active {
    /// Checks the configured certificate, or else makes one.
    fn new(
        key: &KeyPair,
        configuration: &Configuration,
        trust_domain: &str,
        now: Seconds,
    ) -> Result<Self, AuthorityError> {
        let certificate = match &configuration.root_certificate {
            Some(supplied) => format!("{}\n", supplied.trim()),
            None => Root::generate(key, trust_domain, configuration.lifetimes.root, now)?,
        };
        let root = Root::parse(&certificate)?;
        if root.public_key != key.public_key_raw() {
            return Err(RootCert("needs its own key in PrivateKey"));
        }
        check_validity(&root, configuration.lifetimes, now)?;
        let is_supplied = configuration.root_certificate.is_some();
        Ok(Self { certificate, key: key.serialize_pem().into(), is_supplied, trusted_until: 0 })
    }
}

/// Refuses a root that proxies would refuse, or that the authority would replace at once.
fn check_validity(root: &Root, lifetimes: Lifetimes, now: Seconds) -> Result<(), AuthorityError> {
    if root.not_before > now || root.not_after <= now + lifetimes.overlap() {
        return Err(RootCert("must be valid now, and for ten minutes longer than LeafCertTTL"));
    }
    Ok(())
}

impl Authority {
    /// An authority with its first root. The cluster's ID is a UUID, and names the trust domain.
    pub fn new(
        cluster_id: &str,
        configuration: &Configuration,
        now: Seconds,
    ) -> Result<Self, AuthorityError> {
        configuration.lifetimes.check()?;
        let key = match &configuration.private_key {
            Some(supplied) => supplied.parse()?,
            None => configuration.key_kind.unwrap_or_default().generate()?,
        };
        let cluster_id = cluster_id.to_ascii_lowercase();
        let active = Active::new(&key, configuration, &trust_domain(&cluster_id), now)?;
        Ok(Self { cluster_id, lifetimes: configuration.lifetimes, active, retired: Vec::new() })
    }

    /// Refuses a configuration that can never make a first root. A supplied root may have expired:
    /// settings still name it long after a cluster has rotated away from it.
    pub fn check(configuration: &Configuration, now: Seconds) -> Result<(), AuthorityError> {
        const ANY_CLUSTER: &str = "00000000-0000-0000-0000-000000000000";
        let supplied = configuration.root_certificate.as_deref().map(Root::parse).transpose()?;
        let time = supplied.map_or(now, |root| root.not_before);
        Self::new(ANY_CLUSTER, configuration, time).map(drop)
    }

    /// With a new configuration. Rotates if that has another key, so it is safe to repeat.
    pub fn configured(
        mut self,
        configuration: &Configuration,
        handover: Handover,
        now: Seconds,
    ) -> Result<Self, AuthorityError> {
        configuration.lifetimes.check()?;
        if self.lifetimes != configuration.lifetimes {
            self.active.trusted_until = self.last_leaf_ends(now);
            self.lifetimes = configuration.lifetimes;
        }
        if handover == Handover::DropOldRoots {
            self.retired.clear();
        }
        let current = self.active_root()?;
        let has_certificate = configuration.root_certificate.is_some();
        let key = match (&configuration.private_key, configuration.key_kind) {
            (Some(supplied), _) => supplied.parse()?,
            (None, Some(kind)) if kind != current.key_kind && !has_certificate => {
                kind.generate()?
            }
            (None, _) => self.key()?,
        };
        if key.public_key_raw() == current.public_key && !has_certificate {
            if self.active.is_supplied {
                check_validity(&current, self.lifetimes, now)?;
            }
            return Ok(self);
        }
        let next = Active::new(&key, configuration, &self.trust_domain(), now)?;
        if Root::parse(&next.certificate)?.is_same_issuer(&current) {
            // For example, the operator has extended the certificate. All leaves stay valid.
            self.active = Active { trusted_until: self.active.trusted_until, ..next };
            return Ok(self);
        }
        self.check_room(handover)?;
        self.succeeded_by(next, handover, now)
    }

    /// With a new, generated root.
    pub fn rotated(self, handover: Handover, now: Seconds) -> Result<Self, AuthorityError> {
        self.check_room(handover)?;
        let next = self.generate_next(now)?;
        self.succeeded_by(next, handover, now)
    }

    /// Without the roots whose leaves have expired, and with a new root if the active one ends soon.
    pub fn maintained(mut self, now: Seconds) -> Result<Self, AuthorityError> {
        // A restored snapshot can hold any numbers.
        self.lifetimes.check()?;
        // Only the oldest roots can go, because chains to them pass through all later ones.
        let unused = self.retired.iter().take_while(|root| root.trusted_until < now).count();
        self.retired.drain(..unused);
        let root = self.active_root()?;
        // Programs outside the mesh may trust a supplied root, so it stays as long as it can.
        let reserve = match self.active.is_supplied {
            true => 0,
            false => (root.not_after - root.not_before) / LIFE_PARTS,
        };
        if root.not_after - now > reserve.max(self.lifetimes.overlap()) {
            return Ok(self);
        }
        // To lose the oldest root harms fewer calls than to let the active one expire.
        self.retired.drain(..(self.retired.len() + 1).saturating_sub(RETIRED_MAX));
        let next = self.generate_next(now)?;
        self.succeeded_by(next, Handover::CrossSigned, now)
    }

    /// Identifies the keys of all trusted roots, from the oldest to the active one. Unlike a root's ID,
    /// this stays the same for a new certificate.
    pub(crate) fn key_digests(&self) -> Result<Vec<String>, AuthorityError> {
        let of_root = |root: Root| colon_hex(&digest(&SHA256, &root.public_key).as_ref()[..16]);
        self.certificates().map(|certificate| Root::parse(certificate).map(of_root)).collect()
    }

    /// Without so many of the oldest roots, and with a new one if none is left.
    pub(crate) fn without_oldest(
        mut self,
        count: usize,
        now: Seconds,
    ) -> Result<Self, AuthorityError> {
        if count > self.retired.len() {
            self.lifetimes.check()?;
            return self.rotated(Handover::DropOldRoots, now);
        }
        self.retired.drain(..count);
        Ok(self)
    }

    fn check_room(&self, handover: Handover) -> Result<(), AuthorityError> {
        if handover != Handover::DropOldRoots && self.retired.len() >= RETIRED_BY_OPERATORS_MAX {
            return Err(AuthorityError::TooManyRoots(timestamp(self.retired[0].trusted_until)));
        }
        Ok(())
    }

    fn generate_next(&self, now: Seconds) -> Result<Active, AuthorityError> {
        let kind = match self.key_kind()? {
            KeyKind::Rsa(_) => KeyKind::default(),
            curve => curve,
        };
        let configuration = Configuration { lifetimes: self.lifetimes, ..Default::default() };
        Active::new(&kind.generate()?, &configuration, &self.trust_domain(), now)
    }

    fn succeeded_by(
        mut self,
        next: Active,
        handover: Handover,
        now: Seconds,
    ) -> Result<Self, AuthorityError> {
        let next_root = Root::parse(&next.certificate)?;
        for certificate in self.certificates() {
            if Root::parse(certificate)?.public_key == next_root.public_key {
                return Err(AuthorityError::KeyInUse);
            }
        }
        let successor = match handover {
            Handover::DropOldRoots => {
                return Ok(Self { active: next, retired: Vec::new(), ..self });
            }
            Handover::WithoutCrossSigning => None,
            Handover::CrossSigned => {
                let (issuer, key) = (self.active_root()?.issuer(self.key()?), next.key.parse()?);
                Some(next_root.cross_signed(&key, &issuer, &self.trust_domain(), now)?)
            }
        };
        let trusted_until = self.last_leaf_ends(now);
        let Active { certificate, .. } = std::mem::replace(&mut self.active, next);
        self.retired.push(Retired { certificate, successor, trusted_until });
        Ok(self)
    }

    /// When all leaves that the active root has signed so far have expired.
    fn last_leaf_ends(&self, now: Seconds) -> Seconds {
        self.active.trusted_until.max(now + self.lifetimes.overlap())
    }

    /// Of all trusted roots, from the oldest to the active one.
    fn certificates(&self) -> impl Iterator<Item = &String> {
        self.retired.iter().map(|root| &root.certificate).chain([&self.active.certificate])
    }

    /// The certificates that follow a new leaf, in the order of its chain.
    pub(crate) fn cross_certificates(&self) -> Vec<String> {
        chain_through(&self.retired)
    }

    pub(crate) fn active_root(&self) -> Result<Root, AuthorityError> {
        Root::parse(&self.active.certificate)
    }

    pub(crate) fn key(&self) -> Result<KeyPair, AuthorityError> {
        self.active.key.parse()
    }

    /// The host in the identity of each service. It never changes.
    pub fn trust_domain(&self) -> String {
        trust_domain(&self.cluster_id)
    }

    /// Whether the active root is valid for the whole life of a new leaf.
    pub fn outlives_leaf(&self, now: Seconds) -> bool {
        self.active_root().is_ok_and(|root| root.not_after - now >= self.lifetimes.leaf)
    }

    /// Of new certificates.
    pub fn lifetimes(&self) -> Lifetimes {
        self.lifetimes
    }

    /// Of the active root.
    pub fn key_kind(&self) -> Result<KeyKind, AuthorityError> {
        Ok(self.active_root()?.key_kind)
    }

    /// The active root's certificate, if it is an operator's own.
    pub fn supplied_certificate(&self) -> Option<&str> {
        self.active.is_supplied.then_some(&*self.active.certificate)
    }

    /// The trusted roots, without indexes.
    pub fn roots(&self) -> Result<Roots, AuthorityError> {
        let mut roots = Roots { trust_domain: self.trust_domain(), ..Roots::default() };
        for (place, certificate) in self.certificates().enumerate() {
            let (root, chain) = (Root::parse(certificate)?, chain_through(&self.retired[..place]));
            roots.active_root_id.clone_from(&root.id);
            roots.roots.push(RootInfo {
                id: root.id,
                name: "Consul CA Primary Cert".to_owned(),
                serial_number: root.serial_number,
                signing_key_id: colon_hex(&root.key_id),
                external_trust_domain: self.cluster_id.clone(),
                not_before: timestamp(root.not_before),
                not_after: timestamp(root.not_after),
                root_cert: certificate.clone(),
                intermediate_certs: Some(chain).filter(|chain| !chain.is_empty()),
                active: place == self.retired.len(),
                private_key_type: root.key_kind.name().to_owned(),
                private_key_bits: root.key_kind.bits(),
                ..RootInfo::default()
            });
        }
        Ok(roots)
    }
}

/// Leads back from the root after these, as far as each has signed its successor.
fn chain_through(predecessors: &[Retired]) -> Vec<String> {
    predecessors.iter().rev().map_while(|root| root.successor.clone()).collect()
}
