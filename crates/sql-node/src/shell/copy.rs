//! The data of COPY, and `\copy`.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::PathBuf;

use quorate_sql_client::messages::copy::{CopyData, CopyDone, CopyFail};
use quorate_sql_client::{Backend, Frontend};
use tokio::io::AsyncReadExt as _;

use super::commands::{first_argument, path_of};
use super::input::Reading;
use super::script::{Item, Script, is_word, unquoted};
use super::statement::{Exchange, show_aside};
use super::{Result, Shell, ShellError, unless_interrupted};
use crate::exit::complain;

/// The size of a message of COPY.
const COPY_BYTES: usize = 64 << 10;
const USAGE: &str =
    "\\copy TABLE [(COLUMNS)] | (QUERY)  FROM | TO  'FILE' | stdin | stdout  [OPTIONS]";

/// The client's end of COPY.
pub(super) enum Channel {
    /// The lines after the statement, up to `\.`; and standard output.
    Script,
    /// All of standard input, and standard output.
    Standard,
    FromFile {
        path: PathBuf,
        file: tokio::fs::File,
        is_at_start: bool,
    },
    ToFile {
        path: PathBuf,
        file: BufWriter<File>,
    },
}

impl Exchange<'_> {
    /// The file keeps its content until now, so that a mistyped query destroys nothing.
    pub(super) fn begin_export(&mut self) {
        self.has_output = !matches!(self.channel, Channel::ToFile { .. });
        self.with_file(|file| {
            if file.get_ref().metadata()?.is_file() { file.get_ref().set_len(0) } else { Ok(()) }
        });
    }

    pub(super) fn export(&mut self, data: &[u8], stdout: &mut dyn Write) -> io::Result<()> {
        self.with_file(|file| file.write_all(data));
        if self.has_output { stdout.write_all(data) } else { Ok(()) }
    }

    pub(super) fn end_export(&mut self) {
        self.with_file(Write::flush);
    }

    /// After an error, the remaining rows are still received, so that the session stays usable.
    fn with_file(&mut self, work: impl FnOnce(&mut BufWriter<File>) -> io::Result<()>) {
        if let (Channel::ToFile { path, file }, Ok(())) = (&mut self.channel, &self.result) {
            self.result = work(file).map_err(ShellError::of_file(path));
        }
    }
}

/// Returns the text before FROM or TO, that word, and the text after it.
fn split_at_direction(text: &str) -> Option<[&str; 3]> {
    let mut depth = 0;
    unquoted(text).find_map(|(offset, c)| {
        depth += i32::from(c == '(') - i32::from(c == ')');
        let (before, rest) = text.split_at(offset);
        if depth != 0 || before.ends_with(|c| is_word(c) || c == '.') {
            return None;
        }
        let (word, after) = rest.split_at(rest.find(|c| !is_word(c))?);
        let direction = ["FROM", "TO"].into_iter().find(|name| name.eq_ignore_ascii_case(word))?;
        Some([before, direction, after])
    })
}

impl Shell {
    /// `\copy`
    pub(super) async fn copy(&mut self, arguments: &str) -> Result {
        let [table, direction, rest] =
            split_at_direction(arguments).ok_or(ShellError::Usage(USAGE))?;
        let (name, options) = first_argument(rest).ok_or(ShellError::Usage(USAGE))?;
        let (is_import, path) = (direction == "FROM", path_of(name)?);
        let stream = if is_import { "STDIN" } else { "STDOUT" };
        let statement = format!("COPY {table} {direction} {stream} {options}");
        let channel = match name.to_ascii_lowercase().as_str() {
            "program" => {
                return Err(ShellError::Impossible(
                    "\\copy runs no program: use a pipe and pstdin or pstdout",
                ));
            }
            "stdin" if is_import => Channel::Script,
            "stdin" | "stdout" | "pstdin" | "pstdout" => Channel::Standard,
            _ if is_import => {
                let file =
                    tokio::fs::File::open(&path).await.map_err(ShellError::of_file(&path))?;
                Channel::FromFile { path, file, is_at_start: true }
            }
            _ => {
                let file = File::options().append(true).create(true).open(&path);
                let file = BufWriter::new(file.map_err(ShellError::of_file(&path))?);
                Channel::ToFile { path, file }
            }
        };
        self.perform_or_skip_rows(&statement, channel).await
    }

