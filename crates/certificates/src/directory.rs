//! The directory with the authorities and all that they have signed.

use std::fs::{self, DirBuilder};
use std::net::{Ipv4Addr, Ipv6Addr};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rcgen::KeyPair;

use crate::files::{self, NewFile, PUBLIC, SECRET, failed};
use crate::signing::{Pair, random, sign_itself, template, template_of};
use crate::{CertificateError, Host, Name, Purpose, Result, Summary, pkcs12};

/// The authority of the certificates that clients and members show to each other.
const AUTHORITY: &str = "ca";
/// The authority of the certificates that members use among themselves.
const PEER_AUTHORITY: &str = "peer-ca";

pub struct Directory {
    path: PathBuf,
}

/// A file that a browser imports.
pub struct BrowserFile {
    pub path: PathBuf,
    /// Its password, which is stored nowhere.
    pub password: String,
    /// The certificate that the browser must trust.
    pub authority: PathBuf,
}

impl Directory {
    /// The directory need not exist yet.
    pub fn new(path: PathBuf) -> Self {
        Self { path }
    }

    pub fn certificate(&self, name: &str) -> PathBuf {
        self.path.join(format!("{name}.pem"))
    }

    /// Creates both authorities, and the directory if it is missing.
    ///
    /// # Errors
    /// One of their files exists, or cannot be written.
    pub fn create_authorities(&self, lifetime: Duration) -> Result<Vec<Summary>> {
        let mut builder = DirBuilder::new();
        builder.recursive(true).mode(0o700).create(&self.path).map_err(failed(&self.path))?;
        // Browsers confuse the authorities of two clusters if they have the same name.
        let cluster = hex::encode(&random()?[..4]);
        create([AUTHORITY, PEER_AUTHORITY].map(|name| {
            let template = template(Purpose::Authority, &format!("quorate-{name}-{cluster}"), &[])?;
            self.new_files(name, |key| sign_itself(template, key, lifetime))
        }))
    }

    /// Creates the certificates of a member: one for clients, which is also valid on its own
    /// machine, and one for its peers.
    ///
    /// # Errors
    /// An authority is unusable, or one of the files exists or cannot be written.
    pub fn create_member(
        &self,
        name: &Name,
        hosts: &[Host],
        lifetime: Duration,
    ) -> Result<Vec<Summary>> {
        let local = [
            Host::Name("localhost".to_owned()),
            Host::Address(Ipv4Addr::LOCALHOST.into()),
            Host::Address(Ipv6Addr::LOCALHOST.into()),
        ];
        let others = local.into_iter().filter(|host| !hosts.contains(host));
        let all: Vec<Host> = hosts.iter().cloned().chain(others).collect();
        let both = [(AUTHORITY, "", all.as_slice()), (PEER_AUTHORITY, "-peer", hosts)];
        create(both.map(|(authority, ending, hosts)| {
            let authority = self.authority(authority)?;
            let template = template(Purpose::Member, &name.0, hosts)?;
            self.new_files(&format!("{name}{ending}"), |key| {
                authority.sign(template, key, lifetime)
            })
        }))
    }

    /// Creates the certificate of a user.
    ///
    /// # Errors
    /// The authority is unusable, or one of the files exists or cannot be written.
    pub fn create_client(&self, user: &Name, lifetime: Duration) -> Result<Vec<Summary>> {
        let authority = self.authority(AUTHORITY)?;
        let template = template(Purpose::Client, &user.0, &[])?;
        create([self.new_files(&user.0, |key| authority.sign(template, key, lifetime))])
    }

    /// Packs the certificate and key of a user into a file with a random password.
    ///
    /// # Errors
    /// They are not those of a client, or the file exists or cannot be written.
    pub fn create_browser_file(&self, user: &Name) -> Result<BrowserFile> {
        let Pair { summary, key } = Pair::read(&self.certificate(&user.0))?;
        if summary.purpose != Purpose::Client {
            return Err(summary.unusable("it is not the certificate of a client"));
        }
        if summary.expires <= time::OffsetDateTime::now_utc() {
            return Err(summary.unusable("it has expired: run `quorate cert renew` first"));
        }
        let (path, password) = (summary.path.with_extension("p12"), hex::encode(&random()?[..12]));
        let content = pkcs12::pack(&summary, key.serialized_der(), &password)?;
        files::create_all(&[NewFile { path: path.clone(), content, mode: SECRET }])?;
        Ok(BrowserFile { path, password, authority: self.certificate(AUTHORITY) })
    }

    /// The certificate in each file that ends with `.pem`, in the order of their names.
    ///
    /// # Errors
    /// The directory cannot be read.
    pub fn list(&self) -> Result<Vec<Result<Summary>>> {
        let mut paths = Vec::new();
        for entry in fs::read_dir(&self.path).map_err(failed(&self.path))? {
            paths.push(entry.map_err(failed(&self.path))?.path());
        }
        paths.retain(|path| path.extension().is_some_and(|ending| ending == "pem"));
        paths.sort();
        Ok(paths.iter().map(|path| Summary::read(path)).collect())
    }

    /// Renews a certificate: it keeps its key and names, and is valid from now on.
    ///
    /// # Errors
    /// No authority of this directory has signed it, or a file cannot be used.
    pub fn renew(&self, path: &Path, lifetime: Duration) -> Result<Summary> {
        let Pair { summary, key } = Pair::read(path)?;
        let (template, certificate) = (template_of(&summary)?, summary.certificate()?);
        let pem = match summary.purpose {
            Purpose::Authority if certificate.issuer() == certificate.subject() => {
                sign_itself(template, &key, lifetime)?
            }
            _ => self.signer_of(&summary)?.sign(template, &key, lifetime)?,
        };
        files::replace(path, pem.into_bytes())?;
        Summary::read(path)
    }

    fn signer_of(&self, summary: &Summary) -> Result<Pair> {
        let certificate = summary.certificate()?;
        for name in [AUTHORITY, PEER_AUTHORITY] {
            let Ok(authority) = Summary::read(&self.certificate(name)) else { continue };
            if authority.certificate()?.subject() == certificate.issuer() {
                return self.authority(name);
            }
        }
        Err(summary.unusable("neither ca.pem nor peer-ca.pem in its directory has signed it"))
    }

    fn authority(&self, name: &str) -> Result<Pair> {
        match self.certificate(name) {
            path if matches!(path.try_exists(), Ok(false)) => {
                Err(CertificateError::NoAuthority(path))
            }
            path => Pair::read(&path),
        }
    }

    /// A new key, and the certificate that `sign` makes for it.
    fn new_files(
        &self,
        name: &str,
        sign: impl FnOnce(&KeyPair) -> Result<String>,
    ) -> Result<[NewFile; 2]> {
        let (key, path) =
            (KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?, self.certificate(name));
        let key_path = path.with_extension("key");
        Ok([
            NewFile { path, content: sign(&key)?.into_bytes(), mode: PUBLIC },
            NewFile { path: key_path, content: key.serialize_pem().into_bytes(), mode: SECRET },
        ])
    }
}

fn create(pairs: impl IntoIterator<Item = Result<[NewFile; 2]>>) -> Result<Vec<Summary>> {
    let pairs = pairs.into_iter().collect::<Result<Vec<_>>>()?;
    files::create_all(pairs.as_flattened())?;
    pairs.iter().map(|[certificate, _]| Summary::read(&certificate.path)).collect()
}
