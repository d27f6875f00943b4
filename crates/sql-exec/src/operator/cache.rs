//! Replays rows that an earlier run has stored.

use quorate_sql_plan::tree::{Cache, CacheFill};
use quorate_sql_types::{Result, Value};

use super::Pull;
use crate::run::Run;
use crate::spill::{RowTable, Wanted};

/// The searches of this run that have not started, with the next at the end.
#[derive(Default)]
pub(super) struct Replay(Option<Vec<Wanted>>);

impl Replay {
    pub(super) async fn next(
        &mut self,
        cache: &Cache,
        pull: Pull<'_>,
        run: &mut Run<'_>,
    ) -> Result<bool> {
        let mut is_searching = self.0.is_some();
        let searches = match &mut self.0 {
            Some(searches) => searches,
            none => none.insert(Box::pin(prepare(cache, pull, run)).await?),
        };
        let table =
            run.state.stores.make().caches.get_mut(&pull.node.id).expect("the table is built");
        while !is_searching || table.advance(&pull.input().output, &mut run.state.row)?.is_none() {
            let Some(wanted) = searches.pop() else { return Ok(false) };
            table.search(wanted);
            is_searching = true;
        }
        Ok(true)
    }
}

async fn prepare(cache: &Cache, pull: Pull<'_>, run: &mut Run<'_>) -> Result<Vec<Wanted>> {
    if !run.state.stores.caches.contains_key(&pull.node.id) {
        let table = Box::pin(RowTable::build(pull.input(), &cache.keys.stored, run)).await?;
        run.state.stores.make().caches.insert(pull.node.id, table);
    }
    if run.state.stores.caches[&pull.node.id].count() == 0 {
        return Ok(Vec::new());
    }
    let key = run.values(&cache.keys.probe).await?;
    Ok(match (cache.fill == CacheFill::WholeWithUnknown, key.iter().any(Value::is_null)) {
        (false, _) => vec![Wanted::Equal(key)],
        (true, false) => vec![Wanted::Unknown, Wanted::Equal(key)],
        (true, true) => vec![Wanted::All],
    })
}
