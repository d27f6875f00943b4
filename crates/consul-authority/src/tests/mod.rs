//! Judges the authority by what real verifiers accept. OpenSSL made the samples, only for these tests.

mod configuration;
mod fuzz;
mod rotation;

use std::sync::Arc;
use std::time::Duration;

use tokio_rustls::rustls::crypto::ring;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, UnixTime};
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::{Error, RootCertStore};

use crate::{Authority, Bearer, Configuration, LeafKey, Seconds, Signed};

const NOW: Seconds = 1_900_000_000;
const CLUSTER: &str = "11111111-2222-3333-4444-555555555555";
/// Both roots have the same subject.
const EC_KEY: &str = include_str!("samples/ec.key");
const EC_ROOT: &str = include_str!("samples/ec.pem");
const RSA_KEY: &str = include_str!("samples/rsa.key");
const RSA_ROOT: &str = include_str!("samples/rsa.pem");

fn generated() -> Authority {
    Authority::new(CLUSTER, &Configuration::default(), NOW).unwrap()
}

fn supplying(key: &str, root: &str) -> Configuration {
    Configuration {
        private_key: (!key.is_empty()).then(|| key.to_owned().into()),
        root_certificate: (!root.is_empty()).then(|| root.to_owned()),
        ..Configuration::default()
    }
}

fn sign(authority: &Authority, now: Seconds) -> Signed {
    authority
        .sign("dc1", Bearer::Service("web"), &[], LeafKey::generate().unwrap().public(), now)
        .unwrap()
}

fn certificates(pem: &str) -> Vec<CertificateDer<'static>> {
    CertificateDer::pem_slice_iter(pem.as_bytes()).map(Result::unwrap).collect()
}

fn verify(chain: &str, roots: &str, now: Seconds) -> Result<(), Error> {
    let (mut store, chain) = (RootCertStore::empty(), certificates(chain));
    certificates(roots).into_iter().try_for_each(|root| store.add(root))?;
    #[expect(deprecated, reason = "the provider with post-quantum keys needs a large C library")]
    let builder = WebPkiClientVerifier::builder_with_provider(
        store.into(),
        Arc::new(ring::default_provider()),
    );
    let time = UnixTime::since_unix_epoch(Duration::from_secs(now.unsigned_abs()));
    builder.build().unwrap().verify_client_cert(&chain[0], &chain[1..], time).map(drop)
}

/// Whether a proxy with the roots of one state accepts a leaf of another.
fn accepts(verifier: &Authority, signer: &Authority) -> bool {
    verify(&sign(signer, NOW).chain, &verifier.roots().unwrap().pem(), NOW).is_ok()
}
