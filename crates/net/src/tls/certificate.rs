//! The parts of certificates and revocation lists that the TLS library does not show (RFC 5280).
//!
//! The parser accepts more than the standard allows, such as unknown elements at the end of a
//! sequence. This module refuses them.

use std::collections::BTreeSet;
use std::slice;
use std::time::Duration;

use tokio_rustls::rustls::pki_types::{SignatureVerificationAlgorithm, UnixTime};
use x509_parser::asn1_rs::{Any, DerParser, SequenceIterator, Tag};
use x509_parser::certificate::X509Certificate;
use x509_parser::num_bigint::BigUint;
use x509_parser::prelude::FromDer as _;
use x509_parser::revocation_list::CertificateRevocationList;
use x509_parser::time::ASN1Time;
use x509_parser::x509::X509Version;

const BIT_STRING: u8 = 0x03;
pub(super) const SEQUENCE: u8 = 0x30;

/// The tag of the optional extensions.
const EXTENSIONS: Tag = Tag(3);

/// What the owner of a certificate may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Usage {
    Server,
    Client,
}

/// A certificate, split into its parts. Nothing in it is verified.
///
/// Names and keys are the contents of their DER sequences, as in the TLS library's trust anchors.
#[derive(Debug)]
pub(super) struct Certificate<'a> {
    parsed: X509Certificate<'a>,
    /// 1, 2 or 3. Only version 3 has extensions.
    pub(super) version: u8,
    algorithm: &'a [u8],
    signature: &'a [u8],
    pub(super) issuer: &'a [u8],
    validity: &'a [u8],
    pub(super) public_key: &'a [u8],
}

impl<'a> Certificate<'a> {
    pub(super) fn parse(certificate: &'a [u8]) -> Option<Self> {
        let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
        let version = match parsed.version() {
            X509Version::V1 => 1,
            X509Version::V2 => 2,
            X509Version::V3 => 3,
            _ => return None,
        };
        let [content] = exactly([SEQUENCE], certificate)?;
        let [signed, algorithm, signature] = exactly([SEQUENCE, SEQUENCE, BIT_STRING], content)?;
        let mut fields = elements(signed)?;
        if version < 3 && fields.iter().any(|field| field.tag() == EXTENSIONS) {
            return None;
        }
        fields.retain(|field| field.tag() == Tag::Sequence);
        let [signed_algorithm, issuer, validity, _subject, public_key] = fields.try_into().ok()?;
        // The parser ignores the rest of a name after a malformed part.
        exactly([SEQUENCE], parsed.subject().as_raw())?;
        (signed_algorithm.data == algorithm).then_some(Self {
            parsed,
            version,
            algorithm,
            signature: bits(signature)?,
            issuer: issuer.data,
            validity: validity.data,
            public_key: public_key.data,
        })
    }

    pub(super) fn serial(&self) -> &BigUint {
        &self.parsed.serial
    }

    /// The public key with the tag and length of its sequence.
    pub(super) fn public_key_info(&self) -> &'a [u8] {
        self.parsed.subject_pki.raw
    }

    /// The common name of the subject. Of several it is the last, as in Go.
    pub(super) fn common_name(&self) -> Option<&'a [u8]> {
        let names = self.parsed.tbs_certificate.subject.iter_common_name();
        names.last().map(|name| name.attr_value().data)
    }

    /// Whether the certificate has `CA:TRUE`.
    pub(super) fn is_authority(&self) -> bool {
        self.parsed.is_ca()
    }

    /// Whether the certificate is for this usage. Without a list, it is for all usages.
    pub(super) fn is_for(&self, usage: Usage) -> bool {
        match self.parsed.extended_key_usage() {
            Ok(Some(listed)) => match usage {
                Usage::Server => listed.value.any || listed.value.server_auth,
                Usage::Client => listed.value.any || listed.value.client_auth,
            },
            Ok(None) => true,
            Err(_) => false,
        }
    }

    /// The first and the last second of its validity, since 1970.
    pub(super) fn validity(&self) -> Option<(UnixTime, UnixTime)> {
        let validity = self.parsed.validity();
        let is_exact = elements(self.validity)?.iter().all(is_exact_time);
        is_exact.then(|| (since_1970(validity.not_before), since_1970(validity.not_after)))
    }

    /// Whether the owner of this public key signed the certificate.
    pub(super) fn is_signed_by(
        &self,
        public_key: &[u8],
        algorithms: &[&dyn SignatureVerificationAlgorithm],
    ) -> bool {
        let signed = self.parsed.tbs_certificate.as_ref();
        let mut algorithms =
            algorithms.iter().filter(|known| known.signature_alg_id().as_ref() == self.algorithm);
        algorithms.any(|&known| is_signature(known, public_key, signed, self.signature))
    }
}

