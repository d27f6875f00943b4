//! Recognizes the plans that read or change at most one row, so that they can run without their operators.

use quorate_sql_schema::IndexMethod;
use quorate_sql_types::Value;

use crate::Plan;
use crate::expr::Expr;
use crate::tree::{Access, Action, Change, KeyMatch, Kind, Limit, PolicyMoment, Scan};

/// A statement for at most one row.
#[derive(Clone, Copy)]
pub enum KeyAccess<'a> {
    /// A SELECT by primary key, which may lock the row.
    Get(KeySearch<'a>),
    /// A SELECT by another unique index.
    GetByIndex(KeySearch<'a>),
    /// An UPDATE or DELETE by primary key, or an INSERT, which has no search.
    Change(&'a Change, Option<KeySearch<'a>>),
    /// An UPDATE or DELETE by another unique index.
    ChangeByIndex(&'a Change, KeySearch<'a>),
}

/// How a [`KeyAccess`] finds its row.
#[derive(Clone, Copy)]
pub struct KeySearch<'a> {
    /// It names one key.
    pub scan: &'a Scan,
    /// What the row must satisfy besides the scan's own filter.
    pub conditions: &'a [Expr],
}

impl<'a> KeyAccess<'a> {
    /// `None` for any other plan.
    pub fn of(plan: &'a Plan) -> Option<Self> {
        if !plan.common_tables.is_empty() || !plan.lists.is_empty() || plan.has_feed {
            return None;
        }
        let root = &plan.main.root;
        let (change, input) = match &root.kind {
            Kind::Change(change) if !matches!(change.action, Action::Merge(_)) => {
                (Some(&**change), &root.inputs[0])
            }
            Kind::Limit(limit) if keeps_first_row(limit) => (None, &root.inputs[0]),
            _ => (None, root),
        };
        let (conditions, source) = match &input.kind {
            Kind::Filter(conditions) => (&conditions[..], &input.inputs[0]),
            Kind::Unit => {
                return change
                    .filter(|change| inserts(change))
                    .map(|insert| Self::Change(insert, None));
            }
            _ => (&[][..], input),
        };
        let Kind::Scan(scan) = &source.kind else { return None };
        let search = scan.partitions.is_none().then_some(KeySearch { scan, conditions })?;
        match (scan.access, change) {
            (Access::Get | Access::LockOne(_), None) => Some(Self::Get(search)),
            (Access::Only, None) if names_one_entry(scan) && !scan.needs_handle => {
                Some(Self::GetByIndex(search))
            }
            (_, Some(change)) if inserts(change) => None,
            (Access::LockOne(_), Some(change)) if change.lock.targets.is_empty() => {
                Some(Self::Change(change, Some(search)))
            }
            (Access::BeforeWrite(_), Some(change))
                if locks_plainly(change) && names_one_entry(scan) =>
            {
                Some(Self::ChangeByIndex(change, search))
            }
            _ => None,
        }
    }
}

/// WHERE CURRENT OF has a further test between the lock and the change.
fn locks_plainly(change: &Change) -> bool {
    change.lock.targets.len() == 1
        && change.policy_checks.iter().all(|check| check.moment != PolicyMoment::AtCursor)
}

fn inserts(change: &Change) -> bool {
    matches!(change.action, Action::Insert(..))
}

fn keeps_first_row(limit: &Limit) -> bool {
    matches!(limit.count.as_constant(), Some(Value::Int(1..)))
        && matches!(limit.offset.as_constant(), Some(Value::Null | Value::Int(0)))
        && limit.ties.is_empty()
}

/// Whether it has one value for each column of a unique index, which the row itself can confirm.
fn names_one_entry(scan: &Scan) -> bool {
    let (Some(place), [range]) = (scan.index, &scan.ranges[..]) else { return false };
    let index = &scan.table.indexes[place];
    index.is_key()
        && index.method == IndexMethod::Btree
        && !(index.is_primary() || index.is_on_ctid())
        && range.prefix.len() == index.columns.len()
        && range.prefix.iter().all(|part| matches!(part, KeyMatch::Equal(_)))
        && range.bounds.is_empty()
        && scan.aggregate.is_none()
        && scan.offset == 0
}
