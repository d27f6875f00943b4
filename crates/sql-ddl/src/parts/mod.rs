//! The state of a running statement, divided by what a function may do with it.
//!
//! | a function that takes | can |
//! |---|---|
//! | `&Catalog` | read descriptors |
//! | [`Lookup`] | also resolve names and check rights, as the current user |
//! | [`Locks`] | also wait for locks and claims, each of which can bring a newer catalog |
//! | [`Writer`] | also write descriptors, and allocate OIDs and storage |
//! | `dyn Host` | use the session: its settings, which binding SQL needs, but also `enter_role` and `sleep` |
//! | [`Notices`] | send notices to the client |
//! | [`Inputs`] | read the statement's parameters and limits |
//! | `SqlTransaction` | scan and change rows, and commit steps |
//! | [`Statement`] | do all that, and evaluate expressions through an [`Executor`] |
//!
//! ```text
//! Statement ─┬─ Writer ── Locks ─┬─ the transaction
//!            ├─ the host         └─ the session's database, user and search path
//!            ├─ Notices
//!            └─ Inputs
//! ```
//!
//! A `Lookup` borrows from `Locks`, and an `Executor` borrows the transaction and the host.
//! Outside this module, only a `Statement` hands out the transaction itself. An expression can call a
//! routine, which can do anything, so a function that evaluates one takes the whole statement.
//! An [`Editor`](crate::table::Editor) holds the whole `Statement`, so its methods can do all that too.
//!
//! A part's methods are all in its own file, and serve many kinds of objects. Code for one kind of object
//! is a free function in that kind's module, with its parts as the first parameters.

mod executor;
mod locks;
mod lookup;
mod notices;
mod writer;

use std::sync::{Arc, OnceLock};

use quorate_sql_bind::{Scope, Variables};
use quorate_sql_constraints::{Enforcer, InSession};
use quorate_sql_exec::Host;
use quorate_sql_plan::Rules;
use quorate_sql_schema::Catalog;
use quorate_sql_store::SqlTransaction;
use quorate_sql_types::{Notice, Oid, Result, Type, Value};

pub(crate) use self::executor::Executor;
pub(crate) use self::locks::Locks;
pub(crate) use self::lookup::Lookup;
use self::lookup::Session;
pub(crate) use self::notices::Notices;
pub(crate) use self::writer::Writer;
use crate::{Context, Profile};

/// All parts of one statement. They are separate fields, so that a caller can lend several at once.
pub(crate) struct Statement<'a> {
    pub(crate) writer: Writer<'a>,
    pub(crate) host: &'a mut dyn Host,
    pub(crate) notices: Notices<'a>,
    pub(crate) inputs: Inputs<'a>,
}

/// The values that stay fixed during a statement. [`Context`] describes each.
#[derive(Clone, Copy)]
pub(crate) struct Inputs<'a> {
    pub(crate) parameters: &'a [(Type, Value)],
    pub(crate) variables: Option<&'a dyn Variables>,
    pub(crate) rules: Rules,
    pub(crate) statistics_target: usize,
    pub(crate) definition_bytes_max: usize,
    pub(crate) allows_unmatched_oids: bool,
    pub(crate) is_in_block: bool,
    pub(crate) salt: [u8; 16],
    pub(crate) profile: Option<&'a OnceLock<Profile>>,
}

impl<'a> Statement<'a> {
    pub(crate) fn new(context: Context<'a>) -> Self {
        let Context {
            transaction,
            host,
            database,
            session_user,
            search_path,
            refuses_policies,
            temporary_schema,
            parameters,
            variables,
            rules,
            statistics_target,
            definition_bytes_max,
            allows_unmatched_oids,
            is_in_block,
            salt,
            notices,
            profile,
        } = context;
        let session = Session {
            database,
            user: session_user,
            search_path,
            temporary_schema,
            refuses_policies,
        };
        let inputs = Inputs {
            parameters,
            variables,
            rules,
            statistics_target,
            definition_bytes_max,
            allows_unmatched_oids,
            is_in_block,
            salt,
            profile,
        };
        Self {
            writer: Writer::new(transaction, session),
            host,
            notices: Notices::new(notices),
            inputs,
        }
    }

    /// The same statement in one of the steps that CONCURRENTLY commits separately.
    pub(crate) fn in_transaction<'b>(&'b mut self, step: &'b mut SqlTransaction) -> Statement<'b> {
        Statement {
            writer: Writer::new(step, self.writer.locks.session),
            host: self.host,
            notices: self.notices.reborrow(),
            inputs: self.inputs,
        }
    }

    /// The same statement in a scratch transaction. Its notices do not reach the client.
    pub(crate) fn in_rehearsal<'b>(
        &'b mut self,
        scratch: &'b mut SqlTransaction,
        notices: &'b mut Vec<Notice>,
    ) -> Statement<'b> {
        Statement { notices: Notices::new(notices), ..self.in_transaction(scratch) }
    }

    /// For the statements within CREATE SCHEMA. They share its transaction, so they count as a block.
    pub(crate) fn in_create_schema<'b>(&'b mut self, search_path: &'b [String]) -> Statement<'b> {
        let session = Session { search_path, ..self.writer.locks.session };
        Statement {
            writer: Writer::new(self.writer.locks.transaction, session),
            host: self.host,
            notices: self.notices.reborrow(),
            inputs: Inputs { is_in_block: true, ..self.inputs },
        }
    }

    pub(crate) fn catalog(&self) -> &Arc<Catalog> {
        self.writer.catalog()
    }

    pub(crate) fn user(&self) -> Oid {
        self.writer.user()
    }

    pub(crate) fn database(&self) -> Oid {
        self.writer.database()
    }

    pub(crate) fn lookup(&self) -> Lookup<'_> {
        self.writer.lookup()
    }

    pub(crate) fn bind<T>(&self, binder: impl FnOnce(&Scope<'_>) -> Result<T>) -> Result<T> {
        self.lookup().bind(self.host, binder)
    }

    pub(crate) fn locks(&mut self) -> &mut Locks<'a> {
        &mut self.writer.locks
    }

    pub(crate) fn executor(&mut self) -> Executor<'_> {
        Executor::new(self.writer.locks.transaction, self.host)
    }

    /// Evaluates stored expressions, checks constraints and fires triggers.
    pub(crate) fn enforcer(&mut self) -> Enforcer<'_> {
        Enforcer { transaction: self.writer.locks.transaction, host: self.host }
    }

    /// For work on rows, savepoints and steps. Locks and descriptors go through their parts.
    pub(crate) fn transaction(&mut self) -> &mut SqlTransaction {
        self.writer.locks.transaction
    }

    /// For the planner, which only reads statistics.
    pub(crate) fn transaction_ref(&self) -> &SqlTransaction {
        self.writer.locks.transaction
    }
}

impl InSession for Statement<'_> {
    fn session(&mut self) -> Enforcer<'_> {
        self.enforcer()
    }
}
