//! The functions with which tools ask for one fact about an object. `sql-catalog` implements them.

use crate::CatalogFunction;
use crate::registry::{Body, Definition, define};

pub(crate) const DEFINITIONS: &[Definition] = &[
    inquiry("oidvectortypes", Inquiry::TypeNames),
    inquiry("makeaclitem", Inquiry::MakeAclItem),
    inquiry("pg_get_acl", Inquiry::StoredAcl),
    inquiry("has_language_privilege", Inquiry::LanguagePrivilege),
    inquiry("has_tablespace_privilege", Inquiry::TablespacePrivilege),
    inquiry("has_parameter_privilege", Inquiry::SettingPrivilege),
    inquiry("has_server_privilege", Inquiry::ServerPrivilege),
    inquiry("has_foreign_data_wrapper_privilege", Inquiry::WrapperPrivilege),
    inquiry("pg_relation_filenode", Inquiry::StorageOf),
    inquiry("pg_filenode_relation", Inquiry::RelationWithStorage),
    inquiry("pg_relation_is_updatable", Inquiry::RelationIsUpdatable),
    inquiry("pg_column_is_updatable", Inquiry::ColumnIsUpdatable),
    inquiry("pg_indexam_has_property", Inquiry::MethodProperty),
    inquiry("pg_index_has_property", Inquiry::IndexProperty),
    inquiry("pg_index_column_has_property", Inquiry::IndexColumnProperty),
    inquiry("_pg_index_position", Inquiry::IndexPosition),
    inquiry("_pg_truetypid", Inquiry::TrueType),
    inquiry("_pg_truetypmod", Inquiry::TrueTypmod),
    inquiry("_pg_interval_type", Inquiry::IntervalFields),
    inquiry("pg_sequence_parameters", Inquiry::SequenceParameters),
    inquiry("pg_tablespace_databases", Inquiry::TablespaceDatabases),
];

const fn inquiry(name: &'static str, inquiry: Inquiry) -> Definition {
    define(name, Body::Catalog(CatalogFunction::Inquiry(inquiry)))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Inquiry {
    /// `oidvectortypes`
    TypeNames,
    /// `makeaclitem`
    MakeAclItem,
    /// `pg_get_acl`
    StoredAcl,
    /// `has_language_privilege`
    LanguagePrivilege,
    /// `has_tablespace_privilege`
    TablespacePrivilege,
    /// `has_parameter_privilege`
    SettingPrivilege,
    /// `has_server_privilege`
    ServerPrivilege,
    /// `has_foreign_data_wrapper_privilege`
    WrapperPrivilege,
    /// `pg_relation_filenode`
    StorageOf,
    /// `pg_filenode_relation`
    RelationWithStorage,
    /// `pg_relation_is_updatable`
    RelationIsUpdatable,
    /// `pg_column_is_updatable`
    ColumnIsUpdatable,
    /// `pg_indexam_has_property`
    MethodProperty,
    /// `pg_index_has_property`
    IndexProperty,
    /// `pg_index_column_has_property`
    IndexColumnProperty,
    /// `_pg_index_position`
    IndexPosition,
    /// `_pg_truetypid`
    TrueType,
    /// `_pg_truetypmod`
    TrueTypmod,
    /// `_pg_interval_type`
    IntervalFields,
    /// `pg_sequence_parameters`
    SequenceParameters,
    /// `pg_tablespace_databases`
    TablespaceDatabases,
    /// Whether the current user is a superuser. SQL cannot call it.
    IsSuperuser,
}