/// Whether the owner of the public key signed the message with this algorithm. The key is the
/// content of its DER sequence.
pub(super) fn is_signature(
    algorithm: &dyn SignatureVerificationAlgorithm,
    public_key: &[u8],
    message: &[u8],
    signature: &[u8],
) -> bool {
    let Some([id, key]) = exactly([SEQUENCE, BIT_STRING], public_key) else { return false };
    id == algorithm.public_key_alg_id().as_ref()
        && bits(key).is_some_and(|key| algorithm.verify_signature(key, message, signature).is_ok())
}

/// The serial numbers in a revocation list.
pub(super) fn revoked_serials(list: &[u8]) -> Option<BTreeSet<BigUint>> {
    let (rest, list) = CertificateRevocationList::from_der(list).ok()?;
    let serials = list.iter_revoked_certificates().map(|revoked| revoked.serial().clone());
    rest.is_empty().then(|| serials.collect())
}

/// The contents of the elements, if the input consists of exactly these.
fn exactly<const N: usize>(tags: [u8; N], bytes: &[u8]) -> Option<[&[u8]; N]> {
    let elements: [Any<'_>; N] = elements(bytes)?.try_into().ok()?;
    let mut pairs = elements.iter().zip(&tags);
    pairs
        .all(|(element, tag)| element.header.raw_tag() == Some(slice::from_ref(tag)))
        .then(|| elements.map(|element| element.data))
}

/// All elements of the input, if it contains nothing else.
fn elements(bytes: &[u8]) -> Option<Vec<Any<'_>>> {
    SequenceIterator::<Any<'_>, DerParser>::new(bytes).collect::<Result<_, _>>().ok()
}

/// The bytes of a bit string without unused bits.
fn bits(content: &[u8]) -> Option<&[u8]> {
    content.strip_prefix(&[0])
}

/// Whether the time has the form `250131235959Z` or `20250131235959Z`. The parser also accepts
/// times without seconds and in other time zones.
fn is_exact_time(time: &Any<'_>) -> bool {
    let length = if time.tag() == Tag::UtcTime { 12 } else { 14 };
    let digits = time.data.strip_suffix(b"Z");
    digits.is_some_and(|digits| digits.len() == length && digits.iter().all(u8::is_ascii_digit))
}

