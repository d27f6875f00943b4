//! The views whose rows come from the session or the cluster, not from the catalog.

mod activity;

use quorate_sql_catalog::Sink;
use quorate_sql_schema::{Column, Row, Storage, VirtualScan, VirtualTable, oids};
use quorate_sql_store::RangeRow;
use quorate_sql_types::{Oid, Result, SqlError, SqlState, Type, Value};

use crate::environment::Environment;
use crate::settings::{DEFINITIONS, Definition, Kind};

const NODES: Oid = oids::QUORATE + 1;
const RANGES: Oid = oids::QUORATE + 2;
const STATEMENTS: Oid = oids::QUORATE + 3;

pub(crate) fn descriptors() -> [VirtualTable; 3] {
    let view = |oid, name: &str, columns: &[(&str, Type)]| VirtualTable {
        oid,
        schema: oids::QUORATE,
        name: name.into(),
        columns: (1..).zip(columns).map(|(id, &(name, ty))| Column::new(id, name, ty)).collect(),
        is_view: true,
        reader: oids::MONITOR,
        indexed: Vec::new(),
    };
    let nodes = [
        ("id", Type::INT4),
        ("address", Type::TEXT),
        ("zone", Type::TEXT),
        ("state", Type::TEXT),
        ("replicas", Type::INT8),
        ("leaders", Type::INT8),
        ("bytes", Type::INT8),
    ];
    let ranges = [
        ("id", Type::INT8),
        ("table_name", Type::TEXT),
        ("start_key", Type::TEXT),
        ("end_key", Type::TEXT),
        ("replicas", Type::INT4_ARRAY),
        ("leader", Type::INT4),
        ("bytes", Type::INT8),
    ];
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
    [
        view(NODES, "nodes", &nodes),
        // The borders of ranges are values from all tables.
        VirtualTable { reader: oids::READ_ALL_DATA, ..view(RANGES, "ranges", &ranges) },
        VirtualTable { schema: oids::PG_CATALOG, reader: oids::PUBLIC, ..statements },
    ]
}

fn number(number: impl TryInto<i64>) -> Value {
    number.try_into().map_or(Value::Null, Value::Int)
}

fn range_row(range: RangeRow) -> Row {
    vec![
        number(range.id),
        range.table_name.map(Value::text).into(),
        Value::text(range.start_key),
        Value::text(range.end_key),
        Value::array(range.replicas.into_iter().map(number).collect()),
        range.leader.map(number).into(),
        range.bytes.map(number).into(),
    ]
}

impl Environment {
    pub(crate) async fn rows_of(
        &mut self,
        scan: VirtualScan<'_>,
        storage: &mut dyn Storage,
    ) -> Result<Vec<Row>> {
        match &*scan.table.name {
            "nodes" => self.node_rows().await,
            "ranges" => Ok(self.service.store.ranges().await?.into_iter().map(range_row).collect()),
            "pg_settings" => {
                DEFINITIONS.iter().map(|it| self.setting_row(it, scan.table)).collect()
            }
            "pg_sequences" => self.sequence_rows(scan, storage).await,
            "pg_stat_activity" => Ok(self.activity_rows(Sink::new(scan)).await),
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

    async fn node_rows(&self) -> Result<Vec<Row>> {
        let store = &self.service.store;
        let nodes = store.node().roster().nodes.clone();
        let (ranges, status) = (store.ranges().await?, store.node().status());
        let rows = nodes.into_iter().map(|node| {
            let state = match status.nodes.get(&node.number).filter(|peer| peer.boot.is_some()) {
                None => "unreachable",
                Some(peer) if peer.is_disk_full => "disk full",
                Some(_) => "live",
            };
            let id = node.number.0;
            let held = || ranges.iter().filter(|range| range.replicas.contains(&id));
            vec![
                number(id),
                Value::text(&node.address),
                Value::text(&node.zone),
                Value::text(state),
                number(held().count()),
                number(held().filter(|range| range.leader == Some(id)).count()),
                number(held().filter_map(|range| range.bytes).sum::<u64>()),
            ]
        });
        Ok(rows.collect())
    }

    fn setting_row(&self, setting: &Definition, table: &VirtualTable) -> Result<Row> {
        let current = self.show(setting.name)?;
        let initial = self.settings.initial.get(setting.name).unwrap_or_default();
        let in_base_unit =
            |text: &str| Value::text(setting.number(text).map_or(text.into(), |it| it.to_string()));
        let field = |column: &Column| match (column.name.as_str(), setting.kind) {
            ("name", _) => Value::text(setting.name),
            ("setting", _) => in_base_unit(&current),
            ("reset_val", _) => in_base_unit(initial),
            ("boot_val", _) => in_base_unit(setting.default),
            ("unit", _) => setting.base_unit().map(Value::text).into(),
            ("short_desc", _) => Value::text(setting.description),
            ("context", Kind::ReadOnly) => Value::text("internal"),
            ("context", _) => Value::text("user"),
            ("vartype", Kind::Bool) => Value::text("bool"),
            ("vartype", Kind::Choice(_)) => Value::text("enum"),
            ("vartype", Kind::Integer { .. }) => Value::text("integer"),
            ("vartype", _) => Value::text("string"),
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
