#![doc = include_str!("../README.md")]
//!
//! # Design
//!
//! Ranges push nothing: a feed *reads* the versions between its position and a fresh timestamp. So
//! splits, merges, moves and failovers need no care here, and a feed has no state but its position.
//!
//! ```text
//! ranges --> poll --> recent changes --+--> window --> transaction --> quorate.feed, replication
//!    |      (one for each node)        |   (by commit)  (by phase)
//!    +------- a feed's own read -------+
//! ```
//!
//! For example, a feed on `orders` is at position 100. At timestamp 110, a transaction commits
//! `UPDATE orders SET id = 9 WHERE id = 1`.
//!
//! 1. The node's next poll reads the changes from 100 to 120. It finds the deletion of key 1 and a
//!    new key 9, perhaps in different ranges.
//! 2. The feed sorts them by commit and row ID. Both have the same row ID, so they become one
//!    `update` with the old and the new row.
//! 3. The client receives that update, and a `commit` with the position 110. If the node dies, the
//!    client continues on another node with `after => 110`.
//!
//! Versions show only the net effect of a commit, but a replication slot needs each change. So a
//! slot's window also reads the *change logs* of published tables
//! (`sql-store/src/change_log/mod.rs`), and `transaction` divides each row's net change at the
//! logged versions.
//!
//! `sql-session/src/feed` adds names, rights, the filter and JSON. A plan with a feed passes on one
//! row at a time. The session flushes whenever the next row is not ready, and watches for a closed
//! connection meanwhile. A draining node does not wait for a feed without an end.

#![forbid(unsafe_code)]

mod event;
mod feed;
mod large;
mod notify;
mod poll;
mod recent;
mod regroupings;
mod replaced;
mod schema;
mod service;
mod sorter;
mod spilled;
mod table_rows;
mod transaction;
mod type_changes;
mod window;

pub use event::{Detail, Event, Options, Selector, Start};
pub use feed::Feed;
pub use notify::{Listener, Notifier, NotifierStats};
pub use service::{FeedStats, Feeds};
pub use spilled::{Side, SpilledValues};
pub use type_changes::TypeChange;
