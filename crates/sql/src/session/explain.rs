//! EXPLAIN and its options. The executor prints the plan itself.

use quorate_sql_exec::{Execution, ExplainOptions, Host as _};
use quorate_sql_parser::Statement;
use quorate_sql_parser::utility::{CommandOption, Utility};
use quorate_sql_plan::ResultColumn;
use quorate_sql_store::Extent;
use quorate_sql_types::{Result, Type, Value};

use super::Session;
use super::rows::{Rows, text_columns};
use super::statement::{Invocation, Outcome};
use crate::options::{flag, mistake, text, unsupported};

struct Options {
    analyze: bool,
    is_json: bool,
    /// The default is that of `analyze`.
    summary: Option<bool>,
    shown: ExplainOptions,
}

impl Options {
    fn new(given: &[CommandOption]) -> Result<Self> {
        let shown = ExplainOptions { costs: true, timing: true, verbose: false };
        let mut options = Self { analyze: false, is_json: false, summary: None, shown };
        for option in given {
            match option.name.as_str() {
                "analyze" | "analyse" => options.analyze = flag(option)?,
                "summary" => options.summary = Some(flag(option)?),
                "costs" => options.shown.costs = flag(option)?,
                "timing" => options.shown.timing = flag(option)?,
                "verbose" => options.shown.verbose = flag(option)?,
                "format" if matches!(text(option)?, "text" | "json") => {
                    options.is_json = text(option)? == "json";
                }
                "format" | "buffers" | "wal" | "settings" | "memory" | "serialize"
                | "generic_plan" => {
                    if flag(option) != Ok(false) {
                        return Err(unsupported(option));
                    }
                }
                _ => return Err(mistake(option, "not recognized")),
            }
        }
        Ok(options)
    }
}

pub(super) fn columns(given: &[CommandOption]) -> Vec<ResultColumn> {
    let mut columns = text_columns(&["QUERY PLAN"]);
    if Options::new(given).is_ok_and(|options| options.is_json) {
        columns[0].ty = Type::JSON;
    }
    columns
}

impl Session {
    pub(super) async fn explain(
        &mut self,
        options: &[CommandOption],
        statement: &Statement,
        invocation: Invocation<'_>,
    ) -> Result<Outcome> {
        let (columns, options) = (columns(options), Options::new(options)?);
        let call = match statement {
            Statement::Utility(Utility::Execute { name, arguments }) => {
                Some(self.call(name, arguments).await?)
            }
            _ => None,
        };
        let invocation = call.as_ref().map_or(invocation, |call| call.within(invocation));
        let began = self.environment.clock();
        let plan = self.begin_query(invocation, Extent::Part).await?;
        let planned = self.environment.clock();
        let execution = if options.analyze {
            self.admit_plan(&plan)?;
            let mut execution = Execution::analyzed(plan, invocation.parameters.to_vec());
            while execution.next(&mut self.context()).await?.is_some() {}
            execution
        } else {
            Execution::new(plan, invocation.parameters.to_vec())
        };
        self.end_statement().await?;
        let executed = self.environment.clock();

        let mut times = Vec::new();
        if options.summary.unwrap_or(options.analyze) {
            times.push(("Planning Time", planned - began));
            times.extend(options.analyze.then(|| ("Execution Time", executed - planned)));
        }

        let rows = if options.is_json {
            vec![vec![Value::Json(
                execution.explain_json(options.shown, &self.environment, &times).into(),
            )]]
        } else {
            let times = times
                .iter()
                .map(|(step, time)| format!("{step}: {:.3} ms", time.as_secs_f64() * 1e3));
            execution
                .explain(options.shown, &self.environment)
                .into_iter()
                .chain(times)
                .map(|line| vec![Value::text(line)])
                .collect()
        };
        Ok(Outcome::Rows(Rows::listed(columns, rows, "EXPLAIN".into())))
    }
}
