//! The text so far, and its indentation.

use quorate_sql_types::{Result, SqlError, check_size, quote_identifier};

use crate::write_term::Casts;
use crate::{Item, Kind, Query, Range, Term};

/// Beyond this, PostgreSQL indents in smaller steps and wraps around.
const INDENT_MAX: usize = 40;

/// How many parentheses a text has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Style {
    /// Around each operation, as in a dump.
    Plain,
    /// Fewer, as psql shows it.
    Pretty,
}

/// Prints one expression or query. Each method fails with 54000 if the text is too large.
pub struct Writer {
    pub(crate) text: String,
    pub(crate) style: Style,
    pub(crate) indent: usize,
    pub(crate) ranges: Vec<Range>,
    /// The ranges of the open queries.
    pub(crate) open_ranges: Vec<usize>,
    /// The columns of each open query, under their final names.
    pub(crate) open_items: Vec<Vec<Item>>,
    /// Whether a column shows its range.
    pub(crate) qualifies: bool,
    pub(crate) failure: Option<SqlError>,
}

impl Writer {
    /// A writer for terms that refer to these ranges.
    pub fn new(style: Style, ranges: Vec<Range>) -> Self {
        let (text, open_ranges, open_items) = Default::default();
        Self {
            text,
            style,
            indent: 0,
            ranges,
            open_ranges,
            open_items,
            qualifies: false,
            failure: None,
        }
    }

    /// A default, a condition, or another expression on a row.
    pub fn expression(mut self, term: &Term) -> Result<String> {
        self.term(term, Casts::Explicit);
        self.finish()
    }

    /// An expression on several rows, such as OLD and NEW.
    pub fn qualified_expression(self, term: &Term) -> Result<String> {
        Self { qualifies: true, ..self }.expression(term)
    }

    /// An expression in the key of an index, where only a call needs no parentheses.
    pub fn index_key(mut self, term: &Term) -> Result<String> {
        let is_call = matches!(term, Term::Form(Kind::Call | Kind::CallLike, _));
        self.enclosed_if(!is_call, |out| out.term(term, Casts::Explicit));
        self.finish()
    }

    /// The query of a view whose columns have these names.
    pub fn view(mut self, query: &Query, names: &[&str]) -> Result<String> {
        self.query(query, crate::write_query::Labels { names, are_visible: true });
        self.push(";");
        self.finish()
    }

    fn finish(self) -> Result<String> {
        self.failure.map_or(Ok(self.text), Err)
    }

    pub(crate) fn push(&mut self, text: &str) {
        match check_size(self.text.len() + text.len()) {
            Ok(()) => self.text.push_str(text),
            Err(error) => self.failure = Some(error),
        }
    }

    pub(crate) fn name(&mut self, name: &str) {
        self.push(&quote_identifier(name));
    }

    pub(crate) fn range_name(&mut self, range: usize) {
        self.name(&self.ranges[range].name.clone());
    }

    pub(crate) fn is_plain(&self) -> bool {
        self.style == Style::Plain
    }

    pub(crate) fn enclosed_if(&mut self, is_needed: bool, write: impl FnOnce(&mut Self)) {
        self.push(if is_needed { "(" } else { "" });
        write(self);
        self.push(if is_needed { ")" } else { "" });
    }

    /// Starts a line.
    pub(crate) fn line(&mut self, indent: usize, text: &str) {
        self.text.truncate(self.text.trim_end_matches(' ').len());
        let width = indent.checked_sub(INDENT_MAX).map_or(indent, |excess| excess / 4 % INDENT_MAX);
        self.push(&format!("\n{:width$}{text}", ""));
    }
}