    /// If a script continues after a refusal, the rows must not run as statements.
    pub(super) async fn perform_or_skip_rows(&mut self, text: &str, channel: Channel) -> Result {
        let mut exchange = Exchange::new(text, channel);
        let result = self.perform(&mut exchange).await;
        let has_rows = |item| matches!(item, Item::Statement(_, shape) if shape.is_copy_in());
        if matches!((&result, &exchange.channel), (Err(ShellError::Refused(_)), Channel::Script))
            && !self.settings.stops_on_error
            && Script::split(text).any(has_rows)
        {
            while !exchange.has_read_rows && self.input.has_more() {
                self.read_rows(&mut exchange).await?;
            }
        }
        result
    }

    /// Returns the server's error, if that arrives before the end of the data.
    pub(super) async fn send_rows(
        &mut self,
        exchange: &mut Exchange<'_>,
    ) -> Result<Option<Backend>> {
        if matches!(exchange.channel, Channel::Script) && !self.input.has_more() {
            complain("Enter the rows, and then \\. on a line of its own.");
        }
        let mut refusal = None;
        exchange.has_read_rows = false;
        let end = match self.pour(exchange, &mut refusal).await {
            Ok(()) => Frontend::CopyDone(CopyDone::new()),
            Err(error @ ShellError::Client(_)) => return Err(error),
            Err(error) => {
                exchange.is_cancelled |= matches!(error, ShellError::Interrupted);
                Frontend::CopyFail(CopyFail::new(error.to_string()))
            }
        };
        self.session.connection()?.send(&end)?;
        Ok(refusal)
    }

    async fn pour(&mut self, exchange: &mut Exchange<'_>, refusal: &mut Option<Backend>) -> Result {
        while !exchange.has_read_rows {
            let data = self.read_rows(exchange).await?;
            let connection = self.session.connection()?;
            if refusal.is_none() {
                connection.send(&Frontend::CopyData(CopyData::new(data.into())))?;
            } else if !matches!(exchange.channel, Channel::Script) {
                break;
            }
            while refusal.is_none() {
                let next = unless_interrupted(&mut self.interrupts, connection.flush_or_receive());
                let Some(message) = next.await?? else { break };
                *refusal = show_aside(message);
            }
        }
        Ok(())
    }

    /// Reads the data for one message.
    async fn read_rows(&mut self, exchange: &mut Exchange<'_>) -> Result<Vec<u8>> {
        let mut data = Vec::with_capacity(COPY_BYTES);
        if let Channel::FromFile { path, file, is_at_start } = &mut exchange.channel {
            let count = unless_interrupted(&mut self.interrupts, file.read_buf(&mut data)).await?;
            exchange.has_read_rows = count.map_err(ShellError::of_file(path))? == 0;
            // Spreadsheets write one.
            if std::mem::take(is_at_start)
                && let Some((encoding, length)) = encoding_rs::Encoding::for_bom(&data)
                && encoding == encoding_rs::UTF_8
            {
                data.drain(..length);
            }
            return Ok(data);
        }
        let is_inline = matches!(exchange.channel, Channel::Script);
        while data.len() < COPY_BYTES {
            let line = self
                .read_line(if is_inline { Reading::Rows } else { Reading::StandardInput })
                .await?;
            if line.is_empty() || is_inline && line.trim_ascii_end() == b"\\." {
                exchange.has_read_rows = true;
                break;
            }
            data.extend(line);
        }
        Ok(data)
    }
}
