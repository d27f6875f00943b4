//! Reads the catalog from the node's own replicas, for a cluster without a quorum.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_range_mvcc::{self as mvcc, Direction, Fate, Filter, Query, Row, Selection};
use quorate_range_placement::RangeId;
use quorate_sql_schema::Catalog;

use crate::Store;
use crate::format::{descriptor, keys};

impl Store {
    /// The cached catalog. If the node has never loaded one, the objects in its own replicas, which
    /// may be outdated or incomplete. Asks no other node, but then reads the disk at each call.
    pub fn local_catalog(&self) -> Arc<Catalog> {
        let cached = self.catalog();
        if cached.version().committed > 0 {
            return cached;
        }
        let mut catalog = Catalog::clone(&cached);
        let replicas = self.node().states().all().into_iter();
        for row in replicas.filter_map(|it| self.local_objects(it.descriptor.id)).flatten() {
            if let Ok(object) = descriptor::decode(&row.value) {
                catalog.put(object);
            }
        }
        Arc::new(catalog)
    }

    fn local_objects(&self, range: RangeId) -> Option<Vec<Row>> {
        let (applied, view) = self.node().states().view(range)?;
        let span = &applied.descriptor.span;
        let query = Query {
            spans: vec![span.intersection(&keys::all_objects())?],
            direction: Direction::Forward,
            at: None,
            own: None,
            pass: None,
            selection: Selection::Rows(Filter::All),
            rows_max: usize::MAX,
            keys_max: usize::MAX,
            bytes_max: usize::MAX,
        };
        let read = |fates: &BTreeMap<_, _>| {
            let mut store = mvcc::Store::new(&view, span, &applied.state);
            store.read(&query, fates, &mut mvcc::Survey::default()).ok()
        };
        // The outcome of an unfinished change may be in a range that does not answer.
        let page = match read(&BTreeMap::new())? {
            Ok(page) => page,
            Err(owners) => read(&owners.iter().map(|it| (it.id, Fate::Later)).collect())?.ok()?,
        };
        Some(page.rows)
    }
}
