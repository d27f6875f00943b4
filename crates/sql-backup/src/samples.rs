//! The roots of all that this crate stores or sends.

use crate::format::{Entry, Manifest};
use crate::ledger::Ledger;

#[test]
fn stored_and_sent_types_match_their_samples() {
    let mut samples = format_samples::Samples::default();
    samples.add::<Manifest>();
    samples.add::<Entry>();
    samples.add::<Ledger>();
    samples.add::<crate::address::TargetAddress>();
    samples.check();
}
