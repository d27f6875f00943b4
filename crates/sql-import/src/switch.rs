//! Makes the copy the database that accepts writes. One commit in the copy decides it.
//!
//! 1. Amend the schema, and compare all grants and rows. Update and compare the roles. Update
//!    sequences, materialized views and changed large objects. Catch up until a round takes at
//!    most a second.
//! 2. Raise the *fence*: make the source read-only by default, and end its sessions. A writing
//!    transaction gets a second to finish. A superuser also sets the connection limit to 0; any
//!    other user revokes CONNECT from the others.
//! 3. Apply the last changes. Copy the unpublished tables, and the large objects, sequences and
//!    roles that have changed.
//! 4. Check that no transaction has written since, because a client can override the default. Check
//!    that the command still has its locks. After new DDL or a rewrite, lift the fence and return
//!    to step 1, which then compares only the affected tables.
//! 5. Commit the phase `Switched`. That transaction restores the triggers, and makes the copy
//!    writable. Then end the copy's sessions, once.
//! 6. Look for open writers, late commits and late DDL, and store the result. Drop the slot,
//!    restore the replica identities, and drop the publication and the state. The fence stays.
//!
//! Writers pause from step 2 to step 5. A failure before step 5 lifts the fence. After a kill, the
//! next command reads the phase, and either lifts the fence or continues with step 6. A waiting
//! `--follow` does so at once.

use std::cell::Cell;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use crate::compare::rights;
use crate::database::READ_ONLY;
use crate::definitions::{Definitions, Drift};
use crate::follow::Follower;
use crate::phases::Work;
use crate::publication::Publication;
use crate::quote::{identifier, literal};
use crate::sequences::Sequences;
use crate::side::APPLICATION;
use crate::state::{self, Phase};
use crate::table::Table;
use crate::turn::Turn;
use crate::unpublished::{self, Fingerprints};
use crate::{
    Import, ImportError, Result, copy, fence, large_objects, omissions, rewrites, roles, schema,
    slot, way_back, way_back_checks,
};

/// The writers stop only after a round of catching up that was this short.
const ROUND_TIME_MAX: Duration = Duration::from_secs(1);
/// The number of rounds that may fail to be the shortest so far.
const SLOW_ROUNDS_MAX: u32 = 10;

/// How far a switch has come. That decides who may write after a failure.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Handover {
    /// The source has no fence.
    NotBegun,
    /// It may have one, which is safe to lift.
    Fenced,
    /// The deciding commit may have happened.
    InDoubt,
    Done,
}

