//! The stored forms of partitions. They follow the rules of [`forms`](super::forms).

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::conversion::Stored;
use super::forms::{IndexColumn, Part};
use super::macros::{enums, structs};
use crate as working;

structs! {
    PartitionKey {
        1 strategy: PartitionStrategy [message, required],
        2 columns: Vec<IndexColumn> [message, repeated],
        3 reads: Vec<i32> [sint32, repeated],
        4 incomplete_indexes: Vec<u32> [uint32, repeated],
    }
    Partition {
        1 parent: u32 [uint32],
        2 bound: PartitionBound [message, required],
        3 key_collations: Vec<String> [string, repeated],
        4 inherited: Vec<Inherited> [message, repeated],
        5 is_detaching: bool [bool],
        6 key_aliases: Vec<KeyAlias> [message, repeated],
    }
    KeyAlias {
        1 key: u32 [uint32],
        2 oid: u32 [uint32],
        3 name: String [string],
    }
    Inherited {
        1 own: Part [message, required],
        2 from: u32 [uint32],
        3 is_local: bool [bool],
    }
    RangeBound {
        1 from: Vec<RangeLimit> [message, repeated],
        2 to: Vec<RangeLimit> [message, repeated],
    }
    ListBound {
        1 values: Vec<Bytes> [bytes = "bytes", repeated],
    }
    HashBound {
        1 modulus: u32 [uint32],
        2 remainder: u32 [uint32],
    }
}

enums! {
    PartitionStrategy in partition_strategy {
        1 Range [message],
        2 List [message],
        3 Hash [message],
    }
    PartitionBound in partition_bound {
        1 Default [message],
        2 Range(content: RangeBound) [message],
        3 List(content: ListBound) [message],
        4 Hash(content: HashBound) [message],
    }
    RangeLimit in range_limit {
        1 Min [message],
        2 Value(content: Vec<u8>) [bytes],
        3 Max [message],
    }
}
