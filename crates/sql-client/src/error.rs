//! What can go wrong for a client.

use std::path::PathBuf;
use std::{fmt, io};

use pgwire::error::PgWireError;
use quorate_net::tls::TlsError;
use quorate_sql_scram::Malformed;

use crate::TargetError;

#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// The server refused it.
    #[error("{0}")]
    Server(Report),
    #[error(transparent)]
    Target(#[from] TargetError),
    /// No connection was made.
    #[error("cannot connect to {address}: {error}. Check the URL, and that the node runs")]
    Connect {
        /// The last host that was tried, with its port.
        address: String,
        error: io::Error,
    },
    /// The connection broke.
    #[error("the connection is lost: {0}")]
    Lost(#[from] io::Error),
    /// A file with certificates or a key is unusable.
    #[error("cannot use sslrootcert, sslcert or sslkey: {0}")]
    Certificates(#[from] TlsError),
    /// libpq would check the server's certificate against this file.
    #[error(
        "lists of revoked certificates are not supported: move {} aside for this command",
        .0.display()
    )]
    Revocations(PathBuf),
    /// The URL requires channel binding.
    #[error("the server offers no login with SCRAM over TLS, which channel_binding requires")]
    NoBinding,
    /// The URL requires TLS.
    #[error("the server offers no TLS, which sslmode requires")]
    NoTls,
    #[error("the server needs a password: set PGPASSWORD")]
    NoPassword,
    /// An unverified server asks for the password itself.
    #[error("the server asks for the password in plain text, which needs sslmode=verify-full")]
    Unverified,
    /// The server's challenge is unusable.
    #[error("cannot log in: {0}")]
    Challenge(#[from] Malformed),
    /// The server broke the protocol.
    #[error("the server does not speak PostgreSQL's protocol with SCRAM: check the port")]
    Protocol,
}

impl ClientError {
    /// The SQLSTATE of the server's refusal.
    pub fn sqlstate(&self) -> Option<&str> {
        let Self::Server(report) = self else { return None };
        report.field(b'C')
    }
}

impl From<PgWireError> for ClientError {
    fn from(_: PgWireError) -> Self {
        Self::Protocol
    }
}

/// An error or a notice: its fields, each with the protocol's letter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report(pub Vec<(u8, String)>);

impl Report {
    /// The field with this letter, such as `M` for the message.
    pub fn field(&self, letter: u8) -> Option<&str> {
        self.0.iter().find(|field| field.0 == letter).map(|field| field.1.as_str())
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [severity, message, code] = b"SMC".map(|letter| self.field(letter).unwrap_or_default());
        write!(f, "{severity}: {message} ({code})")?;
        for (letter, label) in
            [(b'D', "DETAIL"), (b'H', "HINT"), (b'q', "QUERY"), (b'W', "CONTEXT")]
        {
            if let Some(text) = self.field(letter) {
                write!(f, "\n{label}: {text}")?;
            }
        }
        Ok(())
    }
}
