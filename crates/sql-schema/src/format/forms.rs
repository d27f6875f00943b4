//! The stored form of each descriptor: tag, name, stored type, and its kind in protobuf.
//!
//! Never change, move or remove a released line. A new field or variant goes at the end of its type,
//! with the next tag and `#[serde(skip)]`, which keeps it out of format 1.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::conversion::{Stored, narrow};
use super::macros::{enums, pairs, structs};
use super::partition_forms::{Partition, PartitionKey};
use super::policy_forms::Policy;
use super::range_forms::{ExclusionOperator, RangeType};
use super::routine_forms::{Routine, RoutineBinding, Trigger, UserCast};
use super::search_forms::{SearchConfiguration, SearchDictionary};
use super::tuning_forms::{ColumnTuning, StatisticsObject};

mod working {
    pub(super) use quorate_sql_types::EnumLabel;
    pub(super) use quorate_sql_types::key::Order;

    pub(super) use crate::*;
}

structs! {
    AclItem {
        1 grantee: u32 [uint32],
        2 grantor: u32 [uint32],
        3 privileges: u32 [uint32],
        4 grantable: u32 [uint32],
    }
    Role {
        1 oid: u32 [uint32],
        2 name: String [string],
        3 is_superuser: bool [bool],
        4 can_create_databases: bool [bool],
        5 can_create_roles: bool [bool],
        6 can_login: bool [bool],
        7 inherits: bool [bool],
        8 can_replicate: bool [bool],
        9 bypasses_policies: bool [bool],
        10 connection_limit: Option<u32> [uint32, optional],
        11 verifier: Option<String> [string, optional],
        12 valid_until: Option<i64> [sint64, optional],
        13 memberships: Vec<Membership> [message, repeated],
    }
    Membership {
        1 oid: u32 [uint32],
        2 group: u32 [uint32],
        3 grantor: u32 [uint32],
        4 is_admin: bool [bool],
        5 inherits: bool [bool],
        6 can_set: bool [bool],
    }
    Constraint {
        1 oid: u32 [uint32],
        2 name: String [string],
        #[serde(skip)]
        40 is_unvalidated: bool [bool],
        #[serde(skip)]
        41 no_inherit: bool [bool],
    }
    Check {
        1 oid: u32 [uint32],
        2 name: String [string],
        3 condition: StoredSql [message, required],
        4 columns: Vec<i32> [sint32, repeated],
        5 is_valid: bool [bool],
        6 no_inherit: bool [bool],
        #[serde(skip)]
        40 is_unenforced: bool [bool],
    }
    ForeignKey {
        1 oid: u32 [uint32],
        2 name: String [string],
        3 columns: Vec<i32> [sint32, repeated],
        4 parent: u32 [uint32],
        5 parent_columns: Vec<i32> [sint32, repeated],
        6 index: u32 [uint32],
        7 is_match_full: bool [bool],
        8 on_update: KeyAction [message, required],
        9 on_delete: KeyAction [message, required],
        10 cleared: Vec<i32> [sint32, repeated],
        11 deferral: Deferral [message, required],
        12 is_valid: bool [bool],
        #[serde(skip)]
        13 on_child: u32 [uint32],
        #[serde(skip)]
        14 on_parent: u32 [uint32],
        #[serde(skip)]
        40 is_unenforced: bool [bool],
    }
    Index {
        1 oid: u32 [uint32],
        2 name: String [string],
        3 kind: IndexKind [message, required],
        4 constraint: Option<u32> [uint32, optional],
        5 deferral: Deferral [message, required],
        6 method: IndexMethod [message, required],
        7 columns: Vec<IndexColumn> [message, repeated],
        8 included: Vec<u64> [uint64, repeated],
        9 predicate: Option<StoredSql> [message, optional],
        10 reads: Vec<i32> [sint32, repeated],
        11 options: Vec<String> [string, repeated],
        12 storage: u32 [uint32],
        13 valid_from: ValidFrom [message, required],
        14 state: IndexState [message, required],
        15 is_readable: bool [bool],
        #[serde(skip)]
        16 says_nulls_not_distinct: bool [bool],
        #[serde(skip)]
        40 is_clustered: bool [bool],
    }
    IndexColumn {
        1 source: KeySource [message, required],
        2 order: Order [message, required],
        3 class: Option<String> [string, optional],
        4 collation: Option<String> [string, optional],
        #[serde(skip)]
        5 key_collation: String [string],
        #[serde(skip)]
        6 class_oid: Option<u32> [uint32, optional],
        #[serde(skip)]
        7 class_options: Vec<String> [string, repeated],
        #[serde(skip)]
        70 exclusion: Option<ExclusionOperator> [message, optional],
    }
    KeyExpression {
        1 sql: StoredSql [message, required],
        #[serde(with = "narrow")]
        2 ty: u64 [uint64],
        3 typmod: i32 [sint32],
        4 name: String [string],
        #[serde(skip)]
        5 collation: Option<String> [string, optional],
        #[serde(skip)]
        40 statistics_target: Option<u32> [uint32, optional],
    }
    Database {
        1 oid: u32 [uint32],
        2 name: String [string],
        3 owner: u32 [uint32],
        4 extensions: Vec<Extension> [message, repeated],
        #[serde(skip)]
        5 locale: Option<Locale> [message, optional],
        #[serde(skip)]
        40 is_template: bool [bool],
        #[serde(skip)]
        41 refuses_connections: bool [bool],
        #[serde(skip)]
        42 connection_limit: Option<u32> [uint32, optional],
    }
    Locale {
        1 provider: Provider [message, required],
        2 collate: String [string],
        3 ctype: String [string],
        4 name: Option<String> [string, optional],
        5 rules: String [string],
    }
    NamedCollation {
        1 oid: u32 [uint32],
        2 schema: u32 [uint32],
        3 name: String [string],
        4 owner: u32 [uint32],
        5 locale: Locale [message, required],
    }
    CollationBinding {
        1 name: Vec<String> [string, repeated],
        2 id: String [string],
    }
    Extension {
        1 oid: u32 [uint32],
        2 name: String [string],
        3 schema: u32 [uint32],
        #[serde(skip)]
        4 since_level: Option<u32> [uint32, optional],
    }
    Schema {
        1 oid: u32 [uint32],
        2 database: Option<u32> [uint32, optional],
        3 name: String [string],
        4 owner: u32 [uint32],
        #[serde(skip)]
        90 named_roles: Vec<u32> [uint32, repeated],
    }
    Statistics {
        1 storage: u32 [uint32],
        2 rows: u64 [uint64],
        3 analyses: u64 [uint64],
        #[serde(skip)]
        4 sampling: Option<Sampling> [message, optional],
    }
    XminTracking {
        1 table: u32 [uint32],
        2 since: u64 [uint64],
        3 block_start: u32 [uint32],
    }
    ZoneVersion {
        1 release: String [string],
        2 checksum: Option<u32> [uint32, optional],
        3 former_checksums: Vec<u32> [uint32, repeated],
    }
    Sampling {
        1 stamp: u64 [uint64],
        2 shape: u32 [uint32],
        3 table_rows: u64 [uint64],
        4 changes: u64 [uint64],
        5 manual_count: u64 [uint64],
        6 manual_unix_ms: u64 [uint64],
        7 automatic_count: u64 [uint64],
        8 automatic_unix_ms: u64 [uint64],
    }
    Properties {
        1 object: u32 [uint32],
        2 acl: Option<Acl> [message, optional],
        3 column_acls: Vec<ColumnAcl> [message, repeated],
        4 comments: Vec<Comment> [message, repeated],
        5 default_acls: Vec<DefaultAcl> [message, repeated],
        6 settings: Vec<SessionDefault> [message, repeated],
    }
    DefaultAcl {
        1 oid: u32 [uint32],
        2 creator: u32 [uint32],
        3 kind: Securable [message, required],
        4 acl: Acl [message, required],
    }
    SessionDefault {
        1 database: Option<u32> [uint32, optional],
        2 name: String [string],
        3 value: String [string],
    }
    Publication {
        1 oid: u32 [uint32],
        2 database: u32 [uint32],
        3 name: String [string],
        4 owner: u32 [uint32],
        5 has_all_tables: bool [bool],
        6 schemas: Vec<PublishedSchema> [message, repeated],
        7 operations: Vec<Operation> [message, repeated],
        8 has_generated_columns: bool [bool],
        9 is_via_root: bool [bool],
    }
    PublishedSchema {
        1 oid: u32 [uint32],
        2 schema: u32 [uint32],
    }
    PublicationEntry {
        1 oid: u32 [uint32],
        2 publication: u32 [uint32],
        3 columns: Vec<i32> [sint32, repeated],
        4 filter: Option<StoredSql> [message, optional],
    }
    View {
        1 oid: u32 [uint32],
        2 schema: u32 [uint32],
        3 name: String [string],
        4 owner: u32 [uint32],
        5 columns: Vec<Column> [message, repeated],
        6 query: StoredSql [message, required],
        7 options: Vec<String> [string, repeated],
        #[serde(skip)]
        8 triggers: Vec<Trigger> [message, repeated],
    }
    Sequence {
        1 oid: u32 [uint32],
        2 schema: u32 [uint32],
        3 name: String [string],
        4 owner: u32 [uint32],
        #[serde(with = "narrow")]
        5 ty: u64 [uint64],
        6 start: i64 [sint64],
        7 increment: i64 [sint64],
        8 min: i64 [sint64],
        9 max: i64 [sint64],
        10 cache: i64 [sint64],
        11 cycles: bool [bool],
        12 is_unlogged: bool [bool],
        13 owned_by: Option<ColumnRef> [message, optional],
        14 storage: u32 [uint32],
    }
    ColumnRef {
        1 table: u32 [uint32],
        2 column: i32 [sint32],
    }
    StoredSql {
        1 text: String [string],
        2 bindings: Vec<Binding> [message, repeated],
        3 row: Vec<ColumnName> [message, repeated],
        4 types: Vec<TypeBinding> [message, repeated],
        5 literals: Vec<Literal> [message, repeated],
        6 user_types: Vec<u32> [uint32, repeated],
        7 extensions: Vec<String> [string, repeated],
        8 keys: Vec<u32> [uint32, repeated],
        #[serde(skip)]
        9 function_level: Option<u32> [uint32, optional],
        #[serde(skip)]
        12 row_types: Vec<Binding> [message, repeated],
        #[serde(skip)]
        10 collations: Vec<CollationBinding> [message, repeated],
        #[serde(skip)]
        11 default_collation: String [string],
        #[serde(skip)]
        13 routines: Vec<RoutineBinding> [message, repeated],
        #[serde(skip)]
        14 casts: Vec<u32> [uint32, repeated],
        #[serde(skip)]
        20 key_names: Vec<String> [string, repeated],
        #[serde(skip)]
        21 routine_name: Option<String> [string, optional],
    }
    Binding {
        1 name: Vec<String> [string, repeated],
        2 oid: u32 [uint32],
        3 schema: String [string],
        4 names: Vec<ColumnName> [message, repeated],
        5 columns: Vec<i32> [sint32, repeated],
    }
    ColumnName {
        1 id: i32 [sint32],
        2 name: String [string],
    }
    TypeBinding {
        1 name: Vec<String> [string, repeated],
        #[serde(with = "narrow")]
        2 ty: u64 [uint64],
    }
    Literal {
        1 text: String [string],
        #[serde(with = "narrow")]
        2 ty: u64 [uint64],
        3 typmod: i32 [sint32],
        4 value: Bytes [bytes = "bytes"],
    }
    Table {
        1 oid: u32 [uint32],
        2 schema: u32 [uint32],
        3 name: String [string],
        4 owner: u32 [uint32],
        5 columns: Vec<Column> [message, repeated],
        6 last_column: i32 [sint32],
        7 indexes: Vec<Index> [message, repeated],
        8 checks: Vec<Check> [message, repeated],
        9 foreign_keys: Vec<ForeignKey> [message, repeated],
        10 is_unlogged: bool [bool],
        11 replica_identity: ReplicaIdentity [message, required],
        12 publication_entries: Vec<PublicationEntry> [message, repeated],
        13 on_commit: OnCommit [message, required],
        14 options: Vec<String> [string, repeated],
        15 storage: u32 [uint32],
        16 valid_from: ValidFrom [message, required],
        17 materialized: Option<Materialized> [message, optional],
        #[serde(skip)]
        18 triggers: Vec<Trigger> [message, repeated],
        #[serde(skip)]
        30 partition_key: Option<PartitionKey> [message, optional],
        #[serde(skip)]
        31 partition: Option<Partition> [message, optional],
        #[serde(skip)]
        50 has_row_security: bool [bool],
        #[serde(skip)]
        51 forces_row_security: bool [bool],
        #[serde(skip)]
        52 policies: Vec<Policy> [message, repeated],
        #[serde(skip)]
        60 known_recoveries: u32 [uint32],
    }
    Materialized {
        1 query: StoredSql [message, required],
        2 is_populated: bool [bool],
    }
    Column {
        1 id: i32 [sint32],
        2 name: String [string],
        #[serde(with = "narrow")]
        3 ty: u64 [uint64],
        4 typmod: i32 [sint32],
        5 not_null: Option<Constraint> [message, optional],
        6 default: Option<StoredSql> [message, optional],
        7 identity: Option<Identity> [message, optional],
        8 generation: Option<Generation> [message, optional],
        9 collation: Option<String> [string, optional],
        10 missing: Bytes [bytes = "bytes"],
        #[serde(skip)]
        11 statistics_target: Option<u32> [uint32, optional],
        #[serde(skip)]
        40 tuning: Option<ColumnTuning> [message, optional],
    }
    Identity {
        1 generated: Generated [message, required],
        2 sequence: u32 [uint32],
    }
    Generation {
        1 expression: StoredSql [message, required],
        2 columns: Vec<i32> [sint32, repeated],
        3 is_virtual: bool [bool],
    }
    Enum {
        1 oid: u32 [uint32],
        2 schema: u32 [uint32],
        3 name: String [string],
        4 owner: u32 [uint32],
        5 labels: Vec<EnumLabel> [message, repeated],
        #[serde(skip)]
        60 known_recoveries: u32 [uint32],
    }
    Domain {
        1 oid: u32 [uint32],
        2 schema: u32 [uint32],
        3 name: String [string],
        4 owner: u32 [uint32],
        5 base: u64 [uint64],
        6 typmod: i32 [sint32],
        7 collation: Option<String> [string, optional],
        8 default: Option<StoredSql> [message, optional],
        9 not_null: Option<Constraint> [message, optional],
        10 checks: Vec<Check> [message, repeated],
    }
    Composite {
        1 oid: u32 [uint32],
        2 schema: u32 [uint32],
        3 name: String [string],
        4 owner: u32 [uint32],
        5 columns: Vec<Column> [message, repeated],
        6 last_column: i32 [sint32],
    }
    EnumLabel {
        1 oid: u32 [uint32],
        2 name: String [string],
        3 key: Vec<u8> [bytes = "vec"],
    }
    Order {
        1 descending: bool [bool],
        2 nulls_first: bool [bool],
    }
}

