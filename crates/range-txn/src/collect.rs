//! Drives collection, erasure and bans through the ranges. They walk by key, so a split skips nothing.

use bytes::Bytes;
use quorate_range_mvcc::{Command, Pass, StoredKey};
use quorate_range_placement::{KEY_END, Span, Timestamp};

use crate::Error;
use crate::call::Call;
use crate::message::{CollectionPhase, Operation, Reply};
use crate::node::Node;

impl Node {
    pub(crate) async fn collect(&self, horizon: Timestamp) -> Result<(), Error> {
        if self.walk(horizon, CollectionPhase::Survey).await? == Walk::Complete {
            return Ok(());
        }
        // A record may go only when no range has an intent that depends on it, or can get one.
        self.walk(horizon, CollectionPhase::Fence).await?;
        self.walk(horizon, CollectionPhase::Delete { from: StoredKey::default() }).await?;
        Ok(())
    }

    pub(crate) async fn fence(&self, horizon: Timestamp) -> Result<(), Error> {
        self.walk(horizon, CollectionPhase::Fence).await.map(drop)
    }

    pub(crate) async fn ban(&self, passes: &[Pass]) -> Result<(), Error> {
        let mut rest = Span::all();
        while !rest.is_empty() {
            rest = self
                .propose_at_start(rest, |span| Command::Ban { span, passes: passes.to_vec() })
                .await?;
        }
        Ok(())
    }

    pub(crate) async fn erase(&self, span: Span) -> Result<Span, Error> {
        let keys_max = self.config.slice_keys_max;
        self.propose_at_start(span, |span| Command::Erase { span, keys_max }).await
    }

    /// Proposes a command in the first range of a span. Returns the keys that it has not reached.
    async fn propose_at_start(
        &self,
        span: Span,
        command: impl Fn(Span) -> Command,
    ) -> Result<Span, Error> {
        let mut call = Call::new(self);
        loop {
            let route = call.route(&span.start).await?;
            let end = (&span.end).min(&route.descriptor.span.end).clone();
            let operation = Operation::Propose(command(Span::new(span.start.clone(), end.clone())));
            if let Some(reply) = call.attempt(&route, operation).await? {
                return Ok(Span::new(reply.into_resume(end)?, span.end));
            }
        }
    }

    async fn walk(&self, horizon: Timestamp, first: CollectionPhase) -> Result<Walk, Error> {
        let mut call = Call::new(self);
        let (mut start, mut phase) = (Bytes::new(), first.clone());
        while start != KEY_END {
            let route = call.route(&start).await?;
            let end = route.descriptor.span.end.clone();
            let span = Span::new(start.clone(), end.clone());
            let operation = Operation::Collection { span, horizon, phase: phase.clone() };
            match (call.attempt(&route, operation).await?, &mut phase) {
                (None, _) => {}
                (Some(Reply::Garbage(_)), CollectionPhase::Survey) => {
                    return Ok(Walk::FoundGarbage);
                }
                (Some(Reply::Garbage(resume)), CollectionPhase::Delete { from }) => *from = resume,
                (Some(reply), _) => {
                    start = reply.into_resume(end)?;
                    phase = first.clone();
                }
            }
        }
        Ok(Walk::Complete)
    }
}

#[derive(PartialEq, Eq)]
enum Walk {
    Complete,
    FoundGarbage,
}
