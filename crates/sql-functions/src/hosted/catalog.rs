//! The functions that read the catalog. `sql-catalog` implements them.

use quorate_sql_types::Type;

use crate::registry::{Body, Definition, define, scalar};

pub(crate) const DEFINITIONS: &[Definition] = &[
    catalog("acldefault", CatalogFunction::AclDefault),
    catalog("aclexplode", CatalogFunction::AclExplode),
    catalog("col_description, shobj_description", CatalogFunction::Description),
    catalog("obj_description", CatalogFunction::Description).role(crate::Role::Comment),
    catalog("pg_basetype", CatalogFunction::BaseType),
    catalog("pg_describe_object", CatalogFunction::DescribeObject),
    catalog("pg_identify_object", CatalogFunction::IdentifyObject),
    catalog("pg_identify_object_as_address", CatalogFunction::ObjectNames),
    catalog("pg_get_object_address", CatalogFunction::FindObject),
    catalog("current_schema", CatalogFunction::CurrentSchema),
    catalog("current_schemas", CatalogFunction::CurrentSchemas),
    catalog("satisfies_hash_partition", CatalogFunction::SatisfiesHashPartition),
    catalog("format_type", CatalogFunction::FormatType),
    catalog("pg_available_extensions", CatalogFunction::AvailableExtensions),
    catalog("pg_get_constraintdef", CatalogFunction::ConstraintDefinition),
    catalog("pg_get_expr", CatalogFunction::Expression),
    catalog("pg_get_function_arg_default", CatalogFunction::ArgumentDefault),
    catalog("pg_get_function_arguments", CatalogFunction::FunctionArguments),
    catalog("pg_get_function_identity_arguments", CatalogFunction::FunctionIdentity),
    catalog("pg_get_function_sqlbody", CatalogFunction::FunctionBody),
    catalog("pg_get_triggerdef", CatalogFunction::TriggerDefinition),
    catalog("pg_get_function_result", CatalogFunction::FunctionResult),
    catalog("pg_get_functiondef", CatalogFunction::FunctionDefinition),
    catalog("pg_get_indexdef", CatalogFunction::IndexDefinition),
    catalog("pg_get_keywords", CatalogFunction::Keywords),
    catalog("pg_get_publication_tables", CatalogFunction::PublicationTables),
    catalog("pg_get_replica_identity_index", CatalogFunction::ReplicaIdentityIndex),
    catalog("pg_get_ruledef", CatalogFunction::RuleDefinition),
    catalog("pg_get_serial_sequence", CatalogFunction::SerialSequence),
    catalog("pg_get_statisticsobjdef", CatalogFunction::StatisticsDefinition),
    catalog("pg_get_statisticsobjdef_columns", CatalogFunction::StatisticsColumns),
    catalog("pg_get_statisticsobjdef_expressions", CatalogFunction::StatisticsExpressions),
    catalog("pg_statistics_obj_is_visible", CatalogFunction::IsVisible(Searched::Statistics)),
    catalog("pg_get_userbyid", CatalogFunction::RoleName),
    catalog("pg_get_viewdef", CatalogFunction::ViewDefinition),
    catalog("pg_is_other_temp_schema", CatalogFunction::IsOtherTemporarySchema),
    catalog("pg_my_temp_schema", CatalogFunction::TemporarySchema),
    catalog("pg_options_to_table", CatalogFunction::OptionsToTable),
    catalog("pg_relation_is_publishable", CatalogFunction::IsPublishable),
    catalog("row_security_active", CatalogFunction::RowSecurityActive),
    catalog("to_regtypemod", CatalogFunction::TypeModifier),
    catalog("to_regclass", CatalogFunction::FindOid(Type::REGCLASS)),
    catalog("to_regcollation", CatalogFunction::FindOid(Type::REGCOLLATION)),
    catalog("to_regnamespace", CatalogFunction::FindOid(Type::REGNAMESPACE)),
    catalog("to_regoperator", CatalogFunction::FindOid(Type::REGOPERATOR)),
    catalog("to_regproc", CatalogFunction::FindOid(Type::REGPROC)),
    catalog("to_regprocedure", CatalogFunction::FindOid(Type::REGPROCEDURE)),
    catalog("to_regrole", CatalogFunction::FindOid(Type::REGROLE)),
    catalog("to_regtype", CatalogFunction::FindOid(Type::REGTYPE)),
    catalog("has_any_column_privilege", CatalogFunction::HasPrivilege(Subject::AnyColumn)),
    catalog("has_column_privilege", CatalogFunction::HasPrivilege(Subject::Column)),
    catalog("has_database_privilege", CatalogFunction::HasPrivilege(Subject::Database)),
    catalog("has_function_privilege", CatalogFunction::HasPrivilege(Subject::Function)),
    catalog("pg_has_role", CatalogFunction::HasPrivilege(Subject::Role)),
    catalog("has_schema_privilege", CatalogFunction::HasPrivilege(Subject::Schema)),
    catalog("has_sequence_privilege", CatalogFunction::HasPrivilege(Subject::Sequence)),
    catalog("has_table_privilege", CatalogFunction::HasPrivilege(Subject::Table)),
    catalog("has_type_privilege", CatalogFunction::HasPrivilege(Subject::Type)),
    catalog("pg_collation_is_visible", CatalogFunction::IsVisible(Searched::Collation)),
    catalog("pg_function_is_visible", CatalogFunction::IsVisible(Searched::Function)),
    catalog("pg_operator_is_visible", CatalogFunction::IsVisible(Searched::Operator)),
    catalog("pg_opclass_is_visible", CatalogFunction::IsVisible(Searched::OperatorClass)),
    catalog("pg_opfamily_is_visible", CatalogFunction::IsVisible(Searched::OperatorFamily)),
    catalog("pg_table_is_visible", CatalogFunction::IsVisible(Searched::Relation)),
    catalog("pg_ts_config_is_visible", CatalogFunction::IsVisible(Searched::SearchConfiguration)),
    catalog("pg_ts_dict_is_visible", CatalogFunction::IsVisible(Searched::SearchDictionary)),
    catalog("pg_ts_parser_is_visible", CatalogFunction::IsVisible(Searched::SearchParser)),
    catalog("pg_ts_template_is_visible", CatalogFunction::IsVisible(Searched::SearchTemplate)),
    catalog("pg_type_is_visible", CatalogFunction::IsVisible(Searched::Type)),
    catalog("_pg_char_max_length", CatalogFunction::TypeSize(TypeSize::Characters)),
    catalog("_pg_char_octet_length", CatalogFunction::TypeSize(TypeSize::Bytes)),
    catalog("_pg_numeric_precision", CatalogFunction::TypeSize(TypeSize::Precision)),
    catalog("_pg_numeric_precision_radix", CatalogFunction::TypeSize(TypeSize::Radix)),
    catalog("_pg_numeric_scale", CatalogFunction::TypeSize(TypeSize::Scale)),
    catalog("_pg_datetime_precision", CatalogFunction::TypeSize(TypeSize::FractionDigits)),
    catalog("pg_get_partition_constraintdef", CatalogFunction::PartitionConstraint),
    catalog("pg_get_partkeydef", CatalogFunction::PartitionKey),
    catalog("pg_partition_ancestors", CatalogFunction::PartitionAncestors),
    catalog("pg_partition_tree", CatalogFunction::PartitionTree),
    catalog("pg_partition_root", CatalogFunction::PartitionRoot),
    // The built-in tablespaces have no location.
    scalar("pg_tablespace_location", |_| Ok("".into())),
];

