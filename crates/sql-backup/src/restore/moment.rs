//! Finds the position of the moment that a restore names.

use quorate_range_placement::{Timeline, Timestamp};
use quorate_sql_session::Moment;
use quorate_sql_types::SqlState;

use crate::error::{BackupError, Result, refusal, retry};
use crate::format::Series;
use crate::job::Job;
use crate::listing::StoredBackups;
use crate::repository::Repository;
use crate::words::time;

/// The backups of one series at one location.
pub(super) struct SeriesBackups<'a> {
    pub(super) repository: &'a Repository,
    pub(super) listing: &'a StoredBackups,
    pub(super) series: Series,
}

/// The position of a moment.
#[derive(Clone, Copy)]
pub(super) struct Wanted {
    pub(super) position: Timestamp,
    /// It stands for a time about which the backups record nothing, as at format level 1.
    is_guessed: bool,
}

impl Wanted {
    /// If a clock was ahead, a guess would lack commits. `at` is its position within the backups.
    pub(super) fn refuse_guess(self, at: Timestamp) -> Result {
        if !self.is_guessed {
            return Ok(());
        }
        Err(refusal(
            SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
            format!("the backups do not record whether the clocks were right at {}", time(at)),
            &format!(
                "Name a position. If no clock was ever ahead, that time has the position {at}. \
                 Otherwise that position can lack commits, so check the result."
            ),
        ))
    }
}

impl SeriesBackups<'_> {
    /// Refuses a time that the timestamps of the backups' cluster do not reflect.
    pub(super) async fn position(&self, job: &Job, moment: Moment) -> Result<Wanted> {
        let unix_ms = match moment {
            Moment::Position(position) => return Ok(Wanted { position, is_guessed: false }),
            Moment::Time(unix_ms) => unix_ms,
        };
        // The clocks may have been set back since the last backup.
        let node = job.store().node();
        let roster = node.roster();
        if self.series.cluster == roster.cluster && self.series.recoveries() == roster.recovered {
            moment.position(&retry!(job.store(), node.confirmed_timeline())?)?;
        }
        let timeline = self.newest_timeline().await?;
        Ok(Wanted { position: moment.position(&timeline)?, is_guessed: !timeline.covers(unix_ms) })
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
