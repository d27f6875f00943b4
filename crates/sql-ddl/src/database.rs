//! Databases and schemas.

use std::sync::Arc;
use std::time::Duration;

use quorate_sql_functions::SessionFunction;
use quorate_sql_parser::access::{Access, Class, Subject};
use quorate_sql_parser::ddl::{
    CreateSchema, Ddl, DropObjects, ObjectKind, Parameter, Renaming, RoleName,
};
use quorate_sql_schema::{Database, Object, Privileges, Properties, Schema, TableLock, Wait, oids};
use quorate_sql_store::{Claim, FormatLevel};
use quorate_sql_types::{Oid, Result, SqlError, SqlState, Value, text};

use crate::Context;
use crate::context::vanished;

/// DROP DATABASE tries this often, since sessions that have just closed may still be leaving.
const DROP_ATTEMPTS: usize = 50;
const DROP_PAUSE: Duration = Duration::from_millis(100);
/// Both stand for an empty database.
const TEMPLATES: [&str; 2] = ["template0", "template1"];
/// Who may use a database. ALTER DATABASE can change these.
const ACCESS_OPTIONS: [&str; 3] = ["allow_connections", "connection_limit", "is_template"];

impl Context<'_> {
    /// A session in `template1` can change only what all databases share.
    pub(crate) fn keep_template_empty(&self, ddl: &Ddl) -> Result<()> {
        if self.database != oids::TEMPLATE || concerns_cluster(ddl) {
            return Ok(());
        }
        Err(SqlError::unsupported(format_args!("{} in template1", ddl.command()))
            .with_hint("Create a database with IS_TEMPLATE, and name it as the TEMPLATE."))
    }

    pub(crate) async fn create_database(
        &mut self,
        name: &str,
        options: &[Parameter],
    ) -> Result<()> {
        options.iter().try_for_each(check_option)?;
        self.check_database_creator("create")?;
        let owner = options.iter().find(|option| option.name == "owner");
        let owner = owner.map_or(RoleName::Current, |option| RoleName::Named(option.value.clone()));
        let owner = self.new_owner(&owner).await?.oid;
        let template = match options.iter().find(|option| option.name == "template") {
            Some(option) if !TEMPLATES.contains(&&*option.value) => {
                Some(self.open_template(&option.value).await?)
            }
            _ => None,
        };
        let locale = self.database_locale(options, template.as_deref()).await?;
        self.reserve_database(name).await?;
        let oid = self.transaction.new_oid().await?;
        let mut database =
            Database { oid, name: name.into(), owner, locale, ..Database::default() };
        self.set_access_options(&mut database, options).await?;
        if let Some(template) = template {
            return Box::pin(self.copy_database(template.oid, database)).await;
        }
        self.transaction.put(Object::Database(database.into()));
        let public = self.put_new_schema(oid, "public", oids::DATABASE_OWNER).await?;
        self.transaction.put(Object::Properties(Properties::of_public_schema(public).into()));
        Ok(())
    }

    pub(crate) async fn alter_database(&mut self, name: &str, options: &[Parameter]) -> Result<()> {
        for option @ Parameter { name, .. } in options {
            if name != "tablespace" && !ACCESS_OPTIONS.contains(&&**name) {
                return Err(error!(SYNTAX_ERROR, "option \"{name}\" not recognized"));
            }
            check_option(option)?;
        }
        let before = self.claim_database(name).await?;
        let mut database = Database::clone(&before);
        self.set_access_options(&mut database, options).await?;
        if database.oid == self.database
            && database.refuses_connections
            && !before.refuses_connections
        {
            return Err(error!(
                INVALID_PARAMETER_VALUE,
                "cannot disallow connections for current database"
            ));
        }
        self.transaction.put(Object::Database(database.into()));
        Ok(())
    }

    async fn set_access_options(
        &mut self,
        database: &mut Database,
        options: &[Parameter],
    ) -> Result<()> {
        for Parameter { name, value } in options {
            let requires = |kind| error!(SYNTAX_ERROR, "{name} requires {kind} value");
            let flag = || text::parse_bool(value).ok_or_else(|| requires("a Boolean"));
            match &**name {
                "is_template" => database.is_template = flag()?,
                "allow_connections" => database.refuses_connections = !flag()?,
                "connection_limit" => {
                    let limit = value.parse::<i32>().map_err(|_| requires("an integer"))?;
                    if limit < -1 {
                        return Err(error!(
                            INVALID_PARAMETER_VALUE,
                            "invalid connection limit: {limit}"
                        ));
                    }
                    database.connection_limit = limit.try_into().ok();
                }
                _ => {}
            }
        }
        if database.is_template
            || database.refuses_connections
            || database.connection_limit.is_some()
        {
            let feature = "IS_TEMPLATE, ALLOW_CONNECTIONS or CONNECTION LIMIT";
            self.transaction.require_level(FormatLevel::TWO, feature).await?;
        }
        Ok(())
    }

    fn check_database_creator(&self, verb: &str) -> Result<()> {
        match self.catalog().role(self.user()) {
            Some(user) if user.is_superuser || user.can_create_databases => Ok(()),
            _ => Err(error!(INSUFFICIENT_PRIVILEGE, "permission denied to {verb} database")),
        }
    }

    async fn reserve_database(&mut self, name: &str) -> Result<()> {
        self.transaction.claim(&[Claim::DatabaseName(name)]).await?;
        if self.catalog().database_named(name).is_some() || TEMPLATES.contains(&name) {
            return Err(error!(DUPLICATE_DATABASE, "database \"{name}\" already exists"));
        }
        Ok(())
    }

    pub(crate) async fn rename_database(&mut self, Renaming { old, new }: &Renaming) -> Result<()> {
        let database = self.claim_database(old).await?;
        self.check_database_creator("rename")?;
        self.reserve_database(new).await?;
        if database.oid == self.database {
            return Err(error!(FEATURE_NOT_SUPPORTED, "current database cannot be renamed"));
        }
        self.exclude_sessions(database.oid, old).await?;
        self.transaction.put(Object::Database(
            Database { name: new.clone(), ..Database::clone(&database) }.into(),
        ));
        Ok(())
    }

    pub(crate) async fn drop_database(&mut self, name: &str, drop: &DropObjects) -> Result<()> {
        let Database { oid, is_template, .. } = *self.claim_database(name).await?;
        if is_template {
            return Err(error!(WRONG_OBJECT_TYPE, "cannot drop a template database"));
        }
        if oid == self.database {
            return Err(error!(OBJECT_IN_USE, "cannot drop the currently open database"));
        }
        if drop.is_forced {
            self.host
                .session_function(
                    SessionFunction::TerminateSessions,
                    &[Value::Oid(oid)],
                    self.transaction,
                )
                .await?;
        }
        self.exclude_sessions(oid, name).await?;
        // A session can end while its last commit is in doubt. These claims wait for that.
        self.transaction.claim(&[Claim::Existence(oid)]).await?;
        let own = self.catalog().schemas(oid).filter(|schema| schema.database.is_some());
        let schemas = Vec::from_iter(own.map(|schema| schema.oid));
        self.transaction
            .claim(&Vec::from_iter(schemas.iter().copied().map(Claim::Existence)))
            .await?;
        let contents = self.catalog().headers().map(|header| header.oid);
        let is_inside = |object: &Oid| self.catalog().database_with(*object) == Some(oid);
        for object in Vec::from_iter(contents.filter(is_inside)) {
            if self.catalog().relation(object).is_some() {
                self.seize(object).await?;
            }
            self.transaction.remove(object);
        }
        Ok(())
    }

    async fn exclude_sessions(&mut self, database: Oid, name: &str) -> Result<()> {
        let before = self.transaction.savepoint()?;
        for _ in 0..DROP_ATTEMPTS {
            match self
                .transaction
                .lock_object(database, TableLock::AccessExclusive, Wait::NoWait)
                .await
            {
                Err(error) if error.code == SqlState::LOCK_NOT_AVAILABLE => {}
                result => return result,
            }
            self.transaction.rollback_to(&before);
            self.host.sleep(DROP_PAUSE).await?;
        }
        Err(error!(OBJECT_IN_USE, "database \"{name}\" is being accessed by other users"))
    }

    pub(crate) async fn give_database(&mut self, name: &str, owner: &RoleName) -> Result<()> {
        let database = self.claim_database(name).await?;
        let owner = self.new_owner(owner).await?.oid;
        self.edit_header(database.oid).set_owner(owner)
    }

    async fn claim_database(&mut self, name: &str) -> Result<Arc<Database>> {
        self.transaction.claim(&[Claim::DatabaseName(name)]).await?;
        let Some(database) = self.catalog().database_named(name) else {
            return Err(error!(INVALID_CATALOG_NAME, "database \"{name}\" does not exist"));
        };
        self.check_owner(database.owner, "database", name)?;
        Ok(database.clone())
    }

    pub(crate) async fn create_schema(&mut self, create: &CreateSchema) -> Result<()> {
        let owner = self.new_owner(&create.owner).await?;
        let name = create.name.as_ref().unwrap_or(&owner.name);
        match self.reserve_schema(name).await {
            Ok(()) => {
                self.put_new_schema(self.database, name, owner.oid).await?;
                self.fill_schema(name, owner.oid, &create.elements).await
            }
            Err(error) if create.if_not_exists => self.skip(error),
            Err(error) => Err(error),
        }
    }

    pub(crate) async fn rename_schema(&mut self, Renaming { old, new }: &Renaming) -> Result<()> {
        let schema = self.open_schema(old).await?;
        if schema.is_temporary() {
            return Err(SqlError::unsupported("renaming a temporary schema"));
        }
        self.reserve_schema(new).await?;
        self.transaction.put(Object::Schema(Schema { name: new.clone(), ..schema }.into()));
        Ok(())
    }

    async fn reserve_schema(&mut self, name: &str) -> Result<()> {
        self.depend_on(&[self.database]).await?;
        self.rights().require(self.database, Privileges::CREATE)?;
        if name.starts_with("pg_") {
            return Err(error!(RESERVED_NAME, "unacceptable schema name \"{name}\"")
                .with_detail("The prefix \"pg_\" is reserved for system schemas."));
        }
        if self.find_schema(name).is_err() {
            self.transaction.claim(&[Claim::NameIn(self.database, name)]).await?;
        }
        if self.find_schema(name).is_ok() {
            return Err(error!(DUPLICATE_SCHEMA, "schema \"{name}\" already exists"));
        }
        Ok(())
    }

    /// The session's temporary schema. The first call creates it.
    pub(crate) async fn own_temporary_schema(&mut self) -> Result<Oid> {
        self.rights().require(self.database, Privileges::TEMPORARY)?;
        self.depend_on(&[self.database]).await?;
        match self.path().temporary {
            Some(oid) => self.depend_on(&[oid]).await.map(|()| oid),
            None => {
                self.put_new_schema(self.database, self.temporary_schema, oids::FIRST_ROLE).await
            }
        }
    }

    async fn put_new_schema(&mut self, database: Oid, name: &str, owner: Oid) -> Result<Oid> {
        let oid = self.transaction.new_oid().await?;
        let schema = Schema { oid, database: Some(database), name: name.into(), owner };
        self.transaction.put(Object::Schema(schema.into()));
        Ok(oid)
    }

    pub(crate) async fn give_schema(&mut self, name: &str, owner: &RoleName) -> Result<()> {
        let schema = self.open_schema(name).await?;
        let owner = self.new_owner(owner).await?.oid;
        self.edit_header(schema.oid).set_owner(owner)
    }

    /// Finds a schema of the user's, in order to change or drop it.
    pub(crate) async fn open_schema(&mut self, name: &str) -> Result<Schema> {
        let schema = self.find_schema(name)?;
        self.check_owner(schema.owner, "schema", name)?;
        if schema.database.is_none() {
            return Err(error!(
                DEPENDENT_OBJECTS_STILL_EXIST,
                "schema {name} is required by the database system"
            ));
        }
        let schema = self.claim_schema(schema.oid).await?;
        self.check_owner(schema.owner, "schema", name).map(|()| schema)
    }

    async fn claim_schema(&mut self, oid: Oid) -> Result<Schema> {
        self.transaction.claim(&[Claim::Definition(oid)]).await?;
        self.catalog().schema(oid).map(|schema| Schema::clone(schema)).ok_or_else(|| vanished(oid))
    }
}

