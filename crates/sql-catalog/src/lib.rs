#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]
#![allow(warnings, missing_docs, clippy::unimplemented)]
use quorate_sql_schema::*;
use quorate_sql_types::*;
pub const PG_SETTINGS: Oid = 12104;
pub fn virtual_tables() -> Vec<VirtualTable> {
    Vec::new()
}
/// A row from named values. Other columns are NULL, or zero if they are NOT NULL.
pub fn row(table: &VirtualTable, values: &[(&str, Value)]) -> Vec<Value> {
    unimplemented!()
}
#[derive(Clone, Copy)]
pub struct Viewer<'a> {
    pub catalog: &'a Catalog,
    pub path: &'a SearchPath,
    pub user: Oid,
}
impl Viewer<'_> {
    pub fn rows(&self, table: &VirtualTable) -> Result<Vec<Vec<Value>>> {
        unimplemented!()
    }
    pub fn object_name(&self, ty: Type, oid: Oid) -> Option<String> {
        unimplemented!()
    }
    pub fn object_oid(&self, ty: Type, name: &str) -> Result<Oid> {
        unimplemented!()
    }
    pub fn function(&self, name: &str, arguments: &[Value]) -> Result<Value> {
        unimplemented!()
    }
}