enums! {
    Securable in securable {
        1 Database [message],
        2 Schema [message],
        3 Table [message],
        4 Column [message],
        5 Sequence [message],
        6 Type [message],
        7 Function [message],
        #[serde(skip)]
        90 LargeObject [message],
    }
    KeyAction in key_action {
        1 NoAction [message],
        2 Restrict [message],
        3 Cascade [message],
        4 SetNull [message],
        5 SetDefault [message],
    }
    Deferral in deferral {
        1 NotDeferrable [message],
        2 InitiallyImmediate [message],
        3 InitiallyDeferred [message],
    }
    IndexKind in index_kind {
        1 Plain [message],
        2 Unique [message],
        3 UniqueWithNulls [message],
        4 Primary [message],
    }
    IndexMethod in index_method {
        1 Btree [message],
        2 Hash [message],
        3 Gin [message],
        #[serde(skip)]
        80 Vector [message],
    }
    IndexState in index_state {
        1 DeleteOnly [message],
        2 Filling [message],
        3 Ready [message],
        4 Dropping [message],
    }
    KeySource in key_source {
        1 Column(content: u64) [uint64],
        2 Expression(content: KeyExpression) [message],
    }
    Object in object {
        1 Database(content: Database) [message],
        2 Role(content: Role) [message],
        3 Schema(content: Schema) [message],
        4 Table(content: Table) [message],
        5 View(content: View) [message],
        6 Sequence(content: Sequence) [message],
        7 Statistics(content: Statistics) [message],
        8 Settings(content: Settings) [message],
        9 Enum(content: Enum) [message],
        10 Properties(content: Properties) [message],
        11 Publication(content: Publication) [message],
        #[serde(skip)]
        14 Domain(content: Domain) [message],
        #[serde(skip)]
        15 Composite(content: Composite) [message],
        #[serde(skip)]
        12 NamedCollation(content: NamedCollation) [message],
        #[serde(skip)]
        16 Routine(content: Routine) [message],
        #[serde(skip)]
        17 Cast(content: UserCast) [message],
        #[serde(skip)]
        20 SearchConfiguration(content: SearchConfiguration) [message],
        #[serde(skip)]
        21 SearchDictionary(content: SearchDictionary) [message],
        #[serde(skip)]
        40 StatisticsObject(content: StatisticsObject) [message],
        #[serde(skip)]
        70 RangeType(content: RangeType) [message],
        #[serde(skip)]
        100 XminTracking(content: XminTracking) [message],
        #[serde(skip)]
        101 ZoneVersion(content: ZoneVersion) [message],
    }
    Part in part {
        1 Whole [message],
        2 Column(content: i32) [sint32],
        3 Index(content: u32) [uint32],
        4 Constraint(content: u32) [uint32],
        5 Extension(content: u32) [uint32],
        #[serde(skip)]
        6 Default(content: i32) [sint32],
        #[serde(skip)]
        7 PublicationEntry(content: u32) [uint32],
        #[serde(skip)]
        8 Rule [message],
        #[serde(skip)]
        9 RowType [message],
        #[serde(skip)]
        10 ArrayType [message],
        #[serde(skip)]
        11 Trigger(content: u32) [uint32],
        #[serde(skip)]
        50 Policy(content: u32) [uint32],
    }
    Operation in operation {
        1 Insert [message],
        2 Update [message],
        3 Delete [message],
        4 Truncate [message],
    }
    ReplicaIdentity in replica_identity {
        1 Default [message],
        2 Full [message],
        3 Nothing [message],
        4 Index(content: u32) [uint32],
    }
    ValidFrom in valid_from {
        1 Always [message],
        2 Commit [message],
        3 Timestamp(content: u64) [uint64],
    }
    Generated in generated {
        1 Always [message],
        2 ByDefault [message],
    }
    Provider in provider {
        1 Libc [message],
        2 Builtin [message],
        3 Icu [message],
    }
    OnCommit in on_commit {
        1 Preserve [message],
        2 DeleteRows [message],
        3 Drop [message],
    }
}

pairs! {
    ColumnAcl for <working::ColumnId, working::Acl>: i32 [sint32], Acl [message, required];
    Comment for <working::Part, String>: Part [message, required], String [string];
    Setting for <String, String>: String [string], String [string];
}

#[derive(PartialEq, Serialize, Deserialize, prost::Message)]
pub(super) struct Acl(#[prost(message, repeated, tag = 1)] pub(super) Vec<AclItem>);

#[derive(PartialEq, Serialize, Deserialize, prost::Message)]
pub(super) struct Settings(#[prost(message, repeated, tag = 1)] pub(super) Vec<Setting>);
