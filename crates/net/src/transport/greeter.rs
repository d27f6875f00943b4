//! The receiver's side of a handshake: decides whether a caller is admitted.
//!
//! A member ID proves little. Say that a caller names itself B. It could belong to a second founding
//! with the same IDs, be B with an empty disk, or be a copy of B's directory. Each of these could vote
//! twice in one term. So the receiver asks, in this order:
//!
//! 1. Is the caller of this history? If not, one of the two may have to give way (`history`).
//! 2. Is it a listed member, with that member's certificate and directory (`senders`, `restores`)?
//! 3. Is it the one copy of that directory which may speak (`claims`)?
//!
//! Only then does the receiver store what the caller knows of the founders, report the caller to the
//! core, and answer.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_raft::Member;
use quorate_raft_founding::meeting::{Meeting, Order, Quorum};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

use super::config::PeerIdentity;
use super::handshake::{
    Accepted, HEAD_BYTES, HandshakeError, Hello, MAGIC, Purpose, Refusal, TAIL_BYTES, VERSION,
    encode_answer, greeting_follows,
};
use super::history::{Greeting, OwnHistory};
use super::inbound::{Inbound, InboundError};
use super::known::recoveries;
use super::restores::is_restored;
use super::{probe, roster};
use crate::description::Description;
use crate::identity::hex;
use crate::socket::Socket;
use crate::tls::hosts::HostCheck;
use crate::tls::{Hosts, Proof, Stream, TlsServer};
use crate::url::Url;

/// Senders whose last refusal is remembered, so that a retry is not logged again.
const REPORTED_MAX: usize = 256;

const TOO_OLD: Refusal = Refusal::OlderVersion { theirs: VERSION as u64 };

type Verdict = Result<(), Refusal>;

pub(super) struct Admitted {
    pub(super) hello: Hello,
    /// From its claim. `None` if this member has no mark, and so compares no claims.
    pub(super) process: Option<u64>,
}

pub(super) struct Greeter<'a> {
    pub(super) inbound: &'a Inbound,
}

