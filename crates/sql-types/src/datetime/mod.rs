//! The interface; the next commit brings the implementation.
#![allow(warnings, missing_docs, clippy::unimplemented)]
use crate::*;
use serde::{Deserialize, Serialize};
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Date(pub i32);
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Time(pub i64);
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Timestamp(pub i64);
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TimeTz {
    pub time: Time,
    pub offset: i32,
}
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Interval {
    pub months: i32,
    pub days: i32,
    pub micros: i64,
}
impl Interval {
    pub fn span(self) -> i128 {
        unimplemented!()
    }
}
impl TimeTz {
    pub(crate) fn sort_key(self) -> (i64, i32) {
        unimplemented!()
    }
}
impl Timestamp {
    pub fn from_unix_micros(micros: i64) -> Self {
        unimplemented!()
    }
}
#[derive(Clone, Debug)]
pub struct TimeZone {}
impl TimeZone {
    pub const UTC: Self = Self {};
    /// The value of SET: a name, hours, or `INTERVAL '…'`.
    pub fn parse(text: &str) -> Result<Self> {
        unimplemented!()
    }
    pub fn name(&self) -> &str {
        unimplemented!()
    }
}
