#![doc = include_str!("../README.md")]
//!
//! # The parts of a statement
//!
//! [`execute`] divides its [`Context`] into parts. A function takes only the parts that it needs, so its
//! signature shows what it can do. `parts/mod.rs` lists them, and says who owns what.
//!
//! # The path of a statement
//!
//! Take `ALTER TABLE orders ADD CHECK (total > 0)`.
//!
//! 1. [`execute`] refuses a statement in the wrong place, such as VACUUM in a transaction block.
//! 2. In a cluster, `rehearsal.rs` runs the statement in a scratch transaction. That lists its locks, so
//!    that the real transaction can ask for all of them in one round trip.
//! 3. `dispatch.rs` calls the statement's function, here in `alter/mod.rs`.
//! 4. `Locks` finds `orders` through a `Lookup`, checks its owner, and locks it. The wait can bring a
//!    newer catalog, so it then looks the name up again.
//! 5. An `Editor` copies the table's descriptor. `Locks` binds the condition, and keeps the functions and
//!    types that it names from being dropped.
//! 6. The `Executor` searches the stored rows for one that violates the condition.
//! 7. The `Writer` puts the new descriptor into the transaction's catalog. Other sessions see it once the
//!    transaction has committed.
//! 8. [`execute`] checks the size of the catalog, rebuilds the indexes that the change has outdated, and
//!    runs the constraint checks and triggers that are due.
//!
//! `alter/mod.rs` explains how to add an action to ALTER TABLE.
//!
//! # Caveats
//!
//! This crate does not commit the session's transaction, and does not undo the changes of a statement that
//! fails. `sql-store` does both, and implements the locks: see `docs/internals/sql-storage.md`. Only the
//! forms with CONCURRENTLY commit steps of their own.
#![forbid(unsafe_code)]

/// An error with the name of a code, and a formatted message.
macro_rules! error {
    ($code:ident, $($message:tt)+) => {
        quorate_sql_types::SqlError::new(quorate_sql_types::SqlState::$code, format!($($message)+))
    };
}

mod access;
mod alter;
mod collation;
mod context;
mod database;
mod dispatch;
mod drop;
mod errors;
mod extension;
mod header;
mod limits;
mod locale;
mod maintenance;
mod names;
mod outdated_indexes;
mod parameters;
mod parts;
mod placement;
mod planning;
mod publication;
mod rehearsal;
mod removal;
mod rename;
mod routine;
mod schema_elements;
mod search;
mod sequence;
mod table;
mod template;
mod trigger;
mod tuning;
mod types;
mod view;

pub use context::{Context, Profile};
use quorate_sql_parser::ddl::Ddl;
use quorate_sql_schema::Pending;
use quorate_sql_types::Result;

use crate::parts::Statement;

/// Runs a statement within the context's transaction, and returns its command tag.
///
/// # Errors
/// PostgreSQL's. The caller must then roll back, as after a dropped future.
pub fn execute<'a, 'context: 'a>(ddl: &'a Ddl, context: Context<'context>) -> Pending<'a, String> {
    // With its own type, this future is too deep for the compiler's proof that a session is `Send`.
    Box::pin(run(ddl, context))
}

async fn run(ddl: &Ddl, context: Context<'_>) -> Result<String> {
    let mut statement = Statement::new(context);
    dispatch::check_transaction_block(ddl, &statement.inputs)?;
    database::check_template_stays_empty(statement.lookup(), ddl)?;
    Box::pin(rehearsal::begin_with_early_locks(&mut statement, ddl)).await?;

    // The checks after the statement compare with this state. DROP OWNED is among the statements on access.
    let creates_publication = matches!(ddl, Ddl::CreatePublication(_));
    let may_regroup = creates_publication
        || matches!(
            ddl,
            Ddl::AlterRelation(_)
                | Ddl::AlterPublication(..)
                | Ddl::AlterType(..)
                | Ddl::Rename(..)
                | Ddl::Drop(_)
                | Ddl::Access(_)
        );
    let catalog_before = (creates_publication || statement.transaction().has_publications())
        .then(|| statement.transaction().catalog_before_regrouping());
    let rewrites_before = statement.transaction().rewrite_count();
    let sizes_before = limits::sizes_before(&statement.writer, ddl);

    let mut tag = ddl.command().to_owned();
    dispatch::start(ddl, &mut statement, &mut tag).await?;

    if let Some(before) = sizes_before {
        limits::check_sizes(&mut statement.writer, &statement.inputs, &before)?;
    }
    Box::pin(outdated_indexes::rebuild_outdated_indexes(&mut statement)).await?;
    let has_rewritten = statement.transaction().rewrite_count() > rewrites_before;
    if let Some(before) = catalog_before.filter(|_| may_regroup || has_rewritten) {
        Box::pin(statement.transaction().log_regroupings(&before)).await?;
    }
    // The query of CREATE TABLE AS can change rows.
    Box::pin(statement.enforcer().handle_events()).await?;
    statement.transaction().end_statement().await?;
    Ok(tag)
}
