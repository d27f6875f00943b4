//! The partitions that a plan's scans may read. A statement locks them before it takes its snapshot.

use quorate_sql_schema::TableLock;
use quorate_sql_types::{Oid, Value};

use crate::expr::{Expr, Op};
use crate::tree::{Access, Kind, Node, PartitionScan};
use crate::{Plan, PlanContext};

/// One scan of a partitioned table.
#[derive(Debug)]
pub struct LeafUse {
    scan: PartitionScan,
    /// The lock for each leaf. A later upgrade could deadlock with DDL.
    pub mode: TableLock,
    /// The leaves, if only constants choose them.
    fixed: Option<Vec<Oid>>,
}

impl LeafUse {
    pub(crate) fn of(node: &Node, plan: &Plan) -> Option<Self> {
        let Kind::Scan(scan) = &node.kind else { return None };
        let partitions = scan.partitions.as_deref()?;
        let may_lock_rows =
            matches!(scan.access, Access::LockOne(_)) || node.output.contains(&scan.vars.last());
        let uses = plan.relations.iter().filter(|used| may_lock_rows && used.oid == scan.table.oid);
        let mode = uses.map(|used| used.mode).max().unwrap_or(TableLock::AccessShare);
        let fixed = partitions
            .has_constant_filters()
            .then(|| leaves(partitions, &|value| value.as_constant().cloned()));
        Some(Self { scan: partitions.clone(), mode, fixed })
    }

    /// Whether the scan may read this table, with any parameters.
    pub fn may_read(&self, table: Oid) -> bool {
        self.scan.layout.place_of(table).is_some()
            && self.fixed.as_ref().is_none_or(|leaves| leaves.contains(&table))
    }

    /// The leaves that every run reads. Empty if they depend on values.
    pub fn fixed(&self) -> &[Oid] {
        self.fixed.as_deref().unwrap_or_default()
    }

    /// The leaves that a run with these parameters may read.
    pub fn reached(&self, parameters: &[Value], context: &dyn PlanContext) -> Vec<Oid> {
        leaves(&self.scan, &|value| {
            let mut value = value.clone();
            value.replace(&mut |part| {
                let Op::Parameter(place) = part.op else { return None };
                Some(Expr::constant(parameters.get(place)?.clone(), part.ty))
            });
            value.as_constant().cloned().or_else(|| context.preview(&value))
        })
    }
}

fn leaves(scan: &PartitionScan, value: &dyn Fn(&Expr) -> Option<Value>) -> Vec<Oid> {
    let places = scan.known_leaves(value).unwrap_or_else(|| scan.leaves_within(&[]));
    let own = places.into_iter().filter(|place| scan.has_leaf(*place));
    own.map(|place| scan.layout.leaves[place].table.oid).collect()
}
