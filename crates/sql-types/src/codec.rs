//! The interface; the next commit brings the implementation.
#![allow(warnings, missing_docs, clippy::unimplemented)]
use crate::*;
use serde::{Deserialize, Serialize};
/// The container stores this, and calls `check_version`. It covers keys too.
pub const VERSION: u8 = 1;
pub fn check_version(version: u8) -> Result<()> {
    unimplemented!()
}
/// Self-describing, NULL included.
pub fn encode(value: &Value, out: &mut Vec<u8>) {
    unimplemented!()
}
pub fn decode(input: &mut &[u8]) -> Result<Value> {
    unimplemented!()
}
pub fn skip(input: &mut &[u8]) -> Result<()> {
    unimplemented!()
}
pub fn put_varint(number: u64, out: &mut Vec<u8>) {
    unimplemented!()
}
pub fn take_varint(input: &mut &[u8]) -> Result<u64> {
    unimplemented!()
}
impl Serialize for Value {
    fn serialize<S: serde::Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        unimplemented!()
    }
}
impl<'de> Deserialize<'de> for Value {
    fn deserialize<D: serde::Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        unimplemented!()
    }
}
