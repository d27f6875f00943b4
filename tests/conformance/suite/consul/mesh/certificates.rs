//! A proxy refuses wrong certificates, of callers and of the instances that it calls.

use std::io;
use std::sync::Arc;

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair, KeyUsagePurpose, SanType,
};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, HandshakeKind, ServerConfig, SignatureScheme};
use serde_json::json;
use testkit::process::{free_port, until};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio_rustls::{TlsAcceptor, TlsConnector, rustls};

use super::harness::{Call, Kind, LOOPBACK, Service, agent, answer, set_intention, until_answered};
use crate::consul::fleet::Host;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Flaw {
    Expired,
    OtherAuthority,
    OtherCase,
    OtherService,
    OtherTrustDomain,
}

fn flaws(kind: Kind) -> Vec<Flaw> {
    let mut flaws = vec![Flaw::Expired, Flaw::OtherAuthority, Flaw::OtherService];
    // Consul's proxy compares neither trust domains nor letter case.
    if kind != Kind::Consul {
        flaws.extend([Flaw::OtherTrustDomain, Flaw::OtherCase]);
    }
    flaws
}

/// A root of the test's own, so that it can sign what the agent would not.
struct Root {
    issuer: CertifiedIssuer<'static, KeyPair>,
    trust_domain: String,
}

struct Leaf {
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
}

fn named(name: &str, uri: String) -> CertificateParams {
    let mut certificate = CertificateParams::default();
    certificate.distinguished_name.push(rcgen::DnType::CommonName, name);
    certificate.subject_alt_names = vec![SanType::URI(uri.try_into().unwrap())];
    certificate
}

impl Root {
    fn new(trust_domain: &str) -> Self {
        let mut root = named("root", format!("spiffe://{trust_domain}"));
        root.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        root.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let issuer = CertifiedIssuer::self_signed(
            root,
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
        )
        .unwrap();
        Self { issuer, trust_domain: trust_domain.to_owned() }
    }

    async fn install(agent: &Host) -> Self {
        let roots = agent.client.get("connect/ca/roots").await;
        let root = Self::new(roots["TrustDomain"].as_str().unwrap());
        let own =
            json!({"PrivateKey": root.issuer.key().serialize_pem(), "RootCert": root.issuer.pem()});
        agent
            .client
            .put("connect/ca/configuration", json!({"Provider": "consul", "Config": own}))
            .await;
        root
    }

    fn leaf(&self, service: &str, flaw: Option<Flaw>) -> Leaf {
        let (trust_domain, service) = match flaw {
            Some(Flaw::OtherAuthority) => return Self::new(&self.trust_domain).leaf(service, None),
            Some(Flaw::OtherCase) => return self.leaf(&service.to_uppercase(), None),
            Some(Flaw::OtherService) => (&*self.trust_domain, "other"),
            Some(Flaw::OtherTrustDomain) => ("other.consul", service),
            Some(Flaw::Expired) | None => (&*self.trust_domain, service),
        };
        let uri = format!("spiffe://{trust_domain}/ns/default/dc/dc1/svc/{service}");
        let (mut leaf, key) =
            (named(service, uri), KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap());
        if flaw == Some(Flaw::Expired) {
            leaf.not_after = rcgen::date_time_ymd(2020, 1, 1);
        }
        Leaf { chain: vec![leaf.signed_by(&key, &self.issuer).unwrap().into()], key: key.into() }
    }
}

/// The test's callers check nothing, so each refusal comes from the proxy.
#[derive(Debug)]
struct AnyServer;

impl ServerCertVerifier for AnyServer {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ECDSA_NISTP256_SHA256]
    }
}

/// A program that calls a public listener directly, and keeps its TLS sessions.
struct Caller(TlsConnector);

impl Caller {
    fn new(version: &'static rustls::SupportedProtocolVersion, leaf: Option<Leaf>) -> Self {
        #[expect(deprecated, reason = "the build has only one provider to choose from")]
        let builder = ClientConfig::builder_with_protocol_versions(&[version])
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(AnyServer));
        Self(TlsConnector::from(Arc::new(match leaf {
            Some(Leaf { chain, key }) => builder.with_client_auth_cert(chain, key).unwrap(),
            None => builder.with_no_client_auth(),
        })))
    }

    async fn call(&self, service: &Service) -> io::Result<HandshakeKind> {
        let stream = TcpStream::connect((LOOPBACK, service.public)).await?;
        let call = Call::over(self.0.connect("web".try_into().unwrap(), stream).await?).await?;
        Ok(call.stream.get_ref().1.handshake_kind().unwrap())
    }
}

pub(super) async fn are_checked(kind: Kind) {
    let agent = agent().await;
    let root = Root::install(&agent).await;
    let web = Service::start(&agent, kind, "web", Some("db")).await;
    for version in rustls::ALL_VERSIONS {
        set_intention(&agent, "app", "web", "allow").await;
        let sound = Caller::new(version, Some(root.leaf("app", None)));
        until("a call with a sound certificate", async || sound.call(&web).await.is_ok()).await;
        for flaw in flaws(kind) {
            let caller = Caller::new(version, Some(root.leaf("app", Some(flaw))));
            assert!(caller.call(&web).await.is_err(), "{kind:?} admits {flaw:?}");
        }
        assert!(Caller::new(version, None).call(&web).await.is_err());

        // A session from before a denial must not bypass it.
        let handshake = sound.call(&web).await.unwrap();
        assert!(kind != Kind::Ours || handshake == HandshakeKind::Resumed);
        set_intention(&agent, "app", "web", "deny").await;
        let fresh = || Caller::new(version, Some(root.leaf("app", None)));
        until("the denial", async || fresh().call(&web).await.is_err()).await;
        assert!(sound.call(&web).await.is_err());
    }
    check_upstream(&agent, &root, &web, kind).await;
}

/// The test plays `db` as a mesh-native service, and changes its certificate.
async fn check_upstream(agent: &Host, root: &Root, web: &Service, kind: Kind) {
    let acceptor = |flaw| {
        let Leaf { chain, key } = root.leaf("db", flaw);
        #[expect(deprecated, reason = "the build has only one provider to choose from")]
        let config = ServerConfig::builder().with_no_client_auth().with_single_cert(chain, key);
        TlsAcceptor::from(Arc::new(config.unwrap()))
    };
    let (port, (presented, current)) = (free_port(), watch::channel(acceptor(None)));
    let listener = TcpListener::bind((LOOPBACK, port)).await.unwrap();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let _ = stream.set_nodelay(true);
            let handshake = current.borrow().accept(stream);
            tokio::spawn(async move { answer(handshake.await?, port).await });
        }
    });
    let db = json!({"Name": "db", "Port": port, "Connect": {"Native": true}});
    agent.client.put("agent/service/register", db).await;
    for flaw in flaws(kind) {
        presented.send_replace(acceptor(None));
        until_answered(web.upstream, port).await;
        presented.send_replace(acceptor(Some(flaw)));
        assert!(web.call().await.is_err(), "{kind:?} calls {flaw:?}");
    }
}

#[tokio::test]
async fn wrong_certificates_are_refused_in_both_directions() {
    are_checked(Kind::Ours).await;
}
