//! Requests and replies, as endpoints see them.
//!
//! A request gets its rights anew after each wait: for a change (`?index`, `?hash`), for its body,
//! or for another change of the agent. `agent/monitor` ends before it sends a line that was logged
//! after the token lost its right. An xDS stream checks its token before each update, and every
//! 2 s. Results of checks need no token.
//!
//! DNS applies its token to answers, additional records, PTR and NS alike. SOA and the names below
//! `addr` contain nothing of the catalog.

mod blocking;
mod call;
mod rendering;
mod reply;

pub(crate) use blocking::Blocking;
pub(crate) use call::{Call, RIGHTS_AGE_MAX, Relayed, with_leader_headers};
pub(crate) use reply::{Answer, Origin, Reply};
