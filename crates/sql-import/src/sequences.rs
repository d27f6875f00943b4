//! Copies the positions of sequences, which a slot does not send.

use std::collections::BTreeSet;

use crate::quote::{identifier, list, literal};
use crate::side::Session;
use crate::table::USER_SCHEMA;
use crate::{Import, Result, jobs};

const PER_STATEMENT: usize = 50;

/// Remembers its last round, so that a round within the pause sets only the sequences that moved.
#[derive(Default)]
pub(crate) struct Sequences {
    calls: BTreeSet<String>,
}

impl Sequences {
    pub(crate) async fn copy(
        &mut self,
        import: &Import<'_>,
        source: &mut Session,
        target: &mut Session,
    ) -> Result<()> {
        let sql = format!(
            "SELECT nspname, relname FROM pg_class JOIN pg_namespace n ON n.oid = relnamespace \
             WHERE relkind = 'S' AND {USER_SCHEMA}"
        );
        let copied = BTreeSet::from_iter(target.rows(&sql).await?);
        let names = source.rows(&sql).await?.into_iter().filter(|name| copied.contains(name));
        let reads = Vec::from_iter(names.map(|[schema, name]| {
            let name = format!("{}.{}", identifier(&schema), identifier(&name));
            format!(
                "SELECT format('setval(%L, %L, %L)', {}, last_value, is_called) FROM {name}",
                literal(&name)
            )
        }));
        let mut calls = BTreeSet::new();
        for reads in reads.chunks(PER_STATEMENT) {
            calls.extend(source.column(&reads.join(" UNION ALL ")).await?);
        }
        let changed = Vec::from_iter(calls.difference(&self.calls).cloned());
        let statements =
            changed.chunks(PER_STATEMENT).map(|calls| format!("SELECT {}", list(calls)));
        let open = async || import.target.open().await;
        let work = async |target: &mut Session, sql: &String| target.query(sql).await.map(drop);
        jobs::for_each(import, &Vec::from_iter(statements), open, work).await?;
        self.calls = calls;
        Ok(())
    }
}
