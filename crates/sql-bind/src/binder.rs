//! The owner of all parts, and the ways to lend some of them.

use std::mem::take;

use quorate_sql_plan::Plan;
use quorate_sql_plan::expr::{Expr, Var};
use quorate_sql_schema::StoredSql;
use quorate_sql_types::{Result, Type, Value};

use crate::budget::Budget;
use crate::collation::Collator;
use crate::comparer::Comparer;
use crate::domain::GuardCache;
use crate::duplicate_columns::{Duplicates, ViewDecisions};
use crate::extract::Extractor;
use crate::inline::{Inliner, Inlining};
use crate::lookup::{Lookup, TextSource};
use crate::names::{Clause, Level, Names};
use crate::print::Printing;
use crate::record::Records;
use crate::relation_chain::RelationChain;
use crate::rights::Rights;
use crate::transaction_id::TransactionIds;
use crate::typer::Typer;
use crate::variables::{RoutineVariables, Variables};
use crate::with::CommonNames;
use crate::{Parameters, Scope};

/// The state of binding one statement. The crate's documentation describes its parts.
///
/// An error ends the binder, so no method restores its state on failure.
pub(crate) struct Binder<'a> {
    pub(crate) lookup: Lookup<'a>,
    pub(crate) text: Text<'a>,
    /// The result so far. A parameter has the type `unknown` until a use decides it.
    pub(crate) plan: Plan,
    pub(crate) budget: Budget,
    pub(crate) rights: Rights,
    pub(crate) records: Records,
    pub(crate) guard_cache: GuardCache,
    pub(crate) xids: TransactionIds,
    pub(crate) inliner: Inliner,
    pub(crate) printer: Printing<'a>,
    pub(crate) view_decisions: ViewDecisions,
    /// The variables that count the generations of common tables.
    pub(crate) generations: Vec<Var>,
    /// The calls so far of built-in functions that read the catalog or run a query.
    pub(crate) catalog_calls: usize,
    /// The calls and the scans of the catalog so far that can tell one session from another.
    pub(crate) session_uses: usize,
    /// Whether `$1` can be a parameter that the client supplies.
    pub(crate) takes_parameters: bool,
    /// Present if the plan serves only these values.
    pub(crate) parameter_values: Option<&'a [Value]>,
}

/// The parts that belong to one text: the statement, or a view or a default that it uses.
#[derive(Default)]
pub(crate) struct Text<'a> {
    pub(crate) names: Names<'a>,
    pub(crate) common_names: CommonNames<'a>,
    pub(crate) variables: RoutineVariables<'a>,
    pub(crate) chain: RelationChain<'a>,
    /// Present once a stored text has needed that decision.
    pub(crate) duplicates: Option<Duplicates>,
}

/// A text that waits while the binder is inside another.
#[must_use = "pass it to `leave_text`"]
pub(crate) struct OuterText<'a> {
    text: Text<'a>,
    source: TextSource<'a>,
}

impl<'a> Binder<'a> {
    pub(crate) fn new(scope: &Scope<'a>, parameters: Parameters<'a>) -> Self {
        let mut plan = Plan { is_cacheable: true, returns_rows: true, ..Plan::default() };
        if let Parameters::Inferred(given) = parameters {
            plan.parameters.extend(given.iter().map(|ty| ty.unwrap_or(Type::UNKNOWN)));
        }
        let variables =
            if let Parameters::Variables(variables) = parameters { Some(variables) } else { None };
        Self {
            lookup: Lookup::new(scope, variables.and_then(Variables::stored)),
            text: Text { variables: RoutineVariables::of_statement(variables), ..Text::default() },
            plan,
            budget: Budget::default(),
            rights: Rights::default(),
            records: Records::default(),
            guard_cache: GuardCache::default(),
            xids: TransactionIds::default(),
            inliner: Inliner::new(Inlining::Expressions),
            printer: Printing::default(),
            view_decisions: ViewDecisions::default(),
            generations: Vec::new(),
            catalog_calls: 0,
            session_uses: 0,
            takes_parameters: matches!(parameters, Parameters::Inferred(_)),
            parameter_values: None,
        }
    }

    pub(crate) fn typer(&mut self) -> Typer<'_, 'a> {
        self.typer_and_names().0
    }

    pub(crate) fn typer_and_names(&mut self) -> (Typer<'_, 'a>, &mut Names<'a>) {
        let typer = Typer {
            lookup: &mut self.lookup,
            plan: &mut self.plan,
            budget: &mut self.budget,
            records: &mut self.records,
            guard_cache: &mut self.guard_cache,
            xids: &mut self.xids,
            printer: &mut self.printer,
            catalog_calls: &mut self.catalog_calls,
            session_uses: &mut self.session_uses,
        };
        (typer, &mut self.text.names)
    }

    pub(crate) fn extractor(&mut self) -> Extractor<'_> {
        let Self { lookup, plan, budget, records, xids, .. } = self;
        Extractor::new(lookup, plan, budget, records, xids)
    }

    pub(crate) fn comparer(&self) -> Comparer<'_> {
        Comparer::new(&self.lookup, &self.plan, &self.records, &self.xids, &self.printer)
    }

    pub(crate) fn collator(&self) -> Collator<'_> {
        Collator::new(&self.lookup, &self.records)
    }

    pub(crate) fn next_var(&self) -> Var {
        Var(self.plan.var_count)
    }

    /// Opens a query. It owns all variables that are created until it closes.
    pub(crate) fn open_level(&mut self, clause: Clause) {
        self.text.names.open_level(self.next_var(), clause);
    }

    pub(crate) fn level(&mut self) -> &mut Level<'a> {
        self.text.names.level()
    }

    /// Binds something one level deeper, unless that could overflow the stack.
    pub(crate) fn nested<T>(&mut self, bind: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        self.budget.descend()?;
        let bound = bind(self);
        self.budget.ascend(1);
        bound
    }

    /// Binds a stored text, which sees nothing of the statement around it.
    pub(crate) fn within<T>(
        &mut self,
        sql: &'a StoredSql,
        bind: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        // Parsing takes time too, even if the text is mostly one long literal.
        self.budget.spend(sql.text.len() / size_of::<Expr>())?;
        let outer = self.enter_text(Some(sql));
        let bound = bind(self);
        self.leave_text(outer);
        // The client has not sent this text, so a position in it would mislead.
        bound.map_err(|mut error| {
            error.position = None;
            error
        })
    }

    /// Starts a text that sees no names yet. `stored` is present if it comes from the catalog.
    pub(crate) fn enter_text(&mut self, stored: Option<&'a StoredSql>) -> OuterText<'a> {
        OuterText { text: take(&mut self.text), source: self.lookup.enter_text(stored) }
    }

    pub(crate) fn leave_text(&mut self, outer: OuterText<'a>) {
        self.text = outer.text;
        self.lookup.leave_text(outer.source);
    }
}
