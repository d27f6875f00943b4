//! Lets scans find rows by their `ctid`.
//!
//! A `ctid` contains its row's key, so each table acts as a hash index on it. With that index in the
//! scan's copy of the table, lists, joins and subqueries need no rules of their own.

use std::sync::Arc;

use quorate_sql_schema::{Index, SystemColumn};

use crate::Plan;
use crate::expr::Expr;
use crate::tree::{ComputedIndex, Definition, Kind, Node, Scan};

pub(super) fn add_to_scans(node: &mut Node, plan: &mut Plan) {
    node.inputs.iter_mut().for_each(|input| add_to_scans(input, plan));
    let Kind::Scan(scan) = &mut node.kind else { return };
    if scan.table.indexes.iter().any(Index::is_on_ctid) {
        return;
    }
    // An index entry lacks the revision of its row.
    scan.derives_handles = false;
    let mut computed = scan.computed.as_deref().map_or_else(|| plain_indexes(scan), <[_]>::to_vec);
    let expr = Expr::system_column(SystemColumn::Ctid, scan.vars.last());
    let keys = vec![Definition { var: plan.new_var(), expr }];
    computed.push(ComputedIndex { keys, predicate: Expr::truth(true) });
    scan.computed = Some(computed.into());
    Arc::make_mut(&mut scan.table).indexes.push(Index::on_ctid());
}

fn plain_indexes(scan: &Scan) -> Vec<ComputedIndex> {
    let describe = |place| {
        let keys = scan.keys(place);
        let keys =
            keys.map(|(var, key)| Definition { var, expr: Expr::var(var, key.ty(&scan.table)) });
        ComputedIndex { keys: keys.collect(), predicate: Expr::truth(true) }
    };
    (0..scan.table.indexes.len()).map(describe).collect()
}
