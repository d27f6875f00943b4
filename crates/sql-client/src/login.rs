//! Opens a connection: TLS, the startup message, and SCRAM.

use std::io;

use bytes::{Bytes, BytesMut};
use pgwire::messages::Message as _;
use pgwire::messages::startup::{
    Authentication, PasswordMessageFamily, SASLInitialResponse, SASLResponse, SslRequest, Startup,
};
use postgres_protocol::authentication::sasl::{ChannelBinding, SCRAM_SHA_256, ScramSha256};
use quorate_net::socket::Socket;
use quorate_net::tls::{ClientTlsOptions, Stream, TlsClient};
use quorate_net::url::Url;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::target::Encryption;
use crate::{Backend, ClientError, Connection, Frontend, PROTOCOL_NAME, Report, Target};

impl Connection {
    /// Logs in at the first host that serves.
    ///
    /// # Errors
    /// A refusal of the user. Otherwise the answer of a node, which says more than a silent host.
    pub async fn open(target: &Target) -> Result<Self, ClientError> {
        let mut errors = Vec::new();
        for host in &target.hosts {
            let opened = tokio::time::timeout(target.timeout, Self::open_at(host, target)).await;
            match opened.unwrap_or(Err(ClientError::Lost(io::ErrorKind::TimedOut.into()))) {
                Err(ClientError::Lost(error)) => {
                    errors
                        .push(ClientError::Connect { address: host.address().to_string(), error });
                }
                // Class 5 has the troubles of one node, such as a start or too many connections.
                Err(error) if error.sqlstate().is_some_and(|code| code.starts_with('5')) => {
                    errors.insert(0, error);
                }
                decided => return decided,
            }
        }
        Err(errors.swap_remove(0))
    }

    async fn open_at(host: &Url, target: &Target) -> Result<Self, ClientError> {
        let mut connection = Self::new(host.clone(), connect(host, target).await?);
        let mut startup = Startup::new();
        startup.parameters.clone_from(&target.parameters);
        connection.send(&Frontend::Startup(startup))?;
        loop {
            match connection.next_step().await? {
                Backend::Authentication(Authentication::SASL(_)) => {
                    let password = target.password.as_ref().ok_or(ClientError::NoPassword)?;
                    connection.prove(password).await?;
                }
                Backend::BackendKeyData(key) => connection.key = Some(key),
                Backend::ReadyForQuery(_) => return Ok(connection),
                Backend::Authentication(Authentication::Ok)
                | Backend::ParameterStatus(_)
                | Backend::NoticeResponse(_) => {}
                _ => return Err(ClientError::Protocol),
            }
        }
    }

    async fn prove(&mut self, password: &str) -> Result<(), ClientError> {
        use PasswordMessageFamily as Step;
        let mut scram = ScramSha256::new(password.as_bytes(), ChannelBinding::unsupported());
        let first = Some(Bytes::copy_from_slice(scram.message()));
        let first =
            Step::SASLInitialResponse(SASLInitialResponse::new(SCRAM_SHA_256.into(), first));
        self.send(&Frontend::PasswordMessageFamily(first))?;
        let Backend::Authentication(Authentication::SASLContinue(salt)) = self.next_step().await?
        else {
            return Err(ClientError::Protocol);
        };
        scram.update(&salt)?;
        let proof = Step::SASLResponse(SASLResponse::new(Bytes::copy_from_slice(scram.message())));
        self.send(&Frontend::PasswordMessageFamily(proof))?;
        match self.next_step().await? {
            Backend::Authentication(Authentication::SASLFinal(proof)) => Ok(scram.finish(&proof)?),
            _ => Err(ClientError::Protocol),
        }
    }

    async fn next_step(&mut self) -> Result<Backend, ClientError> {
        match self.receive().await? {
            Backend::ErrorResponse(error) => Err(ClientError::Server(Report(error.fields))),
            message => Ok(message),
        }
    }
}

async fn connect(host: &Url, target: &Target) -> Result<Stream, ClientError> {
    let mut socket = Socket::connect(host).await?;
    socket.send_at_once()?;
    if target.encryption == Encryption::Disable {
        return Ok(Stream::Plain(socket));
    }
    let mut request = BytesMut::new();
    SslRequest::new().encode(&mut request)?;
    socket.write_all(&request).await?;
    match socket.read_u8().await? {
        b'S' => {
            let options = ClientTlsOptions {
                trusted_ca_file: target.authorities.clone(),
                certificate: None,
                takes_any: target.encryption != Encryption::VerifyFull
                    && target.authorities.is_none(),
            };
            Ok(TlsClient::for_protocol(&options, PROTOCOL_NAME)?
                .connect(host.host(), socket)
                .await?)
        }
        b'N' if target.encryption == Encryption::Prefer => Ok(Stream::Plain(socket)),
        b'N' => Err(ClientError::NoTls),
        _ => Err(ClientError::Protocol),
    }
}
