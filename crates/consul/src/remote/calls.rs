//! Opens a link to a server, and sends messages on it.

use axum::body::{Body, to_bytes};
use axum::http::{Request, StatusCode};
use quorate_consul_catalog::formats::json;
use quorate_consul_catalog::refusal::Refusal;
use quorate_consul_link::{Connection, LinkError};
use quorate_net::socket::Socket;
use quorate_net::url::Url;
use serde::de::DeserializeOwned;

use crate::consul::{Consul, TokenKind};
use crate::messages::{Hello, Message, PATH};

/// The answer to a message. The largest lists the services and checks of a node.
const ANSWER_BYTES_MAX: usize = 256 << 20;

/// Marks failures of the link, as opposed to the refusals of a server.
pub(crate) const UNREACHABLE: StatusCode = StatusCode::BAD_GATEWAY;

pub(crate) fn unreachable(error: impl std::fmt::Display) -> Refusal {
    Refusal::new(UNREACHABLE, error)
}

pub(crate) fn other_cluster() -> Refusal {
    Refusal::failed("that server belongs to another cluster")
}

/// A link carries only the status and the text of a refusal.
pub(crate) fn is_other_cluster(refusal: &Refusal) -> bool {
    refusal.text == other_cluster().text
}

/// Opens a link to a server, and is admitted. Has no timeout.
pub(crate) async fn dial(consul: &Consul, url: &Url) -> Result<Connection, Refusal> {
    let links = consul.links();
    let socket = Socket::connect(url).await.map_err(|error| unreachable(LinkError::from(error)))?;
    // Only the socket knows where a name has led. The server would get tokens.
    if let Socket::Tcp(stream) = &socket
        && links.network.limits_callers()
    {
        let address = stream.peer_addr().map_err(unreachable)?.ip();
        if !links.network.admits(address) {
            return Err(Refusal::forbidden(format!(
                "this node does not call {address}: add it to serf_lan_allowed_cidrs here"
            )));
        }
    }
    let connection =
        Connection::over(socket, url, &links.protection).await.map_err(|error| match error {
            LinkError::Rejected(rejection) => Refusal::forbidden(rejection),
            error => unreachable(error),
        })?;
    let hello = Hello {
        datacenter: consul.settings().datacenter.clone(),
        key_proof: links.security.key_proof(),
        node: consul.node_name().to_owned(),
        token: if links.security.presents_token {
            consul.token(TokenKind::Agent)
        } else {
            String::new()
        },
    };
    ask::<()>(&connection, &Message::Hello(hello)).await.map(|()| connection)
}

/// Sends a message, and decodes the answer. Has no timeout.
pub(crate) async fn ask<T: DeserializeOwned>(
    connection: &Connection,
    message: &Message,
) -> Result<T, Refusal> {
    let request =
        Request::post(format!("http://server{PATH}")).body(Body::from(json::encode(message)));
    let sent = connection.send(request.expect("the path is valid")).await;
    let (head, body) = sent.map_err(unreachable)?.into_parts();
    let bytes = to_bytes(body, ANSWER_BYTES_MAX).await.map_err(unreachable)?;
    if !head.status.is_success() {
        return Err(Refusal::new(head.status, String::from_utf8_lossy(&bytes)));
    }
    serde_json::from_slice(&bytes).map_err(Refusal::failed)
}
