//! The rows that a search of an inverted index finds.

use quorate_sql_functions::IndexTest;
use quorate_sql_schema::IndexMethod;
use quorate_sql_types::FormatSettings;
use quorate_sql_types::inverted::Search;

use super::column::Column;
use super::{Estimator, trial};
use crate::expr::Expr;

impl Estimator<'_> {
    /// The fraction of rows that are candidates, if the operand and an index's sample tell.
    pub(super) fn candidates(
        &self,
        column: Column<'_>,
        test: IndexTest,
        operand: &Expr,
    ) -> Option<f64> {
        let scanned = column.table;
        let indexes = scanned.table.indexes.iter().enumerate();
        indexes.filter(|(_, index)| index.method == IndexMethod::Gin).find_map(|(place, index)| {
            let part = scanned.key_vars(place).position(|key| key == column.var)?;
            let class = Some(index.columns[part].term_class(&scanned.table))
                .filter(|class| test.suits(*class))?;
            let operand = self.value(operand)?;
            let search =
                trial(|| Some(test.search(class, &operand, &mut FormatSettings::default())))?;
            if search == Search::EVERYTHING {
                return Some(1.0);
            }
            Some(scanned.index_sample(index)?.terms.as_ref()?.fraction(&search.in_part(part)))
        })
    }
}
