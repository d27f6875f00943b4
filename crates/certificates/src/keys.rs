//! Converts private keys between PKCS#8, which ring uses, and the older formats of Go and OpenSSL.

use std::ops::Range;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rcgen::KeyPair;
use x509_parser::pem::Pem;
use yasna::models::ObjectIdentifier;
use yasna::{DERWriterSeq, Tag};

use crate::Result;

const ELLIPTIC_CURVE: &[u64] = &[1, 2, 840, 10045, 2, 1];
const P_256: &[u64] = &[1, 2, 840, 10045, 3, 1, 7];
const P_384: &[u64] = &[1, 3, 132, 0, 34];
const RSA: &[u64] = &[1, 2, 840, 113_549, 1, 1, 1];

/// The place of the secret number in a PKCS#8 key on P-256, whose fields all have fixed lengths.
const SECRET_NUMBER: Range<usize> = 36..68;
/// They give the 64 characters of a line in PEM.
const LINE_BYTES: usize = 48;

/// The first usable private key in a PEM file.
pub(crate) fn parse(pem: &[u8]) -> Option<KeyPair> {
    Pem::iter_from_buffer(pem).map_while(Result::ok).find_map(|block| {
        let wrapped = |curve| KeyPair::try_from(pkcs8(curve, &block.contents).as_slice()).ok();
        match block.label.as_str() {
            "EC PRIVATE KEY" => wrapped(Some(P_256)).or_else(|| wrapped(Some(P_384))),
            "RSA PRIVATE KEY" => wrapped(None),
            _ => KeyPair::try_from(block.contents.as_slice()).ok(),
        }
    })
}

/// Puts the name of its algorithm before a key in an older format. Without a curve, it is RSA.
fn pkcs8(curve: Option<&[u64]>, key: &[u8]) -> Vec<u8> {
    let name = ObjectIdentifier::from_slice;
    let algorithm = match curve {
        Some(curve) => yasna::encode_der(&(name(ELLIPTIC_CURVE), name(curve))),
        None => yasna::encode_der(&(name(RSA), ())),
    };
    sequence(|fields| {
        fields.next().write_u8(0);
        fields.next().write_der(&algorithm);
        fields.next().write_bytes(key);
    })
}

/// The DER of a sequence with these fields.
pub(crate) fn sequence(fields: impl FnOnce(&mut DERWriterSeq<'_>)) -> Vec<u8> {
    yasna::construct_der(|writer| writer.write_sequence(fields))
}

/// A key on P-256, with its text in the format of SEC 1 (RFC 5915).
pub(crate) struct Sec1Key {
    pub(crate) pair: KeyPair,
    pub(crate) pem: String,
}

impl Sec1Key {
    pub(crate) fn generate() -> Result<Self> {
        let pair = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        let (curve, point) = (ObjectIdentifier::from_slice(P_256), pair.public_key_raw());
        let encoded = sequence(|fields| {
            fields.next().write_u8(1);
            fields.next().write_bytes(&pair.serialized_der()[SECRET_NUMBER]);
            fields.next().write_tagged(Tag::context(0), |field| field.write_oid(&curve));
            fields.next().write_tagged(Tag::context(1), |field| {
                field.write_bitvec_bytes(point, 8 * point.len());
            });
        });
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
