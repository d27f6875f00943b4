//! CREATE and ALTER TEXT SEARCH CONFIGURATION and DICTIONARY.

mod configuration;
mod dictionary;
mod indexes;

use std::sync::Arc;

use quorate_range_placement::FormatLevel;
use quorate_sql_parser::QualifiedName;
use quorate_sql_parser::ddl::{
    ObjectKind, Persistence, SearchAction, SearchOption, SearchStatement,
};
use quorate_sql_schema::{Object, ObjectId, SearchConfiguration};
use quorate_sql_schema::{SearchDictionary, SearchKind, UNACCENT, oids};
use quorate_sql_search::built_in::{UNACCENT_DICTIONARY, UNACCENT_TEMPLATE};
use quorate_sql_store::Claim;
use quorate_sql_types::{Oid, Result, SqlError, SqlState};

use crate::Context;
use crate::context::vanished;

fn kind_of(kind: ObjectKind) -> SearchKind {
    if kind == ObjectKind::SearchDictionary {
        SearchKind::Dictionary
    } else {
        SearchKind::Configuration
    }
}

fn value_of(SearchOption { name, value }: &SearchOption) -> Result<&QualifiedName> {
    value.as_ref().ok_or_else(|| error!(SYNTAX_ERROR, "{name} requires a parameter"))
}

impl Context<'_> {
    pub(crate) async fn search_statement(&mut self, statement: &SearchStatement) -> Result<()> {
        let SearchStatement { kind, name, action } = statement;
        if let SearchAction::Create(options) = action {
            return self.create_search_object(kind_of(*kind), name, options).await;
        }
        let oid = self.open_search_object(*kind, name).await?;
        let mut object = self.catalog().object(ObjectId::Oid(oid)).ok_or_else(|| vanished(oid))?;
        match (action, &mut object) {
            (SearchAction::Header(change), _) => return self.edit_header(oid).apply(change).await,
            (SearchAction::Options(options), Object::SearchDictionary(own)) => {
                dictionary::change_options(&mut Arc::make_mut(own).settings, options)?;
            }
            (SearchAction::Mapping(token_types, change), Object::SearchConfiguration(own)) => {
                self.change_mappings(&mut Arc::make_mut(own).mappings, token_types, change).await?;
            }
            _ => unreachable!("the parser pairs each action with its kind"),
        }
        self.transaction.put(object);
        self.rebuild_search_indexes(oid).await
    }

    async fn create_search_object(
        &mut self,
        kind: SearchKind,
        name: &QualifiedName,
        options: &[SearchOption],
    ) -> Result<()> {
        let schema = self.creation_schema(name, Persistence::Permanent).await?;
        self.transaction.require_level(FormatLevel::TWO, "CREATE TEXT SEARCH").await?;
        // The end of a session could not refuse to drop it while indexed rows name it.
        if self.catalog().is_temporary(schema) {
            return Err(SqlError::unsupported(format_args!("a temporary {}", kind.noun())));
        }
        // PostgreSQL leaves this check to a unique index of its catalog, and migrations catch that code.
        self.reserve_search_name(kind, schema, &name.name).await.map_err(|error| {
            match error.code {
                SqlState::DUPLICATE_OBJECT => error!(UNIQUE_VIOLATION, "{}", error.message),
                _ => error,
            }
        })?;
        let (oid, name, owner) =
            (self.transaction.new_oid().await?, name.name.clone(), self.user());
        let object = match kind {
            SearchKind::Configuration => {
                let mappings = self.first_mappings(options).await?;
                Object::SearchConfiguration(
                    SearchConfiguration { oid, schema, name, owner, mappings }.into(),
                )
            }
            SearchKind::Dictionary => {
                let settings = self.dictionary_settings(options)?;
                self.keep_search_object(settings.template).await?;
                Object::SearchDictionary(
                    SearchDictionary { oid, schema, name, owner, settings }.into(),
                )
            }
        };
        self.transaction.put(object);
        Ok(())
    }

    pub(crate) async fn reserve_search_name(
        &mut self,
        kind: SearchKind,
        schema: Oid,
        name: &str,
    ) -> Result<()> {
        self.transaction.claim(&[Claim::NameIn(schema, name)]).await?;
        if self.catalog().search_object_named(self.database, kind, schema, name).is_none() {
            return Ok(());
        }
        let (noun, schema) = (kind.noun(), self.header(schema)?.name);
        Err(error!(DUPLICATE_OBJECT, "{noun} \"{name}\" already exists in schema \"{schema}\""))
    }

    fn find_search_object(&self, kind: SearchKind, name: &QualifiedName) -> Result<Oid> {
        self.stated_schema(name)?;
        self.catalog().resolve_search_object(&self.path(), kind, name.schema.as_deref(), &name.name)
    }

    /// Finds a configuration or a dictionary of the user's.
    pub(crate) fn own_search_object(&self, kind: ObjectKind, name: &QualifiedName) -> Result<Oid> {
        let (noun, oid) = (kind.noun(), self.find_search_object(kind_of(kind), name)?);
        let found = self.catalog().search_object(self.database, kind_of(kind), oid);
        self.check_owner(found.ok_or_else(|| vanished(oid))?.owner, noun, &name.name)?;
        if oid < oids::FIRST_FREE {
            return Err(SqlError::unsupported(format_args!(
                "changing the built-in {noun} \"{name}\""
            ))
            .with_hint("Create your own, and change that."));
        }
        Ok(oid)
    }

    /// The same, and claims its definition.
    pub(crate) async fn open_search_object(
        &mut self,
        kind: ObjectKind,
        name: &QualifiedName,
    ) -> Result<Oid> {
        let mut claimed = None;
        loop {
            let oid = self.own_search_object(kind, name)?;
            if claimed.replace(oid) == Some(oid) {
                return Ok(oid);
            }
            self.transaction.claim(&[Claim::Definition(oid)]).await?;
        }
    }

    /// Keeps a dictionary or a template until the transaction ends.
    async fn keep_search_object(&mut self, oid: Oid) -> Result<()> {
        match oid {
            UNACCENT_DICTIONARY | UNACCENT_TEMPLATE => {
                let extension = self.find_extension(UNACCENT)?;
                self.transaction.depend_on(&[extension]).await
            }
            oids::FIRST_FREE.. => self.keep(&[oid]).await,
            _ => Ok(()),
        }
    }
}
