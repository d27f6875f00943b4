//! The roots of all that this crate stores or sends.

use crate::authorship::Authorship;
use crate::backup::{Frontier, Outcome, Part, Run};
use crate::format::{Entry, IndexFile, Manifest, PartFile};
use crate::ledger::Ledger;
use crate::restore::{LoadFrontier, LoadPart, Mapping, RestoreRun};

#[test]
fn stored_and_sent_types_match_their_samples() {
    let mut samples = format_samples::Samples::default();
    samples.add::<Manifest>();
    samples.add::<Entry>();
    samples.add::<Ledger>();
    samples.add::<crate::address::TargetAddress>();
    samples.add::<IndexFile>();
    samples.add::<PartFile>();
    samples.add::<Run>();
    samples.add::<Outcome>();
    samples.add::<Frontier>();
    samples.add::<Part>();
    samples.add::<RestoreRun>();
    samples.add::<Mapping>();
    samples.add::<LoadFrontier>();
    samples.add::<LoadPart>();
    samples.add::<Authorship>();
    samples.check();
}
