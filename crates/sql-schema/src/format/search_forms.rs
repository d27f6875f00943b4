//! The stored forms of text search objects. They follow the rules of [`forms`](super::forms).

use serde::{Deserialize, Serialize};

use super::conversion::Stored;
use super::macros::structs;

mod working {
    pub(super) use quorate_sql_types::search::{DictionarySettings, Mapping};

    pub(super) use crate::{SearchConfiguration, SearchDictionary};
}

structs! {
    SearchConfiguration {
        1 oid: u32 [uint32],
        2 schema: u32 [uint32],
        3 name: String [string],
        4 owner: u32 [uint32],
        5 mappings: Vec<Mapping> [message, repeated],
    }
    Mapping {
        1 token_type: u32 [uint32],
        2 dictionaries: Vec<u32> [uint32, repeated],
    }
    SearchDictionary {
        1 oid: u32 [uint32],
        2 schema: u32 [uint32],
        3 name: String [string],
        4 owner: u32 [uint32],
        5 settings: DictionarySettings [message, required],
    }
    DictionarySettings {
        1 template: u32 [uint32],
        2 options: String [string],
    }
}
