//! CREATE and ALTER COLLATION, and the clause COLLATE in other definitions.

use std::collections::BTreeMap;

use quorate_range_placement::FormatLevel;
use quorate_sql_bind::resolve_collation;
use quorate_sql_parser::QualifiedName;
use quorate_sql_parser::ddl::{CollationChange, CollationSource, CreateCollation, Parameter};
use quorate_sql_schema::{Locale, NamedCollation, Object, Provider, oids};
use quorate_sql_store::Claim;
use quorate_sql_types::text::parse_bool;
use quorate_sql_types::{Collation, CollationId, Notice, Oid, Result, SqlError, SqlState, Type};

use crate::Context;
use crate::context::vanished;

const OPTIONS: [&str; 7] =
    ["deterministic", "lc_collate", "lc_ctype", "locale", "provider", "rules", "version"];

impl Context<'_> {
    pub(crate) async fn create_collation(&mut self, create: &CreateCollation) -> Result<()> {
        let name = &create.name.name;
        let schema = self.creation_schema(name, create.name.persistence).await?;
        let locale = match &create.source {
            CollationSource::Options(options) => locale_of(options)?,
            CollationSource::Copy(original) => match self.find_collation(original)? {
                CollationId::DEFAULT => {
                    let message = "collation \"default\" cannot be copied";
                    return Err(error!(INVALID_OBJECT_DEFINITION, "{message}"));
                }
                id => self.catalog().collation(id).ok_or_else(|| vanished(id.0))?.locale.clone(),
            },
        };
        self.warn_of_unknown_language(&locale);
        self.transaction.require_level(FormatLevel::TWO, "CREATE COLLATION").await?;
        match self.reserve_collation_name(schema, &name.name).await {
            Err(error) if create.name.if_not_exists && error.code == SqlState::DUPLICATE_OBJECT => {
                self.notices.push(Notice::new(error.code, format!("{}, skipping", error.message)));
                return Ok(());
            }
            result => result?,
        }
        let (oid, owner) = (self.transaction.new_oid().await?, self.user());
        let new = NamedCollation { oid, schema, name: name.name.clone(), owner, locale };
        self.transaction.put(Object::NamedCollation(new.into()));
        Ok(())
    }

    pub(crate) async fn reserve_collation_name(&mut self, schema: Oid, name: &str) -> Result<()> {
        self.transaction.claim(&[Claim::NameIn(schema, name)]).await?;
        match self.catalog().collation_named(schema, name) {
            Some(_) => Err(error!(DUPLICATE_OBJECT, "collation \"{name}\" already exists")),
            None => Ok(()),
        }
    }

    pub(crate) async fn alter_collation(
        &mut self,
        name: &QualifiedName,
        change: &CollationChange,
    ) -> Result<()> {
        if let CollationChange::RefreshVersion = change {
            // The rules of a collation never change.
            self.find_collation(name)?;
            self.notify("version has not changed".into());
            return Ok(());
        }
        let oid = self.open_collation(name).await?;
        match change {
            CollationChange::Rename(new) => self.edit_header(oid).rename(new).await,
            CollationChange::Owner(role) => self.edit_header(oid).give_to(role).await,
            CollationChange::Schema(new) => self.edit_header(oid).move_to(new).await,
            CollationChange::RefreshVersion => unreachable!("handled above"),
        }
    }

    pub(crate) fn find_collation(&self, name: &QualifiedName) -> Result<CollationId> {
        self.bind(|scope| resolve_collation(name, Type::TEXT, scope))
    }

    /// Finds a collation of the user's.
    pub(crate) fn own_collation(&self, name: &QualifiedName) -> Result<Oid> {
        let id = self.find_collation(name).map_err(|mut error| {
            error.position = None;
            error
        })?;
        let found = self.catalog().collation(id).ok_or_else(|| vanished(id.0))?;
        self.check_owner(found.owner, "collation", &found.name)?;
        if found.schema == oids::PG_CATALOG {
            let problem = "is required by the database system";
            return Err(error!(DEPENDENT_OBJECTS_STILL_EXIST, "collation \"{name}\" {problem}"));
        }
        Ok(id.0)
    }

    /// The same, and claims its definition.
    pub(crate) async fn open_collation(&mut self, name: &QualifiedName) -> Result<Oid> {
        let mut claimed = None;
        loop {
            let oid = self.own_collation(name)?;
            if claimed.replace(oid) == Some(oid) {
                return Ok(oid);
            }
            self.transaction.claim(&[Claim::Definition(oid)]).await?;
        }
    }

    /// What a column of this type stores for the clause COLLATE. `None` is the type's own collation.
    pub(crate) fn declared_collation(
        &self,
        ty: Type,
        name: Option<&QualifiedName>,
    ) -> Result<Option<CollationId>> {
        let Some(name) = name else { return Ok(None) };
        let id = self.bind(|scope| resolve_collation(name, ty, scope))?;
        Ok(Some(id).filter(|id| *id != CollationId::of_type(ty)))
    }

    /// Keeps a collation until the transaction ends.
    pub(crate) async fn use_collation(&mut self, id: Option<CollationId>) -> Result<()> {
        let Some(id) = id.filter(|id| NamedCollation::name_at_level_1(*id).is_none()) else {
            return Ok(());
        };
        self.transaction.require_level(FormatLevel::TWO, "this collation").await?;
        if id.0 >= oids::FIRST_FREE { self.keep(&[id.0]).await } else { Ok(()) }
    }

    /// How values compare that have this type and this declared collation.
    pub(crate) fn order_of(&self, ty: Type, declared: Option<CollationId>) -> Result<Collation> {
        self.catalog().order_of(self.database, ty, declared)
    }

    /// An index holds the fields of a row as bytes, so it cannot find fields that are equal otherwise.
    /// PostgreSQL accepts a field without an order, but fails the first write that has to compare it.
    pub(crate) fn check_indexable_fields(&self, ty: Type) -> Result<()> {
        let catalog = self.catalog();
        let within = catalog.definitions_within(ty);
        let mut rows = within.into_iter().filter_map(|oid| catalog.relation(oid));
        rows.try_for_each(|row| {
            for field in row.columns() {
                let problem = if !field.ty.is_ordered() {
                    "has no order"
                } else if !self.order_of(field.ty, field.collation)?.is_deterministic() {
                    "does not compare by bytes"
                } else {
                    continue;
                };
                return Err(error!(
                    FEATURE_NOT_SUPPORTED,
                    "type {ty} cannot be the key of an index"
                )
                .with_detail(format!("Its field \"{}\" {problem}.", field.name))
                .with_hint("Index the fields instead."));
            }
            Ok(())
        })
    }

    /// The name with which another definition would name it.
    pub(crate) fn name_of_collation(&self, id: CollationId) -> Result<QualifiedName> {
        let found = self.catalog().collation(id).ok_or_else(|| vanished(id.0))?;
        let schema = self.catalog().schema(found.schema).map(|schema| schema.name.clone());
        Ok(QualifiedName { database: None, schema, name: found.name.clone(), position: 0 })
    }
}

