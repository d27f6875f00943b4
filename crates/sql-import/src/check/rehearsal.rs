//! A transaction in the cluster that never commits.
//!
//! It runs in an empty database of its own: only that has the source's locale and no conflicting
//! names, and CREATE DATABASE cannot be rolled back.

use md5::{Digest as _, Md5};

use super::findings::{Findings, Refusal, Verdict};
use crate::database::{Locale, MAINTENANCE};
use crate::side::Session;
use crate::{Import, Result, way_back};

pub(super) const UNDO: &str = "ROLLBACK TO attempt; RELEASE attempt";

pub(super) struct Rehearsal<'a> {
    pub(super) import: &'a Import<'a>,
    pub(super) database: &'a str,
    pub(super) source: &'a mut Session,
    pub(super) target: Session,
    pub(super) findings: &'a mut Findings,
}

impl<'a> Rehearsal<'a> {
    pub(super) async fn begin(
        import: &'a Import<'a>,
        database: &'a str,
        source: &'a mut Session,
        findings: &'a mut Findings,
    ) -> Result<Self> {
        let mut target = import.target.in_database(database).open().await?;
        target.skip_checks().await?;
        target.query("BEGIN").await?;
        Ok(Self { import, database, source, target, findings })
    }

    /// Runs statements. If one is refused, the transaction continues without them.
    pub(super) async fn attempt(&mut self, sql: &str) -> Result<Option<Refusal>> {
        // A syntax error would also reject a SAVEPOINT in the same request.
        self.target.query("SAVEPOINT attempt").await?;
        let refusal = Refusal::of(self.target.query(sql).await)?;
        self.target.query(if refusal.is_some() { UNDO } else { "RELEASE attempt" }).await?;
        Ok(refusal)
    }

    /// Lets routines find their names as they do in the source.
    pub(super) async fn use_search_path(&mut self) -> Result<()> {
        let path = way_back::search_path(self.source).await?;
        self.target.query(&format!("SET LOCAL search_path = {path}")).await.map(drop)
    }
}

/// Returns its name. That depends only on the copy's, so a check removes what a killed one has left.
pub(super) async fn create_database(
    import: &Import<'_>,
    source: &mut Session,
    findings: &mut Findings,
) -> Result<String> {
    let hash = u128::from_be_bytes(Md5::digest(import.target.database()).into());
    let name = format!("quorate_import_check_{:08x}", hash as u32);
    let mut cluster = import.target.in_database(MAINTENANCE).open().await?;
    cluster.query(&format!("DROP DATABASE IF EXISTS {name}")).await?;
    let create = format!("CREATE DATABASE {name} {}", Locale::of(source).await?.clause());
    if let Some(refusal) = Refusal::of(cluster.query(&create).await)? {
        findings.add(
            Verdict::Fails,
            "Quorate refuses the database's locale.",
            "Create a database with a similar locale, and fill it with pg_dump.",
            refusal.to_string(),
        );
        cluster.query(&format!("CREATE DATABASE {name}")).await?;
    }
    Ok(name)
}

pub(super) async fn drop_database(import: &Import<'_>, name: &str) -> Result<()> {
    let mut cluster = import.target.in_database(MAINTENANCE).open().await?;
    cluster.query(&format!("DROP DATABASE {name} WITH (FORCE)")).await.map(drop)
}
