//! The stored form of a policy. It follows the rules of [`forms`](super::forms).

use serde::{Deserialize, Serialize};

use super::conversion::Stored;
use super::forms::StoredSql;
use super::macros::{enums, structs};
use crate::policy as working;

structs! {
    Policy {
        1 oid: u32 [uint32],
        2 name: String [string],
        3 command: PolicyCommand [message, required],
        4 is_restrictive: bool [bool],
        5 roles: Vec<u32> [uint32, repeated],
        6 using: Option<StoredSql> [message, optional],
        7 check: Option<StoredSql> [message, optional],
    }
}

enums! {
    PolicyCommand in policy_command {
        1 All [message],
        2 Select [message],
        3 Insert [message],
        4 Update [message],
        5 Delete [message],
    }
}