fn locale_of(options: &[Parameter]) -> Result<Locale> {
    let redundant = || error!(SYNTAX_ERROR, "conflicting or redundant options");
    let mut given = BTreeMap::new();
    for Parameter { name, value } in options {
        if !OPTIONS.contains(&&**name) {
            return Err(error!(SYNTAX_ERROR, "collation attribute \"{name}\" not recognized"));
        }
        if given.insert(&**name, &**value).is_some() {
            return Err(redundant());
        }
    }
    let get = |name| given.get(name).copied();
    if get("locale").is_some() && get("lc_collate").or(get("lc_ctype")).is_some() {
        return Err(redundant());
    }
    let required = |name| {
        let missing =
            || error!(INVALID_OBJECT_DEFINITION, "parameter \"{name}\" must be specified");
        get(name).or(get("locale")).ok_or_else(missing)
    };
    let word = get("provider").unwrap_or("libc");
    let unknown = || error!(INVALID_OBJECT_DEFINITION, "unrecognized collation provider: {word}");
    let provider = Provider::parse(word).ok_or_else(unknown)?;
    if get("rules").is_some() {
        return Err(SqlError::unsupported("a collation with RULES"));
    }
    // VERSION names the library that built the source's indexes. Ours are built here.
    let mut locale = match provider {
        Provider::Libc => Locale::libc(required("lc_collate")?, required("lc_ctype")?)?,
        Provider::Builtin => Locale::builtin(required("locale")?)?,
        Provider::Icu => Locale::icu(required("locale")?)?,
    };
    match (get("deterministic").map_or(Some(true), parse_bool), provider) {
        (None, _) => return Err(error!(SYNTAX_ERROR, "deterministic requires a Boolean value")),
        (Some(true), _) => {}
        (Some(false), Provider::Icu) => locale.rules = locale.rules.nondeterministic(),
        (Some(false), _) => {
            let message = "nondeterministic collations not supported with this provider";
            return Err(error!(FEATURE_NOT_SUPPORTED, "{message}"));
        }
    }
    Ok(locale)
}
