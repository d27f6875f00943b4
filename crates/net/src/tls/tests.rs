//! Handshakes with certificates as the usual commands make them.

use std::fs;
use std::path::{Path, PathBuf};

use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DnType, IsCa, Issuer,
    KeyIdMethod, KeyPair, KeyUsagePurpose, PublicKeyData as _, RevokedCertParams, SerialNumber,
    SigningKey as _, date_time_ymd,
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

use super::*;

const SERIAL: u64 = 0x80;
/// The identifier of the algorithm with which [`Made`] signs.
pub(super) const ECDSA_SHA256: &[u8] = &[0x06, 8, 0x2A, 0x86, 0x48, 0xCE, 0x3D, 4, 3, 2];

/// A certificate with its key, which may sign others.
pub(super) struct Made {
    pub(super) params: CertificateParams,
    pub(super) key: KeyPair,
    pub(super) pem: String,
}

impl Made {
    /// `openssl req -x509` makes such a certificate.
    pub(super) fn self_signed(name: &str, hosts: &[&str]) -> Self {
        let (params, key) = (
            params(name, hosts, true),
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
        );
        let pem = params.self_signed(&key).unwrap().pem();
        Self { params, key, pem }
    }

    fn sign(&self, name: &str, hosts: &[&str], is_authority: bool) -> Self {
        let (params, key) = (
            params(name, hosts, is_authority),
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
        );
        let issuer = Issuer::from_params(&self.params, &self.key);
        let pem = params.signed_by(&key, &issuer).unwrap().pem();
        Self { params, key, pem }
    }

    /// `openssl x509 -req` makes such a certificate without `-extfile`.
    fn sign_version_1(&self, name: &str, valid: [&str; 2]) -> Self {
        let subject = self.sign(name, &[], false);
        let valid = valid.map(|time| der(0x17, &[time.as_bytes()])).concat();
        let certificate = self.version_1(&subject, [ECDSA_SHA256; 2], &valid);
        Self { pem: pem("CERTIFICATE", &certificate), ..subject }
    }

    /// The algorithms are in the signed part and beside the signature.
    pub(super) fn version_1(
        &self,
        subject: &Self,
        algorithms: [&[u8]; 2],
        validity: &[u8],
    ) -> Vec<u8> {
        let names = |params: &CertificateParams| {
            let certificate = params.self_signed(&self.key).unwrap();
            certificate::Certificate::parse(certificate.der()).unwrap().issuer.to_vec()
        };
        let [signed_algorithm, algorithm] = algorithms.map(|content| der(0x30, &[content]));
        let signed = der(
            0x30,
            &[
                &der(0x02, &[&[7]]),
                &signed_algorithm,
                &der(0x30, &[&names(&self.params)]),
                &der(0x30, &[validity]),
                &der(0x30, &[&names(&subject.params)]),
                &subject.key.subject_public_key_info(),
            ],
        );
        let signature = self.key.sign(&signed).unwrap();
        der(0x30, &[&signed, &algorithm, &der(0x03, &[&[0], &signature])])
    }

    pub(super) fn revoke(&self, serial: u64) -> String {
        let revoked = RevokedCertParams {
            serial_number: SerialNumber::from(serial),
            revocation_time: date_time_ymd(2024, 1, 1),
            reason_code: None,
            invalidity_date: None,
        };
        let list = CertificateRevocationListParams {
            this_update: date_time_ymd(2024, 1, 1),
            next_update: date_time_ymd(2024, 1, 2),
            crl_number: SerialNumber::from(1),
            issuing_distribution_point: None,
            revoked_certs: vec![revoked],
            key_identifier_method: KeyIdMethod::Sha256,
        };
        list.signed_by(&Issuer::from_params(&self.params, &self.key)).unwrap().pem().unwrap()
    }
}

fn params(name: &str, hosts: &[&str], is_authority: bool) -> CertificateParams {
    let hosts: Vec<String> = hosts.iter().map(|&host| host.to_owned()).collect();
    let mut params = CertificateParams::new(hosts).unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    params.serial_number = Some(SerialNumber::from(SERIAL));
    if is_authority {
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    }
    params
}