impl Greeter<'_> {
    /// Receives the peer's Hello, and accepts or refuses it.
    pub(super) async fn greet(
        &self,
        stream: &mut Stream,
        tls: Option<&TlsServer>,
    ) -> Result<Admitted, InboundError> {
        let deadline = Duration::from_millis(self.inbound.config.handshake_timeout_ms);
        let hello =
            timeout(deadline, read_hello(stream)).await.map_err(|_| InboundError::Late)??;
        let proof = tls.map_or(&Proof::Nothing, |tls| tls.proof_for(stream));
        let certificate = self.admit_certificate(&hello, stream, proof).await;
        let mut process = None;
        let mut verdict = match &self.inbound.history {
            Some(history) if hello.greets && hello.purpose != Purpose::Roster => {
                let own = history.greeting_to(hello.incarnation);
                let theirs = self.exchange(stream, &own).await?;
                process = own.claim.as_ref().and(theirs.claim.as_ref()).map(|claim| claim.process);
                if own.claim.is_some() && theirs.claim.is_none() {
                    // Before the comparison, so that such a peer cannot make this member give way.
                    Err(TOO_OLD)
                } else {
                    self.compare(&hello, &own, &theirs, certificate, history).await?
                }
            }
            _ if self.inbound.claims.is_some() && lacks_greeting(&hello) => Err(TOO_OLD),
            _ => self.check(&hello, certificate).await,
        };
        if verdict.is_ok() && is_from_member(&hello) {
            let has_claimed = process.is_some() == self.inbound.claims.is_some();
            assert!(has_claimed, "a member with a mark has judged the claim of each peer");
            verdict = self.admit_incarnation(&hello);
        }
        if let (Ok(()), Purpose::Unknown(number)) = (verdict, hello.purpose) {
            return Err(HandshakeError::UnknownPurpose(number).into());
        }
        let latest = self.inbound.lock().admitted.version;
        let accepted = Accepted { latest, purposes: Purpose::COUNT };
        stream.write_all(&encode_answer(verdict.map(|()| accepted))).await?;
        stream.flush().await?;
        self.report(&hello, verdict);
        verdict.map_err(InboundError::Refused)?;
        Ok(Admitted { hello, process })
    }

    async fn exchange(
        &self,
        stream: &mut Stream,
        own: &Greeting,
    ) -> Result<Greeting, InboundError> {
        let exchange = async {
            stream.write_all(&greeting_follows()).await?;
            own.send(stream).await?;
            Greeting::receive(stream).await
        };
        // Only the exchange has a deadline. If the caller gives up later, its next attempt finds it admitted.
        let deadline = Duration::from_millis(self.inbound.config.handshake_timeout_ms);
        let theirs = timeout(deadline, exchange).await.map_err(|_| InboundError::Late)?;
        theirs.map_err(InboundError::NoGreeting)
    }

    /// Compares the greetings, and does the usual checks.
    async fn compare(
        &self,
        hello: &Hello,
        own: &Greeting,
        theirs: &Greeting,
        certificate: Verdict,
        history: &Arc<OwnHistory>,
    ) -> Result<Verdict, InboundError> {
        let meeting = Meeting {
            caller: &theirs.introduction,
            expected: hello.receiver,
            receiver: &own.introduction,
        };
        if meeting.is_one_history() {
            let mut verdict = self.check(hello, certificate).await;
            if let (Ok(()), Some(claims), Some(claim)) =
                (verdict, &self.inbound.claims, &theirs.claim)
            {
                verdict = claims.admit(self.inbound, hello, claim).await?;
            }
            match verdict {
                Ok(()) if is_from_member(hello) => history.merge(theirs).await?,
                Ok(()) => {}
                Err(refusal) => history.report_refusal(refusal, theirs),
            }
            return Ok(verdict);
        }
        // A caller that cannot prove who it is raises the alarm, but needs witnesses to stop anything.
        let proved = match certificate {
            Ok(()) => Some(theirs.member_urls.clone()),
            Err(_) if meeting.gives_way(theirs.quorum).is_none() => None,
            Err(_) => probe::witnesses(self.inbound, meeting, &theirs.member_urls).await,
        };
        history.called_by_other(meeting, theirs, proved).await?;
        Ok(Err(self.refuse_other_history(hello, meeting, certificate, history).await))
    }

    /// The usual refusals can make a caller stop, or make scripts delete its data. So a member of
    /// another history gets them only if they are true for it.
    async fn refuse_other_history(
        &self,
        hello: &Hello,
        meeting: Meeting<'_>,
        certificate: Verdict,
        history: &OwnHistory,
    ) -> Refusal {
        let Meeting { caller, receiver, .. } = meeting;
        let applies = if caller.cluster == receiver.cluster {
            meeting.binds_caller(Quorum::Unconfirmed)
                || (meeting.binds_caller(Quorum::Confirmed)
                    && history.confirm_quorum().await == Quorum::Confirmed)
        } else {
            receiver.is_rebuilt || meeting.order_of_receiver() != Order::Later
        };
        let usual = if applies { self.check(hello, certificate).await.err() } else { None };
        match usual {
            // This history never had the caller, so it has not removed it either.
            Some(Refusal::Recovered { .. } | Refusal::UnknownSender { .. })
                if caller.has_entries =>
            {
                Refusal::OtherFounding
            }
            usual => usual.unwrap_or(Refusal::OtherFounding),
        }
    }

    /// Does all checks that change nothing.
    async fn check(&self, hello: &Hello, certificate: Verdict) -> Verdict {
        self.admit(hello, certificate)?;
        if is_from_member(hello) {
            self.admit_after_restore(hello).await?;
            self.inbound.lock().check_incarnation(hello)?;
        }
        Ok(())
    }

    fn admit(&self, hello: &Hello, certificate: Verdict) -> Verdict {
        let PeerIdentity { cluster, member, .. } = self.inbound.identity;
        if hello.version > VERSION {
            return Err(Refusal::NewerVersion { theirs: VERSION.into() });
        }
        if hello.version < VERSION {
            return Err(TOO_OLD);
        }
        if hello.purpose == Purpose::Roster {
            return Ok(());
        }
        if hello.cluster != cluster {
            return Err(Refusal::WrongCluster { theirs: cluster });
        }
        if hello.receiver != member || hello.sender == member {
            return Err(Refusal::WrongMember { theirs: member.0 });
        }
        if hello.purpose == Purpose::Tell {
            // A list could give a member any URL, so it needs the proof too.
            return certificate;
        }
        self.admit_member(hello)?;
        certificate
    }

    async fn admit_certificate(&self, hello: &Hello, stream: &Stream, proof: &Proof) -> Verdict {
        let is_proven = match proof {
            Proof::Nothing => true,
            Proof::Host(check) => self.is_from_its_host(hello, stream, check).await,
            Proof::Identity => {
                let member = self.inbound.lock().admitted.members.get(&hello.sender).cloned();
                member.is_some_and(|member| is_certified_as(stream, &member))
            }
        };
        is_proven.then_some(()).ok_or(Refusal::WrongCertificate)
    }

    async fn is_from_its_host(&self, hello: &Hello, stream: &Stream, check: &HostCheck) -> bool {
        // A port may require no certificates, and only its owner reaches a Unix socket.
        let (Some(certificate), Socket::Tcp(socket)) = (stream.peer_certificate(), stream.socket())
        else {
            return true;
        };
        let members = self.inbound.lock().admitted.members.clone();
        let fits_url = match members.get(&hello.sender) {
            Some(member) => is_certified_as(stream, member),
            // This member may have missed the addition of a peer with the cluster's wildcard.
            None => members.values().any(|member| is_certified_as(stream, member)),
        };
        // These callers need no admission, and must not wait for DNS.
        if fits_url || matches!(hello.purpose, Purpose::Roster | Purpose::Probe) {
            return fits_url;
        }
        let (Some(hosts), Ok(caller)) = (Hosts::of(&certificate), socket.peer_addr()) else {
            return false;
        };
        // The caller must get the verdict before its own timeout.
        let patience = Duration::from_millis(self.inbound.config.handshake_timeout_ms / 2);
        check.admits(hosts, caller.ip(), patience).await
    }

    fn admit_member(&self, hello: &Hello) -> Verdict {
        let senders = self.inbound.lock();
        if senders.admitted.members.contains_key(&hello.sender) {
            return Ok(());
        }
        // A sender that knows of fewer recoveries belongs to the cluster before the last one.
        let theirs = senders.admitted.recoveries();
        if recoveries(hello.configuration) < theirs {
            return Err(Refusal::Recovered { theirs });
        }
        Err(Refusal::UnknownSender { committed: self.inbound.committed.load(Ordering::Relaxed) })
    }

    /// Refuses a member of the cluster that this one was restored from.
    async fn admit_after_restore(&self, hello: &Hello) -> Verdict {
        let Some(urls) = self.inbound.lock().urls_to_check(hello) else { return Ok(()) };
        if !is_restored(hello.configuration) {
            return Err(Refusal::OtherHistory);
        }
        match roster::ask_any(&self.inbound.config, &self.inbound.links, &urls).await {
            Ok(roster) if self.inbound.is_of_this_cluster(&roster) => Ok(()),
            Ok(_) => Err(Refusal::OtherHistory),
            Err(error) => {
                if let Some(unreported) = self.inbound.rejections.report() {
                    let (peer, address) = (hex(hello.sender), Url::list(&urls));
                    tracing::warn!(%peer, address, %error, unreported, "cannot reach a new peer to check its cluster");
                }
                // It may have moved. This refusal makes it send its member list.
                Err(Refusal::UnknownSender { committed: 0 })
            }
        }
    }

    /// Admits one incarnation of a member: the recorded one, or else the first that connects. An
    /// incarnation that knows of its loss of data replaces it, and the earlier one is refused from
    /// then on.
    fn admit_incarnation(&self, hello: &Hello) -> Verdict {
        let (&Hello { sender, incarnation, .. }, mut senders) = (hello, self.inbound.lock());
        senders.check_incarnation(hello)?;
        if incarnation.is_reborn() && senders.incarnations.get(&sender) != Some(&incarnation) {
            // An older log does not show which members have their votes back.
            let is_current = hello.configuration <= senders.logged;
            if is_current && incarnation.is_quarantined(sender, &senders.admitted) {
                if !senders.can_quarantine(self.inbound.identity, sender) {
                    return Err(Refusal::TooManyReborn);
                }
                tracing::warn!(peer = %hex(sender), "peer rejoined after losing its data");
            }
            // Messages from before the loss must not be delivered any more.
            senders.disconnect(sender);
            self.inbound.inbox.reborn(sender);
        }
        senders.incarnations.insert(sender, incarnation);
        self.inbound.inbox.peer_connected(sender, incarnation);
        Ok(())
    }

    /// Logs a refusal, but not its repetitions.
    fn report(&self, hello: &Hello, verdict: Verdict) {
        let mut senders = self.inbound.lock();
        let Err(refusal) = verdict else {
            if hello.purpose != Purpose::Tell {
                senders.reported.remove(&hello.sender);
            }
            return;
        };
        if senders.reported.len() >= REPORTED_MAX {
            senders.reported.clear();
        }
        if senders.reported.insert(hello.sender, refusal) != Some(refusal) {
            // The usual reasons would advise giving up the data of the restored peer.
            let own = senders.latest.version;
            let is_successor =
                is_restored(hello.configuration) && !is_restored(own) && recoveries(own) == 0;
            let reason = if is_successor && refusal != TOO_OLD {
                Refusal::OtherHistory.to_string()
            } else {
                self.inbound.links.reword(&refusal.for_refusing_member())
            };
            tracing::warn!(
                peer = %hex(hello.sender),
                cluster = %format_args!("{:x}", hello.cluster),
                protocol = hello.version,
                own_protocol = VERSION,
                meant_for = %hex(hello.receiver),
                reason,
                "refused a peer's connection"
            );
        }
    }
}

