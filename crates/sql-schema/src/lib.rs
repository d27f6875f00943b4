#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod catalog;
mod lock;
mod object;
mod relation;
mod rights;
mod storage;
mod table;

pub use catalog::{Catalog, CatalogVersion, SearchPath};
pub use lock::{RelationUse, RowLock, TableLock, Wait};
pub use object::{Database, Object, ObjectId, Role, Schema, Settings, Statistics, oids};
pub use relation::{Binding, ColumnRef, Relation, Sequence, StoredSql, View, VirtualTable};
pub use storage::{
    Conflict, Cursor, Direction, Evaluator, KeySpan, Locked, Locking, Pending, Program, Pushed,
    Reads, Row, RowChange, Scan, Storage,
};
pub use table::{
    Check, Column, ColumnId, Constraint, Generated, Identity, Index, IndexColumn, IndexKind,
    StorageId, Table, ValidFrom,
};
