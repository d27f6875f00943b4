//! A survey, arranged for pages. The size of a frame does not depend on the number of ranges.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use quorate_range_placement::planner::{Cause, Health, health, plan};
use quorate_range_placement::{RangeReport, Span, Survey};
use quorate_sql_schema::{Catalog, Rights, Table, oids};
use quorate_sql_store::{KeyNames, MoveRow, NodeRow, cluster_rule, node_rows, table_rule};
use quorate_sql_types::Oid;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::sizes::Measured;

/// The ranges of one page.
const PAGE_RANGES: usize = 48;
const TABLES_MAX: usize = 100;
/// The tables that a range or a finding names, and the kinds of obstacles.
const NAMES_MAX: usize = 5;
const HEALTHS: [Health; 4] =
    [Health::Unavailable, Health::Underreplicated, Health::Misplaced, Health::Healthy];

/// The part of the ranges that a page shows.
#[derive(Default, Deserialize)]
pub(crate) struct Selection {
    /// A part of the names of the listed tables.
    search: String,
    table: Option<Oid>,
    health: Option<String>,
    page: usize,
}

pub(crate) struct Picture {
    survey: Survey,
    catalog: Arc<Catalog>,
    /// In the order of their keys.
    pieces: Vec<Piece>,
    /// The worst first, and then by name.
    tables: Vec<Totals>,
    summary: OnceLock<Value>,
}

/// A range, or keys of which no node has reported a range.
struct Piece {
    span: Span,
    report: Option<RangeReport>,
    health: Health,
    tables: Vec<Oid>,
}

struct Totals {
    table: Arc<Table>,
    /// Its database and schema.
    place: String,
    health: Health,
    ranges: usize,
    bytes: u64,
}

impl Picture {
    pub(crate) fn of(survey: Survey, catalog: Arc<Catalog>) -> Self {
        let names = KeyNames::of(&catalog);
        let reported = survey.ranges.iter().map(|it| (&it.descriptor.span, Some(it)));
        // The gaps cover only keys, and the system range has none.
        let system = survey
            .ranges
            .first()
            .is_none_or(|it| !it.descriptor.span.is_empty())
            .then(Span::default);
        let all = reported.chain(survey.gaps.iter().chain(&system).map(|span| (span, None)));
        let mut pieces = Vec::from_iter(all.map(|(span, report)| Piece {
            span: span.clone(),
            report: report.cloned(),
            health: report.map_or(Health::Unavailable, |it| health(&survey, it)),
            tables: names.tables(span).map(|table| table.oid).collect(),
        }));
        pieces.sort_by(|one, other| one.span.cmp(&other.span));
        let tables = totals(&pieces, &catalog, &names);
        Self { survey, catalog, pieces, tables, summary: OnceLock::new() }
    }

    /// The number of ranges by their health. Every role may see it, as `/health` says as much.
    pub(crate) fn counts(&self) -> Value {
        HEALTHS.into_iter().map(|health| (health.to_string(), self.with(health).count())).collect()
    }

    /// What every page of a monitor has.
    pub(crate) fn summary(&self) -> &Value {
        self.summary.get_or_init(|| {
            let Self { survey, pieces, .. } = self;
            let moves = survey.steps.iter().map(|step| {
                let MoveRow { action, from, to, bytes } = MoveRow::of(survey, step);
                let piece = pieces.iter().find(|it| it.report.as_ref().is_some_and(|it| it.descriptor.id == step.range.id));
                let contents = self.contents(piece.as_slice());
                json!({ "range": step.range.id, "contents": contents, "action": action, "from": from, "to": to, "bytes": bytes })
            });
            let troubles = HEALTHS[..2].iter().map(|health| (health.to_string(), self.trouble(*health)));
            json!({
                "format_level": survey.roster.level,
                "nodes": Vec::from_iter(node_rows(survey).iter().map(node)),
                "bytes": survey.ranges.iter().map(|it| it.bytes).sum::<u64>(),
                "dead_after_ms": survey.roster.settings.dead_after_ms,
                "moves": Vec::from_iter(moves),
                "troubles": Value::from_iter(troubles),
                "obstacles": obstacles(survey),
            })
        })
    }

