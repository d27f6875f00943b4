//! The certificate of one root: how it is made, read and checked.

use jiff::SignedDuration;
use jiff::civil::DateTime;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, DnValue, IsCa, Issuer,
    KeyIdMethod, KeyPair, KeyUsagePurpose, SanType, SerialNumber,
};
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use ring::rand::{SecureRandom as _, SystemRandom};
use x509_parser::asn1_rs::Tag;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::ParsedExtension;
use x509_parser::pem::Pem;
use x509_parser::public_key::PublicKey;
use x509_parser::time::ASN1Time;
use x509_parser::x509::X509Name;

use crate::error::AuthorityError::{self, RootCert};
use crate::keys::{KeyKind, PEM_BYTES_MAX};
use crate::{CLOCK_SKEW_MAX, Seconds};

const UNREADABLE: AuthorityError = RootCert("must be one certificate in PEM, of at most 8 KiB");

/// What the authority needs to know of a root's certificate.
pub(crate) struct Root {
    /// Its SHA-1 fingerprint, as in Consul.
    pub(crate) id: String,
    pub(crate) serial_number: u64,
    pub(crate) not_before: Seconds,
    pub(crate) not_after: Seconds,
    pub(crate) key_kind: KeyKind,
    pub(crate) key_id: Vec<u8>,
    pub(crate) public_key: Vec<u8>,
    subject: DistinguishedName,
}

impl Root {
    /// Returns the certificate in PEM.
    pub(crate) fn generate(
        key: &KeyPair,
        trust_domain: &str,
        lifetime: Seconds,
        now: Seconds,
    ) -> Result<String, AuthorityError> {
        // Six bytes stay exact as a number in JavaScript.
        let serial_number = random_serial_number::<6>();
        let mut params = authority_params(trust_domain, now, now + lifetime)?;
        // Verifiers look up issuers by name, so each root has its own.
        let name = format!("Quorate mesh root {}", colon_hex(serial_number.as_ref()));
        params.distinguished_name.push(DnType::CommonName, name);
        params.serial_number = Some(serial_number);
        Ok(params.self_signed(key)?.pem())
    }

    /// Refuses a certificate under which leaves or later roots would not verify.
    pub(crate) fn parse(pem: &str) -> Result<Self, AuthorityError> {
        // Every client sees this text, so a key that was pasted with it must not pass.
        let text = pem.trim();
        let is_alone = text.starts_with("-----BEGIN CERTIFICATE-----")
            && text.ends_with("-----END CERTIFICATE-----")
            && text.matches("-----").count() == 4;
        if !is_alone || pem.len() > PEM_BYTES_MAX {
            return Err(UNREADABLE);
        }
        let block = Pem::iter_from_buffer(text.as_bytes()).next().and_then(Result::ok);
        let block = block.ok_or(UNREADABLE)?;
        let certificate = block.parse_x509().map_err(|_| UNREADABLE)?;
        let serial_bytes = certificate.raw_serial().iter();
        Ok(Self {
            id: colon_hex(digest(&SHA1_FOR_LEGACY_USE_ONLY, &block.contents).as_ref()),
            serial_number: serial_bytes.fold(0, |number, &byte| (number << 8) | u64::from(byte)),
            not_before: certificate.validity().not_before.timestamp(),
            not_after: certificate.validity().not_after.timestamp(),
            key_kind: match certificate.public_key().parsed() {
                Ok(PublicKey::EC(point)) => KeyKind::Ec(point.key_size()),
                Ok(PublicKey::RSA(key)) => KeyKind::Rsa(key.key_size()),
                _ => return Err(RootCert("must have a key of the type ec or rsa")),
            },
            key_id: check_extensions(&certificate)?,
            public_key: certificate.public_key().subject_public_key.data.to_vec(),
            subject: copy_name(certificate.subject())
                .ok_or(RootCert("must have a subject in UTF-8 that repeats no attribute"))?,
        })
    }

    /// Whether the leaves of either root verify under the other.
    pub(crate) fn is_same_issuer(&self, other: &Self) -> bool {
        self.public_key == other.public_key
            && self.subject == other.subject
            && self.key_id == other.key_id
    }

    pub(crate) fn issuer(&self, key: KeyPair) -> Issuer<'static, KeyPair> {
        Issuer::new(self.named(CertificateParams::default()), key)
    }

    /// A second certificate for this root's name and key, from its predecessor.
    pub(crate) fn cross_signed(
        &self,
        key: &KeyPair,
        predecessor: &Issuer<'_, KeyPair>,
        trust_domain: &str,
        now: Seconds,
    ) -> Result<String, AuthorityError> {
        let params = self.named(authority_params(trust_domain, now, self.not_after)?);
        Ok(params.signed_by(key, predecessor)?.pem())
    }

    fn named(&self, mut params: CertificateParams) -> CertificateParams {
        params.distinguished_name = self.subject.clone();
        params.key_identifier_method = KeyIdMethod::PreSpecified(self.key_id.clone());
        params
    }
}

