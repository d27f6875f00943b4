//! Moves copies between the repairs of two members: answers a peer's questions, and receives a peer's
//! whole state. Both are tasks beside the connections, and leave the disk to other threads.

use std::sync::Arc;

use quorate_net::transport::{AskedState, CopiesRequest, StateError};
use quorate_raft::{LogIndex, NodeId};
use quorate_replica::repair::{ANSWER_BYTES, Answer, LogAnswer, Question};
use thiserror::Error;
use tokio::sync::oneshot;
use tokio::task::{JoinError, spawn_blocking};

use super::config::HostedMachine;
use super::error::Failure;
use super::input::{Input, StagedState};
use super::shared::Shared;

/// Answers the question of a peer.
pub(super) async fn lend<M: HostedMachine>(shared: Arc<Shared<M>>, request: CopiesRequest) {
    let answer = match request.question {
        _ if shared.repairer.is_none() => Some(Answer::Unsupported),
        Question::Log { from, to } => lend_entries(shared, from, to).await,
        Question::State(question) => match shared.mender() {
            Some(mender) => {
                let loan = spawn_blocking(move || mender.lend(&question)).await;
                loan.ok().flatten().map(|loan| Answer::State(loan.into()))
            }
            None => Some(Answer::Unsupported),
        },
        _ => Some(Answer::Unsupported),
    };
    // The peer may have given up.
    let _ = request.respond.send(answer.unwrap_or(Answer::None));
}

async fn lend_entries<M: HostedMachine>(
    shared: Arc<Shared<M>>,
    from: LogIndex,
    to: LogIndex,
) -> Option<Answer> {
    let (respond, described) = oneshot::channel();
    shared.inputs.push(Input::DescribeLog { from, to, respond });
    let mut answer: LogAnswer = described.await.ok()?;
    let read = move || {
        let log = &shared.repairer.as_ref()?.parts.log;
        // The log may not have written its last entries yet.
        let to = to.min(shared.status.borrow().durable);
        match log.read_intact(from, to, ANSWER_BYTES) {
            Ok(entries) => answer.entries.extend(entries),
            Err(error) => _ = shared.mends_entry(&error, None),
        }
        Some(Answer::Log(Box::new(answer)))
    };
    spawn_blocking(read).await.ok()?
}

/// Why a peer's state was not received.
#[derive(Debug, Error)]
enum FetchError {
    #[error("it is not a known member, or this member is stopping")]
    Unavailable,
    #[error(transparent)]
    Transfer(#[from] StateError),
    #[error("its state ends at entry {offered}, but this member needs entry {needed}")]
    Behind { offered: LogIndex, needed: LogIndex },
    #[error("its data is known to be wrong")]
    Refused,
    #[error("{0}")]
    Store(Failure),
    #[error(transparent)]
    Thread(#[from] JoinError),
}

/// Receives a peer's state, and passes it to the replica. Returns whether it did. `ask` is called when
/// its turn has come.
pub(super) async fn fetch_state<M: HostedMachine>(
    shared: &Shared<M>,
    peer: NodeId,
    ask: impl FnOnce() -> Option<AskedState>,
    at_least: LogIndex,
) -> bool {
    let (_at_work, mut stopped) = (shared.workers.subscribe(), shared.stopped.subscribe());
    let received = tokio::select! {
        biased;
        _ = stopped.wait_for(Option::is_some) => return false,
        received = receive(shared, peer, ask, at_least) => received,
    };
    let Err(error) = received else { return true };
    let peer = format!("{:x}", peer.0);
    if matches!(error, FetchError::Store(_) | FetchError::Refused) {
        tracing::warn!(peer, %error, "cannot use the state of peer");
    } else {
        tracing::debug!(peer, %error, "received no state from peer");
    }
    false
}

async fn receive<M: HostedMachine>(
    shared: &Shared<M>,
    peer: NodeId,
    ask: impl FnOnce() -> Option<AskedState>,
    needed: LogIndex,
) -> Result<(), FetchError> {
    let _permit = shared.fetches.acquire().await;
    let mut offer = ask().ok_or(FetchError::Unavailable)?.await?;
    let (meta, term) = (offer.meta.clone(), offer.term);
    if meta.last.index < needed {
        return Err(FetchError::Behind { offered: meta.last.index, needed });
    }
    let source = shared.source().clone().ok_or(FetchError::Unavailable)?;
    let announced = meta.clone();
    let mut sink = on_disk(shared, move || source.receive(&announced)).await?;
    let (name, index) = (format!("{:x}", peer.0), meta.last.index.0);
    tracing::info!(peer = name, index, "receiving the whole state of peer");
    while let Some((number, chunk)) = offer.chunk().await? {
        sink = on_disk(shared, move || sink.write(number, &chunk).map(|()| sink)).await?;
    }
    let mender = shared.mender();
    let finish = move || {
        let is_accepted =
            |state: &M::Staged| mender.as_ref().is_none_or(|it| it.accepts(peer, state));
        Ok(Some(sink.finish()?).filter(is_accepted).map(StagedState::new))
    };
    let staged = on_disk(shared, finish).await?.ok_or(FetchError::Refused)?;
    shared.inputs.push(Input::Adopt { term, meta, staged });
    Ok(())
}

/// Runs work of the state machine on a thread that may wait for the disk.
async fn on_disk<M: HostedMachine, T: Send + 'static>(
    shared: &Shared<M>,
    work: impl FnOnce() -> Result<T, M::Error> + Send + 'static,
) -> Result<T, FetchError> {
    let at_work = shared.workers.subscribe();
    // The result is dropped first, if nothing waits for it.
    let (result, _at_work) = spawn_blocking(move || (work(), at_work)).await?;
    result.map_err(|error| FetchError::Store(Failure::new(error)))
}
