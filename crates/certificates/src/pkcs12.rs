//! Writes a certificate and its key as a PKCS#12 file (RFC 7292), which browsers import.
//!
//! The key is encrypted with AES-256-CBC and PBKDF2 (RFC 8018), and HMAC-SHA-256 protects the whole
//! file. These are the algorithms of OpenSSL 3. The certificate is public, and is not encrypted.

use std::num::NonZeroU32;

use aes::Aes256;
use aes::cipher::{BlockCipherEncrypt as _, KeyInit as _};
use ring::digest::{SHA256, digest};
use ring::{hmac, pbkdf2};
use yasna::models::ObjectIdentifier;
use yasna::{DERWriter, Tag};

use crate::keys::sequence;
use crate::signing::random;
use crate::{Result, Summary};

/// The password is random and long, so more would add nothing.
const ITERATIONS: NonZeroU32 = NonZeroU32::new(2048).unwrap();
const VERSION: u8 = 3;
const AES_BLOCK_BYTES: usize = 16;
const SHA256_BLOCK_BYTES: usize = 64;

const DATA: &[u64] = &[1, 2, 840, 113_549, 1, 7, 1];
const KEY_BAG: &[u64] = &[1, 2, 840, 113_549, 1, 12, 10, 1, 2];
const CERTIFICATE_BAG: &[u64] = &[1, 2, 840, 113_549, 1, 12, 10, 1, 3];
const X509_CERTIFICATE: &[u64] = &[1, 2, 840, 113_549, 1, 9, 22, 1];
const FRIENDLY_NAME: &[u64] = &[1, 2, 840, 113_549, 1, 9, 20];
const LOCAL_KEY_ID: &[u64] = &[1, 2, 840, 113_549, 1, 9, 21];
const PBES2: &[u64] = &[1, 2, 840, 113_549, 1, 5, 13];
const PBKDF2: &[u64] = &[1, 2, 840, 113_549, 1, 5, 12];
const HMAC_SHA256: &[u64] = &[1, 2, 840, 113_549, 2, 9];
const AES_256_CBC: &[u64] = &[2, 16, 840, 1, 101, 3, 4, 1, 42];
const SHA_256: &[u64] = &[2, 16, 840, 1, 101, 3, 4, 2, 1];

/// `key` is in PKCS#8 format.
pub(crate) fn pack(certificate: &Summary, key: &[u8], password: &str) -> Result<Vec<u8>> {
    let key = encrypted(key, password)?;
    let x509 = yasna::construct_der(|it| write_content(it, X509_CERTIFICATE, &certificate.der));
    let bags = sequence(|bags| {
        write_content(bags.next(), DATA, &one_bag(CERTIFICATE_BAG, &x509, certificate));
        write_content(bags.next(), DATA, &one_bag(KEY_BAG, &key, certificate));
    });
    let code = authentication(&bags, password)?;
    Ok(sequence(|fields| {
        fields.next().write_u8(VERSION);
        write_content(fields.next(), DATA, &bags);
        fields.next().write_der(&code);
    }))
}

/// A `SafeContents` with one bag. The same identifier in both bags pairs the key with the certificate.
fn one_bag(kind: &[u64], content: &[u8], certificate: &Summary) -> Vec<u8> {
    let name = yasna::construct_der(|it| it.write_bmp_string(&certificate.name));
    let identifier = yasna::encode_der(&digest(&SHA256, &certificate.der).as_ref()[..20]);
    let attributes = [(FRIENDLY_NAME, name), (LOCAL_KEY_ID, identifier)].map(|(kind, value)| {
        sequence(|fields| {
            fields.next().write_oid(&oid(kind));
            fields.next().write_set_of(|values| values.next().write_der(&value));
        })
    });
    sequence(|bags| {
        bags.next().write_sequence(|bag| {
            bag.next().write_oid(&oid(kind));
            bag.next().write_tagged(Tag::context(0), |it| it.write_der(content));
            bag.next()
                .write_set_of(|set| attributes.iter().for_each(|it| set.next().write_der(it)));
        });
    })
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
    let derivation = (oid(PBKDF2), (&salt[..], ITERATIONS.get(), (oid(HMAC_SHA256), ())));
    let encryption = (oid(AES_256_CBC), &vector[..]);
    Ok(yasna::encode_der(&((oid(PBES2), (derivation, encryption)), &bytes[..])))
}

/// The `MacData`. Its key is derived as in appendix B.2, which takes one round for a key of one hash.
fn authentication(content: &[u8], password: &str) -> Result<Vec<u8>> {
    const FOR_MAC: u8 = 3;
    let filled = |bytes: &[u8]| -> Vec<u8> {
        let length = bytes.len().next_multiple_of(SHA256_BLOCK_BYTES);
        bytes.iter().copied().cycle().take(length).collect()
    };
    let salt = random()?;
    let password = Vec::from_iter(password.encode_utf16().chain([0]).flat_map(u16::to_be_bytes));
    let mut key = [filled(&[FOR_MAC]), filled(&salt), filled(&password)].concat();
    for _ in 0..ITERATIONS.get() {
        key = digest(&SHA256, &key).as_ref().to_vec();
    }
    let code = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), content);
    Ok(yasna::encode_der(&(((oid(SHA_256), ()), code.as_ref()), &salt[..], ITERATIONS.get())))
}

fn oid(numbers: &[u64]) -> ObjectIdentifier {
    ObjectIdentifier::from_slice(numbers)
}

/// Writes bytes after the name of their kind: a `ContentInfo` or a `CertBag`.
fn write_content(writer: DERWriter<'_>, kind: &[u64], content: &[u8]) {
    writer.write_sequence(|fields| {
        fields.next().write_oid(&oid(kind));
        fields.next().write_tagged(Tag::context(0), |it| it.write_bytes(content));
    });
}
