//! Moves the rest of a scanned page to the result, if no operator would change its rows.

use quorate_sql_plan::tree::{Kind, Scan};
use quorate_sql_plan::{Plan, Rule};
use quorate_sql_schema::RowPage;

use super::Cursor;
use super::order::Limiting;
use super::scan::Scanning;

/// A plan that returns plain columns of a scan, perhaps with a limit.
pub(crate) struct PageOutput {
    /// The position in the table of each output. None occurs twice.
    pub(crate) positions: Vec<usize>,
    has_limit: bool,
}

/// The unread rows of the scan.
pub(crate) struct OpenPage<'a> {
    pub(crate) page: &'a mut RowPage,
    /// What the limit still permits.
    pub(crate) rows_left: Option<&'a mut usize>,
}

impl PageOutput {
    pub(crate) fn of(plan: &Plan) -> Option<Self> {
        let root = &plan.main.root;
        let (source, has_limit) = match &root.kind {
            Kind::Limit(limit) if limit.ties.is_empty() => (&root.inputs[0], true),
            _ => (root, false),
        };
        let Kind::Scan(scan) = &source.kind else { return None };
        let Scan { partitions: None, aggregate: None, vars, .. } = &**scan else { return None };
        if scan.is_point() || !plan.rules.allow(Rule::PageOutput) {
            return None;
        }
        let mut positions = Vec::with_capacity(plan.main.outputs.len());
        for output in &plan.main.outputs {
            let position = vars.position(output.as_var()?)?;
            if positions.contains(&position) {
                return None;
            }
            positions.push(position);
        }
        Some(Self { positions, has_limit })
    }

    /// The cursor must have yielded a row, so that the limit has passed its offset.
    pub(crate) fn open_page<'a>(&self, root: &'a mut Cursor) -> OpenPage<'a> {
        let (scan, rows_left) = if self.has_limit {
            let Limiting { input, remaining, .. } = root.state();
            (input, remaining.as_mut())
        } else {
            (root, None)
        };
        OpenPage { page: &mut scan.state::<Scanning>().page, rows_left }
    }
}
