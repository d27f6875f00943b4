//! Whether the cluster can take the copy.

use super::findings::{Findings, Verdict};
use super::sizes::Measured;
use crate::database::{self, Locale, MAINTENANCE};
use crate::side::Session;
use crate::{Import, ImportError, Result, gains};

/// Returns whether the user has the rights for the other checks.
pub(super) async fn check_requirements(
    import: &Import<'_>,
    source: &mut Session,
    findings: &mut Findings,
) -> Result<bool> {
    let mut cluster = import.target.in_database(MAINTENANCE).open().await?;
    let is_superuser = cluster.holds("current_setting('is_superuser')::bool").await?;
    if !is_superuser {
        findings.add(
            Verdict::Fails,
            "The user in Quorate is not a superuser.",
            "Name a superuser in --url. Then check again: the schema was not tried.",
            import.target.address.user().into(),
        );
    }
    import.role_map.check(source).await?;
    let roles = source.column("SELECT rolname FROM pg_roles").await?;
    for name in import.role_map.old_names().into_iter().filter(|name| !roles.contains(name)) {
        let problem = "PostgreSQL lacks these roles.";
        findings.add(Verdict::Fails, problem, "Correct --map-role.", format!("ROLE {name}"));
    }
    for gain in gains::find(import, source, &mut cluster, &[]).await? {
        if gain.stops(import) {
            let problem = "These roles have more rights in Quorate, and would pass them on.";
            findings.add(Verdict::Fails, problem, gains::ADVICE, gain.to_string());
        } else {
            let advice = "Do not let the application log in as one of them. The switch needs \
                --allow-stronger-role NAME for each.";
            let problem = "These roles have more rights in Quorate.";
            findings.add(Verdict::Differs, problem, advice, gain.to_string());
        }
    }
    Ok(is_superuser)
}

pub(super) async fn check_destination(
    import: &Import<'_>,
    source: &mut Session,
    findings: &mut Findings,
) -> Result<()> {
    if import.target.database() == MAINTENANCE {
        findings.add(
            Verdict::Note,
            "The copy would be the cluster's own database, which is then read-only until the switch.",
            "Name another database in --url.",
            format!("DATABASE {MAINTENANCE}"),
        );
    }
    let Some(mut existing) = database::open_copy(import).await? else { return Ok(()) };
    match database::check_existing(import, &mut existing, &Locale::of(source).await?).await {
        Err(ImportError::Refused(reason)) => {
            let advice = "If it belongs to an unfinished import, continue that with --follow.";
            findings.add(Verdict::Fails, "The copy's name is taken.", advice, reason);
            Ok(())
        }
        outcome => outcome,
    }
}

pub(super) async fn check_room(
    import: &Import<'_>,
    tables: &[Measured],
    findings: &mut Findings,
) -> Result<()> {
    let mut cluster = import.target.in_database(MAINTENANCE).open().await?;
    let rows: u64 = tables.iter().map(|table| table.rows).sum();
    let bytes: u64 = tables.iter().map(|table| table.bytes).sum();
    // Ranges spread evenly, so the fullest node decides.
    let sql = format!(
        "SELECT pg_size_pretty({bytes}::bigint), pg_size_pretty(share), pg_size_pretty(free), \
           free < share, free < 2 * share \
         FROM (SELECT min(free_bytes) AS free, {bytes} \
             * least(current_setting('quorate.replicas')::int, count(*)) \
             / nullif(count(*), 0) AS share \
           FROM quorate.nodes WHERE free_bytes IS NOT NULL) nodes"
    );
    let [total, share, free, is_short, is_tight] = cluster.row(&sql).await?;
    import.report(format_args!(
        "Tables: {}. Rows: {rows}. Size with indexes, uncompressed: about {total}.",
        tables.len()
    ));
    if is_tight == "t" {
        findings.add(
            if is_short == "t" { Verdict::Fails } else { Verdict::Note },
            "The cluster is short of disk space.",
            "Add nodes or space. A node should have room for twice its share.",
            format!("each node gets about {share}, and one has {free} free"),
        );
    }
    Ok(())
}
