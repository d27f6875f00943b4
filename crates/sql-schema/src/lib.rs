#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod access;
mod address;
mod callables;
mod catalog;
mod collation;
mod constraint;
mod copy;
mod definition_versions;
mod dependency;
mod differences;
mod directory;
mod domain;
mod format;
mod header;
mod index;
mod index_inputs;
mod large_objects;
mod lock;
mod named_oids;
mod namesakes;
mod object;
mod operator_class;
mod page;
mod partition;
mod policy;
mod properties;
mod publication;
mod references;
mod relation;
mod routine;
mod row_header;
mod row_type;
mod rules;
mod sample;
mod search;
mod sizes;
mod storage;
mod stored;
mod table;
mod term_sample;
mod trigger;
mod tuning;
mod user_type;
mod xmin_tracking;
mod zone_version;

pub use access::{Acl, AclItem, Membership, Privileges, Rights, Role, Securable, ignores_grants};
pub use address::{Address, CatalogRow, Class, Part, part_oid};
pub use catalog::{Catalog, CatalogVersion, SearchPath};
pub use collation::{Locale, NamedCollation, Provider};
pub use constraint::{Check, Constraint, Deferral, ForeignKey, KeyAction};
pub use definition_versions::UsableDefinitions;
pub use dependency::{Dependency, DependencyKind};
pub use directory::TableFeature;
pub use domain::Domain;
pub use format::StoredObject;
pub use header::{Header, HeaderMut};
pub use index::ExclusionOperator;
pub use index::{Index, IndexColumn, IndexKind, IndexMethod, IndexState, KeyExpression, KeySource};
pub use index_inputs::{IndexInputs, InputName};
pub use large_objects::{LargeObjectSchema, LargeObjectTable};
pub use lock::{
    AdvisoryCall, AdvisoryKey, AdvisoryLock, ColumnUse, RelationUse, RowLock, TableLock, Tenure,
    Wait,
};
pub use named_oids::{NamedOids, UnmatchedOids};
pub use namesakes::Namesakes;
pub use object::{
    Database, Extension, Object, ObjectId, Sampling, Schema, Settings, Statistics, oids,
};
pub use operator_class::{DeclaredMethod, OperatorClass};
pub use page::RowPage;
pub use partition::{
    Branch, ColumnMap, DerivedKey, Family, HashBound, HashSlot, Inherited, KeyAlias, Leaf,
    ListBound, ListSlot, Partition, PartitionBound, PartitionKey, PartitionLayout,
    PartitionStrategy, Partitions, RangeBound, RangeLimit, RangeSlot,
};
pub use policy::{Policy, PolicyCommand};
pub use properties::{DefaultAcl, Properties, SessionDefault};
pub use publication::{
    Message, Operation, Publication, PublicationEntry, PublishedSchema, ReplicaIdentity,
};
pub use references::{names_search_objects, renumbered_value};
pub use relation::{ColumnRef, Relation, Sequence, View, VirtualScan, VirtualTable};
pub use routine::{
    AggregateSteps, Parallel, ParameterMode, Routine, RoutineBody, RoutineKind, RoutineParameter,
    RoutineSetting, StateAccess, UserAggregate, UserCast,
};
pub use row_header::{RowHeader, RowId, SystemColumn, key_in_ctid};
pub use row_type::{Composite, FormerColumns, RowLayouts};
pub use rules::{NamedRule, Rule};
pub use sample::{CommonValue, Distribution, IndexSample, Sample, TableStatistics};
pub use search::{SearchConfiguration, SearchDictionary, SearchKind, SearchObject, UNACCENT};
pub use storage::{
    Conflict, Cursor, Direction, Evaluator, IndexLookup, IndexedRow, KeySpan, Locked, Locking,
    Pending, Program, Pushed, Reads, Row, RowChange, Scan, Storage, TermSpan,
};
pub use storage::{FloorSource, Nearest};
pub use storage::{PredictedCall, RowWrite, SortedColumn, Surplus, TriggerEvent, compare_values};
pub use stored::{
    Binding, CollationBinding, ColumnName, Literal, RoutineBinding, StoredSql, TypeBinding,
};
pub use table::{
    Column, ColumnId, Generated, Generation, Identity, Materialized, OnCommit, StorageId, Table,
    ValidFrom,
};
pub use term_sample::{ListedTerm, TermSample};
pub use trigger::{Enabled, Transition, Trigger, TriggerConstraint, TriggerLevel, TriggerTiming};
pub use tuning::{ColumnStorage, ColumnTuning, Compression, StatisticsObject};
pub use user_type::{Enum, RangeType};
pub use xmin_tracking::XminTracking;
pub use zone_version::ZoneVersion;