impl Work<'_> {
    /// `has_run` is the age of the command. An earlier attempt of it has compared often enough.
    pub(crate) async fn compare_for_switch(&mut self, has_run: Duration) -> Result<()> {
        fence::check_rights(&mut self.source).await?;
        let tables = self.tables().await?;
        self.check_omissions(&tables).await?;
        rights::check_objects(self.import, &mut self.source, &mut self.target).await?;
        let age = has_run + Duration::from_secs(self.import.options.reuse_comparison.into());
        let mut equal = rewrites::compared_within(&mut self.target, age).await?;
        for suspect in self.suspects(&tables).await? {
            equal.remove(&suspect.oid);
        }
        let chosen = tables.iter().filter(|table| !equal.contains(&table.oid));
        self.compare(&tables, chosen.cloned().collect()).await
    }

    /// Spares the user a comparison before a refusal. The switch checks the passwords and the way
    /// back again.
    async fn check_omissions(&mut self, tables: &[Table]) -> Result<()> {
        let Self { import, source, target, .. } = self;
        import.skips.extend(state::skipped(target).await?);
        let problem = "not switched: these parts of the server do not move";
        import.skips.require(omissions::find(import, source).await?, problem)?;
        roles::check_passwords(import, source, target).await?;
        if import.options.way_back {
            let members = way_back::members(import, source, target, tables).await?;
            way_back_checks::try_all(import, source, members.iter().map(|it| it.table)).await?;
        }
        Ok(())
    }

    pub(crate) async fn switch(
        &mut self,
        definitions: &Definitions,
        turn: &Turn,
        handover: &Cell<Handover>,
    ) -> Result<()> {
        // All that takes long comes before the pause.
        let (import, tables) = (self.import, self.tables().await?);
        let copied_roles = roles::hand_over(import, &mut self.source, &mut self.target).await?;
        let (follower, mut sequences) = (&mut self.follower(&tables).await?, Sequences::default());
        self.drain(follower).await?;
        self.copy_the_rest(follower, &tables, &mut sequences).await?;
        schema::refresh_views(import, &mut self.source).await?;
        way_back::publish(import, &mut self.source, &mut self.target, &tables).await?;
        self.catch_up(follower).await?;
        let drift = definitions.check(&mut self.source).await?;
        self.check_calm(drift, &tables).await?;

        import.report("Stopping the writers of PostgreSQL.");
        let stopped = Instant::now();
        handover.set(Handover::Fenced);
        let pause = async {
            fence::raise(&mut self.source, self.publication).await?;
            let fingerprints = Fingerprints::current(&mut self.source, &tables).await?;
            self.drain(follower).await?;
            self.copy_the_rest(follower, &tables, &mut sequences).await?;
            if roles::describe(import, &mut self.source).await? != copied_roles {
                roles::hand_over(import, &mut self.source, &mut self.target).await?;
            }
            way_back::create_slot(import, &mut self.target).await?;
            self.open_copy(follower).await?;
            fingerprints.record(&mut self.target).await?;
            // Another command would lift the fence. From here on, it would wait for the commit.
            if !turn.is_held().await {
                return Err(ImportError::Disturbed("the switch has lost its lock".into()));
            }
            self.check_silence(follower, &tables).await?;
            let drift = definitions.check_fenced(&mut self.source).await?;
            self.check_calm(drift, &tables).await
        };
        let limit = import.options.max_pause;
        timeout(Duration::from_secs(limit.into()), pause).await.map_err(|_| {
            ImportError::Refused(format!(
                "not switched: the pause has exceeded --max-pause {limit}"
            ))
        })??;
        handover.set(Handover::InDoubt);
        self.target.query("COMMIT").await?;
        handover.set(Handover::Done);
        self.end_readers().await?;
        let seconds = stopped.elapsed().as_secs_f64();
        import.report(format_args!(
            "Switched. Quorate accepts writes, after a pause of {seconds:.1} s."
        ));
        Ok(())
    }

    /// After a migration, the next attempt amends the schema, and compares the affected tables.
    async fn check_calm(&mut self, drift: Drift, tables: &[Table]) -> Result<()> {
        let migration = self.migration(drift, tables).await?;
        migration.map_or(Ok(()), |change| Err(ImportError::Disturbed(change)))
    }

    async fn migration(&mut self, drift: Drift, tables: &[Table]) -> Result<Option<String>> {
        Ok(match self.suspects(tables).await?.first() {
            Some(table) => Some(format!("PostgreSQL may have rewritten {}", table.name)),
            None => (drift != Drift::None).then(|| "the schema has changed in PostgreSQL".into()),
        })
    }

    async fn catch_up(&mut self, follower: &mut Follower<'_>) -> Result<()> {
        let (mut shortest, mut slow_rounds) = (Duration::MAX, 0);
        while slow_rounds < SLOW_ROUNDS_MAX {
            let begun = Instant::now();
            self.drain(follower).await?;
            match begun.elapsed() {
                time if time <= ROUND_TIME_MAX => return Ok(()),
                time if time < shortest => shortest = time,
                _ => slow_rounds += 1,
            }
        }
        Err(ImportError::Refused(
            "not switched: the copy does not catch up. Try again under less load".into(),
        ))
    }

    /// Copies what the slot does not send.
    async fn copy_the_rest(
        &mut self,
        follower: &Follower<'_>,
        tables: &[Table],
        sequences: &mut Sequences,
    ) -> Result<()> {
        copy::unpublished(self.import, tables, &follower.claim()).await?;
        large_objects::copy(self.import, &mut self.source, &mut self.target).await?;
        sequences.copy(self.import, &mut self.source, &mut self.target).await
    }

    /// Runs the deciding transaction up to its commit.
    async fn open_copy(&mut self, follower: &Follower<'_>) -> Result<()> {
        let triggers = schema::eager_triggers(&mut self.source, &mut self.target).await?;
        state::claim(&mut self.target, &follower.claim()).await?;
        for trigger in triggers {
            self.target.query(&trigger.restore).await?;
        }
        roles::remove_marks(&mut self.target).await?;
        let copy = identifier(self.import.target.database());
        let sql = format!("ALTER DATABASE {copy} RESET {READ_ONLY}; {}", Phase::Switched.enter());
        self.target.query(&sql).await.map(drop)
    }

    /// A client can override the fence. Its write is then either still open, or has left a trace.
    async fn check_silence(&mut self, follower: &mut Follower<'_>, tables: &[Table]) -> Result<()> {
        let mut writer = fence::open_writer(&mut self.source).await?;
        if writer.is_none() {
            let changed = self.first_change(follower, tables).await?;
            writer = changed.map(|table| format!("a client of {table}"));
        }
        writer.map_or(Ok(()), |writer| {
            Err(ImportError::Refused(format!(
                "not switched: {writer} still writes to PostgreSQL. Stop it, and repeat --switch"
            )))
        })
    }

    /// Names a table with a committed change that the copy lacks.
    async fn first_change(
        &mut self,
        follower: &mut Follower<'_>,
        tables: &[Table],
    ) -> Result<Option<String>> {
        let end = slot::mark(&mut self.source).await?;
        let Self { import, source, target, .. } = self;
        match follower.first_change(end).await? {
            None if large_objects::have_changed(import, source, target).await? => {
                Ok(Some("pg_largeobject".into()))
            }
            None => unpublished::first_change(source, target, tables).await,
            found => Ok(found),
        }
    }

    /// Sessions from before the switch would stay read-only. Later ones belong to the application,
    /// so this works only once, and must precede the report of the switch.
    pub(crate) async fn end_readers(&mut self) -> Result<()> {
        let sql = format!(
            "SELECT pg_terminate_backend(pid) FROM pg_stat_activity \
             WHERE datname = current_database() AND application_name <> '{APPLICATION}' \
               AND (SELECT has_readers FROM quorate_import.state); \
             UPDATE quorate_import.state SET has_readers = false"
        );
        self.target.query(&sql).await.map(drop)
    }

    /// Describes a write that the copy has missed. The result is stored, since the clean-up
    /// removes the evidence.
    pub(crate) async fn watch_late_writes(&mut self) -> Result<Option<String>> {
        report_fence(self.import, self.publication).await?;
        if self.target.holds("late_write IS NULL FROM quorate_import.state").await? {
            sleep(Duration::from_secs(self.import.options.watch.into())).await;
            let late = match self.find_late_write().await {
                Err(ImportError::SchemaChanged(change)) => {
                    Some(format!("the schema has changed in PostgreSQL: {change}"))
                }
                Err(ImportError::SlotLost(loss)) => {
                    Some(format!("the slot {loss}, so later writes to PostgreSQL are unknown"))
                }
                found => found?,
            };
            let late = literal(&late.unwrap_or_default());
            self.target
                .query(&format!("UPDATE quorate_import.state SET late_write = {late}"))
                .await?;
        }
        let late: String = self.target.value("SELECT late_write FROM quorate_import.state").await?;
        if late.is_empty() {
            return Ok(None);
        }
        self.import.report(format_args!("Warning: {late}."));
        Ok(Some(late))
    }

    /// Looks at open transactions first. If a transaction ends meanwhile, it is then in the slot or the catalog.
    async fn find_late_write(&mut self) -> Result<Option<String>> {
        let writer = fence::open_writer(&mut self.source).await?;
        let tables = state::tables(&mut self.source, &mut self.target).await?;
        if let Some(table) = self.first_change(&mut self.follower(&tables).await?, &tables).await? {
            return Ok(Some(format!(
                "a client still writes to PostgreSQL. Quorate lacks its change of {table}"
            )));
        }
        if let Some(writer) = writer {
            return Ok(Some(format!("{writer} still writes to PostgreSQL, and can commit there")));
        }
        let definitions = Definitions::stored(&mut self.target).await?;
        let drift = definitions.check_fenced(&mut self.source).await?;
        self.migration(drift, &tables).await
    }

    /// Removes the import's objects.
    pub(crate) async fn finish(&mut self) -> Result<()> {
        self.publication.remove(self.import).await?;
        self.import.report("The import's slot and publication are removed from PostgreSQL.");
        way_back::report(self.import, &mut self.source, &mut self.target).await?;
        state::remove(self.import).await
    }
}

/// Says how to lift a fence that outlasts the import.
pub(crate) async fn report_fence(import: &Import<'_>, publication: &Publication) -> Result<()> {
    if let Some(sql) = fence::undo(&mut import.source.open().await?, publication).await? {
        import.report(
            "PostgreSQL refuses writes. To undo that, run this in another of its databases:",
        );
        import.report(format_args!("  {sql};"));
    }
    Ok(())
}
