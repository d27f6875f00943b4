//! What the session passes to a statement.

use std::sync::{Arc, OnceLock};

use quorate_sql_bind::Variables;
use quorate_sql_exec::Host;
use quorate_sql_plan::{Measured, Plan, Rules};
use quorate_sql_store::SqlTransaction;
use quorate_sql_types::{Notice, Oid, Type, Value};

/// The arguments of [`execute`](crate::execute), which divides them among the parts of a statement.
pub struct Context<'a> {
    /// It has no open statement.
    pub transaction: &'a mut SqlTransaction,
    /// For defaults, checks, and the query of CREATE TABLE AS.
    pub host: &'a mut dyn Host,
    /// The session's database.
    pub database: Oid,
    /// SESSION_USER. The transaction has the current user.
    pub session_user: Oid,
    /// The names in the setting `search_path`.
    pub search_path: &'a [String],
    /// Whether the setting `row_security` is off.
    pub refuses_policies: bool,
    /// The setting `quorate.allow_unmatched_oids`.
    pub allows_unmatched_oids: bool,
    /// The name of the session's temporary schema, which need not exist yet.
    pub temporary_schema: &'a str,
    /// For the query of CREATE TABLE AS.
    pub parameters: &'a [(Type, Value)],
    /// In a routine, they replace the parameters.
    pub variables: Option<&'a dyn Variables>,
    /// What the planner may use.
    pub rules: Rules,
    /// The setting `default_statistics_target`.
    pub statistics_target: usize,
    /// The memory that the definitions of permanent objects may take.
    pub definition_bytes_max: usize,
    /// Whether the transaction can have other statements.
    pub is_in_block: bool,
    /// Random bytes, for a password.
    pub salt: [u8; 16],
    /// The statement adds its notices here, also if it fails.
    pub notices: &'a mut Vec<Notice>,
    /// For EXPLAIN ANALYZE. The query that fills a new relation leaves its figures here.
    pub profile: Option<&'a OnceLock<Profile>>,
}

/// A query that has run.
pub struct Profile {
    pub plan: Arc<Plan>,
    /// The work of each operator.
    pub measured: Vec<Measured>,
}