    pub(crate) fn ranges(
        &self,
        selection: &Selection,
        rights: &Rights<'_>,
        sizes: &Measured,
    ) -> Value {
        let search = selection.search.trim().to_lowercase();
        let matches = |it: &&Totals| {
            format!("{}.{}", it.place, it.table.name).to_lowercase().contains(&search)
        };
        let tables = Vec::from_iter(self.tables.iter().filter(matches));
        let health = HEALTHS.into_iter().find(|it| selection.health == Some(it.to_string()));
        let pieces = Vec::from_iter(self.pieces.iter().filter(|it| {
            health.is_none_or(|health| it.health == health)
                && selection.table.is_none_or(|oid| it.tables.contains(&oid))
        }));
        let page = selection.page.min(pieces.len().saturating_sub(1) / PAGE_RANGES);
        // The borders of ranges are values from all tables.
        let keys = rights
            .acts_as(oids::READ_ALL_DATA)
            .then(|| KeyNames::of(&self.catalog).seen_with(rights));
        let shown = pieces.iter().skip(page * PAGE_RANGES).take(PAGE_RANGES);
        let chosen = self.tables.iter().find(|it| Some(it.table.oid) == selection.table);
        let rule = cluster_rule(&self.catalog);
        json!({
            "tables": Vec::from_iter(tables.iter().take(TABLES_MAX).map(|it| it.to_json(sizes))),
            "table_count": tables.len(),
            "table": chosen.map(|it| it.to_json(sizes)),
            "rule": chosen.map(|it| table_rule(&rule, &it.table)).unwrap_or(rule),
            "count": pieces.len(),
            "page": page,
            "page_size": PAGE_RANGES,
            "rows": Vec::from_iter(shown.map(|piece| self.range(piece, keys.as_ref(), sizes))),
        })
    }

    fn range(&self, piece: &Piece, keys: Option<&KeyNames<'_>>, sizes: &Measured) -> Value {
        let report = piece.report.as_ref();
        json!({
            "id": report.map(|it| it.descriptor.id),
            "health": piece.health.to_string(),
            "contents": self.contents(&[piece]),
            "start_key": keys.map(|names| names.span(&piece.span).start_key),
            "voters": BTreeSet::from_iter(report.iter().flat_map(|it| it.descriptor.voters())),
            "learners": report.map_or(&[][..], |it| &it.descriptor.learners),
            "leader": report.and_then(|it| it.leader),
            "bytes": report.map(|it| it.bytes),
            "dropped": report.and_then(|it| sizes.dropped(it.descriptor.id)),
            "requests_per_second": report.map(|it| it.requests_per_second),
        })
    }

    fn with(&self, health: Health) -> impl Iterator<Item = &Piece> {
        self.pieces.iter().filter(move |piece| piece.health == health)
    }

    fn trouble(&self, health: Health) -> Value {
        let pieces = Vec::from_iter(self.with(health));
        let mut missing = match pieces.iter().any(|it| it.report.is_none()) {
            true => BTreeSet::from_iter(self.survey.nodes.keys().copied()),
            false => pieces
                .iter()
                .flat_map(|it| &it.report)
                .flat_map(|it| it.descriptor.voters())
                .collect(),
        };
        missing.retain(|node| self.survey.report(*node).is_none());
        json!({ "contents": self.contents(&pieces), "missing": missing })
    }

    /// Such as "the catalog, orders, users and 7 more".
    fn contents(&self, pieces: &[&Piece]) -> String {
        let own = BTreeSet::from_iter(pieces.iter().filter_map(|it| KeyNames::own_data(&it.span)));
        let oids = BTreeSet::from_iter(pieces.iter().flat_map(|it| &it.tables));
        let tables =
            oids.iter().take(NAMES_MAX).filter_map(|oid| Some(&*self.catalog.table(**oid)?.name));
        let mut names: Vec<&str> = own.into_iter().collect();
        names.extend(tables);
        match oids.len().saturating_sub(NAMES_MAX) {
            0 => names.join(", "),
            more => format!("{} and {more} more", names.join(", ")),
        }
    }
}

impl Totals {
    fn new(table: &Arc<Table>, catalog: &Catalog) -> Self {
        let place = catalog.schema(table.schema).and_then(|schema| {
            Some(format!("{}.{}", catalog.database(schema.database?)?.name, schema.name))
        });
        Self {
            table: Arc::clone(table),
            place: place.unwrap_or_default(),
            health: Health::Healthy,
            ranges: 0,
            bytes: 0,
        }
    }

    fn to_json(&self, sizes: &Measured) -> Value {
        json!({
            "oid": self.table.oid,
            "name": self.table.name,
            "place": self.place,
            "health": self.health.to_string(),
            "ranges": self.ranges,
            "bytes": sizes.table(&self.table).unwrap_or(self.bytes),
        })
    }
}

fn totals(pieces: &[Piece], catalog: &Catalog, names: &KeyNames<'_>) -> Vec<Totals> {
    let mut tables = BTreeMap::new();
    for piece in pieces {
        for table in piece.tables.iter().filter_map(|oid| catalog.table(*oid)) {
            let totals = tables.entry(table.oid).or_insert_with(|| Totals::new(table, catalog));
            totals.ranges += 1;
            totals.health = totals.health.min(piece.health);
        }
        for (table, _, bytes) in
            names.shares(&piece.span, piece.report.as_ref().map_or(0, |it| it.bytes))
        {
            tables.entry(table.oid).and_modify(|totals| totals.bytes += bytes);
        }
    }
    let mut tables = Vec::from_iter(tables.into_values());
    // A move is no reason to change places under the user's pointer.
    tables.sort_by_cached_key(|it| {
        (it.health.min(Health::Misplaced), it.place.clone(), it.table.name.clone())
    });
    tables
}

