//! Computes the keys of an index that has expressions or a predicate.

use std::sync::{Arc, Mutex};

use quorate_sql_bind::{Purpose, Style, print_index_key};
use quorate_sql_plan::expr::{Evaluator, Expr, Var};
use quorate_sql_routines::Detached;
use quorate_sql_schema::{Catalog, Index, KeySource, Row, Table};
use quorate_sql_store::IndexProgram;
use quorate_sql_types::{FormatSettings, Result, Value, work};

use crate::expressions::{bind, compile};

/// Further threads that use one index at the same moment compile its routines again.
const IDLE_RUNTIMES_MAX: usize = 8;

struct CompiledIndex {
    parts: Vec<Expr>,
    predicate: Option<Expr>,
    label: String,
    /// Present if an expression calls a routine, or may use a user's text search configuration.
    runtimes: Option<Runtimes>,
}

/// Each evaluation borrows a runtime, with its compiled bodies.
struct Runtimes {
    catalog: Arc<Catalog>,
    table: Table,
    index: Index,
    idle: Mutex<Vec<Detached>>,
}

/// The compiler for [`Services`](quorate_sql_store::Services).
pub fn compile_index(
    catalog: &Catalog,
    table: &Table,
    index: &Index,
) -> Result<Arc<dyn IndexProgram>> {
    let (mut parts, mut labels) = (Vec::new(), Vec::new());
    for column in &index.columns {
        parts.push(match &column.source {
            KeySource::Column(position) => Expr::var(Var(*position), column.ty(table)),
            KeySource::Expression(it) => compile(catalog, table, &it.sql, Purpose::IndexKey)?,
        });
        labels.push(bind(catalog, |scope| print_index_key(column, table, Style::Pretty, scope))?);
    }
    let predicate =
        index.predicate.as_ref().map(|sql| compile(catalog, table, sql, Purpose::IndexPredicate));
    let predicate = predicate.transpose()?;
    let needs_catalog = |expr: &Expr| expr.calls_routine() || expr.reads_search_objects();
    let runtimes = parts.iter().chain(&predicate).any(needs_catalog).then(|| Runtimes {
        catalog: Arc::new(catalog.clone()),
        table: table.clone(),
        index: index.clone(),
        idle: Mutex::default(),
    });
    Ok(Arc::new(CompiledIndex { parts, predicate, label: labels.join(", "), runtimes }))
}

impl CompiledIndex {
    fn key_by(&self, mut value: impl FnMut(&Expr) -> Result<Value>) -> Result<Option<Row>> {
        if let Some(predicate) = &self.predicate
            && value(predicate)?.as_bool() != Some(true)
        {
            return Ok(None);
        }
        self.parts.iter().map(value).collect::<Result<_>>().map(Some)
    }
}

impl IndexProgram for CompiledIndex {
    fn key(&self, row: &[Value]) -> Result<Option<Row>> {
        let Some(Runtimes { catalog, table, index, idle }) = &self.runtimes else {
            // Every session must derive the same key, whatever its settings.
            let mut settings = FormatSettings::default();
            let mut evaluator = Evaluator::new(row, &[], &mut settings);
            return self.key_by(|expr| evaluator.immediate(expr));
        };
        let known = work::lock(idle).pop();
        let mut runtime = known.unwrap_or_else(|| Detached::for_index(catalog, table, index));
        let key = self.key_by(|expr| runtime.value(expr, row))?;
        let mut idle = work::lock(idle);
        if idle.len() < IDLE_RUNTIMES_MAX && runtime.is_small() {
            idle.push(runtime);
        }
        Ok(key)
    }

    /// A body can name any routine or type, so each change of a definition counts.
    fn holds_in(&self, catalog: &Catalog) -> bool {
        let version = catalog.definitions_version();
        self.runtimes.as_ref().is_none_or(|own| own.catalog.definitions_version() == version)
    }

    fn label(&self) -> &str {
        &self.label
    }
}
