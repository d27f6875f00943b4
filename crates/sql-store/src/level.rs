//! Refuses what the cluster's format level does not allow yet.

use quorate_range_placement::FormatLevel;
use quorate_sql_schema::Object;
use quorate_sql_types::{Result, SqlError, SqlState};

use crate::format::descriptor;
use crate::store::Shared;
use crate::{SqlTransaction, Store};

impl Shared {
    async fn require_level(&self, level: FormatLevel, feature: &str) -> Result<()> {
        Box::pin(self.node.require_level(level)).await.map_err(|obstacles| {
            let message = format!("{feature} is not available yet: {obstacles}");
            SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                .with_hint("The view quorate.nodes shows the release of each node.")
        })
    }

    pub(crate) async fn require_level_for(&self, object: &Object) -> Result<()> {
        // An older node would ignore the keys, and write plain backups.
        let recipients = crate::ClusterSetting::BackupRecipients.name();
        if matches!(object, Object::Settings(settings) if settings.0.contains_key(recipients)) {
            self.require_level(FormatLevel::TWO, recipients).await?;
        }
        let level = self.node.format_level();
        if level == FormatLevel::LATEST || descriptor::encode(object, level).is_some() {
            return Ok(());
        }
        let fits_level_2 = descriptor::encode(object, FormatLevel::TWO).is_some();
        let needed = if fits_level_2 { FormatLevel::TWO } else { FormatLevel::THREE };
        self.require_level(needed, "this kind of definition").await
    }
}

impl Store {
    /// Fails like [`SqlTransaction::require_level`] if the cluster cannot store the object yet.
    pub async fn require_level_for(&self, object: &Object) -> Result<()> {
        self.shared.require_level_for(object).await
    }
}

impl SqlTransaction {
    /// The cluster's format level, as far as this node knows.
    pub fn format_level(&self) -> FormatLevel {
        self.shared.node.format_level()
    }

    /// Fails with 55000 below this format level, and names the nodes to upgrade. `feature` begins the
    /// message, as in `CREATE TRIGGER`.
    pub async fn require_level(&mut self, level: FormatLevel, feature: &str) -> Result<()> {
        self.shared.require_level(level, feature).await
    }
}
