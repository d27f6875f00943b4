//! Prints the rows of a result.

use std::io::{self, Write};

use quorate_sql_client::Row;

/// The rows that decide the widths. Later ones print as they arrive.
const MEASURED_ROWS_MAX: usize = 1000;
/// A longer value shifts the rest of its row, and pads no other row.
const WIDTH_MAX: usize = 120;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Style {
    Aligned,
    Csv,
}

/// Its first row has the names of the columns.
pub(crate) struct Table {
    style: Style,
    waiting: Vec<Vec<String>>,
    widths: Option<Vec<usize>>,
    rows: usize,
}

impl Table {
    pub(crate) fn new(style: Style) -> Self {
        Self { style, waiting: Vec::new(), widths: None, rows: 0 }
    }

    pub(crate) fn push(&mut self, row: Row, out: &mut impl Write) -> io::Result<()> {
        if self.style == Style::Csv {
            let fields = row.into_iter().map(|field| field.map(quoted).unwrap_or_default());
            return writeln!(out, "{}", Vec::from_iter(fields).join(","));
        }
        self.rows += 1;
        self.waiting
            .push(row.iter().map(|it| it.as_deref().map_or("NULL".into(), printable)).collect());
        if self.rows > MEASURED_ROWS_MAX { self.print(out) } else { Ok(()) }
    }

    pub(crate) fn finish(mut self, out: &mut impl Write) -> io::Result<()> {
        let Some(rows) = self.rows.checked_sub(1) else { return Ok(()) };
        self.print(out)?;
        writeln!(out, "({rows} {})", if rows == 1 { "row" } else { "rows" })
    }

    fn print(&mut self, out: &mut impl Write) -> io::Result<()> {
        let mut needs_rule = self.widths.is_none();
        let width = |column| {
            let fields = self.waiting.iter().filter_map(|row| row.get(column));
            fields.map(|field: &String| field.chars().count()).max().unwrap_or(0).min(WIDTH_MAX)
        };
        let widths =
            self.widths.get_or_insert_with(|| (0..self.waiting[0].len()).map(width).collect());
        for row in self.waiting.drain(..) {
            let fields =
                row.iter().zip(&*widths).map(|(field, &width)| format!(" {field:width$} "));
            writeln!(out, "{}", Vec::from_iter(fields).join("|").trim_end())?;
            if std::mem::take(&mut needs_rule) {
                let rules = widths.iter().map(|width| "-".repeat(width + 2));
                writeln!(out, "{}", Vec::from_iter(rules).join("+"))?;
            }
        }
        Ok(())
    }
}

fn quoted(field: String) -> String {
    if field.is_empty() || field.contains([',', '"', '\n', '\r']) {
        return format!("\"{}\"", field.replace('"', "\"\""));
    }
    field
}

/// Stored text must not control the terminal.
pub(crate) fn printable(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    for c in text.chars() {
        if c.is_control() { shown.extend(c.escape_default()) } else { shown.push(c) }
    }
    shown
}
