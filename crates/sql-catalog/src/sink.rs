//! Collects the rows of a virtual table, and computes only the columns that the query reads.

use quorate_sql_schema::{Class, Column, Row, VirtualScan};
use quorate_sql_types::work;
use quorate_sql_types::{Oid, Type, Value};

/// Adds a row to a [`Sink`], as `column = value` pairs. Other columns are NULL, or zero if they are
/// NOT NULL. It skips a name that the table lacks, so similar tables can share their code.
#[macro_export]
macro_rules! emit {
    ($sink:expr, $($column:ident = $value:expr),+ $(,)?) => {{
        $crate::fill!($sink, $($column = $value),+);
        $sink.end_row();
    }};
}

/// Sets some columns of the row that the next [`emit!`] adds.
#[macro_export]
macro_rules! fill {
    ($sink:expr, $($column:ident = $value:expr),+ $(,)?) => {{
        $(if let Some(cell) = $sink.cell(stringify!($column)) {
            *cell = $crate::Cell::value($value);
        })+
    }};
}

/// The rows of one scan.
pub struct Sink<'a> {
    pub(crate) scan: VirtualScan<'a>,
    /// The names and positions of the columns to compute.
    wanted: Vec<(&'a str, usize)>,
    /// Empty before its first cell.
    row: Row,
    rows: Vec<Row>,
}

impl<'a> Sink<'a> {
    /// A sink without rows.
    pub fn new(scan: VirtualScan<'a>) -> Self {
        let positions = scan.columns.iter().chain(scan.equal.iter().map(|(position, _)| position));
        let named = positions.filter_map(|&position| {
            Some((scan.table.columns.get(position)?.name.as_str(), position))
        });
        Self { scan, wanted: named.collect(), row: Row::new(), rows: Vec::new() }
    }

    /// A value of the next row, if the query needs it.
    pub fn cell(&mut self, name: &str) -> Option<&mut Value> {
        let (_, position) = *self.wanted.iter().find(|(wanted, _)| *wanted == name)?;
        Some(&mut self.open_row()[position])
    }

    /// Sets these numeric columns of the next row to zero.
    pub fn fill_zeros(&mut self, is_zero: impl Fn(&str) -> bool) {
        self.open_row();
        for &(_, position) in self.wanted.iter().filter(|(name, _)| is_zero(name)) {
            match self.scan.table.columns[position].ty {
                Type::FLOAT8 => self.row[position] = Value::Float8(0.0),
                ty if ty.is_integer() => self.row[position] = Value::Int(0),
                _ => {}
            }
        }
    }

    /// Keeps the row if it has the values that the scan asks for.
    pub fn end_row(&mut self) {
        work::spend(8 + self.wanted.len());
        let (equal, row) = (self.scan.equal, self.open_row());
        if equal
            .iter()
            .all(|(position, value)| row.get(*position).is_none_or(|found| found == value))
        {
            self.rows.push(std::mem::take(&mut self.row));
        }
        self.row.clear();
    }

    /// The latest row that it has kept.
    pub fn last_row(&self) -> Option<&Row> {
        self.rows.last()
    }

    pub fn finish(self) -> Vec<Row> {
        self.rows
    }

    /// The only value of this column that the scan asks for.
    pub fn sought(&self, name: &str) -> Option<&'a Value> {
        let is_named = |position: usize| {
            self.scan.table.columns.get(position).is_some_and(|column| column.name == name)
        };
        self.scan.equal.iter().find(|(position, _)| is_named(*position)).map(|(_, value)| value)
    }

    /// Sets the columns of the next row from a whole row of the same table.
    pub(crate) fn copy(&mut self, row: &[Value]) {
        self.open_row();
        self.wanted.iter().for_each(|&(_, position)| self.row[position] = row[position].clone());
    }

    fn open_row(&mut self) -> &mut Row {
        if self.row.is_empty() {
            let columns = &self.scan.table.columns;
            self.row.resize_with(columns.len(), Value::default);
            self.wanted
                .iter()
                .for_each(|&(_, position)| self.row[position] = blank(&columns[position]));
        }
        &mut self.row
    }
}

fn blank(column: &Column) -> Value {
    match column.ty {
        _ if column.not_null.is_none() => Value::Null,
        Type::BOOL => false.into(),
        Type::CHAR => Value::Char(0),
        Type::FLOAT4 => Value::Float4(0.0),
        ty if ty.holds_oid() => Value::Oid(0),
        ty if ty.is_integer() => Value::Int(0),
        _ => Value::Null,
    }
}

/// What [`emit!`] accepts. A `u32` is an OID, a `u8` a `"char"`, and an empty list NULL.
pub trait Cell {
    fn value(self) -> Value;
}

macro_rules! cells {
    ($($($ty:ty),+ => $convert:expr;)+) => {
        $($(impl Cell for $ty {
            fn value(self) -> Value {
                $convert(self)
            }
        })+)+
    };
}

cells! {
    Value, bool, i16, i32, i64, f32, f64 => Value::from;
    &str, &String, String => Value::text;
    Oid => Value::Oid;
    Class => |class| Value::Oid(class as Oid);
    u8 => Value::Char;
    usize, u64 => |count| Value::Int(count as i64);
    Type => |ty: Type| Value::Oid(ty.oid());
}

impl<T: Cell> Cell for Option<T> {
    fn value(self) -> Value {
        self.map_or(Value::Null, T::value)
    }
}

impl<T: Cell> Cell for Vec<T> {
    fn value(self) -> Value {
        if self.is_empty() {
            Value::Null
        } else {
            Value::array(self.into_iter().map(T::value).collect())
        }
    }
}
