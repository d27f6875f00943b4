//! Applies the node's access rules to a login. It names no database, so each one is checked by itself.

use std::sync::Arc;

use quorate_sql_schema::Catalog;
use quorate_sql_types::{Result, SqlError, SqlState};
use quorate_sql_wire::{Applicant, CertificateCheck, Demand, Method, Remote, RuleFile};

use crate::Peer;

/// Where a login comes from, and what it proves.
pub(crate) struct Permit {
    rules: Arc<RuleFile>,
    remote: Remote,
    proof: Method,
}

impl Permit {
    pub(crate) fn new(rules: &Arc<RuleFile>, peer: Peer, proof: Method) -> Self {
        Self { rules: Arc::clone(rules), remote: remote(peer), proof }
    }

    /// The rules have judged one address, so the token must not work from another.
    pub(crate) fn covers(&self, peer: Peer) -> bool {
        self.remote == remote(peer)
    }

    /// Whether any database is open. It tries all, so that `opens` needs no lookup later.
    pub(crate) async fn opens_any(&self, user: &str, catalog: &Catalog) -> bool {
        let mut is_open = false;
        for database in Vec::from_iter(catalog.databases()) {
            is_open |= self.require(user, &database.name, catalog).await.is_ok();
        }
        is_open
    }

    pub(crate) fn opens(&self, user: &str, database: &str, catalog: &Catalog) -> bool {
        let applicant = Applicant { remote: &self.remote, user, database, catalog };
        self.rules.known_demand(applicant).is_some_and(|demand| self.meet(demand).is_ok())
    }

    pub(crate) async fn require(
        &self,
        user: &str,
        database: &str,
        catalog: &Catalog,
    ) -> Result<()> {
        let applicant = Applicant { remote: &self.remote, user, database, catalog };
        self.meet(self.rules.demand(applicant, &mut None).await?)
    }

    fn meet(&self, demand: Demand) -> Result<()> {
        let problem = if demand.certificate != CertificateCheck::None {
            "connection requires a valid client certificate"
        } else if demand.method != Method::Trust && demand.method != self.proof {
            "this database requires a login with a password"
        } else {
            return Ok(());
        };
        Err(SqlError::new(SqlState::INVALID_AUTHORIZATION_SPECIFICATION, problem))
    }
}

fn remote(peer: Peer) -> Remote {
    Remote::new(peer.address.ip(), peer.is_encrypted)
}
