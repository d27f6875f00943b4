//! EXPLAIN and its options. The executor prints the plan itself.

use std::time::Duration;

use quorate_sql_exec::{Execution, ExplainOptions, Host as _};
use quorate_sql_parser::Statement;
use quorate_sql_parser::utility::{CommandOption, Utility};
use quorate_sql_plan::ResultColumn;
use quorate_sql_store::Extent;
use quorate_sql_types::{Result, Value};

use super::Session;
use super::rows::{Rows, text_columns};
use super::statement::{Invocation, Outcome};
use crate::options::{flag, mistake, text, unsupported};

struct Options {
    analyze: bool,
    /// The default is that of `analyze`.
    summary: Option<bool>,
    shown: ExplainOptions,
}

impl Options {
    fn new(given: &[CommandOption]) -> Result<Self> {
        let shown = ExplainOptions { costs: true, timing: true, verbose: false };
        let mut options = Self { analyze: false, summary: None, shown };
        for option in given {
            match option.name.as_str() {
                "analyze" | "analyse" => options.analyze = flag(option)?,
                "summary" => options.summary = Some(flag(option)?),
                "costs" => options.shown.costs = flag(option)?,
                "timing" => options.shown.timing = flag(option)?,
                "verbose" => options.shown.verbose = flag(option)?,
                "format" if text(option)? == "text" => {}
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

pub(super) fn columns() -> Vec<ResultColumn> {
    text_columns(&["QUERY PLAN"])
}

impl Session {
    pub(super) async fn explain(
        &mut self,
        options: &[CommandOption],
        statement: &Statement,
        invocation: Invocation<'_>,
    ) -> Result<Outcome> {
        let options = Options::new(options)?;
        let call = match statement {
            Statement::Utility(Utility::Execute { name, arguments }) => {
                Some(self.call(name, arguments).await?)
            }
            _ => None,
        };
        let invocation = call.as_ref().map_or(invocation, |call| call.within(invocation));
        let began = self.environment.clock();
        let plan = self.begin_statement(&|it| it.plan_for(invocation), Extent::Part).await?;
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

        let mut lines = execution.explain(options.shown);
        if options.summary.unwrap_or(options.analyze) {
            let line =
                |step, time: Duration| format!("{step} Time: {:.3} ms", time.as_secs_f64() * 1e3);
            lines.push(line("Planning", planned - began));
            lines.extend(options.analyze.then(|| line("Execution", executed - planned)));
        }
        let rows = lines.into_iter().map(|line| vec![Value::text(line)]).collect();
        Ok(Outcome::Rows(Rows::listed(columns(), rows, "EXPLAIN".into())))
    }
}
