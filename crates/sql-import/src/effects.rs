//! Announces all that an import does to its source.

use crate::Import;

pub(crate) const HEADING: &str = "The import has these effects on PostgreSQL.";
pub(crate) const LIST: [&str; 7] = [
    "A slot keeps the log during the copy and while the import is stopped, up to \
     max_slot_wal_keep_size.",
    "A publication has all tables. While the import is stopped, a migration that drops a key, or adds \
     a virtual column to a table without one, blocks that table's updates and deletions. No table \
     can become UNLOGGED.",
    "Tables without a key get REPLICA IDENTITY FULL, under a short exclusive lock. Event triggers see \
     this DDL, and that of the publication.",
    "Each copy and comparison holds a snapshot and a temporary slot, which delay VACUUM and CREATE \
     INDEX CONCURRENTLY.",
    "Reading a table locks it against DDL. The import gives way within seconds, or within two minutes \
     if it is suspended or cut off. A suspended pg_dump keeps its locks.",
    "A shutdown waits for a suspended import until wal_sender_timeout.",
    "The switch makes the database read-only, ends its sessions, and refuses the logins of other \
     users. A kill during that pause leaves it so until the next command.",
];

/// Says which command undoes them.
pub(crate) fn undo_advice(import: &Import<'_>) -> String {
    let [source, copy] =
        [&import.source, &import.target].map(|side| side.address.url_without_password());
    format!(
        "To undo the import in PostgreSQL, run: quorate sql import --abandon '{source}' --url '{copy}'"
    )
}

pub(crate) fn announce(import: &Import<'_>) {
    import.report(HEADING);
    for effect in LIST {
        import.report(format_args!("  {effect}"));
    }
    import.report(undo_advice(import));
}