/// Whether the connection's certificate is valid for one of this member's URLs.
fn is_certified_as(stream: &Stream, member: &Member) -> bool {
    Description::of(member).peer_urls.iter().any(|url| stream.is_certified_for(url.host()))
}

/// Whether a member of this protocol version calls without a greeting, as 0.3.0 and earlier do.
fn lacks_greeting(hello: &Hello) -> bool {
    hello.version == VERSION && hello.purpose != Purpose::Roster && !hello.greets
}

/// Whether the caller must be in this member's list.
fn is_from_member(hello: &Hello) -> bool {
    !matches!(hello.purpose, Purpose::Roster | Purpose::Tell)
}

pub(super) async fn read_hello(stream: &mut Stream) -> Result<Hello, InboundError> {
    let mut bytes = [0; HEAD_BYTES];
    // A foreign program may send less than a Hello and wait for an answer.
    stream.read_exact(&mut bytes[..MAGIC.len()]).await?;
    if bytes[..MAGIC.len()] != MAGIC {
        return Err(HandshakeError::NotAPeer.into());
    }
    stream.read_exact(&mut bytes[MAGIC.len()..]).await?;
    let mut hello = Hello::decode_head(&bytes)?;
    if hello.version == VERSION {
        let mut tail = [0; TAIL_BYTES];
        stream.read_exact(&mut tail).await?;
        hello.decode_tail(&tail)?;
    }
    Ok(hello)
}
