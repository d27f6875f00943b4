//! The roots of all that this crate stores or sends.

use crate::command::Guarded;
use crate::tombstone::Tombstone;

#[test]
fn stored_and_sent_types_match_their_samples() {
    let mut samples = format_samples::Samples::default();
    samples.add::<Guarded>();
    samples.add::<Tombstone>();
    samples.add::<quorate_raft::Envelope>();
    samples.add::<quorate_range_mvcc::StoredRows>();
    samples.add::<quorate_range_placement::system::Counters>();
    samples.check();
}
