//! Asks a SQL port which node it belongs to. That needs neither a password nor a quorum.

use pgwire::messages::startup::Startup;
use quorate_net::url::Url;

use crate::login::{Progress, connect, fallback, first_answer};
use crate::{Backend, ClientError, Connection, Frontend, Target};

/// Other servers take it for a custom setting, and begin a login.
const PARAMETER: &str = "quorate.identify";

/// What a node says about itself.
#[derive(Debug)]
pub struct Identity {
    /// Its advertised address.
    pub peer_address: String,
    /// `None` until the node has opened its data.
    pub cluster: Option<u64>,
}

impl Identity {
    /// Asks the first host that answers. `None` for PostgreSQL or a pooler.
    pub async fn of(target: &Target) -> Result<Option<Self>, ClientError> {
        first_answer(target, Self::ask).await
    }

    /// Asks the host of this connection.
    pub async fn behind(connection: &Connection, target: &Target) -> Option<Self> {
        Self::of(&Target { hosts: vec![connection.host.clone()], ..target.clone() }).await.ok()?
    }

    async fn ask(host: Url, target: Target) -> Result<Option<Self>, ClientError> {
        let mut progress = Progress::Plain;
        let stream = match connect(&host, &target, &mut progress).await {
            Ok(stream) => stream,
            Err(error) => {
                let plain = fallback(&target, progress, &error).ok_or(error)?;
                connect(&host, &plain, &mut progress).await?
            }
        };
        let (mut connection, mut startup) = (Connection::new(host, stream), Startup::new());
        startup.parameters = target.parameters;
        startup.parameters.insert(PARAMETER.into(), "on".into());
        connection.send(&Frontend::Startup(startup))?;
        let Backend::ParameterStatus(answer) = connection.receive().await? else { return Ok(None) };
        let mut words = answer.value.split_whitespace();
        Ok(words.next().filter(|_| answer.name == PARAMETER).map(|address| Self {
            peer_address: address.into(),
            cluster: words.next().and_then(|id| u64::from_str_radix(id, 16).ok()),
        }))
    }
}
