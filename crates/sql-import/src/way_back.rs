//! `--way-back`: a publication and a slot in the copy, with exactly the changes after the switch.

use crate::quote::{list, literal};
use crate::side::Session;
use crate::table::{Table, Tracking};
use crate::{Import, Result};

const PUBLICATION: &str = "quorate_way_back";
/// An expression for the slot's name, which must be unique in the cluster.
const SLOT: &str =
    "(SELECT 'quorate_way_back_' || oid FROM pg_database WHERE datname = current_database())";

/// Runs before the pause. It first removes what an interrupted switch has left.
pub(crate) async fn publish(
    import: &Import<'_>,
    target: &mut Session,
    tables: &[Table],
) -> Result<()> {
    drop_slot(target).await?;
    target.query(&format!("DROP PUBLICATION IF EXISTS {PUBLICATION}")).await?;
    if !import.options.way_back {
        return Ok(());
    }
    let mut members = Vec::new();
    for table in tables {
        let name = &table.name;
        let has_identity = format!(
            "relreplident IN ('d', 'i') FROM pg_class WHERE oid = {}::regclass",
            literal(name)
        );
        let needs_whole_row = table.key.is_empty() || !target.holds(&has_identity).await?;
        // An identity must be published whole, but a subscriber refuses its generated columns.
        if table.tracking == Tracking::AtSwitch || needs_whole_row && !table.generated.is_empty() {
            import.report(format_args!("Warning: the way back leaves out {name}."));
            continue;
        }
        if needs_whole_row {
            target.query(&format!("ALTER TABLE ONLY {name} REPLICA IDENTITY FULL")).await?;
        }
        members.push(format!("ONLY {name}"));
    }
    let clause = if members.is_empty() { "" } else { "FOR TABLE" };
    target
        .query(&format!("CREATE PUBLICATION {PUBLICATION} {clause} {}", list(members)))
        .await
        .map(drop)
}

/// Runs after the import's last write to a table, and before the application's first.
pub(crate) async fn create_slot(import: &Import<'_>, target: &mut Session) -> Result<()> {
    if import.options.way_back {
        let name = literal(&target.value::<String>(&format!("SELECT {SLOT}")).await?);
        target
            .query(&format!("SELECT pg_create_logical_replication_slot({name}, 'pgoutput')"))
            .await?;
    }
    Ok(())
}

/// The slot of a failed switch would hold the history of the whole cluster.
pub(crate) async fn drop_slot(target: &mut Session) -> Result<()> {
    if let Some(name) = existing_slot(target).await? {
        target.query(&format!("SELECT pg_drop_replication_slot({})", literal(&name))).await?;
    }
    Ok(())
}

/// Says how to subscribe. Only the user knows how PostgreSQL reaches the cluster.
pub(crate) async fn report(import: &Import<'_>, target: &mut Session) -> Result<()> {
    let Some(slot) = existing_slot(target).await? else { return Ok(()) };
    import.report("For the way back, run this in PostgreSQL now, with the URL of the copy:");
    import.report("  SET default_transaction_read_only = off;");
    import.report(format_args!(
        "  CREATE SUBSCRIPTION {PUBLICATION} CONNECTION 'URL' PUBLICATION {PUBLICATION} \
         WITH (slot_name = {slot}, create_slot = false, copy_data = false);"
    ));
    Ok(())
}

async fn existing_slot(target: &mut Session) -> Result<Option<String>> {
    let sql = format!("SELECT slot_name FROM pg_replication_slots WHERE slot_name = {SLOT}");
    Ok(target.column(&sql).await?.pop())
}
