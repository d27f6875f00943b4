//! Drives the collection of garbage through all ranges. It walks by key, so a split skips nothing.

use bytes::Bytes;
use quorate_range_mvcc::StoredKey;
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
