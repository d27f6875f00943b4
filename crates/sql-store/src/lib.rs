#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod advisory;
mod change_log;
mod check;
mod errors;
mod events;
mod format;
pub mod history;
mod large;
mod large_objects;
mod level;
mod loaded;
mod locks;
mod message;
mod nesting;
mod notifications;
mod old_snapshots;
mod past;
mod past_rights;
mod placement;
mod rollbacks;
mod routines;
mod rows;
#[cfg(test)]
mod samples;
mod schema;
mod sequences;
mod services;
mod sessions;
mod slots;
mod statistics;
mod store;
mod transaction;
mod transaction_ids;
pub mod transfer;
mod upkeep;
mod verify;
mod writer_numbers;
mod writers;
mod xmin;
mod zones;

pub use change_log::{
    CatalogBefore, ChangedColumns, Identities, LogEntry, LoggedChange, LoggedTruncation, MESSAGES,
    Regrouping, Rewrite,
};
pub use check::{CheckRequest, CheckStep, Finding, Findings, Problem, StorageCheck};
pub use events::{Cause, Event, EventKind, QueuedTrigger, Timing};
pub use large_objects::{LargeObject, LargeObjectScan, LargeObjects, OpenMode, Whence};
pub use loaded::{PublishedRows, published_storages};
pub use notifications::Notification;
pub use past::ReadMode;
pub use past_rights::{PastRights, Reader};
pub use placement::{
    BackupSettings, ClusterSetting, DroppedData, KeyNames, MoveRow, NodeRow, Quantity, Retention,
    Sizes, SpanName, Unit, check_rule_count, cluster_rule, node_rows, rule_options, table_rule,
};
pub use quorate_range_txn::Isolation;
pub use routines::{DdlMark, StatementView};
pub use rows::{
    LoneChange, LoneResult, LoneStatement, Originals, ParentKeys, SkippedRows, is_about_row,
};
pub use schema::{Claim, EarlyLocks, Needs, stored_catalog};
pub use sequences::Position;
pub use services::{IndexProgram, PlainFormat, Services};
pub use sessions::{
    Activity, ClusterEvent, Connection, Contention, DatabaseUsage, Effect, Encryption, Ending,
    LockReport, LockTarget, OpenTransaction, Permit, Progress, Recorded, RelationUsage,
    ReportedTask, ResourceUse, SessionDetails, SessionReport, SessionState, Signal, StateTimes,
    StatementKey, StatementTotals, Task, Traffic, Usage, UsageReset, Visitor,
};
pub use slots::{
    Lsn, SLOTS_MAX, Slot, SlotFigures, SlotLoss, SlotOptions, SlotProgress, SlotUse, Slots,
    StreamReply, StreamReport,
};
pub use statistics::{DEFAULT_STATISTICS_TARGET, Edition, OwnRows, StatisticsView};
pub use store::Store;
pub use transaction::{Begun, Extent, PlanLocks, Savepoint, SqlTransaction, Suspended};
pub use zones::{ZoneAdoption, is_refusal_of_zones};

#[cfg(test)]
#[global_allocator]
static ALLOCATOR: quorate_fuzz::Counting = quorate_fuzz::Counting;
