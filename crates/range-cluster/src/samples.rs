//! The roots of all that this crate stores or sends.

use crate::frame::{Header, Item};

#[test]
fn stored_and_sent_types_match_their_samples() {
    let mut samples = format_samples::Samples::default();
    // Its commands must match its entries. The host samples the messages of Raft.
    samples.give("range_host::Message Raft", &[1, 2, 3, 4, 0, 5, 6, 7, 0]);
    samples.add::<Header>();
    samples.add::<Item>();
    samples.check();
}
