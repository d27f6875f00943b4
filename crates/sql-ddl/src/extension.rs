//! Extensions. Their functions are built in, so a database only records their names and schemas.

use std::collections::BTreeSet;

use quorate_sql_bind::RoutineSignature;
use quorate_sql_functions::{Entry, entry_with_oid, functions};
use quorate_sql_parser::QualifiedName;
use quorate_sql_parser::ddl::{CreateExtension, ExtensionChange, Persistence};
use quorate_sql_schema::{Database, Extension, Object, Privileges};
use quorate_sql_store::Claim;
use quorate_sql_types::{Notice, Oid, Result, SqlError, Type};

use crate::Context;
use crate::context::vanished;
use crate::routine::duplicate_function;

impl Context<'_> {
    pub(crate) async fn create_extension(&mut self, create: &CreateExtension) -> Result<()> {
        let name = &create.name.name;
        let Some(available) = quorate_sql_functions::Extension::named(name) else {
            return Err(SqlError::unsupported(format_args!("extension \"{name}\"")));
        };
        let is_present = |context: &Self| {
            *name == Extension::always_present().name || context.find_extension(name).is_ok()
        };
        if !is_present(self) {
            self.rights().require(self.database, Privileges::CREATE)?;
            self.claim_extensions().await?;
        }
        if is_present(self) {
            let taken = error!(DUPLICATE_OBJECT, "extension \"{name}\" already exists");
            if !create.if_not_exists {
                return Err(taken);
            }
            self.notices.push(Notice::new(taken.code, format!("{}, skipping", taken.message)));
            return Ok(());
        }
        if let Some(other) = create.version.as_ref().filter(|wanted| *wanted != available.version) {
            return Err(SqlError::unsupported(format_args!(
                "version {other} of extension \"{name}\""
            )));
        }
        let schema = self.place_extension(&create.name).await?;
        let (oid, mut database) = (self.transaction.new_oid().await?, self.own_database()?);
        database.extensions.push(Extension {
            oid,
            name: name.clone(),
            schema,
            since_level: available.since_level,
        });
        self.transaction.put(Object::Database(database.into()));
        Ok(())
    }

    pub(crate) async fn alter_extension(
        &mut self,
        name: &str,
        change: &ExtensionChange,
    ) -> Result<()> {
        let is_fixed = name == Extension::always_present().name;
        if is_fixed {
            self.check_owner(self.own_database()?.owner, "extension", name)?;
        } else {
            self.open_extension(name).await?;
        }
        match change {
            ExtensionChange::Update(wanted) => {
                let version =
                    quorate_sql_functions::Extension::named(name).map_or("", |own| own.version);
                if let Some(other) = wanted.as_ref().filter(|wanted| *wanted != version) {
                    return Err(error!(
                        INVALID_PARAMETER_VALUE,
                        "extension \"{name}\" has no update path from version \"{version}\" to version \"{other}\""
                    ));
                }
                self.notify(format!(
                    "version \"{version}\" of extension \"{name}\" is already installed"
                ));
                Ok(())
            }
            ExtensionChange::Schema(_) if is_fixed => Err(error!(
                FEATURE_NOT_SUPPORTED,
                "extension \"{name}\" does not support SET SCHEMA"
            )),
            ExtensionChange::Schema(schema) => self.move_extension(name, schema).await,
        }
    }

    async fn move_extension(&mut self, name: &str, schema: &str) -> Result<()> {
        let (target, mut database) = (self.find_schema(schema)?, self.own_database()?);
        if target.is_temporary() {
            return Err(SqlError::unsupported("moving an extension into a temporary schema"));
        }
        self.check_creator(self.user(), target.oid)?;
        let moved = QualifiedName {
            database: None,
            schema: Some(schema.into()),
            name: name.into(),
            position: 0,
        };
        if let Some(extension) = database.extensions.iter_mut().find(|own| own.name == name)
            && extension.schema != target.oid
        {
            extension.schema = self.place_extension(&moved).await?;
            self.transaction.put(Object::Database(database.into()));
        }
        Ok(())
    }

    /// Reserves the names of an extension's types and functions, and returns their schema.
    async fn place_extension(&mut self, extension: &QualifiedName) -> Result<Oid> {
        let schema = match self.stated_schema(extension)? {
            Some(built_in) if built_in.database.is_none() => built_in.oid,
            _ => self.creation_schema(extension, Persistence::Permanent).await?,
        };
        for ty in Type::of_extension(&extension.name) {
            self.reserve_type_name(schema, ty.name()).await?;
        }
        self.reserve_functions(schema, &extension.name).await.map(|()| schema)
    }

    /// No routine of the schema may have the signature of one of the extension's functions.
    async fn reserve_functions(&mut self, schema: Oid, extension: &str) -> Result<()> {
        let is_member = |entry: &&Entry| entry.extension().is_some_and(|own| own.name == extension);
        let members = Vec::from_iter(functions().filter(is_member));
        let claims = Vec::from_iter(members.iter().map(|entry| Claim::NameIn(schema, entry.name)));
        self.transaction.claim(&claims).await?;
        let taken = members.iter().find(|entry| {
            let mut present = self.catalog().routines_named(schema, entry.name);
            present.any(|routine| RoutineSignature::of(routine).inputs == entry.parameters)
        });
        taken.map_or(Ok(()), |entry| Err(duplicate_function(entry.name)))
    }

    /// Keeps an extension until the transaction ends.
    pub(crate) async fn keep_extension(&mut self, name: &str) -> Result<()> {
        self.transaction.depend_on(&[self.find_extension(name)?]).await?;
        // It may have been dropped while we waited.
        self.find_extension(name).map(drop)
    }

    /// Keeps the extensions that these functions belong to, and returns their names.
    pub(crate) async fn keep_extensions_of(&mut self, functions: &[Oid]) -> Result<Vec<String>> {
        let names = BTreeSet::from_iter(
            functions.iter().filter_map(|oid| Some(entry_with_oid(*oid)?.extension()?.name)),
        );
        for name in &names {
            self.keep_extension(name).await?;
        }
        Ok(names.into_iter().map(String::from).collect())
    }

    /// Finds an extension in order to drop it. It belongs to the owner of the database.
    pub(crate) async fn open_extension(&mut self, name: &str) -> Result<Oid> {
        if name == Extension::always_present().name {
            return Err(SqlError::unsupported(format_args!("dropping extension \"{name}\"")));
        }
        self.find_extension(name)?;
        self.check_owner(self.own_database()?.owner, "extension", name)?;
        self.claim_extensions().await?;
        self.find_extension(name)
    }

    /// The list is a part of the database's descriptor.
    pub(crate) async fn claim_extensions(&mut self) -> Result<()> {
        let database = self.own_database()?;
        self.transaction.claim(&[Claim::DatabaseName(&database.name)]).await
    }

    pub(crate) fn find_extension(&self, name: &str) -> Result<Oid> {
        let found = self.own_database()?.extensions.into_iter().find(|it| it.name == name);
        found
            .map(|it| it.oid)
            .ok_or_else(|| error!(UNDEFINED_OBJECT, "extension \"{name}\" does not exist"))
    }

    fn own_database(&self) -> Result<Database> {
        let database = self.catalog().database(self.database);
        database.map(|it| Database::clone(it)).ok_or_else(|| vanished(self.database))
    }
}
