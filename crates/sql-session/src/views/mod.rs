//! The views whose rows come from the session or the cluster, not from the catalog.

mod activity;
mod as_of_snapshot;
mod cluster;
mod counters;
mod progress;
mod settings;
mod snapshot;
mod statistics;

use quorate_sql_catalog::Sink;
use quorate_sql_schema::{Column, Row, Storage, VirtualScan, VirtualTable, oids};
use quorate_sql_store::KeyNames;
use quorate_sql_types::{Oid, Result, Type, Value};

pub(crate) use self::activity::may_watch;
pub(crate) use self::counters::counter_value;
use self::counters::{database_counter_rows, index_counter_rows, table_counter_rows};
pub(crate) use self::snapshot::StatisticsSnapshot;
pub(crate) use self::statistics::SampleReader;
use crate::environment::Environment;
use crate::{access_rules, backups, large_objects, slots};

const STATEMENTS: Oid = oids::QUORATE + 3;

pub(crate) fn view(oid: Oid, name: &str, columns: &[(&str, Type)]) -> VirtualTable {
    VirtualTable {
        oid,
        schema: oids::QUORATE,
        name: name.into(),
        columns: (1..).zip(columns).map(|(id, &(name, ty))| Column::new(id, name, ty)).collect(),
        is_view: true,
        reader: oids::MONITOR,
        indexed: Vec::new(),
    }
}

pub(crate) fn descriptors() -> impl Iterator<Item = VirtualTable> {
    let statements = [
        ("userid", Type::OID),
        ("dbid", Type::OID),
        ("toplevel", Type::BOOL),
        ("queryid", Type::INT8),
        ("query", Type::TEXT),
        ("calls", Type::INT8),
        ("total_exec_time", Type::FLOAT8),
        ("min_exec_time", Type::FLOAT8),
        ("max_exec_time", Type::FLOAT8),
        ("mean_exec_time", Type::FLOAT8),
        ("stddev_exec_time", Type::FLOAT8),
        ("rows", Type::INT8),
    ];
    let statements = view(STATEMENTS, "pg_stat_statements", &statements);
    let statements = VirtualTable { schema: oids::PG_CATALOG, reader: oids::PUBLIC, ..statements };
    cluster::descriptors().into_iter().chain([statements])
}

impl Environment {
    pub(crate) async fn rows_of(
        &mut self,
        scan: VirtualScan<'_>,
        storage: &mut dyn Storage,
    ) -> Result<Vec<Row>> {
        let out = || Sink::new(scan);
        match &*scan.table.name {
            "backups" => backups::backup_rows(&self.service, scan).await,
            "backup_progress" => backups::backup_progress_rows(&self.service, scan).await,
            _ if scan.table.schema == oids::QUORATE => {
                let survey = self.service.store.node().survey().await;
                // A read of the past sees today's borders.
                let present = self.service.store.catalog();
                let names = KeyNames::of(&self.catalog)
                    .seen_with(&self.rights())
                    .seen_with(&self.access().rights_in(&present));
                Ok(cluster::rows(scan, &survey, &names))
            }
            "pg_settings" => self.shown_settings().setting_rows(out()),
            "pg_file_settings" => settings::system_setting_rows(self.access(), out()),
            "pg_hba_file_rules" => access_rules::rule_rows(&self.service, self.access(), out()),
            "pg_sequences" => {
                self.load_snapshot_catalog(storage).await?;
                self.sequence_rows(scan, storage).await
            }
            "pg_stat_activity" | "pg_stat_gssapi" | "pg_stat_ssl" => self.activity_rows(scan).await,
            "pg_replication_slots" | "pg_stat_replication_slots" => {
                slots::slot_rows(&self.service.store, &self.catalog, out()).await
            }
            view @ (progress::ANALYZE | progress::COPY | progress::CREATE_INDEX) => {
                let sessions = self.reachable_sessions().await;
                Ok(progress::progress_rows(&sessions, self.access(), view, out()))
            }
            "pg_stat_replication" => {
                let sessions = self.reachable_sessions().await;
                let now = self.slots.current_position().await?;
                Ok(slots::stream_rows(&sessions, now, self.access(), out()))
            }
            "pg_description" | "pg_largeobject" | "pg_largeobject_metadata" | "pg_shdepend" => {
                self.load_snapshot_catalog(storage).await?;
                Box::pin(large_objects::catalog_rows(scan, storage, self)).await
            }
            "pg_stats" => self.sample_reader().distribution_rows(out()).await,
            "pg_prepared_statements" => Ok(self.statements.rows(out())),
            "pg_cursors" => Ok(self.portals.rows(out())),
            "pg_locks" => {
                // A query can seek the row of its own transaction before it asks for the ID.
                self.assigned_transaction_id(storage).await?;
                Ok(activity::lock_rows(&self.sessions().await?, &self.catalog, out()))
            }
            "pg_stat_all_tables" | "pg_stat_user_tables" => {
                let usage = self.usage().await;
                Ok(table_counter_rows(self.objects(), &usage, out()))
            }
            "pg_stat_xact_all_tables" | "pg_stat_xact_user_tables" => {
                Ok(table_counter_rows(self.objects(), &self.connection.transaction_usage(), out()))
            }
            "pg_stat_all_indexes" | "pg_stat_user_indexes" => {
                let usage = self.usage().await;
                Ok(index_counter_rows(self.objects(), &usage, out()))
            }
            "pg_stat_database" => {
                let usage = self.usage().await;
                Ok(database_counter_rows(self.objects(), &usage, out()))
            }
            "pg_stat_statements" => {
                Ok(activity::statement_rows(&self.service.store, self.access(), out()).await)
            }
            _ => {
                self.load_snapshot_catalog(storage).await?;
                self.as_of_snapshot().view().rows(scan)
            }
        }
    }

    /// Only `pg_stat_activity` can give a job its watermark, so only that view may expel a node.
    async fn activity_rows(&mut self, scan: VirtualScan<'_>) -> Result<Vec<Row>> {
        let sessions = match &*scan.table.name {
            "pg_stat_activity" => self.sessions().await?,
            _ => self.reachable_sessions().await,
        };
        Ok(activity::activity_rows(&sessions, self.access(), Sink::new(scan)))
    }

    /// The catalog leaves the sequence's OID in the last column, in place of its value.
    async fn sequence_rows(
        &self,
        scan: VirtualScan<'_>,
        storage: &mut dyn Storage,
    ) -> Result<Vec<Row>> {
        let last = scan.table.columns.len() - 1;
        let equal =
            Vec::from_iter(scan.equal.iter().filter(|(position, _)| *position != last).cloned());
        let mut rows = self.as_of_snapshot().view().rows(VirtualScan { equal: &equal, ..scan })?;
        for row in &mut rows {
            if let Value::Oid(oid) = row[last] {
                row[last] = self.last_value(oid, storage).await?;
            }
        }
        Ok(rows)
    }
}
