//! The views whose rows come from the session or the cluster, not from the catalog.

mod activity;
mod cluster;
mod statistics;

use quorate_sql_catalog::Sink;
use quorate_sql_schema::{Catalog, Column, Row, Storage, VirtualScan, VirtualTable, oids};
use quorate_sql_store::KeyNames;
use quorate_sql_types::{Oid, Result, Type, Value};

use crate::environment::Environment;
use crate::settings::{DEFINITIONS, Definition, Kind};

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
        match &*scan.table.name {
            "backups" => self.backup_rows(scan).await,
            "backup_progress" => self.backup_progress_rows(scan).await,
            _ if scan.table.schema == oids::QUORATE => {
                let survey = self.service.store.node().survey().await;
                // A read of the past sees today's borders.
                let present = self.service.store.catalog();
                let names = KeyNames::of(&self.catalog)
                    .seen_with(&self.rights())
                    .seen_with(&present.rights(self.user(), self.path.database));
                Ok(cluster::rows(scan, &survey, &names))
            }
            "pg_settings" => {
                DEFINITIONS.iter().map(|it| self.setting_row(it, scan.table)).collect()
            }
            "pg_sequences" => self.sequence_rows(scan, storage).await,
            "pg_stat_activity" => Ok(self.activity_rows(Sink::new(scan)).await),
            "pg_replication_slots" => self.slot_rows(Sink::new(scan)).await,
            "pg_stat_replication" => self.stream_rows(Sink::new(scan)).await,
            "pg_stats" => self.distribution_rows(Sink::new(scan)).await,
            "pg_prepared_statements" => Ok(self.statements.rows(Sink::new(scan))),
            "pg_cursors" => Ok(self.cursor_rows(Sink::new(scan))),
            "pg_locks" => Ok(self.lock_rows(Sink::new(scan)).await),
            "pg_stat_statements" => Ok(self.statement_rows(Sink::new(scan)).await),
            _ => self.view().rows(scan),
        }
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
        let mut rows = self.view().rows(VirtualScan { equal: &equal, ..scan })?;
        for row in &mut rows {
            if let Value::Oid(oid) = row[last] {
                row[last] = self.last_value(oid, storage).await?;
            }
        }
        Ok(rows)
    }

    fn setting_row(&self, setting: &Definition, table: &VirtualTable) -> Result<Row> {
        let current = self.show(setting.name)?;
        let initial = self.settings.initial.get(setting.name).unwrap_or_default();
        let of_cluster = setting.of_cluster();
        let in_base_unit =
            |text: &str| Value::text(setting.number(text).map_or(text.into(), |it| it.to_string()));
        let field = |column: &Column| match (column.name.as_str(), setting.values()) {
            ("name", _) => Value::text(setting.name),
            ("setting", _) => in_base_unit(&current),
            ("reset_val", _) if of_cluster.is_some() => in_base_unit(&current),
            ("reset_val", _) => in_base_unit(initial),
            ("boot_val", _) => match of_cluster {
                Some(it) => Value::text(self.service.store.setting(it, &Catalog::default())),
                None => in_base_unit(setting.default),
            },
            ("unit", _) => setting.base_unit().map(Value::text).into(),
            ("short_desc", _) => Value::text(setting.description),
            ("context", _) if of_cluster.is_some() => Value::text("sighup"),
            ("context", Kind::ReadOnly) => Value::text("internal"),
            ("context", _) if setting.needs_superuser() => Value::text("superuser"),
            ("context", _) => Value::text("user"),
            ("vartype", Kind::Bool) => Value::text("bool"),
            ("vartype", Kind::Choice(_)) => Value::text("enum"),
            ("vartype", Kind::Integer { .. }) => Value::text("integer"),
            ("vartype", _) => Value::text("string"),
            ("source", _) if of_cluster.is_some() => {
                let stored = of_cluster.and_then(|it| it.stored(&self.catalog));
                Value::text(stored.map_or("default", |_| "configuration file"))
            }
            ("source", kind) if matches!(kind, Kind::ReadOnly) || current == setting.default => {
                Value::text("default")
            }
            ("source", _) => Value::text(if current == initial { "client" } else { "session" }),
            ("min_val", Kind::Integer { min, .. }) => Value::text(min.to_string()),
            ("max_val", Kind::Integer { max, .. }) => Value::text(max.to_string()),
            ("enumvals", Kind::Choice(words)) => {
                Value::array(words.iter().map(Value::text).collect())
            }
            ("pending_restart", _) => Value::Bool(false),
            _ => Value::Null,
        };
        Ok(table.columns.iter().map(field).collect())
    }
}
