//! Refuses what the cluster's format level does not allow yet. SQL runs from [`BASE_LEVEL`] on, so only
//! what later levels add needs a check.

use quorate_range_cluster::Node;
use quorate_range_placement::FormatLevel;
use quorate_sql_schema::Object;
use quorate_sql_types::{BASE_LEVEL, Result, SqlError, SqlState};

/// The level never falls, so this holds for as long as the node runs.
pub(crate) fn assert_base_level(node: &Node) {
    let level = u32::from(node.format_level().number());
    assert!(level >= BASE_LEVEL, "SQL has started at format level {level}");
}

pub(crate) async fn require_level_for(node: &Node, object: &Object) -> Result<()> {
    require_level(node, object.needed_level(), "this kind of definition").await
}

pub(crate) async fn require_level(node: &Node, level: u32, feature: &str) -> Result<()> {
    let level = FormatLevel::numbered(level.try_into().unwrap_or(u8::MAX));
    Box::pin(node.require_level(level)).await.map_err(|obstacles| {
        let message = format!("{feature} is not available yet: {obstacles}");
        SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
            .only_in_quorate()
            .with_hint("The view quorate.nodes shows the release of each node.")
    })
}
