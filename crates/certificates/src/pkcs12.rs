//! Writes a certificate and its key as a PKCS#12 file (RFC 7292), which browsers import.
//!
//! The key is encrypted with AES-256-CBC and PBKDF2 (RFC 8018), and HMAC-SHA-256 protects the whole
//! file. These are the algorithms of OpenSSL 3. The certificate is public, and is not encrypted.

use std::num::NonZeroU32;

use aes::Aes256;
use aes::cipher::{BlockCipherEncrypt as _, KeyInit as _};
use ring::digest::{SHA256, digest};
use ring::{hmac, pbkdf2};

use crate::der::{
    BMP_STRING, EXPLICIT, INTEGER, NULL, OCTETS, SEQUENCE, SET, der, named, sequence,
};
use crate::signing::random;
use crate::{Result, Summary};

/// The password is random and long, so more would add nothing.
const ITERATIONS: NonZeroU32 = NonZeroU32::new(2048).unwrap();
const AES_BLOCK_BYTES: usize = 16;
const SHA256_BLOCK_BYTES: usize = 64;

/// Object identifiers, encoded. All but the last two begin with 1.2.840.113549.
const DATA: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x07\x01";
const KEY_BAG: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x0a\x01\x02";
const CERTIFICATE_BAG: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x0a\x01\x03";
const X509_CERTIFICATE: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x09\x16\x01";
const FRIENDLY_NAME: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x09\x14";
const LOCAL_KEY_ID: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x09\x15";
const PBES2: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x05\x0d";
const PBKDF2: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x05\x0c";
const HMAC_SHA256: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x02\x09";
const AES_256_CBC: &[u8] = b"\x60\x86\x48\x01\x65\x03\x04\x01\x2a";
const SHA_256: &[u8] = b"\x60\x86\x48\x01\x65\x03\x04\x02\x01";

/// `key` is in PKCS#8 format.
pub(crate) fn pack(certificate: &Summary, key: &[u8], password: &str) -> Result<Vec<u8>> {
    // The same identifier in both bags pairs the key with the certificate.
    let identifier = der(OCTETS, &digest(&SHA256, &certificate.der).as_ref()[..20]);
    let mut attributes = [
        named(FRIENDLY_NAME, &der(SET, &der(BMP_STRING, &utf16(&certificate.name)))),
        named(LOCAL_KEY_ID, &der(SET, &identifier)),
    ];
    attributes.sort();
    let attributes = der(SET, &attributes.concat());
    let bag = |kind, content: &[u8]| {
        let bag = named(kind, &[der(EXPLICIT, content), attributes.clone()].concat());
        data(&der(SEQUENCE, &bag))
    };
    let x509 = named(X509_CERTIFICATE, &der(EXPLICIT, &der(OCTETS, &certificate.der)));
    let bags = sequence([bag(CERTIFICATE_BAG, &x509), bag(KEY_BAG, &encrypted(key, password)?)]);
    Ok(sequence([der(INTEGER, &[3]), data(&bags), authentication(&bags, password)?]))
}

/// An `EncryptedPrivateKeyInfo`.
fn encrypted(plain: &[u8], password: &str) -> Result<Vec<u8>> {
    let (salt, vector, mut key) = (random()?, random()?, [0; 32]);
    pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, ITERATIONS, &salt, password.as_bytes(), &mut key);
    let padding = AES_BLOCK_BYTES - plain.len() % AES_BLOCK_BYTES;
    let mut bytes = [plain, &vec![padding as u8; padding]].concat();
    let (cipher, mut previous) = (Aes256::new(&key.into()), vector);
    for block in bytes.as_chunks_mut::<AES_BLOCK_BYTES>().0 {
        let mut mixed = std::array::from_fn::<u8, 16, _>(|at| block[at] ^ previous[at]).into();
        cipher.encrypt_block(&mut mixed);
        *block = mixed.into();
        previous = *block;
    }
    let derivation = [der(OCTETS, &salt), iterations(), named(HMAC_SHA256, &der(NULL, &[]))];
    let steps = [named(PBKDF2, &sequence(derivation)), named(AES_256_CBC, &der(OCTETS, &vector))];
    Ok(sequence([named(PBES2, &sequence(steps)), der(OCTETS, &bytes)]))
}

/// The `MacData`. Its key is derived as in appendix B.2, which takes one round for a key of one hash.
fn authentication(content: &[u8], password: &str) -> Result<Vec<u8>> {
    const FOR_MAC: u8 = 3;
    let filled = |bytes: &[u8]| -> Vec<u8> {
        let length = bytes.len().next_multiple_of(SHA256_BLOCK_BYTES);
        bytes.iter().copied().cycle().take(length).collect()
    };
    let salt = random()?;
    let password = utf16(&format!("{password}\0"));
    let mut key = [filled(&[FOR_MAC]), filled(&salt), filled(&password)].concat();
    for _ in 0..ITERATIONS.get() {
        key = digest(&SHA256, &key).as_ref().to_vec();
    }
    let code = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), content);
    let code = sequence([named(SHA_256, &der(NULL, &[])), der(OCTETS, code.as_ref())]);
    Ok(sequence([code, der(OCTETS, &salt), iterations()]))
}

fn iterations() -> Vec<u8> {
    der(INTEGER, &ITERATIONS.get().to_be_bytes()[2..])
}

fn utf16(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_be_bytes).collect()
}

/// A `ContentInfo` that is not encrypted.
fn data(content: &[u8]) -> Vec<u8> {
    named(DATA, &der(EXPLICIT, &der(OCTETS, content)))
}
