//! What a URL demands of TLS, and the handshake that meets it.

use std::io;
use std::path::{Path, PathBuf};

use bytes::BytesMut;
use pgwire::messages::Message as _;
use pgwire::messages::startup::SslRequest;
use quorate_net::socket::Socket;
use quorate_net::tls::{
    ClientTlsOptions, ServerNames, Stream, TlsClient, TlsError, TlsOptions, TlsSide,
};
use quorate_net::url::Url;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::login::Progress;
use crate::{ClientError, PROTOCOL_NAME, server_name};

/// The value of `sslrootcert` that stands for the system's authorities.
const SYSTEM: &str = "system";
/// libpq's files of authorities and of revoked certificates, below the user's home.
const HOME_AUTHORITIES: &str = ".postgresql/root.crt";
const HOME_REVOCATIONS: &str = ".postgresql/root.crl";

/// `sslmode`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Mode {
    Disable,
    #[default]
    Prefer,
    Require,
    VerifyAuthority,
    VerifyFull,
}

/// `channel_binding`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum ChannelBinding {
    /// Unlike in libpq, this is the default: released commands work through a proxy that ends TLS.
    #[default]
    Disable,
    Prefer,
    Require,
}

#[derive(Clone, Default)]
pub(crate) struct Encryption {
    pub(crate) mode: Mode,
    pub(crate) binding: ChannelBinding,
    pub(crate) authorities: Option<PathBuf>,
    pub(crate) certificate: Option<PathBuf>,
    /// By default, the certificate's file has it too.
    pub(crate) key: Option<PathBuf>,
    /// The default of `authorities`, if that file exists.
    pub(crate) home_authorities: Option<PathBuf>,
}

fn file_in_home(name: &str) -> Option<PathBuf> {
    Some(std::env::home_dir()?.join(name)).filter(|path| path.exists())
}

impl Encryption {
    pub(crate) fn of_this_user() -> Self {
        Self { home_authorities: file_in_home(HOME_AUTHORITIES), ..Self::default() }
    }

    /// Anyone can get a certificate from one of the system's authorities, so its name must fit.
    pub(crate) fn effective_mode(&self) -> Mode {
        let trusts_system = self.authority_file().is_none();
        match self.mode {
            Mode::VerifyAuthority if trusts_system => Mode::VerifyFull,
            Mode::Prefer | Mode::Require if trusts_system && self.authorities.is_some() => {
                Mode::VerifyFull
            }
            Mode::Require if !trusts_system && self.authorities.is_none() => Mode::VerifyAuthority,
            mode => mode,
        }
    }

    /// `sslmode` and `sslrootcert` with which libpq verifies as much.
    pub(crate) fn for_libpq(&self) -> (&'static str, Option<&Path>) {
        let file = self.authority_file();
        match self.effective_mode() {
            Mode::Disable => ("disable", None),
            Mode::Prefer => ("prefer", file),
            Mode::Require if file.is_none() => ("require", None),
            Mode::VerifyAuthority => ("verify-ca", file),
            Mode::Require | Mode::VerifyFull => ("verify-full", file.or(Some(SYSTEM.as_ref()))),
        }
    }

    /// Whether a login may continue without TLS after it has failed with TLS. Unlike in libpq, a
    /// server that fails the check against `sslrootcert` gets no second chance.
    pub(crate) fn may_fall_back(&self) -> bool {
        self.mode == Mode::Prefer
            && self.authorities.is_none()
            && self.binding != ChannelBinding::Require
    }

    /// Asks the server for TLS, unless the URL disables it.
    pub(crate) async fn start(
        &self,
        host: &Url,
        mut socket: Socket,
        progress: &mut Progress,
    ) -> Result<Stream, ClientError> {
        if self.mode == Mode::Disable {
            return Ok(Stream::Plain(socket));
        }
        if let Some(path) = self.authority_file().and_then(|_| file_in_home(HOME_REVOCATIONS)) {
            return Err(ClientError::Revocations(path));
        }
        let mut request = BytesMut::new();
        SslRequest::new().encode(&mut request)?;
        socket.write_all(&request).await?;
        match socket.read_u8().await? {
            b'S' => {
                let client = self.client()?;
                *progress = Progress::Handshake;
                let stream = client.connect(host.host(), socket).await?;
                self.check_name(&stream, host.host())?;
                *progress = Progress::Encrypted;
                Ok(stream)
            }
            b'N' if self.effective_mode() == Mode::Prefer => Ok(Stream::Plain(socket)),
            b'N' => Err(ClientError::NoTls),
            _ => Err(ClientError::Protocol),
        }
    }

    fn authority_file(&self) -> Option<&Path> {
        match &self.authorities {
            Some(path) => Some(path.as_path()).filter(|path| *path != Path::new(SYSTEM)),
            // If the check fails, libpq goes on without TLS. So the check would protect nothing.
            None if self.mode == Mode::Prefer => None,
            None => self.home_authorities.as_deref(),
        }
    }

    /// With the system's authorities, the handshake has compared the alternative names.
    fn check_name(&self, stream: &Stream, host: &str) -> io::Result<()> {
        let is_due =
            self.authority_file().is_some() && self.effective_mode() != Mode::VerifyAuthority;
        if is_due && !server_name::is_certified(stream, host) {
            return Err(io::Error::other(format!(
                "its certificate is not valid for the name {host}"
            )));
        }
        Ok(())
    }

    fn client(&self) -> Result<TlsClient, TlsError> {
        let trusted_ca_file = self.authority_file().map(Path::to_owned);
        // As in libpq, a missing certificate leaves the decision to the server.
        let certificate = self.certificate.clone().filter(|path| path.exists());
        let key = certificate.as_ref().map(|own| self.key.as_ref().unwrap_or(own).clone());
        if trusted_ca_file.is_some() {
            let options = TlsOptions {
                trusted_ca_file,
                cert_file: certificate,
                key_file: key,
                ..TlsOptions::new(TlsSide::Client)
            };
            return TlsClient::expecting(&options, ServerNames::Any);
        }
        let takes_any = self.effective_mode() != Mode::VerifyFull;
        let options =
            ClientTlsOptions { trusted_ca_file, certificate: certificate.zip(key), takes_any };
        TlsClient::for_protocol(&options, PROTOCOL_NAME)
    }
}
