//! The layout of aligned tables.

use std::io::{self, Write};

use quorate_sql_client::Row;
use unicode_width::UnicodeWidthStr as _;

use super::{Column, Expansion, Kind, Style, printable};

/// A longer value shifts the rest of its row, and pads no other row.
const WIDTH_MAX: usize = 120;

pub(super) struct Grid {
    style: Style,
    widths: Vec<usize>,
    is_expanded: bool,
}

impl Grid {
    pub(super) fn measure(style: &Style, columns: &[Column], rows: &[Row]) -> Self {
        let mut grid = Self { style: style.clone(), widths: Vec::new(), is_expanded: false };
        let mut total = 0;
        for (index, column) in columns.iter().enumerate() {
            let fields = rows.iter().filter_map(|row| row.get(index)).map(Option::as_deref);
            let lines = fields.chain([Some(&*column.name)]).flat_map(|field| grid.lines(field));
            let width = lines.map(|line| line.width()).max().unwrap_or(0);
            grid.widths.push(width.min(WIDTH_MAX));
            total += width + " | ".len();
        }
        grid.is_expanded = match style.expansion {
            Expansion::IfWide => style.screen_width.is_some_and(|width| total > width),
            other => other == Expansion::Always,
        };
        grid
    }

    pub(super) fn header(&self, names: &Row, out: &mut dyn Write) -> io::Result<()> {
        if self.is_expanded {
            return Ok(());
        }
        self.side_by_side(&[], names, out)?;
        let rules = self.widths.iter().map(|width| "-".repeat(width + 2));
        writeln!(out, "{}", Vec::from_iter(rules).join("+"))
    }

    pub(super) fn row(
        &self,
        number: usize,
        columns: &[Column],
        row: &Row,
        out: &mut dyn Write,
    ) -> io::Result<()> {
        if !self.is_expanded {
            return self.side_by_side(columns, row, out);
        }
        let names = Vec::from_iter(columns.iter().map(|column| printable(&column.name)));
        let left = names.iter().map(|name| name.width()).max().unwrap_or(0);
        let rule = left + " | ".len() + self.widths.iter().max().unwrap_or(&0);
        let rule = rule.min(self.style.screen_width.unwrap_or(WIDTH_MAX));
        writeln!(out, "{:-<rule$}", format!("-[ RECORD {number} ]"))?;
        for (mut name, field) in names.into_iter().zip(row) {
            for line in self.lines(field.as_deref()) {
                writeln!(out, "{name}{} | {line}", padding(&name, left))?;
                name.clear();
            }
        }
        Ok(())
    }

    /// A `+` marks a value that continues on the next line.
    fn side_by_side(&self, columns: &[Column], row: &Row, out: &mut dyn Write) -> io::Result<()> {
        let cells = Vec::from_iter(row.iter().map(|field| self.lines(field.as_deref())));
        for line in 0..cells.iter().map(Vec::len).max().unwrap_or(1) {
            let parts =
                cells.iter().zip(&self.widths).enumerate().map(|(index, (cell, &width))| {
                    let text = cell.get(line).map_or("", String::as_str);
                    let padding = padding(text, width);
                    match columns.get(index).map(|column| column.kind) {
                        Some(Kind::Number) if self.style.is_terminal => {
                            format!(" {padding}{text} ")
                        }
                        _ if line + 1 < cell.len() => format!(" {text}{padding}+"),
                        _ => format!(" {text}{padding} "),
                    }
                });
            writeln!(out, "{}", Vec::from_iter(parts).join("|").trim_end())?;
        }
        Ok(())
    }

    fn lines(&self, field: Option<&str>) -> Vec<String> {
        let text = field.unwrap_or(self.style.null());
        text.split(|c| c == '\n' && self.style.is_terminal).map(printable).collect()
    }
}

fn padding(text: &str, width: usize) -> String {
    " ".repeat(width.saturating_sub(text.width()))
}
