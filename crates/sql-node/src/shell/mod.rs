//! `quorate sql shell`.
//!
//! `input` reads lines, and `script` cuts them into statements and backslash commands. `statement`
//! runs the former on the `session`, and `commands` the latter.

mod built_in;
mod commands;
mod copy;
mod describe;
mod editor;
mod error;
pub(crate) mod flags;
mod input;
mod output;
mod password;
pub(crate) mod rescue;
mod script;
mod session;
mod statement;
mod statement_help;

use std::io::{self, IsTerminal as _, Write as _};
use std::path::Path;
use std::process::ExitCode;

use quorate_sql_client::Target;
use quorate_sql_client::messages::response::TransactionStatus;
use tokio::signal::unix::{Signal, SignalKind, signal};

use self::copy::Channel;
use self::error::{Result, ShellError};
use self::flags::{ScriptFlags, ShellFlags, Step};
use self::input::{Input, Reading};
use self::output::Output;
use self::script::{Item, Script};
use self::session::Session;
use crate::cluster::Choice;
use crate::exit::{complain, finish};
use crate::table::Style;

const HINT: &str =
    "End a statement with a semicolon. \\d lists tables, \\? lists commands, \\q quits.";

/// What flags and backslash commands can change.
struct Settings {
    style: Style,
    is_quiet: bool,
    is_timing: bool,
    stops_on_error: bool,
    shows_carets: bool,
    /// The key of `\restrict`.
    restriction: Option<String>,
}

struct Shell {
    session: Session,
    input: Input,
    output: Output,
    interrupts: Signal,
    settings: Settings,
    is_interactive: bool,
    is_single_transaction: bool,
    /// The last statement, for `\g`, `\e` and `\watch`.
    previous: String,
    /// The errors that a script has passed over.
    failures: u64,
}

pub(crate) fn run(flags: &ShellFlags) -> ExitCode {
    finish("shell", async { converse(Choice::for_sql(flags.url())?.target, &flags.script).await })
}

async fn converse(target: Target, flags: &ScriptFlags) -> Result {
    let steps = &flags.steps.0;
    let has_file = steps.iter().any(|step| matches!(step, Step::File(_)));
    let mut shell = Shell {
        session: Session::open(target).await?,
        input: Input::new(),
        output: Output::new(),
        interrupts: signal(SignalKind::interrupt())?,
        settings: Settings {
            style: flags.style(),
            is_quiet: flags.quiet,
            is_timing: false,
            stops_on_error: !flags.keep_going,
            shows_carets: has_file || io::stderr().is_terminal(),
            restriction: None,
        },
        is_interactive: steps.is_empty() && io::stdin().is_terminal(),
        is_single_transaction: flags.single_transaction,
        previous: String::new(),
        failures: 0,
    };
    if shell.is_interactive { shell.interact().await } else { shell.run_steps(steps).await }?;
    shell.output.flush()?;
    match shell.failures {
        _ if shell.session.status != TransactionStatus::Idle => Err(ShellError::Uncommitted),
        1.. if !shell.is_interactive => Err(ShellError::Failures(shell.failures)),
        _ => Ok(()),
    }
}

impl Shell {
    /// At a terminal, a mistake or Ctrl-C ends only the statement, and the rest of a paste.
    async fn interact(&mut self) -> Result {
        if self.is_single_transaction {
            return Err(ShellError::Impossible("--single-transaction needs -c, -f or a pipe"));
        }
        self.input.attend()?;
        writeln!(self.output, "{}\n{HINT}", self.session)?;
        loop {
            let result = self.run_script().await;
            self.output.end_page()?;
            match result {
                Ok(()) | Err(ShellError::Terminal(_)) => return result,
                Err(ShellError::Interrupted) => {}
                Err(ShellError::Lost(cause, fate)) => {
                    complain(ShellError::Lost(cause, fate));
                    self.reconnect().await.unwrap_or_else(complain);
                }
                Err(error) => complain(error),
            }
            self.input.drop_paste();
            // A dump that has failed never reaches its `\unrestrict`.
            self.settings.restriction = None;
        }
    }

