//! Restores a cluster, a database or a table.
//!
//! 1. Read the descriptors as of the moment, check them against the cluster, and verify the files.
//! 2. Reserve OIDs and storages, and note them in a *run*. Or take over an interrupted run.
//! 3. Fill those storages on all nodes. No table uses them, so no session sees that.
//! 4. Commit all descriptors, and remove the run, in one transaction.
//!
//! If the command fails or is canceled, the storages get marks for erasure. If its node or the
//! cluster fails, the run stays for a while, and the next command can continue it. It also stays if
//! step 4 finds values that no longer name their objects.

mod contents;
mod load;
mod mapping;
mod moment;
mod numbering;
mod parts;
mod placement;
mod plan;
mod run;
mod staging;
mod table;
mod worker;

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_range_placement::{Roster, Timestamp};
use quorate_sql_schema::{Object, TableLock, Wait, oids};
use quorate_sql_session::{Completion, RestoreRequest};
use quorate_sql_store::{Isolation, transfer};
use quorate_sql_store::{Originals, SqlTransaction};
use quorate_sql_types::{Notice, SqlError, SqlState};

use self::contents::Contents;
use self::load::Pace;
#[cfg(test)]
pub(crate) use self::mapping::Mapping;
use self::moment::SeriesBackups;
use self::numbering::Numbering;
pub(crate) use self::parts::LoadFrontier;
#[cfg(test)]
pub(crate) use self::parts::LoadPart;
use self::plan::Plan;
pub(crate) use self::run::RestoreRun;
use self::staging::{Order, Staging};
pub(crate) use self::worker::help;
use crate::authorship::Authorship;
use crate::error::{Result, refusal, retry, retry_commit};
use crate::format::{Manifest, Name, Series};
use crate::job::Job;
use crate::ledger::{Ledger, Phase};
use crate::listing::StoredBackups;
use crate::repository::Repository;
use crate::words::{notice, time, warning};

pub(crate) async fn restore(job: &Job, request: &RestoreRequest) -> Result<Completion> {
    let (store, repository) = (job.store(), &job.repository);
    // It comes first, so that the listing has each backup that it names.
    let ledger = job.confirm().await?;
    let listing = repository.list_some().await?;
    // An empty cluster's own backups are not what its operator wants.
    let catalog = retry!(store, store.confirmed_catalog())?;
    let is_in_use = plan::first_used_database(&catalog).is_some();
    let series = match request.series.as_deref() {
        None if is_in_use => default_series(job, &listing).await?,
        named => listing.series(named, None)?,
    };
    let source = SeriesBackups { repository, listing: &listing, series };
    let wanted = match request.at {
        Some(moment) => Some(source.position(job, moment).await?),
        None => None,
    };
    let last = listing.covering(series, wanted.map(|it| it.position))?;
    let at = wanted.map_or(last.at, |it| it.position.max(last.chain).min(last.at));
    let chain = repository.chain(&listing, last).await?;
    // Missing and damaged backups come first, since no position would help with them.
    match wanted {
        Some(wanted) => wanted.refuse_guess(at)?,
        None => refuse_lost_backup(ledger.last_backup(repository.address()), last)?,
    }
    let mut objects = read_objects(repository, &chain, at).await?;
    let recovered = store.node().roster().recovered;
    refuse_during_recovery(&store.node().roster(), recovered)?;
    convert_recovery_counts(&mut objects, last.series.recoveries(), recovered);
    let is_own = series.cluster == store.node().roster().cluster;
    let origin = if is_own { table::Origin::ThisCluster } else { table::Origin::OtherCluster };
    let contents = Contents::select(objects, origin, request, &catalog)?;
    let trial = Numbering::trial(&contents);
    let plan = Plan::new(&contents, &trial, &catalog, &store.node().roster())?;
    for object in plan.objects {
        store.require_level_for(&object).await?;
    }
    let mut notices = plan.warnings;

    let pace = if is_in_use { Pace::Gentle } else { Pace::Full };
    let order = Order { job, contents: &contents, chain: &chain, last, at, pace };
    if request.is_dry_run {
        verify(&order, &listing, None).await?;
    } else {
        notices = Box::pin(carry_out(&order, &listing)).await?;
        tracing::info!(backup = %last, at = time(at), "restored {}", contents.subject);
    }
    if let Some(later) = listing.backups(series).rfind(|it| request.at.is_none() && it.at > at) {
        notices.push(warning(format!(
            "the later backup of {} is unfinished, and was not used",
            time(later.at)
        )));
    }
    let verb =
        if request.is_dry_run { "verified the backups, and can restore" } else { "restored" };
    notices.push(notice(format!(
        "{verb} {} as of {} (position {at}) from series {series}",
        contents.subject,
        time(at)
    )));
    Ok(Completion { at, notices })
}

