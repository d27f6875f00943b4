//! What can go wrong in the shell, and how a server's error is shown.

use std::io;
use std::path::{Path, PathBuf};

use quorate_sql_client::{ClientError, Report};
use unicode_width::UnicodeWidthStr as _;

use super::session::Fate;
use crate::cluster::ClusterError;
use crate::exit::Failure;
use crate::table::printable;

/// The characters of a long line that are shown before the caret, and in all.
const BEFORE_CARET: usize = 50;
const EXCERPT: usize = 66;

#[derive(Debug, thiserror::Error)]
pub(super) enum ShellError {
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error(transparent)]
    Terminal(#[from] io::Error),
    #[error("{}: {}", .0.display(), .1)]
    File(PathBuf, io::Error),
    /// The server's error, as [`explain`] shows it.
    #[error("{0}")]
    Refused(String),
    #[error("{0}\n{1}")]
    Lost(ClientError, Fate),
    #[error("the input is not UTF-8: convert it with iconv")]
    Encoding,
    #[error("unknown command \\{0}. \\? lists the commands")]
    Unknown(String),
    #[error("usage: {0}")]
    Usage(&'static str),
    #[error("{0}")]
    Impossible(&'static str),
    #[error("no table, view, index or sequence matches {0}")]
    NotFound(String),
    #[error("interrupted")]
    Interrupted,
    #[error("the transaction has no COMMIT, so it was rolled back")]
    Uncommitted,
    #[error("{0} of the statements failed")]
    Failures(u64),
}

pub(super) type Result<T = ()> = std::result::Result<T, ShellError>;

impl ShellError {
    pub(super) fn of_file(path: &Path) -> impl Fn(io::Error) -> Self {
        |error| Self::File(path.into(), error)
    }
}

impl Failure for ShellError {
    fn is_closed_pipe(&self) -> bool {
        matches!(self, Self::Terminal(error) if error.kind() == io::ErrorKind::BrokenPipe)
    }
}

/// Adds the faulty line of the statement, or of the server's internal query, below the message.
pub(super) fn explain(report: &Report, statement: Option<&str>) -> String {
    let place = |text: Option<&str>, letter| caret(text?, report.field(letter)?.parse().ok()?);
    let mut text = report.to_string();
    if let Some(lines) = place(statement, b'P').or_else(|| place(report.field(b'q'), b'p')) {
        let headline = report.0.iter().filter(|(letter, _)| b"SMC".contains(letter));
        text.insert_str(Report(headline.cloned().collect()).to_string().len(), &lines);
    }
    text
}

/// The position counts characters from 1, and can lie just behind the text.
fn caret(text: &str, position: usize) -> Option<String> {
    let mut offsets = text.char_indices().map(|(offset, _)| offset).chain([text.len()]);
    let (before, after) = text.split_at(offsets.nth(position.checked_sub(1)?)?);
    let number = 1 + before.matches(['\n', '\r']).count() - before.matches("\r\n").count();
    let (left, right) = (before.rsplit(['\n', '\r']).next()?, after.split(['\n', '\r']).next()?);
    let [left, right] = [left, right].map(|part| Vec::from_iter(part.chars()));
    let excess = (left.len() + right.len()).saturating_sub(EXCERPT);
    let cut_left = excess.min(left.len().saturating_sub(BEFORE_CARET));
    let cut_right = excess - cut_left;
    let dots = |cut| if cut > 0 { "..." } else { "" };
    let shown = |part: &[char]| printable(&String::from_iter(part).replace('\t', " "));
    let start = format!("LINE {number}: {}{}", dots(cut_left), shown(&left[cut_left..]));
    let end = shown(&right[..right.len() - cut_right]);
    Some(format!("\n{start}{end}{}\n{}^", dots(cut_right), " ".repeat(start.width())))
}
