//! The roots of all that this crate stores or sends.

use quorate_sql_schema::{Message, StoredObject};

use crate::advisory::Place;
use crate::message::{Answer, Question};
use crate::rollbacks::Rollbacks;
use crate::rows::{ChangeRecipe, Ranking, Recipe};
use crate::schema::Head;
use crate::sequences::counter::Counter;
use crate::statistics::StoredSample;
use crate::zones::StoredZones;
use crate::{Claim, LoggedChange, Notification, Regrouping, Rewrite, Slot};

#[test]
fn stored_and_sent_types_match_their_samples() {
    let mut samples = format_samples::Samples::default();
    samples.add::<StoredObject>();
    for tag in StoredObject::tags() {
        samples.add_line(&format!("tagged::{tag}"));
    }
    samples.add::<Head>();
    samples.add::<Claim<'_>>();
    samples.add::<Counter>();
    samples.add::<StoredZones>();
    samples.add::<Rollbacks>();
    samples.add::<Place>();
    samples.add::<Slot>();
    samples.add::<Notification>();
    samples.add::<LoggedChange>();
    samples.add::<Message>();
    samples.add::<Regrouping>();
    samples.add::<Rewrite>();
    samples.add::<Question>();
    samples.add::<Answer>();
    samples.add::<Recipe>();
    samples.add::<Ranking>();
    samples.add::<ChangeRecipe>();
    samples.check();
}

#[test]
fn statistics_match_their_samples() {
    let mut samples = format_samples::Samples::default();
    samples.give_text(String::from(quorate_sql_types::Collation::C).leak());
    samples.add::<StoredSample>();
    samples.check();
}

#[test]
fn every_type_that_leaves_a_process_has_a_sample() {
    let exempt = [
        // Only in support bundles, which no program reads.
        "range_node::Event",
        // Travels as text.
        "range_placement::Release",
        // Travels as `SerialForm`.
        "sql_functions::Function",
        // Only in temporary files, which no other process reads.
        "sql_schema::TriggerEvent",
        "sql_store::Cause",
        "sql_store::Event",
        "sql_store::EventKind",
        "sql_store::QueuedTrigger",
        "sql_store::Timing",
        // Travels as text.
        "sql_types::Collation",
    ];
    assert_eq!(format_samples::types_without_samples(), exempt);
}

#[test]
fn the_samples_reveal_a_slip() {
    #[derive(serde::Serialize, serde::Deserialize)]
    enum Shape {
        Dot,
        Line { from: u8, to: u8 },
    }
    let mut samples = format_samples::Samples::default();
    samples.add::<Vec<Option<Shape>>>();
    let recorded = "sql_store::Shape Dot 00\nsql_store::Shape Line 01 from: 38 to: 38\n";
    assert_eq!(samples.differences(recorded), "");
    for (slip, earlier) in [
        ("new field", recorded.replace(" to: 38", "")),
        ("swapped fields", recorded.replace("from: 38 to:", "to: 38 from:")),
        ("other type", recorded.replace("to: 38", "to: 808001")),
        ("new variant", recorded.lines().take(1).collect()),
        ("moved variant", recorded.replace("Dot 00", "Dot 01").replace("Line 01", "Line 00")),
        ("lost variant", format!("{recorded}sql_store::Shape Ring 02")),
    ] {
        assert_ne!(samples.differences(&earlier), "", "{slip}");
    }
}
