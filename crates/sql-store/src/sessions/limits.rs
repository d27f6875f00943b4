//! The limits of connections for a role, a database and the cluster.
//!
//! A login first registers its session, and then counts the sessions ahead of it on each node. The
//! order comes from a Lamport clock: a node that has answered gives later logins a higher rank. So of two
//! simultaneous logins, the later one counts the earlier one, and they do not refuse each other.
//!
//! A node that does not answer counts as empty. Its clients need their places on the other nodes.

use std::sync::atomic::Ordering::Relaxed;

use quorate_range_cluster::Node;
use quorate_range_placement::NodeNumber;
use quorate_sql_schema::{Catalog, Database, Role};
use quorate_sql_types::{Oid, Result, SqlError, SqlState};
use serde::{Deserialize, Serialize};

use super::{Monitor, Peers, Session, SessionAnswer, SessionQuestion, lock};
use crate::ClusterSetting;

/// The limits of one login.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Limits {
    role_on_node: Option<u64>,
    role: Option<u64>,
    database: Option<u64>,
    cluster: Option<u64>,
}

/// A login that waits for its admission.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Newcomer {
    rank: u64,
    node: NodeNumber,
    user: Oid,
    database: Oid,
}

/// The sessions ahead of a newcomer.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct SessionCounts {
    of_role: u64,
    of_database: u64,
    all: u64,
}

impl Limits {
    pub(super) fn of(role: &Role, database: &Database, catalog: &Catalog) -> Self {
        if role.is_superuser {
            return Self::default();
        }
        let role_on_node = role.connection_limit.map(u64::from);
        let is_shared = ClusterSetting::RoleLimitScope.stored(catalog) == Some("cluster");
        Self {
            role_on_node,
            role: role_on_node.filter(|_| is_shared),
            database: database.connection_limit.map(u64::from),
            cluster: ClusterSetting::ConnectionLimit.stored_number(catalog).filter(|&max| max > 0),
        }
    }

    fn check(self, ahead: SessionCounts, user: &str, database: &str) -> Result<()> {
        let refusal = |message| SqlError::new(SqlState::TOO_MANY_CONNECTIONS, message);
        if self.cluster.is_some_and(|max| ahead.all >= max) {
            Err(refusal("sorry, too many clients already".to_owned())
                .with_hint("Use a smaller pool, or raise quorate.connection_limit."))
        } else if self.role.is_some_and(|max| ahead.of_role >= max) {
            Err(refusal(format!("too many connections for role \"{user}\"")))
        } else if self.database.is_some_and(|max| ahead.of_database >= max) {
            Err(refusal(format!("too many connections for database \"{database}\"")))
        } else {
            Ok(())
        }
    }
}

impl Peers<'_> {
    async fn add_peers(&self, newcomer: Newcomer, ahead: &mut SessionCounts) {
        let is_live_peer =
            |node: &NodeNumber| *node != newcomer.node && self.node.peer(*node).is_some();
        let peers = Vec::from_iter(self.nodes().filter(is_live_peer));
        for (_, answer) in self.ask_briefly(peers, || SessionQuestion::Count(newcomer)).await {
            if let SessionAnswer::Counts(counts) = answer {
                ahead.of_role += counts.of_role;
                ahead.of_database += counts.of_database;
                ahead.all += counts.all;
            }
        }
    }
}

impl Monitor {
    /// Asks other nodes only if a limit covers them.
    pub(super) async fn admit(
        &self,
        node: &Node,
        session: &Session,
        limits: Limits,
        user: &str,
        database: &str,
    ) -> Result<()> {
        if limits != Limits::default() {
            let newcomer = Newcomer {
                rank: session.rank.load(Relaxed),
                node: node.process().node,
                user: session.user,
                database: session.database,
            };
            let mut ahead = self.count_ahead_of(node, newcomer);
            Limits { role: limits.role_on_node, ..limits }.check(ahead, user, database)?;
            if limits.role.or(limits.database).or(limits.cluster).is_some() {
                Box::pin(Peers { node }.add_peers(newcomer, &mut ahead)).await;
                limits.check(ahead, user, database)?;
            }
        }
        session.rank.store(0, Relaxed);
        Ok(())
    }

    pub(super) fn count_ahead_of(&self, node: &Node, newcomer: Newcomer) -> SessionCounts {
        let own = node.process().node;
        let mut counts = SessionCounts::default();
        let mut sessions = lock(&self.sessions);
        sessions.last_rank = sessions.last_rank.max(newcomer.rank);
        for session in sessions.open.values() {
            if (session.rank.load(Relaxed), own) < (newcomer.rank, newcomer.node) {
                counts.of_role += u64::from(session.user == newcomer.user);
                counts.of_database += u64::from(session.database == newcomer.database);
                counts.all += 1;
            }
        }
        counts
    }
}
