//! The stored forms of range types and exclusion constraints. The rules of `forms` apply.

use serde::{Deserialize, Serialize};

use super::conversion::Stored;
use super::macros::{enums, structs};
use crate as working;

structs! {
    RangeType {
        1 oid: u32 [uint32],
        2 schema: u32 [uint32],
        3 name: String [string],
        4 owner: u32 [uint32],
        5 subtype: u64 [uint64],
        6 collation: Option<String> [string, optional],
        7 difference: Option<u32> [uint32, optional],
    }
}

enums! {
    ExclusionOperator in exclusion_operator {
        1 Equal [message],
        2 Overlaps [message],
        3 Adjacent [message],
    }
}
