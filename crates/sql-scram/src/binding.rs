//! The channel binding `tls-server-end-point` (RFC 5929, section 4.1).

use sha2::{Digest as _, Sha224, Sha256, Sha384, Sha512, Sha512_224, Sha512_256};
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::FromDer as _;
use x509_parser::signature_algorithm::RsaSsaPssParams;

/// Names its hash in its parameters.
const RSA_PSS: &str = "1.2.840.113549.1.1.10";

struct Hash {
    /// The OIDs of the hash itself, and of its signatures with RSA, ECDSA and DSA.
    oids: &'static [&'static str],
    apply: fn(&[u8]) -> Vec<u8>,
}

const HASHES: [Hash; 7] = [
    // SHA-256 stands in for MD5 and SHA-1.
    Hash {
        oids: &[
            "1.2.840.113549.1.1.4",
            "1.3.14.3.2.26",
            "1.2.840.113549.1.1.5",
            "1.2.840.10045.4.1",
            "1.2.840.10040.4.3",
        ],
        apply: |bytes| Sha256::digest(bytes).to_vec(),
    },
    Hash {
        oids: &[
            "2.16.840.1.101.3.4.2.4",
            "1.2.840.113549.1.1.14",
            "1.2.840.10045.4.3.1",
            "2.16.840.1.101.3.4.3.1",
        ],
        apply: |bytes| Sha224::digest(bytes).to_vec(),
    },
    Hash {
        oids: &[
            "2.16.840.1.101.3.4.2.1",
            "1.2.840.113549.1.1.11",
            "1.2.840.10045.4.3.2",
            "2.16.840.1.101.3.4.3.2",
        ],
        apply: |bytes| Sha256::digest(bytes).to_vec(),
    },
    Hash {
        oids: &["2.16.840.1.101.3.4.2.2", "1.2.840.113549.1.1.12", "1.2.840.10045.4.3.3"],
        apply: |bytes| Sha384::digest(bytes).to_vec(),
    },
    Hash {
        oids: &["2.16.840.1.101.3.4.2.3", "1.2.840.113549.1.1.13", "1.2.840.10045.4.3.4"],
        apply: |bytes| Sha512::digest(bytes).to_vec(),
    },
    Hash { oids: &["2.16.840.1.101.3.4.2.5"], apply: |bytes| Sha512_224::digest(bytes).to_vec() },
    Hash { oids: &["2.16.840.1.101.3.4.2.6"], apply: |bytes| Sha512_256::digest(bytes).to_vec() },
];

/// Hashes a certificate in DER with the function of its signature.
///
/// `None` if that is unknown, or if the signature has none, like Ed25519. The server must then offer no
/// binding, because libpq would accept the offer and fail.
pub fn certificate_hash(certificate: &[u8]) -> Option<Vec<u8>> {
    let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
    let signature = &parsed.signature_algorithm;
    let mut oid = signature.algorithm.to_id_string();
    if oid == RSA_PSS {
        let parameters = RsaSsaPssParams::try_from(signature.parameters.as_ref()?).ok()?;
        oid = parameters.hash_algorithm_oid().to_id_string();
    }
    HASHES.iter().find(|hash| hash.oids.contains(&&*oid)).map(|hash| (hash.apply)(certificate))
}
