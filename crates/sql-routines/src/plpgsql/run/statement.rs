//! Runs statements of SQL, from the body or from EXECUTE.

use std::sync::Arc;

use quorate_sql_bind::Variables;
use quorate_sql_parser::ddl::Ddl;
use quorate_sql_parser::utility::Utility;
use quorate_sql_parser::{Parsed, Statement, parse, with_standard_strings};
use quorate_sql_plan::{self as plan, Variable};
use quorate_sql_resources::Reservation;
use quorate_sql_schema::Row;
use quorate_sql_types::{Result, SqlError, Value, text};

use super::rows::outdated_catalog;
use super::{Machine, Typed};
use crate::plpgsql::program::{Command, Expression, IntoTargets, Quote, QuoteKind, Sql};
use crate::plpgsql::variables::{Access, Argument, View, output_targets};
use crate::plpgsql::{ExtraCheck, error};
use crate::{PreparedStatement, Results, cache};

/// Asks the runtime for as many rows as it can hold.
pub(super) const ALL_ROWS: u64 = u64::MAX;

/// A command whose text and arguments are known.
pub(super) struct Ready {
    /// Only EXECUTE can have none, or several.
    statements: Vec<PreparedStatement>,
    pub(super) access: Access,
    pub(super) quote: Quote,
    /// Whether the last statement is of a kind that can return rows.
    pub(super) may_return_rows: bool,
    is_select_into: bool,
    _memory: Reservation,
}

impl Ready {
    /// For a cursor or a loop.
    pub(super) fn only_query(&self) -> Result<&PreparedStatement> {
        match &self.statements[..] {
            [only] if self.may_return_rows => Ok(only),
            [_] => {
                let command = self.command_word();
                Err(error!(INVALID_CURSOR_DEFINITION, "cannot open {command} query as cursor"))
            }
            _ => Err(error!(INVALID_CURSOR_DEFINITION, "cannot open multi-query plan as cursor")),
        }
    }

    /// For messages about a statement without rows.
    pub(super) fn command_word(&self) -> String {
        let word = self.quote.text.split_whitespace().next().unwrap_or("").to_ascii_uppercase();
        if word == "SELECT" { "SELECT INTO".into() } else { word }
    }
}

fn may_return_rows(statement: &Statement) -> bool {
    use Utility::{Call, Execute, Explain, Fetch, Show};
    match statement {
        Statement::Query(query) => match &query.body {
            quorate_sql_parser::ast::Body::Change(change) => change.returning.is_some(),
            _ => true,
        },
        Statement::Utility(utility) => {
            matches!(utility, Call(_) | Execute { .. } | Explain { .. } | Fetch(_) | Show(_))
        }
        Statement::Ddl(_) => false,
    }
}

/// `control` is the message for a command such as SAVEPOINT.
fn check_allowed(statement: &Statement, control: &str) -> Result<()> {
    let message = match statement {
        Statement::Utility(Utility::Control(_)) => control,
        Statement::Utility(Utility::Copy(_)) => {
            "PL/pgSQL has no client that COPY could read or write"
        }
        _ => return Ok(()),
    };
    Err(error!(FEATURE_NOT_SUPPORTED, "{message}"))
}

/// The parser turns it into CREATE TABLE AS.
fn is_select_into(parsed: &Parsed, text: &str) -> bool {
    matches!(parsed.statement, Statement::Ddl(Ddl::CreateTableAs(_)))
        && !text[parsed.span.start..].starts_with(['c', 'C'])
}

pub(super) fn is_change(results: &Results) -> bool {
    results.plan.as_ref().is_some_and(|plan| plan.command != plan::Command::Select)
}

