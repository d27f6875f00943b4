//! The syntax trees of roles, grants and comments.

use quorate_sql_types::Oid;

use crate::ddl::{Behavior, RoleName, RoutineClass, RoutineName, SettingChange};
use crate::{QualifiedName, TypeName};

/// A statement of this grammar.
#[derive(Clone, Debug)]
pub enum Access {
    /// `CREATE ROLE`, `USER` or `GROUP`, with the memberships that it implies.
    CreateRole(String, RoleOptions, Vec<MembershipChange>),
    /// `ALTER ROLE name options`.
    AlterRole(RoleName, RoleOptions),
    /// `ALTER ROLE name RENAME TO new`.
    RenameRole(RoleName, String),
    /// `DROP ROLE`.
    DropRoles { roles: Vec<RoleName>, if_exists: bool },
    /// `ALTER ROLE` or `ALTER DATABASE`, with `SET` or `RESET`.
    SetDefault(SetDefault),
    /// `GRANT` or `REVOKE` of roles.
    Membership(MembershipChange),
    /// `GRANT` or `REVOKE` of privileges.
    Grant(Grant, Objects),
    /// `ALTER DEFAULT PRIVILEGES`.
    DefaultPrivileges(DefaultPrivileges),
    /// `REASSIGN OWNED BY roles TO role`.
    ReassignOwned(Vec<RoleName>, RoleName),
    /// `DROP OWNED BY roles`.
    DropOwned(Vec<RoleName>, Behavior),
    /// `COMMENT ON subject IS text`. An empty text removes the comment.
    Comment(Subject, String),
    /// `ALTER LARGE OBJECT oid OWNER TO role`.
    GiveLargeObject(Oid, RoleName),
}

impl Access {
    /// Its name in command tags and messages.
    pub fn command(&self) -> &'static str {
        match self {
            Self::CreateRole(..) => "CREATE ROLE",
            Self::SetDefault(default) => default.command,
            Self::AlterRole(..) | Self::RenameRole(..) => "ALTER ROLE",
            Self::DropRoles { .. } => "DROP ROLE",
            Self::Membership(MembershipChange { verb: Verb::Grant, .. }) => "GRANT ROLE",
            Self::Membership(_) => "REVOKE ROLE",
            Self::Grant(Grant { verb: Verb::Grant, .. }, _) => "GRANT",
            Self::Grant(..) => "REVOKE",
            Self::DefaultPrivileges(_) => "ALTER DEFAULT PRIVILEGES",
            Self::ReassignOwned(..) => "REASSIGN OWNED",
            Self::DropOwned(..) => "DROP OWNED",
            Self::Comment(..) => "COMMENT",
            Self::GiveLargeObject(..) => "ALTER LARGE OBJECT",
        }
    }
}

/// The attributes that a statement gives to a role.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RoleOptions {
    pub is_superuser: Option<bool>,
    pub can_create_databases: Option<bool>,
    pub can_create_roles: Option<bool>,
    pub can_login: Option<bool>,
    pub inherits: Option<bool>,
    /// REPLICATION.
    pub can_replicate: Option<bool>,
    /// BYPASSRLS.
    pub bypasses_policies: Option<bool>,
    pub connection_limit: Option<i64>,
    pub valid_until: Option<String>,
    /// PASSWORD, which may be NULL.
    pub password: Option<Option<String>>,
}

/// A setting for new sessions. It names a role, a database, or both.
#[derive(Clone, Debug)]
pub struct SetDefault {
    /// The tag. ALTER ROLE ALL IN DATABASE differs from ALTER DATABASE only in this.
    pub command: &'static str,
    /// The role of those sessions; `None` for all.
    pub role: Option<RoleName>,
    pub database: Option<String>,
    /// What it sets or resets.
    pub change: SettingChange,
}

/// Whether a statement gives or takes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Verb {
    #[default]
    Grant,
    /// REVOKE, and what becomes of grants that relied on this one.
    Revoke(Behavior),
}

/// Adds, changes or removes memberships. A REVOKE with an option only turns that off.
#[derive(Clone, Debug, Default)]
pub struct MembershipChange {
    pub verb: Verb,
    pub groups: Vec<RoleName>,
    pub members: Vec<RoleName>,
    pub is_admin: Option<bool>,
    pub inherits: Option<bool>,
    /// SET.
    pub can_set: Option<bool>,
    /// GRANTED BY.
    pub grantor: Option<RoleName>,
}

/// A GRANT or REVOKE, without its objects.
#[derive(Clone, Debug)]
pub struct Grant {
    pub verb: Verb,
    pub privileges: Vec<Privilege>,
    /// The kind of its objects.
    pub class: Class,
    /// They may include `public`.
    pub grantees: Vec<RoleName>,
    /// WITH GRANT OPTION, or GRANT OPTION FOR.
    pub names_option: bool,
    /// GRANTED BY.
    pub grantor: Option<RoleName>,
}

#[derive(Clone, Debug)]
pub struct Privilege {
    /// Such as `select`, or `all`.
    pub name: String,
    /// Empty for the whole object.
    pub columns: Vec<String>,
}

/// The word before the objects of a grant or comment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class {
    Database,
    Schema,
    /// TABLE. In a grant, it also covers views and sequences.
    Table,
    Sequence,
    Type,
    Domain,
    /// FUNCTION, PROCEDURE or ROUTINE.
    Routine(RoutineClass),
    LargeObject,
}

#[derive(Clone, Debug)]
pub enum Objects {
    Named(Vec<QualifiedName>),
    Routines(RoutineClass, Vec<RoutineName>),
    LargeObjects(Vec<Oid>),
    /// All of the class in these schemas.
    InSchemas(Vec<String>),
}

/// Grants on future objects.
#[derive(Clone, Debug)]
pub struct DefaultPrivileges {
    /// FOR ROLE.
    pub creators: Vec<RoleName>,
    /// IN SCHEMA. Empty for the whole database.
    pub schemas: Vec<String>,
    pub grant: Grant,
}

#[derive(Clone, Debug)]
pub enum Subject {
    /// A database, schema or type.
    Object(Class, QualifiedName),
    /// A relation, with the word for its kind.
    Relation(&'static str, QualifiedName),
    Column(QualifiedName, String),
    Constraint(QualifiedName, String),
    DomainConstraint(QualifiedName, String),
    Role(RoleName),
    Extension(String),
    Publication(String),
    /// A text search configuration or dictionary.
    Search(crate::ddl::ObjectKind, QualifiedName),
    Statistics(QualifiedName),
    Collation(QualifiedName),
    Routine(RoutineClass, RoutineName),
    Trigger(QualifiedName, String),
    Policy(QualifiedName, String),
    /// A cast, by its source and its target.
    Cast(Box<[TypeName; 2]>),
    LargeObject(Oid),
}
