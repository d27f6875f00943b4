//! Who has logged in. A login lives in this node's memory, and the page names it by a random token.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bytes::Bytes;
use hyper::HeaderMap;
use hyper::header::AUTHORIZATION;
use quorate_sql_schema::{Catalog, Privileges};
use quorate_sql_session::{Password, Service};
use quorate_sql_types::{Oid, SqlError, SqlState, truncate_name};
use quorate_sql_wire::{Attempt, Authenticator, Method, Waiver};
use ring::digest::{Digest, SHA256, digest};
use serde::Deserialize;
use tokio::sync::{Semaphore, watch};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::catalogs::Catalogs;
use crate::guard::Trust;
use crate::permit::Permit;
use crate::reply::Refusal;
use crate::throttle::Throttle;
use crate::{Peer, lock};

const LIFETIME: Duration = Duration::from_secs(12 * 3600);
/// A further login ends the oldest one of its role, or of the node.
const ROLE_LOGINS_MAX: usize = 64;
const LOGINS_MAX: usize = 4096;
const ERRANDS_MAX: usize = 2;
/// After this wait for the current roles, the node's copy decides. Operators need the console most
/// when the catalog has no quorum. Queries always confirm the role.
const QUORUM_PATIENCE: Duration = Duration::from_secs(2);
/// The longest wait for a turn to check a password.
const TURN_PATIENCE: Duration = Duration::from_secs(10);

#[derive(Deserialize)]
pub(crate) struct Credentials {
    user: String,
    password: String,
}

pub(crate) struct Logins {
    authenticator: Arc<Authenticator>,
    /// Oldest first.
    tickets: Mutex<VecDeque<Arc<Ticket>>>,
    throttle: Mutex<Throttle>,
    /// Unlike with SCRAM, the node hashes the password. It does that for one at a time.
    hashing: Arc<Semaphore>,
}

/// One login.
pub(crate) struct Ticket {
    /// Comparing hashes takes a time that says nothing about the token.
    token_hash: Digest,
    pub(crate) role: Oid,
    pub(crate) user: String,
    password: Password,
    /// Present if the node has access rules.
    pub(crate) permit: Option<Permit>,
    began: Instant,
    has_ended: AtomicBool,
    /// Its running query holds the only receiver.
    cancel: Mutex<watch::Sender<()>>,
    /// Further errands wait, so that one login cannot take all places of the node.
    pub(crate) errands: Semaphore,
}

impl Logins {
    pub(crate) fn new(authenticator: Arc<Authenticator>) -> Self {
        let (tickets, throttle) = Default::default();
        Self { authenticator, tickets, throttle, hashing: Arc::new(Semaphore::new(1)) }
    }

    /// Returns the token.
    pub(crate) async fn begin(
        &self,
        service: &Service,
        catalogs: &Catalogs,
        credentials: Credentials,
        peer: Peer,
        trust: Trust,
    ) -> Result<String, Refusal> {
        let user = Some(truncate_name(&credentials.user).into());
        self.admit(service, catalogs, credentials, peer, trust).await.inspect_err(|refusal| {
            let code = match refusal {
                Refusal::Password => SqlState::INVALID_PASSWORD,
                _ => SqlState::INVALID_AUTHORIZATION_SPECIFICATION,
            };
            let attempt = Attempt { user, ..Attempt::new("console", peer.address) };
            let error = SqlError::new(code, refusal.to_string());
            self.authenticator.failures.record(&attempt, &error, Some(service));
        })
    }

    async fn admit(
        &self,
        service: &Service,
        catalogs: &Catalogs,
        credentials: Credentials,
        peer: Peer,
        trust: Trust,
    ) -> Result<String, Refusal> {
        let (user, client) = (truncate_name(&credentials.user), peer.address);
        if !lock(&self.throttle).admits(client.ip(), user, Instant::now()) {
            return Err(Refusal::Throttled);
        }
        let _ = timeout(QUORUM_PATIENCE, service.store().confirmed_catalog()).await;
        let catalog = catalogs.best(service)?;
        let role = catalog.role_named(user).map(|role| &**role);
        let password = service.password_of(role);
        // With rules, a given password always counts, since it may open further databases.
        let rules = self.authenticator.rules();
        let is_trusted = trust == Trust::AsSqlPort
            && match rules {
                Some(rules) => {
                    credentials.password.is_empty()
                        && Permit::new(rules, peer, Method::Trust).opens_any(user, &catalog).await
                }
                None => match self.authenticator.waiver(user, &password) {
                    Some(Waiver::OwnUser) => {
                        let other_end = peer.other_end.ok_or(Refusal::OtherUser)?;
                        other_end.check().await.map_err(|_| Refusal::OtherUser)?;
                        true
                    }
                    waiver => waiver.is_some(),
                },
            };
        let proof = if is_trusted { Method::Trust } else { Method::Password };
        let permit = rules.map(|rules| Permit::new(rules, peer, proof));
        // This comes first, so that a forbidden address cannot try passwords.
        if let Some(permit) = &permit
            && !permit.opens_any(user, &catalog).await
        {
            return Err(Refusal::Rule(client.ip()));
        }
        let is_proven =
            is_trusted || self.verify(user.into(), password.clone(), credentials.password).await?;
        let Some(role) = role.filter(|_| is_proven) else {
            return Err(Refusal::Password);
        };
        lock(&self.throttle).forgive(client.ip(), user);
        let token = format!("{:x}", Bytes::from_owner(rand::random::<[u8; 32]>()));
        let ticket = Ticket {
            token_hash: digest(&SHA256, token.as_bytes()),
            role: role.oid,
            user: user.into(),
            password,
            permit,
            began: Instant::now(),
            has_ended: AtomicBool::new(false),
            cancel: Mutex::default(),
            errands: Semaphore::new(ERRANDS_MAX),
        };
        ticket.check(service, &catalog).map_err(|_| Refusal::NoLogin)?;
        self.add(ticket);
        Ok(token)
    }