/// Encodes an element of less than 64 KiB.
pub(super) fn der(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    let [high, low] = u16::try_from(content.len()).unwrap().to_be_bytes();
    let head = match (high, low) {
        (0, 0..0x80) => vec![tag, low],
        (0, _) => vec![tag, 0x81, low],
        _ => vec![tag, 0x82, high, low],
    };
    [head, content].concat()
}

fn pem(label: &str, bytes: &[u8]) -> String {
    const DIGITS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let mut text = String::new();
    for chunk in bytes.chunks(3) {
        let bits = (0..3).fold(0, |bits, i| bits << 8 | usize::from(*chunk.get(i).unwrap_or(&0)));
        for digit in 0..4 {
            let value = bits >> (18 - 6 * digit) & 63;
            text.push(if digit > chunk.len() { '=' } else { char::from(DIGITS[value]) });
        }
    }
    format!("-----BEGIN {label}-----\n{text}\n-----END {label}-----\n")
}

/// The settings of one side, with files of their own.
struct Files(tempfile::TempDir);

impl Files {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn write(&self, name: &str, text: &str) -> PathBuf {
        let path = Path::join(self.0.path(), name);
        fs::write(&path, text).unwrap();
        path
    }

    fn options(&self, made: &Made, chain: &str, trusted: &Made) -> TlsOptions {
        TlsOptions {
            cert_file: Some(self.write("cert", &format!("{}{chain}", made.pem))),
            key_file: Some(self.write("key", &made.key.serialize_pem())),
            trusted_ca_file: Some(self.write("ca", &trusted.pem)),
            client_cert_auth: true,
            ..TlsOptions::new(TlsSide::Peer)
        }
    }
}

/// Connects, and sends a byte in both directions. With TLS 1.3, the client learns the server's
/// verdict only then.
async fn handshake(server: &TlsOptions, client: &TlsOptions) -> [Result<(), String>; 2] {
    handshake_with(server, TlsClient::open(client).unwrap()).await
}

async fn handshake_with(server: &TlsOptions, client: TlsClient) -> [Result<(), String>; 2] {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let server = TlsServer::open(server).unwrap();
    let serving = async {
        let (stream, _) = listener.accept().await?;
        exchange(server.accept(stream.into()).await?).await
    };
    let connecting = async {
        let stream = TcpStream::connect(address).await?;
        exchange(client.connect("127.0.0.1", stream.into()).await?).await
    };
    let (served, connected) = tokio::join!(serving, connecting);
    [served, connected].map(|result| result.map_err(|error| explain(&error).to_string()))
}

async fn exchange(mut stream: Stream) -> io::Result<()> {
    stream.write_all(b"a").await?;
    stream.flush().await?;
    stream.read_u8().await.map(|_| ())
}

/// Both versions of TLS verify the signature of a handshake in their own way.
fn for_each_version(options: &TlsOptions) -> [TlsOptions; 2] {
    [TlsVersion::V12, TlsVersion::V13]
        .map(|version| TlsOptions { versions: (version, version), ..options.clone() })
}

#[tokio::test]
async fn one_self_signed_certificate_serves_all_members_and_is_their_authority() {
    let files = Files::new();
    let made = Made::self_signed("etcd", &["127.0.0.1"]);
    for options in for_each_version(&files.options(&made, "", &made)) {
        assert_eq!(handshake(&options, &options).await, [Ok(()), Ok(())]);
    }
    // The same name is not enough.
    let (other_files, other) = (Files::new(), Made::self_signed("etcd", &["127.0.0.1"]));
    let ours = files.options(&made, "", &made);
    let theirs = other_files.options(&other, "", &made);
    let [served, _] = handshake(&ours, &theirs).await;
    assert_eq!(served, Err("invalid peer certificate: UnknownIssuer".to_owned()));
    let [served, connected] = handshake(&theirs, &ours).await;
    assert_eq!(connected, Err("invalid peer certificate: UnknownIssuer".to_owned()));
    let remedy = "UnknownCA: the peer rejects this member's certificate; see its log";
    assert!(served.as_ref().is_err_and(|error| error.contains(remedy)), "{served:?}");
    // It must be valid for the host, too.
    let elsewhere = Made::self_signed("etcd", &["127.0.0.2"]);
    let options = files.options(&elsewhere, "", &elsewhere);
    let [_, connected] = handshake(&options, &options).await;
    assert!(connected.as_ref().is_err_and(|error| error.contains("not valid for name")));
}

