//! The catalog as transactional data, and what keeps the nodes' copies of it current.

mod as_of_snapshot;
mod bans;
mod cache;
mod changes;
mod detaching;
mod draft;
mod head;
mod local;
mod membership;
mod orphans;
mod outdated_indexes;
mod recovery;
mod rehearsal;
mod steps;

pub(crate) use bans::BanScope;
pub(crate) use cache::{Delta, decode_object};
pub use changes::Claim;
pub(crate) use draft::{Changes, Draft};
pub(crate) use head::{Head, Member, RECENT_OBJECTS_MAX};
pub(crate) use local::local_catalog;
pub use local::stored_catalog;
pub(crate) use recovery::scan_column_ids;
pub use rehearsal::{EarlyLocks, Needs};
