//! Requests and replies, as endpoints see them.

mod blocking;
mod call;
mod rendering;
mod reply;

pub(crate) use blocking::Blocking;
pub(crate) use call::{Call, RIGHTS_AGE_MAX, Relayed, with_leader_headers};
pub(crate) use reply::{Answer, Origin, Reply};
