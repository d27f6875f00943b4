#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod call;
mod collect;
mod config;
mod coordinator;
mod environment;
mod error;
mod leader;
mod message;
mod node;
mod transactions;

pub use config::Config;
pub use coordinator::{
    Cursor, Existing, Isolation, Locked, Savepoint, ScanOptions, Transaction, Wait,
};
pub use environment::{
    Deposed, Environment, Leadership, ProposeError, RangeView, Task, Unreachable, Urgency,
};
pub use error::{Conflict, Error, Limit};
pub use leader::{LockTable, MovedLock, Ticket};
pub use message::{Request, Response};
pub use quorate_range_mvcc::{Direction, Filter, KEY_BYTES_MAX, LockMode, Row, VALUE_BYTES_MAX};
pub use transactions::{Stats, Transactions};
