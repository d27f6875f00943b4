//! Opens a connection for a caller that sends many requests, and repeats them itself.

use crate::connection::{Client, unavailable};
use quorate_net::tls::ClientTlsOptions;

use crate::Result;
use crate::credentials::{Connection, Credentials};

impl Client {
    /// Connects to a member as the client's user. Prefers a member that knows a leader.
    pub async fn connection(&self) -> Result<Connection> {
        let (mut all, mut attempts) = (self.endpoints.as_slice(), Vec::new());
        match self.find(&mut all, self.deadline(), &mut attempts).await {
            Some(found) => Ok(found.channel),
            None => Err(unavailable(attempts)),
        }
    }

    pub fn tls_options(&self) -> &ClientTlsOptions {
        &self.tls_options
    }

    pub fn credentials(&self) -> Option<&Credentials> {
        self.credentials.as_ref()
    }

    /// A client of the same members, as another user.
    pub fn as_user(&self, user: Credentials) -> Result<Self> {
        let client = Self::new(self.config.clone(), self.endpoints.clone(), &self.tls_options)?;
        Ok(client.with_credentials(Some(user)))
    }
}