#[tokio::test]
async fn clients_may_have_certificates_of_version_1() {
    let (files, client_files) = (Files::new(), Files::new());
    let authority = Made::self_signed("authority", &[]);
    let server = files.options(&authority.sign("server", &["127.0.0.1"], false), "", &authority);
    let always = ["700101000000Z", "491231235959Z"];
    let old = authority.sign_version_1("old", always);
    for options in for_each_version(&client_files.options(&old, "", &authority)) {
        assert_eq!(handshake(&server, &options).await, [Ok(()), Ok(())]);
    }
    let refused = [
        (authority.sign_version_1("old", ["700101000000Z", "200101000000Z"]), "expired"),
        (authority.sign_version_1("old", ["490101000000Z", "491231235959Z"]), "not valid yet"),
        (Made::self_signed("authority", &[]).sign_version_1("old", always), "UnknownIssuer"),
    ];
    for (old, reason) in refused {
        let options = client_files.options(&old, "", &authority);
        let [served, _] = handshake(&server, &options).await;
        assert!(served.as_ref().is_err_and(|error| error.contains(reason)), "{served:?}");
    }
}

#[tokio::test]
async fn a_server_certificate_of_version_1_is_refused_with_the_command_that_replaces_it() {
    let (files, client_files) = (Files::new(), Files::new());
    let authority = Made::self_signed("authority", &[]);
    let old = authority.sign_version_1("old", ["700101000000Z", "491231235959Z"]);
    let server = files.options(&old, "", &authority);
    let client = client_files.options(&authority.sign("new", &[], false), "", &authority);
    let [_, connected] = handshake(&server, &client).await;
    let error = connected.unwrap_err();
    for part in ["CN=old", "version 1", "no subjectAltName", "openssl x509 -req -extfile"] {
        assert!(error.contains(part), "{error} lacks {part}");
    }
}

#[tokio::test]
async fn a_server_certificate_of_version_1_serves_a_client_that_expects_no_name() {
    let (files, client_files) = (Files::new(), Files::new());
    let (authority, other) = (Made::self_signed("authority", &[]), Made::self_signed("other", &[]));
    let client = client_files.options(&authority.sign("new", &[], false), "", &authority);
    let always = ["700101000000Z", "491231235959Z"];
    for (old, is_valid) in [
        (authority.sign_version_1("old", always), true),
        (authority.sign_version_1("old", ["700101000000Z", "200101000000Z"]), false),
        (other.sign_version_1("old", always), false),
    ] {
        let server = files.options(&old, "", &authority);
        for options in for_each_version(&client) {
            let client = TlsClient::expecting(&options, ServerNames::Any).unwrap();
            let [_, connected] = handshake_with(&server, client).await;
            assert_eq!(connected.is_ok(), is_valid, "{connected:?}");
        }
    }
}

/// Another authority may have issued the list, and its dates do not matter.
#[tokio::test]
async fn every_certificate_of_a_client_is_compared_with_the_revocation_list() {
    let (files, client_files) = (Files::new(), Files::new());
    let authority = Made::self_signed("authority", &[]);
    let mut intermediate = authority.sign("intermediate", &[], true);
    intermediate.params.serial_number = Some(SerialNumber::from(SERIAL + 1));
    let issuer = Issuer::from_params(&authority.params, &authority.key);
    intermediate.pem = intermediate.params.signed_by(&intermediate.key, &issuer).unwrap().pem();
    let client = intermediate.sign("client", &[], false);
    let client = client_files.options(&client, &intermediate.pem, &authority);
    let server = authority.sign("server", &["127.0.0.1"], false);
    let server = files.options(&server, "", &authority);
    let other = Made::self_signed("other", &[]);
    for (serial, is_revoked) in [(SERIAL, true), (SERIAL + 1, true), (SERIAL + 2, false)] {
        let list = files.write("list", &other.revoke(serial));
        let server = TlsOptions { crl_file: Some(list), ..server.clone() };
        let [served, _] = handshake(&server, &client).await;
        let revoked = "invalid peer certificate: Revoked".to_owned();
        assert_eq!(served, if is_revoked { Err(revoked) } else { Ok(()) }, "{serial}");
    }
}

