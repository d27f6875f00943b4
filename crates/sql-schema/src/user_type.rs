//! The types that users create.

use quorate_sql_types::Oid;
use serde::{Deserialize, Serialize};

/// The result of CREATE TYPE … AS ENUM.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Enum {
    /// Its OID.
    pub oid: Oid,
    /// Its schema.
    pub schema: Oid,
    /// Its name.
    pub name: String,
    /// The role that owns it.
    pub owner: Oid,
    /// In ascending order.
    pub labels: Vec<EnumLabel>,
}

/// A value of an enum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EnumLabel {
    /// Its row in `pg_enum`.
    pub oid: Oid,
    /// Its text form.
    pub name: String,
    /// What rows store. It never changes, and sorts as the label does.
    pub key: Vec<u8>,
}
