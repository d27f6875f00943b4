//! Twins: columns of a subquery or view that show the same value.
//!
//! GROUP BY and ORDER BY know a column by its variable, so each twin needs its own. 0.3.0 took
//! twins for one column, and a stored view may rely on that.

use std::collections::BTreeSet;

use quorate_sql_parser::parse_query;
use quorate_sql_plan::tree::Kind;
use quorate_sql_types::{Result, SqlState};

use crate::{Binder, Parameters, Rows};

/// How a stored text with grouping sets sees twins.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Twins {
    Separate,
    /// The text is valid only in this way.
    Merged,
}

impl<'a> Binder<'a> {
    pub(crate) fn separate_twins(&mut self, mut rows: Rows<'a>) -> Result<Rows<'a>> {
        let mut seen = BTreeSet::new();
        let columns = rows.columns.iter_mut().map(|column| &mut column.expr);
        let later = Vec::from_iter(columns.filter(|expr| !seen.insert(expr.as_var())));
        if !later.is_empty() && self.twins()? == Twins::Separate {
            let copies = later.into_iter().map(|expr| self.extract(expr)).collect();
            rows.push(Kind::Compute(copies));
        }
        Ok(rows)
    }

    fn twins(&mut self) -> Result<Twins> {
        let Some(sql) = self.text.stored.filter(|_| self.variables().is_none()) else {
            return Ok(Twins::Separate);
        };
        // Only grouping sets can give twins different values.
        if !self.level().has_grouping_sets {
            return Ok(Twins::Merged);
        }
        // A trial binds the views below again. Without their decisions, a chain would be exponential.
        let view = self.text.open_relations.last().copied();
        if let Some(known) = self.text.twins.or_else(|| self.view_twins.get(&view?).copied()) {
            return Ok(known);
        }
        // The statement already counts this text towards its size, so the trial counts by itself.
        let mut trial = Self::new(&self.scope, Parameters::None);
        (trial.view_twins, trial.depth) = (std::mem::take(&mut self.view_twins), self.depth);
        let bound = trial.within(sql, |trial| {
            trial.text.twins = Some(Twins::Separate);
            trial.text.open_relations.clone_from(&self.text.open_relations);
            trial.query(&parse_query(&sql.text)?)
        });
        let twins = match bound {
            Ok(_) => Twins::Separate,
            Err(error) if error.code == SqlState::STATEMENT_TOO_COMPLEX => return Err(error),
            Err(_) => Twins::Merged,
        };
        (self.view_twins, self.text.twins) = (trial.view_twins, Some(twins));
        self.view_twins.extend(view.map(|oid| (oid, twins)));
        Ok(twins)
    }
}
