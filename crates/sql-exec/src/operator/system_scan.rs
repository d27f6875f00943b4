//! Reads a built-in table from the host.

use quorate_sql_plan::tree::{Definition, VirtualScan};
use quorate_sql_resources::{Reservation, row_size};
use quorate_sql_schema::Row;
use quorate_sql_types::{Result, Value};

use crate::run::Run;

#[derive(Default)]
pub(super) struct Lookups {
    page: std::vec::IntoIter<Row>,
    memory: Reservation,
    /// The positions and values of the columns that are the same in each call.
    equal: Vec<(usize, Value)>,
    /// One for each remaining call, with its element of the scan's list. `None` before the start.
    calls: Option<std::vec::IntoIter<Option<(usize, Value)>>>,
}

impl Lookups {
    pub(super) async fn next(&mut self, scan: &VirtualScan, run: &mut Run<'_>) -> Result<bool> {
        if self.calls.is_none() {
            self.calls = Some(self.prepare(scan, run).await?.into_iter());
        }
        loop {
            if let Some(row) = self.page.next() {
                run.state.row.load(scan.vars, row);
                return Ok(true);
            }
            let Some(element) = self.calls.as_mut().and_then(Iterator::next) else {
                return Ok(false);
            };
            let equal = [element.as_slice(), &self.equal].concat();
            let wanted = quorate_sql_schema::VirtualScan {
                table: &scan.table,
                equal: &equal,
                columns: &scan.columns,
            };
            let mut rows = run.host.virtual_rows(wanted, run.storage).await?;
            // The host may return more, and the next call would then repeat a row.
            rows.retain(|row| equal.iter().all(|(position, value)| row[*position] == *value));
            self.memory.resize(rows.iter().map(|row| row_size(row)).sum(), run.host.share())?;
            self.page = rows.into_iter();
            run.pace().await;
        }
    }

    async fn prepare(
        &mut self,
        scan: &VirtualScan,
        run: &mut Run<'_>,
    ) -> Result<Vec<Option<(usize, Value)>>> {
        let position = |key: &Definition| scan.vars.position(key.var).expect("a key is a column");
        for key in &scan.equal {
            match run.value(&key.expr).await? {
                Value::Null => return Ok(Vec::new()),
                value => self.equal.push((position(key), value)),
            }
        }
        let Some(list) = &scan.listed else { return Ok(vec![None]) };
        let array = run.value(&list.expr).await?;
        let mut elements = array.as_array().map_or(Vec::new(), |it| it.elements().to_vec());
        elements.retain(|element| !element.is_null());
        elements.sort();
        elements.dedup();
        Ok(elements.into_iter().map(|element| Some((position(list), element))).collect())
    }
}
