//! Shows the running work to sessions on any node.
//!
//! The view is `quorate.backup_progress`. Once its job has left the ledger, a backup has the phase
//! `waiting to resume` there, and a restore has `interrupted`.

use quorate_sql_session::{BackupProgress, Completion};
use quorate_sql_store::Store;
use quorate_sql_types::SqlState;

use crate::backup::{Frontier, Outcome, Run, follow};
use crate::error::{Result, refusal, retry};
use crate::ledger::{Command, Ledger};
use crate::parts::Tally;
use crate::restore::{LoadFrontier, RestoreRun};
use crate::site::{LOOK_MS, Site};
use crate::words::{notice, time};

pub(crate) async fn rows(store: &Store) -> Result<Vec<BackupProgress>> {
    let jobs = Ledger::read(store).await?.jobs.into_iter().map(|job| BackupProgress {
        command: job.command.name(),
        node: job.process.node,
        location: job.location,
        started: job.started,
        phase: job.progress.phase.name(),
        bytes_done: job.progress.bytes_done,
        bytes_total: job.progress.bytes_total,
        workers: vec![job.process.node],
        files: None,
    });
    let mut rows = Vec::from_iter(jobs);
    if let Some(run) = Run::read(store).await? {
        let command = Command::Backup.name();
        let Tally { done, workers, .. } = Tally::read::<Frontier>(store).await?;
        let job = rows.iter().position(|row| row.command == command).map(|at| rows.remove(at));
        rows.push(BackupProgress {
            command,
            node: run.node,
            location: run.address.to_string(),
            started: run.full.at,
            phase: job.as_ref().map_or("waiting to resume", |job| job.phase),
            bytes_done: done.bytes,
            bytes_total: job.and_then(|job| job.bytes_total),
            workers,
            files: Some(done.files.into()),
        });
    }
    if let Some(run) = RestoreRun::read(store).await? {
        add_restore(&mut rows, &run, Tally::read::<LoadFrontier>(store).await?);
    }
    for row in &mut rows {
        row.bytes_total = row.bytes_total.map(|total| total.max(row.bytes_done));
    }
    Ok(rows)
}

fn add_restore(rows: &mut Vec<BackupProgress>, run: &RestoreRun, tally: Tally) {
    let (command, files) = (Command::Restore.name(), Some(tally.done.files.into()));
    match rows.iter_mut().find(|row| row.command == command) {
        Some(job) if job.started == run.job => (job.workers, job.files) = (tally.workers, files),
        // That job has yet to continue or discard the run.
        Some(_) => {}
        None => rows.push(BackupProgress {
            command,
            node: run.node,
            location: run.address.to_string(),
            started: run.job,
            phase: "interrupted",
            bytes_done: tally.done.bytes,
            bytes_total: Some(run.bytes),
            workers: tally.workers,
            files,
        }),
    }
}

/// The result of the running backup, or else of the last one.
pub(crate) async fn await_backup(site: &Site) -> Result<Completion> {
    let store = &site.store;
    let mut first_job = None;
    loop {
        if let Some(run) = retry!(store, Run::read(store))? {
            return follow(site, run.full.at).await;
        }
        // A job without a run still prepares, or deletes old backups.
        let jobs = retry!(store, Ledger::read(store))?.jobs;
        let Some(job) = jobs.into_iter().find(|job| job.command == Command::Backup) else { break };
        first_job.get_or_insert(job.started);
        site.sleep(LOOK_MS).await;
    }
    let last = Outcome::recent(store).await?.into_iter().next();
    // An earlier backup must not pass for the result of a job that died before its snapshot.
    let Some(last) = last.filter(|last| first_job.is_none_or(|job| job <= last.job)) else {
        let (code, hint) = (SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, "Begin a new one.");
        return Err(refusal(code, "no backup is running", hint));
    };
    let remark = notice(format!("no backup is running; the last one began at {}", time(last.at)));
    let mut completion = last.into_result()?;
    completion.notices.insert(0, remark);
    Ok(completion)
}