const fn catalog(selectors: &'static str, function: CatalogFunction) -> Definition {
    define(selectors, Body::Catalog(function))
}

/// A request to [`FunctionContext::catalog_function`](crate::FunctionContext::catalog_function).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CatalogFunction {
    /// `acldefault`
    AclDefault,
    /// `aclexplode`
    AclExplode,
    /// `col_description`, `obj_description`, `shobj_description`
    Description,
    /// `pg_basetype`
    BaseType,
    /// `pg_describe_object`
    DescribeObject,
    /// `pg_identify_object`
    IdentifyObject,
    /// `pg_identify_object_as_address`
    ObjectNames,
    /// `pg_get_object_address`
    FindObject,
    /// `current_schema`
    CurrentSchema,
    /// `current_schemas`
    CurrentSchemas,
    /// `satisfies_hash_partition`
    SatisfiesHashPartition,
    /// `format_type`
    FormatType,
    /// `pg_available_extensions`
    AvailableExtensions,
    /// `pg_get_constraintdef`
    ConstraintDefinition,
    /// `pg_get_expr`
    Expression,
    /// `pg_get_function_arguments`
    FunctionArguments,
    /// `pg_get_function_identity_arguments`
    FunctionIdentity,
    /// `pg_get_function_arg_default`
    ArgumentDefault,
    /// `pg_get_function_sqlbody`
    FunctionBody,
    /// `pg_get_triggerdef`
    TriggerDefinition,
    /// `pg_get_function_result`
    FunctionResult,
    /// `pg_get_functiondef`
    FunctionDefinition,
    /// `pg_get_indexdef`
    IndexDefinition,
    /// `pg_get_keywords`
    Keywords,
    /// `pg_get_partition_constraintdef`
    PartitionConstraint,
    /// `pg_get_partkeydef`
    PartitionKey,
    /// `pg_partition_ancestors`
    PartitionAncestors,
    /// `pg_partition_tree`
    PartitionTree,
    /// `pg_partition_root`
    PartitionRoot,
    /// `pg_get_publication_tables`
    PublicationTables,
    /// `pg_get_replica_identity_index`
    ReplicaIdentityIndex,
    /// `pg_get_ruledef`
    RuleDefinition,
    /// `pg_get_serial_sequence`
    SerialSequence,
    /// `pg_get_statisticsobjdef`
    StatisticsDefinition,
    /// `pg_get_statisticsobjdef_columns`
    StatisticsColumns,
    /// `pg_get_statisticsobjdef_expressions`
    StatisticsExpressions,
    /// `pg_get_userbyid`
    RoleName,
    /// `row_security_active`.
    RowSecurityActive,
    /// `pg_get_viewdef`
    ViewDefinition,
    /// `pg_is_other_temp_schema`
    IsOtherTemporarySchema,
    /// `pg_my_temp_schema`
    TemporarySchema,
    /// `pg_options_to_table`
    OptionsToTable,
    /// `pg_relation_is_publishable`
    IsPublishable,
    /// `to_regtypemod`
    TypeModifier,
    /// `to_regclass` and the like, by the type of the result.
    FindOid(Type),
    /// Tests the rights of a role.
    HasPrivilege(Subject),
    /// Returns one fact about an object.
    Inquiry(crate::Inquiry),
    /// Whether the search path finds an object.
    IsVisible(Searched),
    /// A helper of `information_schema`, which some drivers call.
    TypeSize(TypeSize),
}