    async fn verify(&self, user: String, stored: Password, given: String) -> Result<bool, Refusal> {
        let turn = timeout(TURN_PATIENCE, Arc::clone(&self.hashing).acquire_owned()).await;
        let (turn, authenticator) =
            (turn.map_err(|_| Refusal::Throttled)?, Arc::clone(&self.authenticator));
        let verdict = spawn_blocking(move || {
            let _turn = turn;
            authenticator.verifies(&user, &stored, &given)
        });
        verdict.await.map_err(|_| Refusal::Starting)
    }

    fn add(&self, ticket: Ticket) {
        let mut tickets = lock(&self.tickets);
        let of_role =
            tickets.iter().rev().filter(|it| it.role == ticket.role).nth(ROLE_LOGINS_MAX - 1);
        if let Some(oldest) = of_role.or(tickets.front().filter(|_| tickets.len() >= LOGINS_MAX)) {
            oldest.end();
        }
        tickets.retain(|it| it.is_open());
        tickets.push_back(ticket.into());
    }

    /// The caller must still check the ticket against the catalog.
    pub(crate) fn find(&self, headers: &HeaderMap) -> Result<Arc<Ticket>, Refusal> {
        let hash =
            digest(&SHA256, headers.get(AUTHORIZATION).ok_or(Refusal::LoggedOut)?.as_bytes());
        let found =
            lock(&self.tickets).iter().find(|it| it.token_hash.as_ref() == hash.as_ref()).cloned();
        found.filter(|it| it.is_open()).ok_or(Refusal::LoggedOut)
    }

    pub(crate) fn end(&self, headers: &HeaderMap) {
        if let Ok(ticket) = self.find(headers) {
            ticket.end();
        }
    }
}

impl Ticket {
    /// Ends the login for good if its user could not log in again with the same password.
    pub(crate) fn check(&self, service: &Service, catalog: &Catalog) -> Result<(), Refusal> {
        let role = catalog.role(self.role).filter(|it| it.name == self.user && it.can_login);
        let role = role.filter(|it| it.is_superuser || it.connection_limit != Some(0));
        let is_same = role.is_some_and(|role| service.password_of(Some(role)) == self.password);
        if self.is_open() && is_same && self.databases(catalog).next().is_some() {
            return Ok(());
        }
        self.end();
        Err(Refusal::LoggedOut)
    }

    pub(crate) fn check_peer(&self, peer: Peer) -> Result<(), Refusal> {
        let is_covered = self.permit.as_ref().is_none_or(|permit| permit.covers(peer));
        is_covered.then_some(()).ok_or(Refusal::LoggedOut)
    }

    /// The databases to which its role may connect.
    pub(crate) fn databases<'a>(&self, catalog: &'a Catalog) -> impl Iterator<Item = &'a str> {
        let may_connect =
            |oid| catalog.rights(self.role, oid).on(oid).contains(Privileges::CONNECT);
        let open = catalog
            .databases()
            .filter(move |database| !database.refuses_connections && may_connect(database.oid));
        open.map(|database| &*database.name).filter(move |name| {
            self.permit.as_ref().is_none_or(|permit| permit.opens(&self.user, name, catalog))
        })
    }

    /// The result changes when the query should stop. Until it is dropped, no other query begins.
    pub(crate) fn begin_query(&self) -> Result<watch::Receiver<()>, Refusal> {
        let cancel = lock(&self.cancel);
        cancel.is_closed().then(|| cancel.subscribe()).ok_or(Refusal::StillRunning)
    }

    pub(crate) fn cancel_query(&self) {
        lock(&self.cancel).send_replace(());
    }

    fn is_open(&self) -> bool {
        !self.has_ended.load(Relaxed) && self.began.elapsed() < LIFETIME
    }

    fn end(&self) {
        self.has_ended.store(true, Relaxed);
        self.cancel_query();
    }
}
