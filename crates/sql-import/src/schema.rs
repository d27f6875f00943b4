//! Creates the dumped objects in the copy.

use crate::dump::{Stage, is_index};
use crate::quote::{identifier, literal};
use crate::side::Session;
use crate::{Import, Result, jobs, state};

/// Runs the remaining steps of a stage. Each deletes itself in its own transaction.
pub(crate) async fn create(import: &Import<'_>, target: &mut Session, stage: Stage) -> Result<()> {
    let sql = format!(
        "SELECT number, label, sql FROM quorate_import.steps WHERE stage = '{stage:?}' ORDER BY 1"
    );
    let steps = target.rows::<3>(&sql).await?;
    if !steps.is_empty() {
        import.skips.add_parts(import).await?;
    }
    // Indexes do not depend on each other.
    for group in steps.chunk_by(|[_, one, _], [_, next, _]| is_index(one) && is_index(next)) {
        if let [step] = group {
            run(import, target, stage, step).await?;
        } else {
            let open = async || import.target.open().await;
            let work =
                async |target: &mut Session, step: &_| run(import, target, stage, step).await;
            jobs::for_each(import, group, open, work).await?;
        }
    }
    Ok(())
}

async fn run(
    import: &Import<'_>,
    target: &mut Session,
    stage: Stage,
    [number, label, sql]: &[String; 3],
) -> Result<()> {
    state::claim(target, &format!("DELETE FROM quorate_import.steps WHERE number = {number}"))
        .await?;
    if import.skips.has(label) {
        import.report(format_args!("  skipping {label}"));
        state::record_skipped(target, label).await?;
    } else {
        if stage != Stage::Tables {
            import.report(format_args!("  {label}"));
            // A unique key on a function refuses the rows whose key depends on the session's time
            // zone. That must show now, and not at the application's first writes.
            let zone = target.database_zone().await?;
            target.query(&format!("SET LOCAL TimeZone = {zone}")).await?;
        }
        target.query(sql).await.map_err(|error| error.in_step(label))?;
    }
    target.query("COMMIT").await.map(drop)
}

/// A trigger with ENABLE ALWAYS or ENABLE REPLICA. It would fire for the import's writes, so it is
/// an ordinary trigger until the switch.
pub(crate) struct EagerTrigger {
    pub(crate) suspend: String,
    pub(crate) restore: String,
}

pub(crate) async fn eager_triggers(
    source: &mut Session,
    target: &mut Session,
) -> Result<Vec<EagerTrigger>> {
    const FROM: &str = "FROM pg_trigger JOIN pg_class c ON c.oid = tgrelid \
        JOIN pg_namespace n ON n.oid = relnamespace";
    let copied = target.rows(&format!("SELECT nspname, relname, tgname {FROM}")).await?;
    let sql = format!(
        "SELECT nspname, relname, tgname, CASE tgenabled WHEN 'A' THEN 'ALWAYS' ELSE 'REPLICA' END \
         {FROM} WHERE tgenabled IN ('A', 'R')"
    );
    let triggers = source.rows(&sql).await?.into_iter().filter_map(|[names @ .., mode]: [_; 4]| {
        let [schema, table, name] = names.each_ref().map(|name| identifier(name));
        let enable =
            |mode| format!("ALTER TABLE ONLY {schema}.{table} ENABLE {mode} TRIGGER {name}");
        copied
            .contains(&names)
            .then(|| EagerTrigger { suspend: enable(""), restore: enable(&mode) })
    });
    Ok(triggers.collect())
}

/// Fills the materialized views that are filled in the source, each after the views that it reads.
pub(crate) async fn refresh_views(import: &Import<'_>, source: &mut Session) -> Result<()> {
    const VIEWS: &str = "WITH RECURSIVE reads (reader, relation) AS ( \
          SELECT oid, oid FROM pg_class WHERE relkind = 'm' AND relispopulated \
          UNION SELECT reader, refobjid FROM reads JOIN pg_rewrite r ON ev_class = relation \
            JOIN pg_depend ON classid = 'pg_rewrite'::regclass AND objid = r.oid \
              AND refclassid = 'pg_class'::regclass) \
        SELECT reader::regclass FROM reads GROUP BY reader ORDER BY count(*), reader";
    let mut target = import.target.open_with_defaults().await?;
    for view in source.column(VIEWS).await? {
        let label = format!("MATERIALIZED VIEW DATA {view}");
        let exists = target.holds(&format!("to_regclass({}) IS NOT NULL", literal(&view))).await?;
        if exists && !import.skips.has(&label) {
            import.report(format_args!("  {label}"));
            let refreshed = target.query(&format!("REFRESH MATERIALIZED VIEW {view}")).await;
            refreshed.map_err(|error| error.in_step(&label))?;
        }
    }
    Ok(())
}
