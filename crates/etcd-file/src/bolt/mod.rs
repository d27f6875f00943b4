//! Files of bbolt, the database below etcd. `docs/internals/etcd-file.md` has their layout.

mod database;
mod meta;
mod page;
mod read_ahead;
mod records;
mod tree;
mod writer;

pub use database::Database;
pub use records::{Record, Records};
pub use writer::{Layout, Writer};