/// At its location, a backup that has lost its manifest looks like an unfinished backup.
fn refuse_lost_backup(acknowledged: Option<Name>, newest: Name) -> Result {
    let lost = acknowledged.filter(|own| own.series == newest.series && own.at > newest.at);
    let Some(lost) = lost else { return Ok(()) };
    Err(refusal(
        SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
        format!("the backup of {} was complete, but its manifest is missing", time(lost.at)),
        &format!("Put its files back. To restore the earlier state, add --at {}.", newest.at),
    ))
}

/// A cluster with data restores its own series, unless a clone has written there too.
async fn default_series(job: &Job, listing: &StoredBackups) -> Result<Series> {
    let (ledger, record) = (job.confirm().await?, Authorship::read(job.store()).await?);
    let own = record.series(job.store().node());
    let series = listing.series(None, Some(own))?;
    // The only series at this location may be another one with the cluster's ID: a clone's, or one from
    // before a copy or a recovery. The record covers them all.
    if series.cluster != own.cluster {
        return Ok(series);
    }
    let foreign = record.authors(series, listing, &ledger, job.repository.address()).foreign;
    match foreign.into_iter().find(|name| listing.is_finished(*name)) {
        None => Ok(series),
        Some(first) => Err(refusal(
            SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
            format!("series {series} has backups that this cluster has not written"),
            &format!(
                "The first is from {}. This cluster has a clone, or has forgotten that backup in a \
                 rollback or a recovery. To restore from that series anyway, add --series {series}.",
                time(first.at)
            ),
        )),
    }
}

async fn read_objects(
    repository: &Repository,
    chain: &[Manifest],
    at: Timestamp,
) -> Result<Vec<Object>> {
    let mut objects = BTreeMap::new();
    for manifest in chain {
        repository
            .read_catalog(manifest, &mut |entry| {
                match entry.value {
                    _ if entry.at > at => None,
                    Some(value) => objects.insert(entry.key, transfer::decode_object(&value)?),
                    None => objects.remove(&entry.key),
                };
                Ok(())
            })
            .await?;
    }
    Ok(objects.into_values().collect())
}

/// A table or enum that may have the values of an undone change stays suspect here, and no other becomes so.
fn convert_recovery_counts(objects: &mut [Object], in_source: u32, here: u32) {
    for object in objects {
        let known = match object {
            Object::Table(table) => &mut Arc::make_mut(table).known_recoveries,
            Object::Enum(ty) => &mut Arc::make_mut(ty).known_recoveries,
            _ => continue,
        };
        *known = if *known == in_source { here } else { u32::MAX };
    }
}

/// A forced recovery can lose loaded rows. `known` counts the recoveries that the caller has seen end.
fn refuse_during_recovery(roster: &Roster, known: u32) -> Result {
    if roster.version.recoveries <= known {
        return Ok(());
    }
    let message = "a forced recovery has begun, and could lose the restored rows";
    let error = SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message);
    Err(error.with_hint("Complete `quorate sql recover`, and repeat this command.").into())
}

/// Returns the warnings.
async fn carry_out(order: &Order<'_>, listing: &StoredBackups) -> Result<Vec<Notice>> {
    let (job, store) = (order.job, order.job.store());
    let interrupted = retry!(store, order.find_interrupted())?;
    let verified = interrupted.as_ref().map(|it| it.run.verified.at);
    let bytes = verify(order, listing, verified).await?;
    let staging = match interrupted {
        Some(staging) => {
            tracing::info!(location = %job.repository, "continuing an interrupted restore");
            staging
        }
        None => retry_commit!(store, order.reserve(bytes))?,
    };
    match Box::pin(load_and_publish(order, &staging, bytes)).await {
        Err(error) if error.is_interruption() => {
            job.suspend();
            let hint = "The cluster keeps what is loaded. Repeat the command to continue.";
            Err(SqlError::from(error).with_hint(hint).into())
        }
        outcome => Ok(staging.remark.into_iter().chain(outcome?).collect()),
    }
}

async fn load_and_publish(order: &Order<'_>, staging: &Staging, bytes: u64) -> Result<Vec<Notice>> {
    let (job, contents, numbering) = (order.job, order.contents, &staging.numbering);
    let (store, mut warnings) = (job.store(), Vec::new());
    job.begin_phase(Phase::Loading, Some(bytes));
    let row_number = order.load(staging, bytes).await?;
    job.begin_phase(Phase::Finishing, None);
    retry!(store, store.raise_row_numbers(row_number))?;
    retry_commit!(store, publish(job, contents, numbering, &mut warnings))?;
    Ok(warnings)
}