fn concerns_cluster(ddl: &Ddl) -> bool {
    match ddl {
        Ddl::CreateDatabase(..)
        | Ddl::AlterDatabase(..)
        | Ddl::AlterOwner(ObjectKind::Database, ..)
        | Ddl::Rename(ObjectKind::Database, _)
        | Ddl::Drop(DropObjects { kind: ObjectKind::Database, .. })
        | Ddl::AlterSystem { .. }
        | Ddl::Checkpoint => true,
        Ddl::Access(access) => match &**access {
            Access::CreateRole(..)
            | Access::AlterRole(..)
            | Access::RenameRole(..)
            | Access::DropRoles { .. }
            | Access::SetDefault(_)
            | Access::Membership(_)
            | Access::Comment(Subject::Role(_) | Subject::Object(Class::Database, _), _) => true,
            Access::Grant(grant, _) => matches!(grant.class, Class::Database),
            _ => false,
        },
        _ => false,
    }
}

/// Accepts a locale, and the values that describe every database.
fn check_option(Parameter { name, value }: &Parameter) -> Result<()> {
    let is_any = |choices: &[&str]| choices.iter().any(|it| it.eq_ignore_ascii_case(value));
    let is_supported = match &**name {
        "owner" | "template" => true,
        "encoding" => is_any(&["utf8", "utf-8", "unicode", "6"]),
        // The version names the library that built the source's indexes. Ours are built here.
        "collation_version" => true,
        name if crate::locale::OPTIONS.contains(&name) => true,
        "strategy" => is_any(&["wal_log", "file_copy"]),
        "tablespace" => value == "pg_default",
        name if ACCESS_OPTIONS.contains(&name) => true,
        "icu_rules" | "location" | "oid" => false,
        _ => return Err(error!(SYNTAX_ERROR, "option \"{name}\" not recognized")),
    };
    let refusal = || {
        SqlError::unsupported(format_args!("a database with {name} \"{value}\""))
            .with_hint("Every database has the encoding UTF8.")
    };
    is_supported.then_some(()).ok_or_else(refusal)
}
