//! Notices rows that have changed without a trace in the slot, as by ALTER COLUMN ... USING.
//!
//! Such a rewrite gives the table a new file, and a column a new row in the catalog. VACUUM FULL and
//! TRUNCATE cause only the first, and a GRANT only the second. Both together, or a gap in the
//! publication, make a table suspect until it has been compared again.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::publication::Publication;
use crate::quote::literal;
use crate::side::Session;
use crate::table::Table;
use crate::{Result, state};

struct Version {
    file: String,
    columns: String,
    membership: String,
}

/// The version of each published table, by its OID.
pub(crate) struct Versions(BTreeMap<u32, Version>);

impl Versions {
    pub(crate) async fn current(source: &mut Session, publication: &Publication) -> Result<Self> {
        let sql = format!(
            "SELECT c.oid, relfilenode, (SELECT md5(string_agg(xmin::text, ',' ORDER BY attnum)) \
               FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0), r.oid || ',' || p.xmin::text \
             FROM pg_publication p JOIN pg_publication_rel r ON prpubid = p.oid \
             JOIN pg_class c ON c.oid = prrelid WHERE pubname = '{}'",
            publication.name
        );
        Self::read(source, &sql).await
    }

    async fn read(session: &mut Session, sql: &str) -> Result<Self> {
        let rows = session.rows(sql).await?.into_iter().map(|[oid, file, columns, membership]| {
            Ok((session.parse(&oid)?, Version { file, columns, membership }))
        });
        rows.collect::<Result<_>>().map(Self)
    }

    /// Notes that these tables were equal at a snapshot that is newer than these versions.
    pub(crate) async fn record(&self, target: &mut Session, tables: &[Table]) -> Result<()> {
        let rows = tables.iter().filter_map(|Table { oid, .. }| {
            let Version { file, columns, membership } = self.0.get(oid)?;
            let [file, columns, membership] = [file, columns, membership].map(|text| literal(text));
            Some(format!("({oid}, {file}, {columns}, {membership})"))
        });
        let replace = "ON CONFLICT (id) DO UPDATE SET file = excluded.file, \
            columns = excluded.columns, membership = excluded.membership, ended_at = now()";
        state::insert(target, "comparisons", rows, replace).await
    }
}

/// The OIDs of the tables that may have been rewritten since their last comparison.
pub(crate) async fn suspects(
    source: &mut Session,
    target: &mut Session,
    publication: &Publication,
) -> Result<BTreeSet<u32>> {
    let sql = "SELECT id, file, columns, membership FROM quorate_import.comparisons";
    let compared = Versions::read(target, sql).await?;
    let current = Versions::current(source, publication).await?;
    // A dropped table has left the publication too. This query comes last, so it misses no drop.
    let existing = source.column("SELECT oid FROM pg_class WHERE relkind = 'r'").await?;
    let existing = BTreeSet::from_iter(existing);
    let suspects = compared.0.into_iter().filter(|(oid, then)| match current.0.get(oid) {
        Some(now) => {
            now.file != then.file && now.columns != then.columns
                || now.membership != then.membership
        }
        None => existing.contains(&oid.to_string()),
    });
    Ok(suspects.map(|(oid, _)| oid).collect())
}

/// After a difference, `--reuse-comparison` must not rely on earlier results.
pub(crate) async fn distrust_comparisons(target: &mut Session) -> Result<()> {
    target.query("UPDATE quorate_import.comparisons SET ended_at = NULL").await.map(drop)
}

/// The OIDs of the tables that were found equal this recently.
pub(crate) async fn compared_within(target: &mut Session, age: Duration) -> Result<BTreeSet<u32>> {
    let sql = format!(
        "SELECT id FROM quorate_import.comparisons WHERE ended_at > now() - interval '{} ms'",
        age.as_millis()
    );
    target.column(&sql).await?.iter().map(|oid| target.parse(oid)).collect()
}
