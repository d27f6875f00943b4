//! Lists every session whose transaction can still commit.
//!
//! A job takes `min(xact_start)` from `pg_stat_activity` as its watermark. If the list lacked a node that
//! is only slow, the job would pass rows which that node commits later. So a silent member is expelled
//! and fenced, as for the [bound of transaction IDs](crate::transaction_ids). Leaving it out is then true.

use futures_util::future::join_all;
use quorate_range_placement::NodeNumber;
use quorate_sql_types::{Result, SqlError, SqlState};

use super::SessionReport;
use crate::Store;
use crate::errors::Attempt;
use crate::message::MemberQuestion;
use crate::transaction_ids::fence;

/// How often a node is asked for its list.
const ATTEMPTS_MAX: usize = 4;

impl Store {
    /// The sessions of all nodes, except for nodes that can commit nothing more. It needs a quorum only
    /// if a node does not answer.
    ///
    /// # Errors
    /// 58000 if such a node cannot be expelled.
    pub async fn all_sessions(&self) -> Result<Vec<SessionReport>> {
        let mut all = Vec::new();
        for list in join_all(self.peers().nodes().map(|node| self.list_or_fence(node))).await {
            all.extend(list.map_err(|fault| fault.explain(&self.catalog()))?);
        }
        Ok(all)
    }

    async fn list_or_fence(&self, node: NodeNumber) -> Attempt<Vec<SessionReport>> {
        let shared = &*self.shared;
        for _ in 0..ATTEMPTS_MAX {
            if let Some(sessions) = self.peers().list_sessions(node).await {
                return Ok(sessions);
            }
            let head = shared.refresh().await?;
            match head.members.iter().find(|member| member.process.node == node) {
                Some(member) => drop(shared.ask_member(*member, MemberQuestion::Requests).await?),
                None => return fence(shared, &head.departed).await.map(|()| Vec::new()),
            }
        }
        let message = format!("node {node} does not list its sessions");
        Err(SqlError::new(SqlState::SYSTEM_ERROR, message)
            .with_hint("Try again. The console shows the sessions of the other nodes.")
            .into())
    }
}
