//! `--check`: lists what would fail or differ.
//!
//! It has no list of Quorate's features or limits. It rehearses the import on the real cluster,
//! with the whole schema and the hardest rows, and rolls that back.

mod cluster;
mod findings;
mod objects;
mod rehearsal;
mod rows;
mod settings;
mod sizes;
mod source;

use self::findings::{Findings, Verdict};
use self::rehearsal::Rehearsal;
use self::sizes::Measured;
use crate::dump::{self, Entry};
use crate::quote::literal;
use crate::side::Session;
use crate::table::{self, Table};
use crate::{Import, ImportError, Result, effects, waits};

/// Prints all findings. Fails if the import would.
pub(crate) async fn run(import: &Import<'_>) -> Result<()> {
    let mut findings = Findings::default();
    for effect in effects::LIST {
        findings.add(Verdict::Note, effects::HEADING, &effects::undo_advice(import), effect.into());
    }
    let examined = tokio::select! {
        examined = examine(import, &mut findings) => examined,
        never = waits::watch_source(import) => match never {},
    };
    // The findings so far can explain an error.
    findings.to_string().lines().for_each(|line| import.report(line));
    examined?;
    match findings.failures() {
        0 => import.report("The import can start."),
        count => {
            return Err(ImportError::Refused(format!("findings that stop the import: {count}")));
        }
    }
    Ok(())
}

/// The checks that read no table, and without which an import would fail halfway.
pub(crate) async fn preconditions(import: &Import<'_>) -> Result<()> {
    let (source, mut findings) = (&mut import.source.open().await?, Findings::default());
    source::require_version(source).await?;
    import.skips.add_parts(import).await?;
    source::check_requirements(import, source, &mut findings).await?;
    cluster::check_requirements(import, source, &mut findings).await?;
    match findings.failures() {
        0 => Ok(()),
        _ => Err(ImportError::Refused(format!(
            "the import cannot start\n{findings}--check also tries the schema and the rows"
        ))),
    }
}

async fn examine(import: &Import<'_>, findings: &mut Findings) -> Result<()> {
    let source = &mut import.source.open().await?;
    source::require_version(source).await?;
    import.skips.add_parts(import).await?;
    source::check_requirements(import, source, findings).await?;
    let mut tables: Vec<Table> = table::describe(source).await?;
    tables.retain(|table| !import.skips.has(&table.label));
    source::check_differences(import, source, &tables, findings).await?;
    source::check_way_back(source, &tables, findings).await?;
    let entries = read_schema(import, findings).await?;
    find_old_names(import, &entries, findings);
    let can_rehearse = cluster::check_requirements(import, source, findings).await?;

    import.report("Measuring all rows.");
    let measured = sizes::measure(import, source, &tables, findings).await?;
    if !can_rehearse {
        return Ok(());
    }
    cluster::check_destination(import, source, findings).await?;
    cluster::check_room(import, &measured, findings).await?;

    import.report("Trying the schema and some rows in Quorate.");
    let name = rehearsal::create_database(import, source, findings).await?;
    let rehearsed = match Rehearsal::begin(import, &name, source, findings).await {
        Ok(rehearsal) => rehearse(rehearsal, &entries, &measured).await,
        Err(error) => Err(error),
    };
    rehearsed.and(rehearsal::drop_database(import, &name).await)
}

async fn rehearse(
    mut rehearsal: Rehearsal<'_>,
    entries: &[Entry],
    tables: &[Measured],
) -> Result<()> {
    rehearsal.try_roles().await?;
    let created = rehearsal.try_schema(entries).await?;
    rehearsal.try_settings().await?;
    rehearsal.use_search_path().await?;
    rehearsal.try_bodies(&created).await?;
    let exists = |it: &&Measured| created.iter().any(|entry| entry.label == it.table.label);
    rehearsal.try_tables(&Vec::from_iter(tables.iter().filter(exists))).await?;
    rehearsal.target.query("ROLLBACK").await.map(drop)
}

async fn read_schema(import: &Import<'_>, findings: &mut Findings) -> Result<Vec<Entry>> {
    match dump::read(import).await {
        Err(ImportError::Dump(reason) | ImportError::Refused(reason)) => {
            let advice = "Give --pg-dump the pg_dump of PostgreSQL 18 or later, and use \
                a role that can read all tables. Then check again: the schema was not tried.";
            findings.add(Verdict::Fails, "pg_dump cannot read the schema.", advice, reason);
            Ok(Vec::new())
        }
        entries => entries,
    }
}

/// A condition such as `current_user <> 'postgres'` changes its meaning for a mapped role.
fn find_old_names(import: &Import<'_>, entries: &[Entry], findings: &mut Findings) {
    for name in import.role_map.old_names() {
        let text = literal(&name);
        for Entry { label, .. } in entries.iter().filter(|entry| entry.sql.contains(&text)) {
            findings.add(
                Verdict::Differs,
                "These objects have a mapped role's old name as text, which stays as it is.",
                "If it stands for the role, make them work with both names before the import.",
                format!("{label}: {text}"),
            );
        }
    }
}

/// Lists the names in the first column of a query, without the names that `--skip` has.
async fn unskipped(import: &Import<'_>, session: &mut Session, sql: &str) -> Result<Vec<String>> {
    let mut labels = session.column(sql).await?;
    labels.retain(|label| !import.skips.has(label));
    labels.sort();
    Ok(labels)
}
