//! The stored forms of tuning clauses. The rules of `forms` apply.

use serde::{Deserialize, Serialize};

use super::conversion::Stored;
use super::forms::StoredSql;
use super::macros::{enums, structs};
use crate as working;

structs! {
    ColumnTuning {
        1 storage: Option<ColumnStorage> [message, optional],
        2 compression: Option<Compression> [message, optional],
        3 options: Vec<String> [string, repeated],
    }
    StatisticsObject {
        1 oid: u32 [uint32],
        2 schema: u32 [uint32],
        3 name: String [string],
        4 owner: u32 [uint32],
        5 table: u32 [uint32],
        6 columns: Vec<i32> [sint32, repeated],
        7 expressions: Vec<StoredSql> [message, repeated],
        8 kinds: Vec<String> [string, repeated],
        9 target: Option<u32> [uint32, optional],
    }
}

enums! {
    ColumnStorage in column_storage {
        1 Plain [message],
        2 External [message],
        3 Extended [message],
        4 Main [message],
    }
    Compression in compression {
        1 Pglz [message],
        2 Lz4 [message],
    }
}
