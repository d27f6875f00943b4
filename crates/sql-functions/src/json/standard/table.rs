//! The rows of `JSON_TABLE`, before their columns are computed.
//!
//! A row has two fields for each path: its item, and the number of that item. Both are NULL for a
//! path that has no part in the row. Each item of a path joins the rows of its nested paths, which
//! follow each other. If those have none, it is a row by itself.

use quorate_sql_types::{
    Collation, FormatContext, FormatSettings, Jsonb, Result, Type, Value, work,
};

use super::{JsonVariable, malformed};
use crate::Rows;
use crate::json::path::{Kept, Passed, Search, is_about_data};

/// The paths of a table.
#[derive(Clone, Debug, PartialEq)]
pub struct JsonTable {
    /// In the order of the text, so each follows its parent.
    pub paths: Vec<NestedPath>,
    /// `PASSING`.
    pub variables: Vec<JsonVariable>,
    /// That of the database, for `like_regex`.
    pub collation: Collation,
    /// `ERROR ON ERROR`.
    pub raises_errors: bool,
}

/// One of those paths.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct NestedPath {
    /// The place of the path on whose items it runs. The first path runs on the document.
    pub parent: Option<usize>,
}

/// Walks the paths depth first.
struct Walk {
    table: JsonTable,
    paths: Vec<Value>,
    variables: Vec<Passed>,
    settings: FormatSettings,
    /// The paths of the current row, from the outermost.
    open: Vec<Level>,
}

struct Level {
    path: usize,
    rest: std::vec::IntoIter<Kept>,
    /// `None` between two items.
    item: Option<Jsonb>,
    number: i64,
    /// Where to look for the item's next nested path.
    next_nested: usize,
    has_nested_rows: bool,
}

impl JsonTable {
    /// The field with the item of the path at this place.
    pub fn item_field(path: usize) -> usize {
        2 * path
    }

    /// The field with the number of that item.
    pub fn number_field(path: usize) -> usize {
        2 * path + 1
    }

    /// Starts the rows. Arguments may be NULL.
    pub fn rows(&self, arguments: &[Value], context: &dyn FormatContext) -> Result<Rows> {
        let [document, rest @ ..] = arguments else { return Err(malformed()) };
        let Value::Jsonb(document) = document else { return Ok(Box::new(std::iter::empty())) };
        let (paths, values) = rest.split_at_checked(self.paths.len()).ok_or_else(malformed)?;
        let mut walk = Walk {
            table: self.clone(),
            paths: paths.to_vec(),
            variables: Passed::all(&self.variables, values, context)?,
            settings: context.settings().clone(),
            open: Vec::new(),
        };
        walk.open(0, document)?;
        Ok(Box::new(std::iter::from_fn(move || walk.next_row().transpose())))
    }
}

impl Walk {
    fn open(&mut self, place: usize, document: &Jsonb) -> Result<()> {
        let Some(Value::JsonPath(path)) = self.paths.get(place) else { return Err(malformed()) };
        let is_silent = !self.table.raises_errors;
        let search = Search {
            path,
            variables: &self.variables,
            session: Some(&self.settings),
            collation: self.table.collation,
            is_silent,
        };
        let items = match search.items(document) {
            Err(error) if is_silent && is_about_data(&error) => Vec::new(),
            items => items?,
        };
        if let Some(parent) = self.open.last_mut() {
            parent.has_nested_rows |= !items.is_empty();
        }
        let rest = items.into_iter();
        self.open.push(Level {
            path: place,
            rest,
            item: None,
            number: 0,
            next_nested: 0,
            has_nested_rows: false,
        });
        Ok(())
    }

    fn next_row(&mut self) -> Result<Option<Value>> {
        while let Some(level) = self.open.last_mut() {
            work::spend(self.paths.len());
            // Take the innermost path's next item, or return to its parent.
            let Some(item) = level.item.clone() else {
                match level.rest.next() {
                    Some(next) => level.start(next.to_document()?),
                    None => drop(self.open.pop()),
                }
                continue;
            };

            // Enter the item's next nested path. After the last, the item is done.
            let is_child = |place: &usize| self.table.paths[*place].parent == Some(level.path);
            if let Some(nested) = (level.next_nested..self.paths.len()).find(is_child) {
                level.next_nested = nested + 1;
                self.open(nested, &item)?;
                continue;
            }
            let row = (!level.has_nested_rows).then(|| self.row());
            self.open.last_mut().expect("it has the item").item = None;
            if row.is_some() {
                return Ok(row);
            }
        }
        Ok(None)
    }

    fn row(&self) -> Value {
        let mut fields = vec![Value::Null; 2 * self.paths.len()];
        for level in &self.open {
            fields[JsonTable::item_field(level.path)] = level.item.clone().into();
            fields[JsonTable::number_field(level.path)] = level.number.into();
        }
        Value::record([Type::JSONB, Type::INT4].repeat(self.paths.len()), fields)
    }
}

impl Level {
    fn start(&mut self, item: Jsonb) {
        self.item = Some(item);
        self.number += 1;
        self.next_nested = self.path + 1;
        self.has_nested_rows = false;
    }
}
