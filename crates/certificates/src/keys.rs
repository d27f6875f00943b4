//! Converts private keys between PKCS#8, which ring uses, and the older formats of Go and OpenSSL.

use std::ops::Range;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rcgen::KeyPair;
use x509_parser::pem::Pem;

use crate::Result;
use crate::der::{
    BITS, EXPLICIT, IDENTIFIER, INTEGER, NULL, OCTETS, SECOND_EXPLICIT, der, named, sequence,
};

/// Object identifiers, encoded.
const ELLIPTIC_CURVE: &[u8] = b"\x2a\x86\x48\xce\x3d\x02\x01";
const P_256: &[u8] = b"\x2a\x86\x48\xce\x3d\x03\x01\x07";
const P_384: &[u8] = b"\x2b\x81\x04\x00\x22";
const RSA: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x01\x01";

/// The place of the secret number in a PKCS#8 key on P-256, whose fields all have fixed lengths.
const SECRET_NUMBER: Range<usize> = 36..68;
/// They give the 64 characters of a line in PEM.
const LINE_BYTES: usize = 48;

/// The first usable private key in a PEM file.
pub(crate) fn parse(pem: &[u8]) -> Option<KeyPair> {
    Pem::iter_from_buffer(pem).map_while(Result::ok).find_map(|block| {
        // PKCS#8 is the older format, after the name of its algorithm.
        let wrapped = |algorithm| {
            let pkcs8 = sequence([der(INTEGER, &[0]), algorithm, der(OCTETS, &block.contents)]);
            KeyPair::try_from(pkcs8.as_slice()).ok()
        };
        let on_curve = |curve| wrapped(named(ELLIPTIC_CURVE, &der(IDENTIFIER, curve)));
        match block.label.as_str() {
            "EC PRIVATE KEY" => on_curve(P_256).or_else(|| on_curve(P_384)),
            "RSA PRIVATE KEY" => wrapped(named(RSA, &der(NULL, &[]))),
            _ => KeyPair::try_from(block.contents.as_slice()).ok(),
        }
    })
}

/// A key on P-256, with its text in the format of SEC 1 (RFC 5915).
pub(crate) struct Sec1Key {
    pub(crate) pair: KeyPair,
    pub(crate) pem: String,
}

impl Sec1Key {
    pub(crate) fn generate() -> Result<Self> {
        let pair = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        let encoded = sequence([
            der(INTEGER, &[1]),
            der(OCTETS, &pair.serialized_der()[SECRET_NUMBER]),
            der(EXPLICIT, &der(IDENTIFIER, P_256)),
            der(SECOND_EXPLICIT, &der(BITS, &[&[0], pair.public_key_raw()].concat())),
        ]);
        let lines: String =
            encoded.chunks(LINE_BYTES).map(|line| STANDARD.encode(line) + "\n").collect();
        let pem = format!("-----BEGIN EC PRIVATE KEY-----\n{lines}-----END EC PRIVATE KEY-----\n");
        Ok(Self { pair, pem })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_read_in_both_formats_and_after_other_blocks() {
        let Sec1Key { pair, pem } = Sec1Key::generate().unwrap();
        let curve =
            "-----BEGIN EC PARAMETERS-----\nBggqhkjOPQMBBw==\n-----END EC PARAMETERS-----\n";
        for text in [pair.serialize_pem(), pem.replace('\n', "\r\n"), format!("{curve}{pem}")] {
            assert_eq!(parse(text.as_bytes()).unwrap().public_key_raw(), pair.public_key_raw());
        }
        assert!(parse(curve.as_bytes()).is_none());
    }

    #[test]
    fn fuzz_keys() {
        quorate_fuzz::fuzz(10, &[Sec1Key::generate().unwrap().pem], |input| parse(input).is_some());
    }
}
