//! Reads the catalog from the node's own replicas, for a cluster without a quorum.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_range_cluster::Node;
use quorate_range_mvcc::{self as mvcc, Direction, Fate, Filter, Query, Row, Selection};
use quorate_range_placement::RangeId;
use quorate_sql_schema::Catalog;

use crate::format::{descriptor, keys};

fn local_objects(node: &Node, range: RangeId) -> Option<Vec<Row>> {
    let (applied, view) = node.states().view(range)?;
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
        Err(owners) => read(&owners.iter().map(|owner| (owner.id, Fate::Later)).collect())?.ok()?,
    };
    Some(page.rows)
}

/// The objects in the node's own replicas, for a node without a store. They may be outdated.
pub fn stored_catalog(node: &Node) -> Arc<Catalog> {
    local_catalog(node, Arc::new(Catalog::built_in(Vec::new())))
}

pub(crate) fn local_catalog(node: &Node, cached: Arc<Catalog>) -> Arc<Catalog> {
    if cached.version().committed > 0 {
        return cached;
    }
    let mut catalog = Catalog::clone(&cached);
    let replicas = node.states().all().into_iter();
    for row in replicas.filter_map(|replica| local_objects(node, replica.descriptor.id)).flatten() {
        if let Ok(object) = descriptor::decode(&row.value) {
            catalog.put(object);
        }
    }
    Arc::new(catalog)
}