/// Returns the size of the needed files. An interrupted restore has read those up to `verified`.
async fn verify(
    order: &Order<'_>,
    listing: &StoredBackups,
    verified: Option<Timestamp>,
) -> Result<u64> {
    let (job, repository) = (order.job, &order.job.repository);
    let is_new = |manifest: &Manifest| verified.is_none_or(|at| manifest.name.at > at);
    let (mut bytes, mut new_bytes) = (0, 0);
    for manifest in order.chain {
        let length = repository.check_lengths(listing, manifest, order.needed()).await?;
        bytes += length;
        new_bytes += if is_new(manifest) { length } else { 0 };
    }
    job.begin_phase(Phase::Verifying, Some(new_bytes));
    for manifest in order.chain {
        let mut files = repository.data_files(manifest, order.needed());
        while is_new(manifest)
            && let Some(named) = files.next().await?
        {
            repository.verify(&named).await?;
            job.advance(named.file.bytes as usize)?;
        }
    }
    Ok(bytes)
}

/// The database can have other functions than the backup, and a restored function can hide one of them.
async fn rebuild_outdated_indexes(
    transaction: &mut SqlTransaction,
    warnings: &mut Vec<Notice>,
) -> Result {
    for oid in transaction.take_outdated_indexes() {
        let Some(index) = transaction.catalog().relation(oid).cloned() else { continue };
        let table = index.address().object;
        transaction.lock_object(table, TableLock::AccessExclusive, Wait::Block).await?;
        transaction.remove_unfinished_indexes(table).await?;
        if let Some(skipped) = transaction.rebuild_outdated_index(oid).await? {
            let (name, error) = (index.name(), &skipped.error.message);
            let text =
                format!("queries cannot use index \"{name}\": it fails for some rows: {error}");
            warnings.push(Notice::warning(SqlState::WARNING, text));
        }
    }
    Ok(())
}

/// Plans again, since the cluster may have changed during the load.
async fn publish(
    job: &Job,
    contents: &Contents,
    numbering: &Numbering,
    warnings: &mut Vec<Notice>,
) -> Result {
    let mut transaction = job.store().begin(Isolation::ReadCommitted, oids::FIRST_ROLE);
    transaction.begin_ddl().await?;
    // Names lead to databases and roles, and those to schemas. Each round fixes one more level.
    for _ in 0..3 {
        let claims = plan::claims(contents, transaction.catalog());
        transaction.claim(&claims).await?;
    }
    if let Some(graft) = &contents.graft {
        graft.lock(&mut transaction).await?;
    }
    // While the job is in the ledger, nothing else removes its run.
    let run = RestoreRun::read(job.store()).await?;
    job.confirm().await?;
    if run.is_none() {
        // An earlier attempt has committed, but received no answer. The claims have waited for it.
        return Ok(());
    }
    if let Some(graft) = &contents.graft {
        graft.check_again(transaction.catalog())?;
    }
    let plan = Plan::new(contents, numbering, transaction.catalog(), &transaction.roster())?;
    *warnings = plan.warnings;
    plan.removed.into_iter().for_each(|oid| transaction.remove(oid));
    let originals =
        Originals { objects: &contents.objects, catalog: &contents.source, template: None };
    let new_oid = |old| plan.namesakes.new_oid(old, numbering);
    let unmatched = transaction.put_copies(plan.objects, originals, &new_oid).await?;
    // The rows may have taken hours to load, so the user's next command continues with them.
    warnings.extend(contents.admit(&unmatched).inspect_err(|_| job.suspend())?);
    if let Some(graft) = &contents.graft {
        graft.name_derived_keys(&mut transaction, numbering).await?;
    }
    rebuild_outdated_indexes(&mut transaction, warnings).await?;
    // That can take long, and meanwhile jobs must report to the ledger.
    let mut ledger = Ledger::lock(transaction.for_ledger()).await?;
    ledger.job(job.started)?;
    refuse_during_recovery(&transaction.roster(), transaction.recoveries())?;
    let Some(run) = RestoreRun::lock(transaction.for_ledger()).await? else { return Ok(()) };
    run.remove(transaction.for_ledger()).await?;
    ledger.unused_oids = 0..0;
    ledger.write(transaction.for_ledger()).await?;
    transaction.end_statement().await?;
    Ok(transaction.commit().await?)
}

#[cfg(test)]
mod tests {
    use quorate_sql_schema::Table;

    use super::*;

    #[test]
    fn a_restored_table_is_suspect_only_if_it_was() {
        let table =
            |known_recoveries| Object::Table(Table { known_recoveries, ..Table::default() }.into());
        let mut objects = [table(1), table(2)];
        convert_recovery_counts(&mut objects, 2, 1);
        let [Object::Table(suspect), Object::Table(sound)] = &objects else { unreachable!() };
        assert_eq!((suspect.known_recoveries, sound.known_recoveries), (u32::MAX, 1));
    }
}
