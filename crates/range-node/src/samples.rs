//! The roots of all that this crate stores or sends.

use crate::admin::{decommission, doctor, recovery_cost};
use crate::copies::claims::Postscript;
use crate::copies::separation::Separation;
use crate::hello::{Request, Welcome};
use crate::node_file::NodeFile;

#[test]
fn stored_and_sent_types_match_their_samples() {
    let mut samples = format_samples::Samples::default();
    samples.add::<NodeFile>();
    samples.add::<Request>();
    samples.add::<Welcome>();
    samples.add::<Postscript>();
    samples.add::<Separation>();
    samples.add::<decommission::Progress>();
    samples.add::<doctor::Diagnosis>();
    samples.add::<doctor::Description>();
    samples.add::<recovery_cost::Estimate>();
    samples.check();
}