impl Machine<'_> {
    pub(super) fn prepare_static(&mut self, sql: &Sql) -> Result<Ready> {
        let tree = sql.tree.as_ref().map_err(|error| sql.quote.blame(error.clone()))?;
        check_allowed(tree, "unsupported transaction command in PL/pgSQL")?;
        let prepared =
            sql.prepared.get_or_init(|| self.runtime.prepare(&sql.quote.text, tree.clone()));
        Ok(Ready {
            statements: vec![prepared.clone()],
            access: Access::Names(sql.visible),
            quote: sql.quote.clone(),
            may_return_rows: may_return_rows(tree),
            is_select_into: false,
            _memory: Reservation::default(),
        })
    }

    pub(super) async fn prepare(&mut self, command: &Command) -> Result<Ready> {
        let (text, arguments) = match command {
            Command::Static(sql) => return self.prepare_static(sql),
            Command::Dynamic { text, arguments } => (text, arguments),
        };
        let text = self.text(text).await?.ok_or_else(|| {
            error!(NULL_VALUE_NOT_ALLOWED, "query string argument of EXECUTE is null")
        })?;
        let mut memory = cache::reserve_for(&text, self.runtime)?;
        let mut using = Vec::with_capacity(arguments.len());
        for expression in arguments {
            let argument = self.argument(expression, using.len()).await?;
            memory.grow(argument.value.memory_size(), self.runtime.host().share())?;
            using.push(argument);
        }
        let quote = Quote { kind: QuoteKind::Statement, text: text.into() };
        let text = with_standard_strings(&quote.text, self.runtime.scope().string_syntax());
        let text = text.map_err(|error| quote.blame(error))?;
        let parsed = parse(&text).map_err(|error| quote.blame(error))?;
        let may_return_rows = parsed.last().is_some_and(|last| may_return_rows(&last.statement));
        let is_select_into = parsed.last().is_some_and(|last| is_select_into(last, &text));
        let statements = parsed.into_iter().map(|Parsed { statement, span }| {
            check_allowed(&statement, "EXECUTE of transaction commands is not implemented")?;
            Ok(self.runtime.prepare(&text[span], statement))
        });
        let (statements, access) = (statements.collect::<Result<_>>()?, Access::Using(using));
        Ok(Ready { statements, access, quote, may_return_rows, is_select_into, _memory: memory })
    }

    async fn argument(&mut self, expression: &Expression, slot: usize) -> Result<Argument> {
        let Typed { value, ty, typmod } = self.evaluate(expression).await?;
        let (ty, fields) = match &value {
            Value::Record(record) if !ty.is_domain() => {
                (record.ty, self.shape_of_record(record)?.record_fields())
            }
            _ => (ty, Vec::new()),
        };
        let variable = Variable { slot, field: None, ty, typmod, collation: None, fields };
        Ok(Argument { variable, value, catalog: Arc::clone(&self.frame.catalog) })
    }

    /// Completes all statements but the last, and starts that.
    pub(super) async fn start(&mut self, ready: &Ready, rows_wanted: u64) -> Result<Results> {
        let mut results = Results::default();
        for statement in &ready.statements {
            self.discard_rows(&mut results, &ready.quote).await?;
            self.activation().running = Some(ready.quote.clone());
            let view = View { frame: &self.frame, access: &ready.access };
            let started = self.runtime.run(statement, &view, rows_wanted).await;
            results = self.resume(started)?;
        }
        Ok(results)
    }

    /// Continues after the runtime has worked on the statement that the activation names.
    pub(super) fn resume<T>(&mut self, outcome: Result<T>) -> Result<T> {
        match (outcome, self.activation().running.take()) {
            (Ok(value), _) => self.follow_scope().map(|()| value),
            (Err(error), Some(quote)) => Err(quote.blame(error)),
            (Err(error), None) => Err(error),
        }
    }

    pub(super) async fn next_row(
        &mut self,
        results: &mut Results,
        quote: Option<&Quote>,
        rows_wanted: u64,
    ) -> Result<Option<Row>> {
        self.pace(4).await;
        self.activation().running = quote.cloned();
        let row = self.runtime.next_row(results, rows_wanted).await;
        self.resume(row)
    }

    /// Returns their number.
    async fn discard_rows(&mut self, results: &mut Results, quote: &Quote) -> Result<u64> {
        let mut count = 0;
        while results.columns().is_some()
            && self.next_row(results, Some(quote), ALL_ROWS).await?.is_some()
        {
            count += 1;
        }
        Ok(count)
    }

    pub(super) fn set_row_count(&mut self, count: u64) {
        self.row_count = count;
        self.frame.set_found(count > 0);
    }

    pub(super) async fn perform(&mut self, query: &Command) -> Result<()> {
        let ready = self.prepare(query).await?;
        let mut results = self.start(&ready, ALL_ROWS).await?;
        let count = self.discard_rows(&mut results, &ready.quote).await?;
        self.set_row_count(count);
        Ok(())
    }

    pub(super) async fn run_command(
        &mut self,
        command: &Command,
        into: Option<&IntoTargets>,
    ) -> Result<()> {
        let ready = self.prepare(command).await?;
        if ready.is_select_into {
            return Err(error!(
                FEATURE_NOT_SUPPORTED,
                "EXECUTE of SELECT ... INTO is not implemented"
            )
            .with_hint("Use EXECUTE ... INTO, or EXECUTE with CREATE TABLE ... AS."));
        }
        if let Some(into) = into {
            return self.run_into(&ready, into).await;
        }
        let mut results = self.start(&ready, ALL_ROWS).await?;
        let returned = self.discard_rows(&mut results, &ready.quote).await?;
        self.note_count(&ready, &results, returned);
        if results.columns().is_none() || matches!(command, Command::Dynamic { .. }) {
            return Ok(());
        }
        let mut error = error!(SYNTAX_ERROR, "nothing receives the rows of this query");
        let hint = "Add INTO to keep the result, or write PERFORM in place of SELECT to drop it.";
        error.hint = (!is_change(&results)).then(|| hint.into());
        Err(error)
    }

    /// EXECUTE and commands such as DDL leave FOUND alone.
    fn note_count(&mut self, ready: &Ready, results: &Results, returned: u64) {
        self.row_count = results.row_count.max(returned);
        if matches!(ready.access, Access::Names(_)) && results.plan.is_some() {
            self.frame.set_found(self.row_count > 0);
        }
    }

    async fn run_into(&mut self, ready: &Ready, into: &IntoTargets) -> Result<()> {
        let is_dynamic = matches!(ready.access, Access::Using(_));
        let mut second_row = match (into.is_strict, is_dynamic) {
            (true, _) => ExtraCheck::Fail,
            (false, true) => ExtraCheck::Off,
            (false, false) => ExtraCheck::named("too_many_rows", self.runtime.host()),
        };
        let wanted =
            if is_dynamic { ALL_ROWS } else { 1 + u64::from(second_row != ExtraCheck::Off) };
        let mut results = self.start(ready, wanted).await?;
        let Some(columns) = results.columns() else {
            return Err(error!(SYNTAX_ERROR, "INTO needs a statement that returns rows"));
        };
        let shape = self.shape_of_columns(columns);
        let row = self.next_row(&mut results, Some(&ready.quote), wanted).await?;
        let mut count = u64::from(row.is_some());
        if is_dynamic {
            count += self.discard_rows(&mut results, &ready.quote).await?;
        } else if is_change(&results) {
            (second_row, count) = (ExtraCheck::Fail, results.row_count);
        } else if wanted > 1 {
            count += u64::from(self.next_row(&mut results, Some(&ready.quote), 1).await?.is_some());
        }
        self.note_count(ready, &results, count);

        if count == 0 && into.is_strict {
            let error = error!(NO_DATA_FOUND, "query returned no rows");
            return Err(self.with_parameters(error, ready, &results)?);
        }
        if count > 1 {
            let mut report = error!(TOO_MANY_ROWS, "query returned more than one row");
            let hint = "Narrow the condition, or add LIMIT 1 if any row will do.";
            report.hint = (!is_dynamic).then(|| hint.into());
            if let Some(warning) =
                second_row.judge(self.with_parameters(report, ready, &results)?)?
            {
                self.notify(warning).await?;
            }
        }
        let planned = outdated_catalog(&results, self.runtime);
        self.assign_result(&into.targets, row, shape, planned).await
    }

    /// Adds the detail that `print_strict_params` asks for.
    fn with_parameters(
        &self,
        error: SqlError,
        ready: &Ready,
        results: &Results,
    ) -> Result<SqlError> {
        let mut variables = match &ready.access {
            Access::Using(arguments) => Vec::from_iter(arguments.iter().map(|own| &own.variable)),
            Access::Names(_) => results.plan.iter().flat_map(|plan| &plan.variables).collect(),
        };
        if !self.program.prints_strict_parameters || variables.is_empty() {
            return Ok(error);
        }
        variables.sort_by_key(|variable| variable.slot);
        let view = View { frame: &self.frame, access: &ready.access };
        let shown = variables.into_iter().map(|variable| {
            let name = match &variable.field {
                _ if view.is_dynamic() => &format!("${}", variable.slot + 1),
                Some(field) => &field.name,
                None => &self.program.slots[variable.slot].name,
            };
            match view.value(variable)? {
                Value::Null => Ok(format!("{name} = NULL")),
                value => text::to_string(&value, variable.ty, self.runtime.scope().format)
                    .map(|text| format!("{name} = '{}'", text.replace('\'', "''"))),
            }
        });
        let shown = shown.collect::<Result<Vec<_>>>()?.join(", ");
        Ok(error.with_detail(format!("parameters: {shown}")))
    }

    /// CALL or DO.
    pub(super) async fn call_procedure(&mut self, command: &Command) -> Result<()> {
        let ready = self.prepare(command).await?;
        let mut results = self.start(&ready, 1).await?;
        let (Some(plan), Some(columns)) = (&results.plan, results.columns()) else { return Ok(()) };
        let (targets, shape) =
            (output_targets(plan, self.program)?, self.shape_of_columns(columns));
        let row = self.next_row(&mut results, None, 1).await?;
        self.assign_row(&targets, row, &shape).await
    }
}