/// Returns the identifier of the key.
fn check_extensions(certificate: &X509Certificate<'_>) -> Result<Vec<u8>, AuthorityError> {
    if !certificate.is_ca() {
        return Err(RootCert("must have the basic constraint CA:TRUE"));
    }
    let mut key_id = None;
    for extension in certificate.extensions() {
        match extension.parsed_extension() {
            ParsedExtension::SubjectKeyIdentifier(id) => key_id = Some(id.0.to_vec()),
            ParsedExtension::BasicConstraints(limits) if limits.path_len_constraint.is_some() => {
                return Err(RootCert("must not limit the path length: it signs the next root"));
            }
            ParsedExtension::NameConstraints(_) => {
                return Err(RootCert("must have no name constraints"));
            }
            ParsedExtension::KeyUsage(usage) if !usage.key_cert_sign() => {
                return Err(RootCert("must have the key usage keyCertSign"));
            }
            ParsedExtension::ExtendedKeyUsage(usage)
                if !(usage.client_auth && usage.server_auth) =>
            {
                return Err(RootCert("must allow both clientAuth and serverAuth"));
            }
            _ => {}
        }
    }
    key_id.ok_or(RootCert("must have a subject key identifier"))
}

/// `None` unless rcgen can write the name with the same bytes, which verifiers compare.
fn copy_name(name: &X509Name<'_>) -> Option<DistinguishedName> {
    let mut copy = DistinguishedName::new();
    for part in name.iter() {
        let [attribute] = Vec::from_iter(part.iter())[..] else { return None };
        // The encoder panics on an invalid identifier, and on a printable string with `?`.
        let identifier = Vec::from_iter(attribute.attr_type().iter()?);
        let [0..=2, 0..=39, ..] = identifier[..] else { return None };
        let kind = DnType::from_oid(&identifier);
        let text = attribute.as_str().ok().filter(|_| copy.get(&kind).is_none())?;
        let value = match attribute.attr_value().tag() {
            Tag::Utf8String => DnValue::Utf8String(text.to_owned()),
            Tag::PrintableString if !text.contains('?') => {
                DnValue::PrintableString(text.try_into().ok()?)
            }
            Tag::Ia5String => DnValue::Ia5String(text.try_into().ok()?),
            _ => return None,
        };
        copy.push(kind, value);
    }
    name.iter().next().map(|_| copy)
}

fn authority_params(
    trust_domain: &str,
    now: Seconds,
    not_after: Seconds,
) -> Result<CertificateParams, AuthorityError> {
    let mut params = common_params(format!("spiffe://{trust_domain}"), now, not_after)?;
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages.extend([KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign]);
    Ok(params)
}

/// What all certificates of the mesh have. The subject is empty.
pub(crate) fn common_params(
    uri: String,
    now: Seconds,
    not_after: Seconds,
) -> Result<CertificateParams, rcgen::Error> {
    let date = |time: Seconds| {
        let time = ASN1Time::from_timestamp(time.max(0)).map_err(|_| rcgen::Error::Time);
        time.map(|time| time.to_datetime())
    };
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.subject_alt_names = vec![SanType::URI(uri.try_into()?)];
    params.serial_number = Some(random_serial_number::<16>());
    params.not_before = date(now - CLOCK_SKEW_MAX)?;
    params.not_after = date(not_after)?;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.use_authority_key_identifier_extension = true;
    Ok(params)
}

/// Random, so that any server can sign without a write.
fn random_serial_number<const BYTES: usize>() -> SerialNumber {
    let mut bytes = [0; BYTES];
    SystemRandom::new().fill(&mut bytes).expect("the system provides random numbers");
    // A positive number without a leading zero has these very bytes in DER.
    bytes[0] = (bytes[0] & 0x7f) | 0x40;
    SerialNumber::from_slice(&bytes)
}

pub(crate) fn colon_hex(bytes: &[u8]) -> String {
    Vec::from_iter(bytes.iter().map(|byte| format!("{byte:02x}"))).join(":")
}

/// RFC 3339; empty beyond the year 9999.
pub(crate) fn timestamp(time: Seconds) -> String {
    // A `Timestamp` cannot hold the last day of 9999, on which a certificate without an end expires.
    const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);
    let date = EPOCH.checked_add(SignedDuration::from_secs(time));
    date.map(|date| format!("{date}Z")).unwrap_or_default()
}

#[test]
fn times_reach_the_end_of_the_year_9999() {
    let texts = [0, 253_402_300_799, 253_402_300_800].map(timestamp);
    assert_eq!(texts, ["1970-01-01T00:00:00Z", "9999-12-31T23:59:59Z", ""]);
}
