//! Containers for rows that move to a temporary file when they outgrow their memory.

mod array;
mod buffer;
mod file;
mod sorter;
mod table;

pub use array::{Finger, RowArray};
pub use buffer::{BufferPosition, RowBuffer};
pub(crate) use sorter::{SortColumn, Sorter};
pub(crate) use table::{RowTable, Wanted, hash_of};
