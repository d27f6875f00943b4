//! Establishes the connections between nodes. Of each pair, the node with the higher number dials.

use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use quorate_net::rate_limit::RateLimit;
use quorate_range_placement::NodeRecord;
use tokio::time::{sleep, timeout};

use crate::address::AddressError;
use crate::driver::Event;
use crate::founding::{Exclusion, Profile, Standing};
use crate::hello::{self, Connection, HelloError, Request};
use crate::link::{Closed, Link};
use crate::port::Visitor;
use crate::shared::{Data, Shared};

/// The pause between attempts doubles within these limits.
const REDIAL_MIN: Duration = Duration::from_millis(10);
const REDIAL_MAX: Duration = Duration::from_millis(200);

#[derive(Debug, thiserror::Error)]
enum LinkError {
    #[error(transparent)]
    Hello(#[from] HelloError),
    #[error(transparent)]
    Address(#[from] AddressError),
    #[error(transparent)]
    Excluded(#[from] Exclusion),
    #[error(
        "it belongs to another cluster ({theirs:016x}, not {ours:016x}): check the --data-dir and \
         the addresses of both nodes"
    )]
    OtherCluster { ours: u64, theirs: u64 },
    #[error("another node answers there: check its --advertise-address")]
    OtherNode,
    #[error("one of the two nodes has not opened its data")]
    NotOpen,
}

impl LinkError {
    /// Whether it needs the operator. The core reports nodes that are merely absent.
    fn is_mistake(&self) -> bool {
        match self {
            Self::Hello(error) => !error.is_absence(),
            Self::NotOpen => false,
            _ => true,
        }
    }
}

/// Handles a connection to the peer port.
pub(crate) async fn welcome(shared: Arc<Shared>, visitor: Visitor) {
    static REFUSALS: LazyLock<RateLimit> = LazyLock::new(RateLimit::default);
    let from = visitor.from.clone();
    let error = match timeout(hello::TIMEOUT, answer(&shared, visitor)).await {
        Ok(Ok((Request::Link(other), connection))) => admit(&shared, &other, connection).err(),
        Ok(Err(error)) => Some(error.into()),
        Ok(Ok(_)) | Err(_) => None,
    };
    if let Some(error) = error.filter(|error| error.is_mistake() && REFUSALS.report().is_some()) {
        tracing::warn!("refused a connection from {from}: {error}");
    }
}

async fn answer(shared: &Shared, visitor: Visitor) -> Result<(Request, Connection), HelloError> {
    let mut connection = Connection::new(visitor.into_stream().await?);
    let request = connection.receive().await;
    match request {
        Ok(Request::Init) => shared.state().last_init = Some(Instant::now()),
        Ok(_) => {}
        Err(error) => {
            // Shows the caller our protocol and versions.
            let _ = connection.send(&()).await;
            return Err(error);
        }
    }
    connection.send(&shared.profile()).await?;
    Ok((request?, connection))
}

/// Keeps a connection to this node. Never returns.
pub(crate) async fn keep_dialing(shared: Arc<Shared>, node: NodeRecord) {
    let (mut pause, failures) = (REDIAL_MIN, RateLimit::default());
    loop {
        match dial(&shared, &node).await {
            Ok(closed) => {
                let opened = Instant::now();
                let _ = closed.await;
                if opened.elapsed() > REDIAL_MAX {
                    pause = REDIAL_MIN;
                }
            }
            Err(error) if error.is_mistake() && failures.report().is_some() => {
                tracing::warn!("cannot talk to node {} at {}: {error}", node.number, node.address);
            }
            Err(error) => tracing::debug!("cannot connect to node {}: {error}", node.number),
        }
        sleep(pause).await;
        pause = REDIAL_MAX.min(2 * pause);
    }
}

async fn dial(shared: &Shared, node: &NodeRecord) -> Result<Closed, LinkError> {
    let (address, request) = (node.address.parse()?, Request::Link(shared.profile()));
    let (other, connection) = hello::call(&address, shared.tls.as_ref(), &request).await?;
    if other.address != address {
        return Err(LinkError::OtherNode);
    }
    admit(shared, &other, connection)
}

/// Passes the connection to the core, if it leads to a node of this cluster. Both sides check that.
fn admit(shared: &Shared, other: &Profile, connection: Connection) -> Result<Closed, LinkError> {
    let state = shared.state();
    let Standing::Founded(ours) = &state.profile.standing else { return Err(LinkError::NotOpen) };
    if let Standing::Founded(theirs) = &other.standing
        && theirs.cluster != ours.cluster
    {
        return Err(LinkError::OtherCluster { ours: ours.cluster, theirs: theirs.cluster });
    }
    let node = other.number_in(ours)?;
    let (Data::Open { events, .. }, Standing::Founded(_)) = (&state.data, &other.standing) else {
        return Err(LinkError::NotOpen);
    };
    let (link, closed) = Link::new(connection, other.run);
    events.send(Event::Linked(node, Box::new(link)));
    Ok(closed)
}
