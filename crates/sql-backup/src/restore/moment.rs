//! Finds the position of the moment that a restore names.

use quorate_range_placement::{Timeline, Timestamp};
use quorate_sql_session::Moment;
use quorate_sql_types::Notice;

use crate::error::{BackupError, Result, retry};
use crate::format::Series;
use crate::job::Job;
use crate::listing::StoredBackups;
use crate::repository::Repository;
use crate::words::warning;

/// The backups of one series at one location.
pub(super) struct SeriesBackups<'a> {
    pub(super) repository: &'a Repository,
    pub(super) listing: &'a StoredBackups,
    pub(super) series: Series,
}

impl SeriesBackups<'_> {
    /// Refuses a time that the timestamps of the backups' cluster do not reflect.
    pub(super) async fn position(
        &self,
        job: &Job,
        moment: Moment,
        notices: &mut Vec<Notice>,
    ) -> Result<Timestamp> {
        let unix_ms = match moment {
            Moment::Position(position) => return Ok(position),
            Moment::Time(unix_ms) => unix_ms,
        };
        // The clocks may have been set back since the last backup.
        let node = job.store().node();
        if [Series::of(&node.roster()), Series::written_by(node)].contains(&self.series) {
            moment.position(&retry!(job.store(), node.confirmed_timeline())?)?;
        }
        let timeline = self.newest_timeline().await?;
        if !timeline.covers(unix_ms) {
            notices.push(warning(
                "these backups do not record whether the clocks were right at that time. If a \
                 clock was ever ahead, check the result, or restore to a position"
                    .into(),
            ));
        }
        Ok(moment.position(&timeline)?)
    }

    /// A jump back casts doubt on the times of earlier backups too, so the newest knows most.
    async fn newest_timeline(&self) -> Result<Timeline> {
        for backup in self.listing.finished(self.series).rev() {
            match self.repository.manifest(self.listing, backup).await {
                Ok(manifest) => return Ok(manifest.timeline),
                // The restore reports this if it needs that backup.
                Err(BackupError::File { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(Timeline::default())
    }
}
