//! The functions on large objects. `lo_import` and `lo_export` would use a node's files, and have no body.

use super::effect::{SessionFunction, session};
use crate::registry::Definition;

pub(crate) const DEFINITIONS: &[Definition] = &[
    function("lo_creat, lo_create", LargeObjectFunction::Create),
    function("lo_from_bytea", LargeObjectFunction::FromBytes),
    function("lo_get", LargeObjectFunction::Get),
    function("lo_put", LargeObjectFunction::Put),
    function("lo_unlink", LargeObjectFunction::Unlink),
    function("lo_open", LargeObjectFunction::Open),
    function("lo_close", LargeObjectFunction::Close),
    function("loread", LargeObjectFunction::Read),
    function("lowrite", LargeObjectFunction::Write),
    function("lo_lseek", LargeObjectFunction::Seek),
    function("lo_lseek64", LargeObjectFunction::Seek64),
    function("lo_tell", LargeObjectFunction::Tell),
    function("lo_tell64", LargeObjectFunction::Tell64),
    function("lo_truncate", LargeObjectFunction::Truncate),
    function("lo_truncate64", LargeObjectFunction::Truncate64),
    function("has_largeobject_privilege", LargeObjectFunction::HasPrivilege),
    function("quorate.large_object_comment", LargeObjectFunction::Comment),
];

const fn function(selectors: &'static str, function: LargeObjectFunction) -> Definition {
    session(selectors, SessionFunction::LargeObject(function))
}

/// What a function does with a large object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LargeObjectFunction {
    /// `lo_creat`, `lo_create`
    Create,
    /// `lo_from_bytea`
    FromBytes,
    /// `lo_get`
    Get,
    /// `lo_put`
    Put,
    /// `lo_unlink`
    Unlink,
    /// `lo_open`
    Open,
    /// `lo_close`
    Close,
    /// `loread`
    Read,
    /// `lowrite`
    Write,
    /// `lo_lseek`
    Seek,
    /// `lo_lseek64`
    Seek64,
    /// `lo_tell`
    Tell,
    /// `lo_tell64`
    Tell64,
    /// `lo_truncate`
    Truncate,
    /// `lo_truncate64`
    Truncate64,
    /// `has_largeobject_privilege`
    HasPrivilege,
    /// `obj_description` for a large object, whose comment is a row and not a part of the catalog.
    Comment,
}
