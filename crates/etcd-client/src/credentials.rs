//! The user on whose behalf the client sends requests, and the token that stands for the user.

use std::fmt;

use quorate_api::proto::etcdserverpb::AuthenticateRequest;
use quorate_api::proto::etcdserverpb::auth_client::AuthClient;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{Request, Status};

/// The metadata with the token.
const TOKEN: &str = "token";

/// A member's answer to a password if the cluster has no authentication.
const NOT_ENABLED_TEXT: &str = "etcdserver: authentication is not enabled";

/// A secret that is never printed.
#[derive(Clone, PartialEq, Eq)]
pub struct Password(String);

impl Password {
    pub fn expose(&self) -> &str {
        &self.0
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl From<String> for Password {
    fn from(text: String) -> Self {
        Self(text)
    }
}

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Password")
    }
}

/// A user of the cluster and its password.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Credentials {
    pub user: String,
    pub password: Password,
}

/// A connection that sends the user's token with each request.
pub type Connection = InterceptedService<Channel, Token>;

/// The token of a user; none without credentials, and on clusters without authentication.
#[derive(Clone, Default)]
pub struct Token(Option<MetadataValue<Ascii>>);

impl Token {
    /// `None` if the text cannot be sent in a header.
    pub fn parse(text: &str) -> Option<Self> {
        let mut token = MetadataValue::try_from(text).ok()?;
        token.set_sensitive(true);
        Some(Self(Some(token)))
    }
}

impl Interceptor for Token {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(token) = &self.0 {
            request.metadata_mut().insert(TOKEN, token.clone());
        }
        Ok(request)
    }
}

/// Exchanges the password for a token.
pub(super) async fn authenticate(
    channel: &Channel,
    credentials: &Credentials,
) -> Result<Token, Status> {
    let Credentials { user, password } = credentials;
    let request =
        AuthenticateRequest { name: user.clone(), password: password.expose().to_owned() };
    match AuthClient::new(channel.clone()).authenticate(request).await {
        Ok(answer) => Token::parse(&answer.into_inner().token)
            .ok_or_else(|| Status::internal("the token is not valid text")),
        Err(status) if status.message() == NOT_ENABLED_TEXT => Ok(Token::default()),
        Err(status) => Err(status),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_are_not_printed() {
        let credentials = Credentials { user: "root".into(), password: "secret".to_owned().into() };
        let printed = format!("{credentials:?}");
        assert!(printed.contains("root") && !printed.contains("secret"), "{printed}");
    }
}