impl CatalogFunction {
    /// Whether it prints a part of the object that its first argument names.
    pub fn describes_object(self) -> bool {
        matches!(
            self,
            Self::ArgumentDefault
                | Self::ConstraintDefinition
                | Self::Description
                | Self::Expression
                | Self::FormatType
                | Self::FunctionArguments
                | Self::FunctionBody
                | Self::FunctionDefinition
                | Self::FunctionIdentity
                | Self::FunctionResult
                | Self::IndexDefinition
                | Self::PartitionConstraint
                | Self::PartitionKey
                | Self::RoleName
                | Self::RuleDefinition
                | Self::StatisticsColumns
                | Self::StatisticsDefinition
                | Self::StatisticsExpressions
                | Self::TriggerDefinition
                | Self::ViewDefinition
        )
    }
}

/// The kind of object on which a function tests rights.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subject {
    /// `has_any_column_privilege`
    AnyColumn,
    /// `has_column_privilege`
    Column,
    /// `has_database_privilege`
    Database,
    /// `has_function_privilege`
    Function,
    /// `pg_has_role`
    Role,
    /// `has_schema_privilege`
    Schema,
    /// `has_sequence_privilege`
    Sequence,
    /// `has_table_privilege`
    Table,
    /// `has_type_privilege`
    Type,
}

/// The kind of object that a function seeks on the search path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Searched {
    /// `pg_collation_is_visible`
    Collation,
    /// `pg_function_is_visible`
    Function,
    /// `pg_operator_is_visible`
    Operator,
    /// `pg_opclass_is_visible`
    OperatorClass,
    /// `pg_opfamily_is_visible`
    OperatorFamily,
    /// `pg_statistics_obj_is_visible`
    Statistics,
    /// `pg_table_is_visible`
    Relation,
    /// `pg_ts_config_is_visible`
    SearchConfiguration,
    /// `pg_ts_dict_is_visible`
    SearchDictionary,
    /// `pg_ts_parser_is_visible`
    SearchParser,
    /// `pg_ts_template_is_visible`
    SearchTemplate,
    /// `pg_type_is_visible`
    Type,
}

/// A limit of a type with its modifier.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TypeSize {
    /// `_pg_char_max_length`
    Characters,
    /// `_pg_char_octet_length`
    Bytes,
    /// `_pg_numeric_precision`
    Precision,
    /// `_pg_numeric_precision_radix`
    Radix,
    /// `_pg_numeric_scale`
    Scale,
    /// `_pg_datetime_precision`
    FractionDigits,
}
