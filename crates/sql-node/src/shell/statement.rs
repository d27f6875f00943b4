//! Sends one request, and handles the server's messages until it is ready again.

use std::io::{self, Write as _};
use std::time::Instant;

use quorate_sql_client::messages::simplequery::Query;
use quorate_sql_client::{Answer, Backend, ClientError, Frontend, Report, fields_of};

use super::built_in::qualified;
use super::copy::Channel;
use super::error::explain;
use super::{Result, Shell, ShellError};
use crate::exit::complain;
use crate::table::{Column, Format, Table};

/// A request under way.
pub(super) struct Exchange<'a> {
    text: &'a str,
    pub(super) channel: Channel,
    /// Collects the rows, if they are not to be printed.
    answer: Option<Answer>,
    table: Option<Table>,
    /// Whether the statement has printed rows, which replace its tag.
    pub(super) has_output: bool,
    pub(super) has_read_rows: bool,
    pub(super) is_cancelled: bool,
    pub(super) result: Result,
}

impl<'a> Exchange<'a> {
    pub(super) fn new(text: &'a str, channel: Channel) -> Self {
        let (answer, table, has_output, has_read_rows, is_cancelled) = Default::default();
        Self {
            text,
            channel,
            answer,
            table,
            has_output,
            has_read_rows,
            is_cancelled,
            result: Ok(()),
        }
    }
}

/// Prints a notice or a notification, and returns any other message.
pub(super) fn show_aside(message: Backend) -> Option<Backend> {
    match message {
        Backend::NoticeResponse(mut notice) => {
            // As in psql, only errors show their context.
            notice.fields.retain(|(letter, _)| *letter != b'W');
            complain(Report(notice.fields));
        }
        Backend::NotificationResponse(note) => {
            complain(format_args!(
                "NOTIFY {} from session {}: {}",
                note.channel, note.pid, note.payload
            ));
        }
        Backend::ParameterStatus(_) => {}
        other => return Some(other),
    }
    None
}

impl Shell {
    /// Runs the user's statements, and prints their results.
    pub(super) async fn execute(&mut self, text: &str, channel: Channel) -> Result {
        text.clone_into(&mut self.previous);
        self.perform_or_skip_rows(text, channel).await
    }

    /// Runs a query of the shell itself.
    pub(super) async fn ask(&mut self, text: &str) -> Result<Answer> {
        let text = qualified(text);
        let mut exchange = Exchange::new(&text, Channel::Script);
        exchange.answer = Some(Answer::default());
        self.perform(&mut exchange).await?;
        Ok(exchange.answer.unwrap_or_default())
    }

    pub(super) async fn perform(&mut self, exchange: &mut Exchange<'_>) -> Result {
        self.prepare_for(exchange.text).await?;
        self.session.connection()?.send(&Frontend::Query(Query::new(exchange.text.into())))?;
        let began = Instant::now();
        let followed = self.follow(exchange).await;
        let milliseconds = began.elapsed().as_secs_f64() * 1000.0;
        let result = std::mem::replace(&mut exchange.result, Ok(()));
        self.output.end_page()?;
        if let Err(ShellError::Client(cause)) = followed {
            result.unwrap_or_else(complain);
            return Err(ShellError::Lost(cause, self.session.lose(exchange.text)));
        }
        followed?;
        if self.settings.is_timing && exchange.answer.is_none() {
            self.remark(&format!("Time: {milliseconds:.3} ms"))?;
        }
        self.output.flush()?;
        // Ctrl-C stops a script even if it comes too late for the statement.
        match result {
            Err(error) if self.settings.stops_on_error => Err(error),
            result if exchange.is_cancelled => {
                result.unwrap_or_else(complain);
                Err(ShellError::Interrupted)
            }
            result => result,
        }
    }

    /// Prints a line that is no row. A stream of JSON stays free of them.
    pub(super) fn remark(&mut self, line: &str) -> Result {
        match self.settings.style.format {
            Format::Json => complain(line),
            _ => writeln!(self.output, "{line}")?,
        }
        Ok(())
    }

    pub(super) fn confirm(&mut self, line: &str) -> Result {
        if self.settings.is_quiet { Ok(()) } else { self.remark(line) }
    }

    async fn follow(&mut self, exchange: &mut Exchange<'_>) -> Result {
        loop {
            let message = match self.receive(exchange).await? {
                Backend::CopyInResponse(_) => self.send_rows(exchange).await?,
                message => show_aside(message),
            };
            match (message, &mut exchange.answer) {
                (Some(Backend::ReadyForQuery(ready)), _) => {
                    self.session.status = ready.status;
                    return Ok(());
                }
                (Some(Backend::ErrorResponse(error)), answer) => {
                    let text =
                        (self.settings.shows_carets && answer.is_none()).then_some(exchange.text);
                    exchange.result =
                        Err(ShellError::Refused(explain(&Report(error.fields), text)));
                }
                (Some(Backend::RowDescription(row)), Some(answer)) => answer.columns = row.fields,
                (Some(Backend::DataRow(row)), Some(answer)) => answer.rows.push(fields_of(&row)?),
                (Some(message), None) => self.show(message, exchange)?,
                _ => {}
            }
        }
    }

    fn show(&mut self, message: Backend, exchange: &mut Exchange<'_>) -> Result {
        match message {
            Backend::RowDescription(description) => {
                let columns = description.fields.iter().map(Column::from).collect();
                self.output.begin_page();
                exchange.has_output = true;
                let table = exchange.table.insert(Table::new(&self.settings.style, columns));
                table.advance(&mut self.output)?;
            }
            Backend::DataRow(row) => {
                let table = exchange.table.as_mut().ok_or(ClientError::Protocol)?;
                table.push(fields_of(&row)?, &mut self.output)?;
            }
            Backend::CopyOutResponse(_) => exchange.begin_export(),
            Backend::CopyData(copied) => exchange.export(&copied.data, &mut self.output)?,
            Backend::CommandComplete(done) => {
                exchange.end_export();
                if let Some(table) = exchange.table.take() {
                    table.finish(&mut self.output)?;
                }
                if !std::mem::take(&mut exchange.has_output) && exchange.result.is_ok() {
                    self.confirm(&done.tag)?;
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Ctrl-C cancels the statement. A second one gives the connection up, whose node may be frozen.
    async fn receive(&mut self, exchange: &mut Exchange<'_>) -> Result<Backend> {
        let connection = self.session.connection()?;
        loop {
            tokio::select! {
                message = connection.receive() => return Ok(message?),
                _ = self.interrupts.recv() => {}
            }
            if std::mem::replace(&mut exchange.is_cancelled, true) {
                return Err(ClientError::Lost(io::ErrorKind::Interrupted.into()).into());
            }
            if self.is_interactive {
                complain("Cancelling. Another Ctrl-C leaves this node.");
            }
            let canceller = connection.canceller()?;
            tokio::spawn(async move { canceller.cancel().await.map_err(complain) });
        }
    }
}
