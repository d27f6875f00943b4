//! Prints the rows of a result.

mod grid;

use std::collections::BTreeSet;
use std::io::{self, IsTerminal as _, Write};

pub(crate) use quorate_range_node::{printable, printable_lines};

use quorate_sql_client::Row;
use quorate_sql_client::messages::data::FieldDescription;

use self::grid::Grid;

/// The rows that decide the widths. Later ones print as they arrive.
const MEASURED_ROWS_MAX: usize = 1000;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Format {
    Aligned,
    Unaligned,
    Csv,
    Json,
}

/// When an aligned table has a line for each column.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Expansion {
    Never,
    Always,
    IfWide,
}

#[derive(Clone)]
pub(crate) struct Style {
    pub(crate) format: Format,
    pub(crate) expansion: Expansion,
    /// Replaces the format's own text for NULL.
    pub(crate) null: Option<String>,
    pub(crate) has_header: bool,
    pub(crate) has_footer: bool,
    pub(crate) screen_width: Option<usize>,
    /// In a pipe, an aligned table has one line for each row, aligns left, and spells out NULL.
    pub(crate) is_terminal: bool,
}

impl Style {
    pub(crate) fn new(format: Format) -> Self {
        Self {
            format,
            expansion: Expansion::Never,
            null: None,
            has_header: true,
            has_footer: true,
            screen_width: None,
            is_terminal: io::stdout().is_terminal(),
        }
    }

    pub(crate) fn is_for_people(&self) -> bool {
        self.is_terminal && self.format == Format::Aligned
    }

    fn null(&self) -> &str {
        self.null.as_deref().unwrap_or(match self.format {
            Format::Aligned if self.is_terminal => "∅",
            Format::Aligned => "NULL",
            _ => "",
        })
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Text,
    Number,
    Boolean,
    Json,
}

pub(crate) struct Column {
    pub(crate) name: String,
    pub(crate) kind: Kind,
}

impl Column {
    pub(crate) fn text(name: &str) -> Self {
        Self { name: name.into(), kind: Kind::Text }
    }
}

impl From<&FieldDescription> for Column {
    fn from(field: &FieldDescription) -> Self {
        // The OIDs of bool; of the integers, oid, the floats and numeric; of json and jsonb.
        let kind = match field.type_id {
            16 => Kind::Boolean,
            20 | 21 | 23 | 26 | 700 | 701 | 1700 => Kind::Number,
            114 | 3802 => Kind::Json,
            _ => Kind::Text,
        };
        Self { name: field.name.clone(), kind }
    }
}

pub(crate) struct Table {
    style: Style,
    columns: Vec<Column>,
    waiting: Vec<Row>,
    /// Set once the header is out.
    grid: Option<Grid>,
    printed: usize,
}

impl Table {
    pub(crate) fn new(style: &Style, mut columns: Vec<Column>) -> Self {
        if style.format == Format::Json {
            number_repeated_names(&mut columns);
        }
        Self { style: style.clone(), columns, waiting: Vec::new(), grid: None, printed: 0 }
    }

    pub(crate) fn print(
        mut self,
        rows: impl IntoIterator<Item = Row>,
        out: &mut dyn Write,
    ) -> io::Result<()> {
        rows.into_iter().try_for_each(|row| self.push(row, out))?;
        self.finish(out)
    }

    pub(crate) fn push(&mut self, row: Row, out: &mut dyn Write) -> io::Result<()> {
        self.waiting.push(row);
        self.advance(out)
    }

    /// Prints what need not wait for further rows.
    pub(crate) fn advance(&mut self, out: &mut dyn Write) -> io::Result<()> {
        let measures = self.style.format == Format::Aligned && self.grid.is_none();
        if measures && self.waiting.len() < MEASURED_ROWS_MAX { Ok(()) } else { self.drain(out) }
    }

    pub(crate) fn finish(mut self, out: &mut dyn Write) -> io::Result<()> {
        self.drain(out)?;
        let Style { format, has_header, has_footer, .. } = self.style;
        if has_header && has_footer && matches!(format, Format::Aligned | Format::Unaligned) {
            writeln!(out, "({} {})", self.printed, if self.printed == 1 { "row" } else { "rows" })?;
        }
        Ok(())
    }

    fn drain(&mut self, out: &mut dyn Write) -> io::Result<()> {
        let Self { style, columns, waiting, .. } = self;
        let needs_header = self.grid.is_none() && style.has_header;
        let grid = self.grid.get_or_insert_with(|| Grid::measure(style, columns, waiting));
        if needs_header {
            let names = Vec::from_iter(columns.iter().map(|column| Some(column.name.clone())));
            match style.format {
                Format::Aligned => grid.header(&names, out)?,
                Format::Json => {}
                _ => writeln!(out, "{}", separated(style, names))?,
            }
        }
        for row in waiting.drain(..) {
            self.printed += 1;
            match style.format {
                Format::Aligned => grid.row(self.printed, columns, &row, out)?,
                Format::Json => writeln!(out, "{}", object(columns, row))?,
                _ => writeln!(out, "{}", separated(style, row))?,
            }
        }
        Ok(())
    }
}

fn separated(style: &Style, row: Row) -> String {
    let is_csv = style.format == Format::Csv;
    let fields = row.into_iter().map(|field| match field {
        None => style.null().into(),
        Some(text) if is_csv && (text.is_empty() || text.contains([',', '"', '\n', '\r'])) => {
            format!("\"{}\"", text.replace('"', "\"\""))
        }
        Some(text) => text,
    });
    let line = Vec::from_iter(fields).join(if is_csv { "," } else { "|" });
    if style.is_terminal { printable_lines(&line) } else { line }
}

/// Readers of JSON keep only one value for each key.
fn number_repeated_names(columns: &mut [Column]) {
    let mut taken = BTreeSet::from_iter(columns.iter().map(|column| column.name.clone()));
    let mut seen = BTreeSet::new();
    for column in columns.iter_mut().filter(|column| !seen.insert(column.name.clone())) {
        let mut names = (2..usize::MAX).map(|number| format!("{}_{number}", column.name));
        column.name = names.find(|name| taken.insert(name.clone())).unwrap_or_default();
    }
}

fn object(columns: &[Column], row: Row) -> String {
    let string = |text: &str| serde_json::Value::from(text).to_string();
    let members = columns.iter().zip(row).map(|(column, field)| {
        let value = match (column.kind, field) {
            (_, None) => "null".into(),
            (Kind::Boolean, Some(text)) => (text == "t").to_string(),
            // JSON has no NaN or Infinity.
            (Kind::Number, Some(text)) if text.ends_with(|c: char| c.is_ascii_digit()) => text,
            (Kind::Json, Some(text)) => text.replace(['\n', '\r'], " "),
            (_, Some(text)) => string(&text),
        };
        format!("{}: {value}", string(&column.name))
    });
    format!("{{{}}}", Vec::from_iter(members).join(", "))
}
