//! How an agent reaches servers: the messages on its link, and the tasks that send them.
//!
//! A link carries Consul's HTTP API as it is, and [`Message`]s in JSON on the path [`PATH`]. The
//! first message is [`Message::Hello`].

mod catalog;
mod client;
mod relay;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use axum::body::{Body, to_bytes};
use axum::http::{Request, StatusCode};
use quorate_catalog::formats::{GoDuration, hex, json, sha256};
use quorate_catalog::refusal::Refusal;
use quorate_link::{Connection, LinkError};
use quorate_net::url::Url;
use quorate_pilot::formation::Greeting;
use quorate_registry::{Node, Operation};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::consul::{Consul, TokenKind};
pub(crate) use catalog::RemoteCatalog;
pub(crate) use client::Client;
pub(crate) use relay::{HELD_HEADER, NODE_HEADER, relay};

pub(crate) const PATH: &str = "/link";
/// The answer to a message. The largest lists the services and checks of a node.
const ANSWER_BYTES_MAX: usize = 256 << 20;

#[derive(Deserialize, Serialize)]
pub(crate) enum Message {
    Hello(Hello),
    /// From a server; answered by a [`Welcome`].
    Greet(Greeting),
    /// From a server that wants to be a member at this URL; answered by the URLs of all members.
    Enlist(String),
    /// From a member that the others seek at an earlier address.
    Move {
        member: u64,
        url: String,
    },
    /// From a follower at this URL to the leader: the hosts whose heartbeats it got.
    Heard {
        url: String,
        hosts: BTreeSet<String>,
    },
    /// Answered by a [`Pulse`].
    Heartbeat(Identity),
    /// Registers the node; answered by what the catalog has of it.
    Enroll {
        identity: Identity,
        node: Node,
        token: String,
    },
    /// Changes services and checks of the node. `tokens` has those of single services.
    Write {
        identity: Identity,
        operations: Vec<Operation>,
        token: String,
        tokens: BTreeMap<String, String>,
    },
    /// Removes the node.
    Leave(Identity),
    /// Answered by the entitlement of this token.
    Rights(String),
    /// Answered by [`Places`].
    LookUp(Inquiry),
}

#[derive(Deserialize, Serialize)]
pub(crate) struct Hello {
    pub(crate) datacenter: String,
    pub(crate) key_proof: String,
    pub(crate) node: String,
    /// Stands for a certificate, with `auto_encrypt`.
    pub(crate) token: String,
}

#[derive(Deserialize, Serialize)]
pub(crate) enum Welcome {
    /// The server has no cluster yet.
    Forming(Greeting),
    /// It is a member of the cluster with this ID.
    Member { cluster: u64, ids: Vec<u64>, servers: BTreeSet<String> },
}

/// Proves that an agent is the one that registered a node.
#[derive(Clone, Deserialize, Serialize)]
pub(crate) struct Identity {
    pub(crate) node: String,
    pub(crate) secret: String,
}

impl Identity {
    pub(crate) fn digest(&self) -> String {
        hex(&sha256(self.secret.as_bytes()))
    }
}

#[derive(Clone, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
pub(crate) struct Pulse {
    /// The URLs of all members.
    pub(crate) servers: BTreeSet<String>,
    /// Whether heartbeats reach the leader.
    pub(crate) is_led: bool,
    /// Whether the catalog has the agent's node.
    pub(crate) is_enrolled: bool,
    /// The index of the last restore.
    pub(crate) restored: u64,
    pub(crate) is_full: bool,
}

/// What DNS needs from the catalog.
#[derive(Clone, Deserialize, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(crate) struct Inquiry {
    pub(crate) question: Question,
    pub(crate) token: String,
    pub(crate) freshness: Freshness,
    pub(crate) only_passing: bool,
}

#[derive(Clone, Debug, Deserialize, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(crate) enum Question {
    /// The usable instances.
    Service {
        name: String,
        tag: Option<String>,
    },
    /// The result of a prepared query.
    Query(String),
    Node(String),
    /// A node with this address, or else a service.
    Reverse(IpAddr),
}

#[derive(Clone, Copy, Deserialize, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(crate) enum Freshness {
    /// Fail without a leader.
    Current,
    /// Use the server's data if no leader confirms it in time.
    CurrentIfLed,
    /// Use the server's data.
    Local,
}

/// Without any place, the name does not exist.
#[derive(Default, Deserialize, Serialize)]
#[serde(default)]
pub(crate) struct Places {
    pub(crate) all: Vec<Place>,
    /// The name of their service; empty for a node.
    pub(crate) service: String,
    /// Of a prepared query that sets it.
    pub(crate) ttl: Option<GoDuration>,
}

/// A node or an instance.
#[derive(Default, Deserialize, Serialize)]
#[serde(default)]
pub(crate) struct Place {
    /// The name of the node, if the address is that of the node.
    pub(crate) node: Option<String>,
    pub(crate) address: String,
    pub(crate) port: u16,
    pub(crate) weight: u16,
    /// Only of a node.
    pub(crate) labels: BTreeMap<String, String>,
}

/// Marks failures of the link, as opposed to the refusals of a server.
pub(crate) const UNREACHABLE: StatusCode = StatusCode::BAD_GATEWAY;

pub(crate) fn unreachable(error: impl std::fmt::Display) -> Refusal {
    Refusal::new(UNREACHABLE, error)
}

/// Opens a link to a server, and is admitted. Has no timeout.
pub(crate) async fn dial(consul: &Consul, url: &Url) -> Result<Connection, Refusal> {
    let links = consul.links();
    let connection =
        Connection::open(url, &links.protection).await.map_err(|error| match error {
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

#[test]
fn messages_of_version_1_keep_their_form() {
    for text in [
        r#"{"Hello":{"datacenter":"dc1","key_proof":"","node":"a","token":""}}"#,
        r#"{"Heartbeat":{"node":"a","secret":"s"}}"#,
        r#"{"Heard":{"url":"http://a:1","hosts":["b"]}}"#,
        r#"{"Write":{"identity":{"node":"a","secret":"s"},"operations":[{"Service":["Set",{"node":"a","id":"i","name":"n","tags":[],"address":"","port":1,"details":""}]}],"token":"","tokens":{}}}"#,
        r#"{"LookUp":{"question":{"Service":{"name":"n","tag":null}},"token":"","freshness":"CurrentIfLed","only_passing":false}}"#,
    ] {
        assert_eq!(json::encode(&serde_json::from_str::<Message>(text).unwrap()), text);
    }
}
