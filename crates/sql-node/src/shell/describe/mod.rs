//! `\d` and its relatives. They read only PostgreSQL's catalog, so they also work there.

mod lists;
mod pattern;
mod relation;

use std::io::Write;

use quorate_sql_client::Answer;
use quorate_sql_types::quote_literal;

use self::pattern::Filter;
use super::{Result, Shell, ShellError};
use crate::table::{Column, Style, Table, printable_lines};

impl Shell {
    pub(super) async fn describe(&mut self, command: &str, arguments: &[&str]) -> Result {
        let unknown = || ShellError::Unknown(command.into());
        if arguments.len() > 1 {
            return Err(unknown());
        }
        let name = command.trim_end_matches(['S', '+']);
        let filter = Filter::new(arguments.first().copied(), &command[name.len()..]);
        if let ("d", [pattern]) = (name, arguments) {
            return self.describe_relations(pattern, &filter).await;
        }
        let answer = self.ask(&lists::query(name, &filter).ok_or_else(unknown)?).await?;
        self.output.begin_page();
        print(answer, &self.settings.style, &mut self.output)
    }

    /// `\sf` and `\sv`
    pub(super) async fn show_definition(&mut self, command: &str, name: &str) -> Result {
        let literal = quote_literal(name);
        let query = match command {
            "sv" => format!(
                "SELECT 'CREATE OR REPLACE VIEW ' || oid::regclass::text || E' AS\\n' || pg_get_viewdef(oid, true) \
                 FROM pg_class WHERE oid = {literal}::regclass AND relkind = 'v'"
            ),
            _ if name.ends_with(')') => {
                format!("SELECT pg_get_functiondef({literal}::regprocedure::oid)")
            }
            _ => format!("SELECT pg_get_functiondef({literal}::regproc::oid)"),
        };
        let text = self.ask_texts(&query).await?.pop();
        let text = text.ok_or(ShellError::Impossible("this object has no such definition"))?;
        let text = if self.settings.style.is_terminal { printable_lines(&text) } else { text };
        self.page(&format!("{}\n", text.trim_end()))
    }

    /// All values that are not NULL.
    async fn ask_texts(&mut self, query: &str) -> Result<Vec<String>> {
        Ok(self.ask(query).await?.rows.into_iter().flatten().flatten().collect())
    }
}

fn print(answer: Answer, style: &Style, out: &mut dyn Write) -> Result {
    let style = Style { null: Some(String::new()), ..style.clone() };
    Ok(Table::new(&style, answer.columns.iter().map(Column::from).collect())
        .print(answer.rows, out)?)
}
