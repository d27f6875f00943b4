//! Released names for hosts that stop a member to repair it. A member now repairs itself while it
//! runs ([`start_repairing`](super::start_repairing)).
#![expect(deprecated, reason = "these are the deprecated names")]

mod damage;
mod succession;

pub use damage::DamageReport;
pub(super) use succession::{Call, Succession};
pub use succession::{ResumeError, Suspended, start_successor};
