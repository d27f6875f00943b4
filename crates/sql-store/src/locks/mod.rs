//! Table locks. A weak lock lives only on its own node, and costs no message. A strong lock is
//! granted by every member.

mod acquire;
mod at_once;
mod held;
mod serve;
mod table;

pub(crate) use acquire::covers;
pub(crate) use held::{HeldLocks, Listed};
use quorate_sql_types::Oid;
pub(crate) use table::{LockTable, Request, RequestId, Turn};

/// A transaction locks this object while it commits a change of the catalog. That blocks nothing.
pub(crate) const CATALOG: Oid = 0;
