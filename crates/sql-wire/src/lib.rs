#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod admission;
mod authentication;
mod connection;
mod failed_logins;
mod fields;
mod incoming;
mod outgoing;
mod registry;
mod rescue;
mod rules;
mod server;
mod startup;

pub use authentication::{Authenticator, FirstUser, Waiver};
pub use failed_logins::{Attempt, FailedLogins};
use quorate_sql_types::{SqlError, SqlState};
pub use rescue::RescueKey;
pub use rules::{Applicant, CertificateCheck, Demand, Method, Remote, RuleFile};
pub use server::{Server, Settings};

/// The protocol's name in a TLS handshake.
pub const PROTOCOL_NAME: &str = "postgresql";

fn violation(problem: impl std::fmt::Display) -> SqlError {
    SqlError::new(SqlState::PROTOCOL_VIOLATION, problem.to_string())
}

fn unauthorized(reason: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INVALID_AUTHORIZATION_SPECIFICATION, reason.into())
}

fn lost(error: impl std::fmt::Display) -> SqlError {
    SqlError::new(SqlState::CONNECTION_FAILURE, format!("the connection is lost: {error}"))
}

#[cfg(test)]
#[global_allocator]
static ALLOCATOR: quorate_fuzz::Counting = quorate_fuzz::Counting;
