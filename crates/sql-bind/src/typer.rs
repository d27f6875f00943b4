//! The parts that it takes to convert bound expressions, and to apply functions to them.

use quorate_sql_plan::Plan;
use quorate_sql_types::Result;

use crate::budget::Budget;
use crate::collation::Collator;
use crate::comparer::Comparer;
use crate::domain::GuardCache;
use crate::extract::Extractor;
use crate::lookup::Lookup;
use crate::print::Printing;
use crate::record::Records;
use crate::transaction_id::TransactionIds;

/// Gives bound expressions their types: it inserts casts and the guards of domains, and applies
/// operators and functions. It can neither resolve the name of a column nor mention a relation.
///
/// Its methods are in `coerce`, `domain`, `row_type` and `user_cast` for conversions, in
/// `operator`, `built_in`, `routine` and `row` for operations, and in `extract`.
pub(crate) struct Typer<'b, 'a> {
    pub(crate) lookup: &'b mut Lookup<'a>,
    pub(crate) plan: &'b mut Plan,
    pub(crate) budget: &'b mut Budget,
    pub(crate) records: &'b mut Records,
    pub(crate) guard_cache: &'b mut GuardCache,
    pub(crate) xids: &'b mut TransactionIds,
    pub(crate) printer: &'b mut Printing<'a>,
    pub(crate) catalog_calls: &'b mut usize,
    pub(crate) session_uses: &'b mut usize,
}

impl Typer<'_, '_> {
    pub(crate) fn extractor(&mut self) -> Extractor<'_> {
        Extractor::new(self.lookup, self.plan, self.budget, self.records, self.xids)
    }

    pub(crate) fn comparer(&self) -> Comparer<'_> {
        Comparer::new(self.lookup, self.plan, self.records, self.xids, self.printer)
    }

    pub(crate) fn collator(&self) -> Collator<'_> {
        Collator::new(self.lookup, self.records)
    }

    /// Converts something one level deeper. Types can contain types, and casts can need casts.
    pub(crate) fn nested<T>(&mut self, convert: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        self.budget.descend()?;
        let converted = convert(self);
        self.budget.ascend(1);
        converted
    }
}