/// Earlier times become 1970.
fn since_1970(time: ASN1Time) -> UnixTime {
    let seconds = u64::try_from(time.timestamp()).unwrap_or_default();
    UnixTime::since_unix_epoch(Duration::from_secs(seconds))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use rcgen::CustomExtension;
    use tokio_rustls::rustls::crypto::ring;
    use tokio_rustls::rustls::pki_types::pem::PemObject as _;
    use tokio_rustls::rustls::pki_types::{CertificateDer, CertificateRevocationListDer};
    use tokio_rustls::rustls::{Error, RootCertStore};

    use super::super::tests::{ECDSA_SHA256, Made, der};
    use super::super::unusual::UnusualVerifier;
    use super::*;

    const UTC_TIME: u8 = 0x17;
    const GENERALIZED_TIME: u8 = 0x18;

    fn is_accepted(authority: &Made, certificate: &[u8]) -> bool {
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_slice(authority.pem.as_bytes()).unwrap()).unwrap();
        #[expect(
            deprecated,
            reason = "the provider with post-quantum keys needs a large C library"
        )]
        let verifier = UnusualVerifier::new(&Arc::new(roots), &ring::default_provider());
        let (certificate, error) = (certificate.into(), Error::General("unusual".to_owned()));
        verifier.verify(&certificate, Usage::Client, UnixTime::now(), error).is_ok()
    }

    fn always() -> Vec<u8> {
        [b"700101000000Z", b"491231235959Z"].map(|time| der(UTC_TIME, &[time])).concat()
    }

    #[test]
    fn times_are_read_in_both_forms() {
        let made = Made::self_signed("authority", &[]);
        let read = |tag, text: &str| {
            let time = der(tag, &[text.as_bytes()]);
            let certificate = made.version_1(&made, [ECDSA_SHA256; 2], &time.repeat(2));
            let (first, last) = Certificate::parse(&certificate)?.validity()?;
            assert_eq!(first, last);
            Some(first.as_secs())
        };
        assert_eq!(read(UTC_TIME, "700101000000Z"), Some(0));
        assert_eq!(read(UTC_TIME, "000229120000Z"), Some(951_825_600));
        assert_eq!(read(UTC_TIME, "491231235959Z"), Some(2_524_607_999));
        assert_eq!(read(UTC_TIME, "500101000000Z"), Some(0), "1950 is before 1970");
        assert_eq!(read(GENERALIZED_TIME, "20500101000000Z"), Some(2_524_608_000));
        assert_eq!(read(GENERALIZED_TIME, "21000301000000Z"), Some(4_107_542_400));
        assert_eq!(read(GENERALIZED_TIME, "99991231235959Z"), Some(253_402_300_799));
        for text in ["241301000000Z", "240100000000Z", "240101240000Z", "240101000000", "Z", "24é"]
        {
            assert_eq!(read(UTC_TIME, text), None, "{text}");
        }
        for text in ["2401010000Z", "240101000000+0100"] {
            assert_eq!(read(UTC_TIME, text), None, "{text}");
        }
        for text in ["240101000000Z", "20240101000000", "20240101000000.5Z"] {
            assert_eq!(read(GENERALIZED_TIME, text), None, "{text}");
        }
    }

    #[test]
    fn a_changed_certificate_of_version_1_is_refused() {
        let authority = Made::self_signed("authority", &[]);
        let client = Made::self_signed("client", &[]);
        let certificate = authority.version_1(&client, [ECDSA_SHA256; 2], &always());
        assert!(is_accepted(&authority, &certificate));
        for length in 0..certificate.len() {
            assert!(!is_accepted(&authority, &certificate[..length]), "{length} bytes");
        }
        assert!(!is_accepted(&authority, &[&certificate[..], &[0]].concat()), "a byte more");
        let [content] = exactly([SEQUENCE], &certificate).unwrap();
        let longer = der(SEQUENCE, &[content, &der(0x05, &[])]);
        assert!(!is_accepted(&authority, &longer), "an element more");
        for bit in 0..certificate.len() * 8 {
            let mut changed = certificate.clone();
            changed[bit / 8] ^= 1 << (bit % 8);
            assert!(!is_accepted(&authority, &changed), "bit {bit}");
        }
    }

    #[test]
    fn the_signed_part_must_name_the_algorithm_of_the_signature() {
        let authority = Made::self_signed("authority", &[]);
        let ecdsa_sha384 = [&ECDSA_SHA256[..9], &[3]].concat();
        let with_null = [ECDSA_SHA256, &[0x05, 0]].concat();
        let with_half = [ECDSA_SHA256, &[0x05]].concat();
        for other in [ecdsa_sha384, with_null, with_half] {
            for algorithms in [[&other, ECDSA_SHA256], [ECDSA_SHA256, &other]] {
                let certificate = authority.version_1(&authority, algorithms, &always());
                assert!(!is_accepted(&authority, &certificate), "{algorithms:x?}");
            }
        }
    }

    #[test]
    fn an_unknown_critical_extension_is_refused() {
        let mut made = Made::self_signed("authority", &[]);
        for (is_critical, is_valid) in [(false, true), (true, false)] {
            let mut extension = CustomExtension::from_oid_content(&[1, 2, 3], vec![0x05, 0]);
            extension.set_criticality(is_critical);
            made.params.custom_extensions = vec![extension];
            let certificate = made.params.self_signed(&made.key).unwrap();
            assert_eq!(is_accepted(&made, certificate.der()), is_valid);
        }
    }

    #[test]
    fn a_malformed_revocation_list_is_refused() {
        let pem = Made::self_signed("authority", &[]).revoke(0x1234);
        let list = CertificateRevocationListDer::from_pem_slice(pem.as_bytes()).unwrap();
        assert_eq!(revoked_serials(&list), Some([BigUint::from(0x1234_u32)].into()));
        for length in 0..list.len() {
            assert_eq!(revoked_serials(&list[..length]), None, "{length} bytes");
        }
        assert_eq!(revoked_serials(&[&list[..], &[0]].concat()), None, "a byte more");
        // The serial number becomes a string.
        let serial = list.windows(4).position(|bytes| bytes == [0x02, 2, 0x12, 0x34]).unwrap();
        let mut changed = list.to_vec();
        changed[serial] = 0x04;
        assert_eq!(revoked_serials(&changed), None);
    }

    #[test]
    fn leading_zeros_of_serial_numbers_do_not_matter() {
        let pem = Made::self_signed("authority", &[]).revoke(0x0034_5678);
        let list = CertificateRevocationListDer::from_pem_slice(pem.as_bytes()).unwrap();
        let serial = list.windows(3).position(|bytes| bytes == [0x34, 0x56, 0x78]).unwrap();
        let mut padded = list.to_vec();
        padded[serial] = 0;
        assert_eq!(revoked_serials(&padded), Some([BigUint::from(0x5678_u32)].into()));
    }

    #[test]
    fn fuzz_certificates() {
        let made = Made::self_signed("name", &["localhost", "127.0.0.1"]);
        let samples = [
            CertificateDer::from_pem_slice(made.pem.as_bytes()).unwrap().to_vec(),
            made.version_1(&made, [ECDSA_SHA256; 2], &always()),
            CertificateRevocationListDer::from_pem_slice(made.revoke(7).as_bytes())
                .unwrap()
                .to_vec(),
        ];
        quorate_fuzz::fuzz(3, &samples, |input| {
            let Some(it) = Certificate::parse(input) else {
                return revoked_serials(input).is_some();
            };
            let _ = (it.common_name(), it.is_authority(), it.is_for(Usage::Client), it.validity());
            true
        });
    }
}