#[tokio::test]
async fn only_a_check_without_verification_accepts_an_unreadable_certificate() {
    let mut extension = rcgen::CustomExtension::from_oid_content(&[1, 2, 3, 4], vec![5, 0]);
    extension.set_criticality(true);
    let (mut params, key) = (
        params("web", &["localhost"], false),
        KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
    );
    params.custom_extensions.push(extension);
    let chain = vec![params.self_signed(&key).unwrap().der().clone()];
    let provider = Arc::new(provider(&[]).unwrap());
    let key = provider.key_provider.load_private_key(key.serialize_der().try_into().unwrap());
    let certified = SingleCertAndKey::from(CertifiedKey::new(chain, key.unwrap()));
    let builder =
        ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let mut config = builder.unwrap().with_no_client_auth().with_cert_resolver(Arc::new(certified));
    config.alpn_protocols = vec![b"postgresql".to_vec()];
    let acceptor = TlsAcceptor::from(Arc::new(config));
    let authority = tempfile::NamedTempFile::new().unwrap();
    fs::write(&authority, Made::self_signed("authority", &[]).pem).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = crate::url::Url::new("127.0.0.1", listener.local_addr().unwrap().port());
    for takes_any in [true, false] {
        let trusted_ca_file = Some(authority.path().to_owned());
        let options = ClientTlsOptions { takes_any, trusted_ca_file, ..Default::default() };
        let client = TlsClient::for_check(options, None).unwrap();
        let connecting = client.connect("localhost", Socket::connect(&url).await.unwrap());
        let accepting = acceptor.accept(listener.accept().await.unwrap().0);
        assert_eq!(tokio::join!(connecting, accepting).0.is_ok(), takes_any);
    }
}

/// The real limit is 2^24 records. Its end must look like any broken connection, which callers reopen.
#[tokio::test]
async fn exhausted_keys_of_tls_1_2_fail_the_write_and_lose_no_earlier_record() {
    use tokio_rustls::rustls::{CipherSuiteCommon, SupportedCipherSuite, Tls12CipherSuite};
    const RECORDS_MAX: u64 = 20;
    let (made, files) = (Made::self_signed("member", &["127.0.0.1"]), Files::new());
    let options = files.options(&made, "", &made);
    let mut provider = provider(&[]).unwrap();
    for suite in &mut provider.cipher_suites {
        let SupportedCipherSuite::Tls12(real) = *suite else { continue };
        let common = CipherSuiteCommon { confidentiality_limit: RECORDS_MAX, ..real.common };
        let limited = Box::new(Tls12CipherSuite { common, ..*real });
        *suite = SupportedCipherSuite::Tls12(Box::leak(limited));
    }
    let verifier = ServerVerifier::new(None, AllowedNames::default(), &provider);
    let config = client_config(Arc::new(provider), verifier, &[&TLS12], client_files(&options));
    let connector = TlsConnector::from(Arc::new(config.unwrap()));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let reading = async {
        let (socket, _) = listener.accept().await.unwrap();
        let mut stream = TlsServer::open(&options).unwrap().accept(socket.into()).await.unwrap();
        let mut count = 0;
        while stream.read_u8().await.is_ok() {
            count += 1;
        }
        count
    };
    let writing = async {
        let socket = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let name = ServerName::try_from("127.0.0.1").unwrap();
        let stream = connector.connect(name, Socket::from(socket)).await.unwrap();
        let (mut stream, mut count) = (Stream::Tls(Box::new(stream.into())), 0);
        while stream.write_all(b"a").await.is_ok() && stream.flush().await.is_ok() {
            count += 1;
            assert!(count <= RECORDS_MAX, "a write beyond the limit succeeded");
        }
        count
    };
    let (read, written): (u64, u64) = tokio::join!(reading, writing);
    assert!(read == written && written > 0, "{read} of {written}");
}
