//! Computes the search of an inverted index.

use std::collections::BTreeMap;

use quorate_sql_plan::tree::{Scan, TermSearch};
use quorate_sql_schema::TermSpan;
use quorate_sql_types::Result;
use quorate_sql_types::inverted::{Search, TermClass, lexemes};

use crate::run::Run;

/// Finds at least the rows that pass all these tests.
pub(super) async fn span(
    scan: &Scan,
    searches: &[TermSearch],
    run: &mut Run<'_>,
) -> Result<TermSpan> {
    let key = &scan.table.indexes[scan.index.expect("only an index has searches")].columns;
    let (mut required, mut ranges, mut is_exact) = (Vec::new(), BTreeMap::new(), true);
    for TermSearch { part, class, test, operand } in searches {
        let operand = run.value(operand).await?;
        is_exact &= *class != TermClass::Lexemes || !test.takes_list && lexemes::is_exact(&operand);
        let search = test.search(*class, &key[*part].key(&operand), run.host).in_part(*part);
        if test.operator.is_bound() {
            let earlier = ranges.remove(part).unwrap_or(Search::EVERYTHING);
            ranges.insert(*part, search.within(earlier));
        } else {
            required.push(search);
        }
    }
    Ok(TermSpan { search: Search::all(required.into_iter().chain(ranges.into_values())), is_exact })
}