    async fn run_steps(&mut self, steps: &[Step]) -> Result {
        if self.is_single_transaction {
            self.ask("BEGIN").await?;
        }
        let standard_input = [Step::File("-".into())];
        for step in if steps.is_empty() { &standard_input } else { steps } {
            match step {
                Step::File(path) => self.run_file(path).await?,
                Step::Command(text) => {
                    let result = self.run_argument(text).await;
                    self.forgive(result)?;
                }
            }
        }
        if self.is_single_transaction {
            self.ask("COMMIT").await?;
        }
        Ok(())
    }

    /// The statements of one `-c` are one request, and so one transaction.
    async fn run_argument(&mut self, text: &str) -> Result {
        if !text.starts_with('\\') {
            return self.execute(text, Channel::Standard).await;
        }
        let mut script = Script::default();
        script.push(text);
        while let Some(item) = script.next_item().or_else(|| script.take()) {
            self.run_item(item, &mut script).await?;
        }
        Ok(())
    }

    async fn run_file(&mut self, path: &Path) -> Result {
        self.input.enter(path).await?;
        let result = Box::pin(self.run_script()).await;
        if let (Err(_), Some(place)) = (&result, self.input.place()) {
            complain(format_args!("stopped at {place}"));
        }
        self.input.leave();
        result
    }

    async fn run_script(&mut self) -> Result {
        let mut script = Script::default();
        'lines: loop {
            let prompt = match self.session.status {
                _ if !script.is_blank() => &script.prompt(),
                TransactionStatus::Idle => "sql> ",
                TransactionStatus::Transaction => "sql*> ",
                TransactionStatus::Error => "sql!> ",
            };
            let line = String::from_utf8(self.read_line(Reading::Sql { prompt }).await?).ok();
            // UTF-16 has zeros, which would end the statement early.
            let line = line.filter(|line| !line.contains('\0')).ok_or(ShellError::Encoding)?;
            match line.trim() {
                _ if line.is_empty() => break,
                _ if !script.is_blank() => script.push(&line),
                "quit" | "exit" => break,
                "help" => script.push("\\?\n"),
                _ => script.push(line.trim_start_matches('\u{feff}')),
            }
            loop {
                script.syntax = self.session.string_syntax();
                let Some(item) = script.next_item() else { break };
                if matches!(&item, Item::Command(command) if commands::is_quit(command))
                    && self.settings.restriction.is_none()
                {
                    break 'lines;
                }
                let result = self.run_item(item, &mut script).await;
                self.forgive(result)?;
            }
        }
        // At a terminal, an unfinished DELETE must not run because the user quits.
        let Some(rest) = script.take().filter(|_| !self.input.is_typed()) else { return Ok(()) };
        let result = self.run_item(rest, &mut script).await;
        self.forgive(result)
    }

    async fn run_item(&mut self, item: Item, script: &mut Script) -> Result {
        let (Item::Statement(text, _) | Item::Command(text)) = &item;
        self.input.remember(text);
        let screen = self.input.screen();
        self.settings.style.screen_width = screen.map(|screen| screen.width);
        self.output.screen = screen;
        match item {
            Item::Command(command) => self.obey(&command, script).await,
            Item::Statement(text, _) => self.execute(&text, Channel::Script).await,
        }
    }

    /// Only the server's refusals can be passed over. After a failed `\c`, for example, the rest would
    /// run in the wrong database.
    fn forgive(&mut self, result: Result) -> Result {
        match result {
            Err(ShellError::Refused(error)) if !self.settings.stops_on_error => {
                let place = self.input.place().map(|place| place + ": ").unwrap_or_default();
                complain(format_args!("{place}{error}"));
                self.failures += 1;
                Ok(())
            }
            other => other,
        }
    }

    /// Empty at the end of the input.
    async fn read_line(&mut self, reading: Reading<'_>) -> Result<Vec<u8>> {
        self.output.flush()?;
        if self.input.is_typed() {
            // A Ctrl-C for the pager must not cancel the next statement.
            tokio::task::yield_now().await;
            self.interrupts = signal(SignalKind::interrupt())?;
        }
        let line = self.input.read_line(reading, &self.session.target);
        unless_interrupted(&mut self.interrupts, line).await?
    }
}

async fn unless_interrupted<T>(
    interrupts: &mut Signal,
    work: impl Future<Output = T>,
) -> Result<T> {
    tokio::select! {
        done = work => Ok(done),
        _ = interrupts.recv() => Err(ShellError::Interrupted),
    }
}