fn node(row: &NodeRow<'_>) -> Value {
    json!({
        "id": row.record.number,
        "address": row.record.address,
        "zone": row.record.zone,
        "state": row.state,
        "replicas": row.replicas,
        "leaders": row.leaders,
        "bytes": row.bytes,
        "report": row.report.map(|it| json!({
            "version": it.release.version,
            "known_level": it.release.known,
            "offered_level": it.release.offered,
            "uptime_ms": it.uptime_ms,
            "disk_bytes": it.stored_bytes,
            "free_bytes": it.room_bytes,
        })),
    })
}

/// The most frequent reasons. A lost quorum has its own finding.
fn obstacles(survey: &Survey) -> Value {
    let mut ranges = BTreeMap::<_, BTreeSet<_>>::new();
    for it in plan(survey).obstacles.iter().filter(|it| !matches!(it.cause, Cause::NoQuorum(_))) {
        ranges.entry(it.cause.to_string()).or_default().insert(it.range);
    }
    let mut reasons = Vec::from_iter(ranges);
    reasons.sort_by_key(|(_, ranges)| Reverse(ranges.len()));
    reasons
        .iter()
        .take(NAMES_MAX)
        .map(|(reason, it)| json!({ "reason": reason, "ranges": it.len() }))
        .collect()
}

#[cfg(test)]
mod tests {
    use quorate_range_placement::{
        Descriptor, NodeNumber, NodeRecord, NodeReport, NodeState, Presence, RangeId, ReplicaId,
        Roster,
    };
    use quorate_sql_schema::{Object, StorageId};

    use super::*;

    const NODES: u32 = 200;
    const RANGES: u32 = 10_000;

    /// Each table has ten ranges, and each range three neighbouring nodes.
    fn range(number: u32) -> RangeReport {
        let key =
            |n: u32| [&[0x10][..], &(n / 10).to_be_bytes(), &vec![1; n as usize % 10]].concat();
        let replicas =
            [0, 1, 2].map(|it| ReplicaId { node: NodeNumber((number + it) % NODES + 1), added: 0 });
        let descriptor = Descriptor {
            id: RangeId(u64::from(number) + 2),
            span: Span::new(key(number), key(number + 1)),
            generation: 1,
            configuration: 0,
            replicas: replicas.into(),
            learners: Vec::new(),
        };
        RangeReport {
            descriptor: descriptor.into(),
            term: 1,
            bytes: 40 << 20,
            is_merging: false,
            leader: Some(replicas[0].node),
            requests_per_second: 0,
            calm_ms: 0,
            is_divergent: false,
            usage: quorate_range_placement::RangeUsage::default(),
        }
    }

    /// Nodes 1 and 2 are silent, and no node reports the system range or the catalog.
    fn large() -> Picture {
        let records = (1..=NODES).map(|number| NodeRecord {
            number: NodeNumber(number),
            incarnation: 0,
            address: format!("node-{number}.example:5480"),
            zone: format!("zone-{}", number % 4),
            state: NodeState::Active,
        });
        let presence = |number| {
            if number <= 2 { Presence::Silent(0) } else { Presence::Answers(NodeReport::default()) }
        };
        let survey = Survey {
            roster: Roster::of_founders(1, records.collect()).into(),
            policy: Arc::default(),
            nodes: (1..=NODES).map(|number| (NodeNumber(number), presence(number))).collect(),
            ranges: (0..RANGES).map(range).collect(),
            gaps: vec![Span::new(vec![], vec![0x10])],
            steps: Vec::new(),
            range_bytes_max: 64 << 20,
        };
        let mut catalog = Catalog::built_in(Vec::new());
        for number in 0..RANGES / 10 {
            let (oid, name) = (oids::FIRST_FREE + number, format!("t{number}"));
            catalog.put(Object::Table(
                Table { oid, name, storage: StorageId(number), ..Table::default() }.into(),
            ));
        }
        Picture::of(survey, catalog.into())
    }

    #[test]
    fn a_large_cluster_fits_into_a_small_frame() {
        let picture = large();
        let seen_by = |role, selection| {
            picture.ranges(&selection, &picture.catalog.rights(role, 0), &Measured::default())
        };
        assert_eq!(
            picture.counts(),
            json!({ "unavailable": 102, "under-replicated": 100, "misplaced": 0, "healthy": 9800 })
        );
        let contents = "the catalog, the system range, t0, t19, t20, t39, t40 and 95 more";
        assert_eq!(
            picture.summary()["troubles"]["unavailable"],
            json!({ "contents": contents, "missing": [1, 2] })
        );
        let first = seen_by(oids::MONITOR, Selection::default());
        assert!(first.to_string().len() + picture.summary().to_string().len() < 64 << 10);

        let one = || Selection {
            search: " T999".into(),
            table: Some(oids::FIRST_FREE + 7),
            health: None,
            page: usize::MAX,
        };
        let ranges = seen_by(oids::READ_ALL_DATA, one());
        assert_eq!([&ranges["count"], &ranges["table_count"]], [10, 1]);
        assert_eq!(ranges["rows"][0]["start_key"], "/t7/min");
        assert!(seen_by(oids::MONITOR, one())["rows"][0]["start_key"].is_null());
    }
}
