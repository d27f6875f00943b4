//! Notices late writes to the tables that the slot does not cover.
//!
//! Those are unlogged tables, and tables with a virtual column whose identity is the whole row.
//! They are copied within the pause of the switch. Their number of rows and the sum of their `xmin`
//! reveal a later write.

use std::collections::BTreeMap;

use crate::Result;
use crate::side::Session;
use crate::table::{Table, Tracking};

/// For each such table's OID, a summary of its row versions. Every committed write changes it.
pub(crate) struct Fingerprints(BTreeMap<u32, String>);

impl Fingerprints {
    pub(crate) async fn current(source: &mut Session, tables: &[Table]) -> Result<Self> {
        let mut fingerprints = BTreeMap::new();
        for table in tables.iter().filter(|table| table.tracking == Tracking::AtSwitch) {
            let sql = format!(
                "SELECT concat(count(*), '/', sum(xmin::text::bigint)) FROM ONLY {}",
                table.name
            );
            fingerprints.insert(table.oid, source.value(&sql).await?);
        }
        Ok(Self(fingerprints))
    }

    /// They must be older than the last copy of the tables.
    pub(crate) async fn record(&self, target: &mut Session) -> Result<()> {
        for (oid, fingerprint) in &self.0 {
            let sql = format!(
                "UPDATE quorate_import.tables SET fingerprint = '{fingerprint}' WHERE id = {oid}"
            );
            target.query(&sql).await?;
        }
        Ok(())
    }
}

/// Names a table that has changed since its recorded fingerprint.
pub(crate) async fn first_change(
    source: &mut Session,
    target: &mut Session,
    tables: &[Table],
) -> Result<Option<String>> {
    let Fingerprints(current) = Fingerprints::current(source, tables).await?;
    let sql = "SELECT id, fingerprint FROM quorate_import.tables WHERE fingerprint IS NOT NULL";
    for [oid, fingerprint] in target.rows(sql).await? {
        let oid = target.parse(&oid)?;
        if current.get(&oid).is_some_and(|now| *now != fingerprint) {
            return Ok(tables
                .iter()
                .find(|table| table.oid == oid)
                .map(|table| table.name.clone()));
        }
    }
    Ok(None)
}
