//! Users' types: what enums, domains and composite types have in common.

mod composite;
mod domain;
mod enums;
mod stored_values;

use std::collections::BTreeSet;

use quorate_sql_parser::QualifiedName;
use quorate_sql_parser::ddl::{ObjectKind, Persistence, TypeChange};
use quorate_sql_schema::{Address, Privileges, Relation, Securable};
use quorate_sql_store::{Claim, FormatLevel};
use quorate_sql_types::{Oid, Result, SqlError, Type};

use crate::Context;
use crate::context::vanished;

/// The longest chain of domains and row types within each other. Code on values recurses over it.
const NESTING_MAX: usize = 30;

impl Context<'_> {
    /// Reserves the name of a new type, and returns its schema.
    async fn place_type(&mut self, name: &QualifiedName) -> Result<Oid> {
        let schema = self.creation_schema(name, Persistence::Permanent).await?;
        self.reserve_type_name(schema, &name.name).await.map(|()| schema)
    }

    /// Tables and views are types too.
    pub(crate) async fn reserve_type_name(&mut self, schema: Oid, name: &str) -> Result<()> {
        self.transaction.claim(&[Claim::NameIn(schema, name)]).await?;
        let of_extension = || self.catalog().extension_type_named(self.database, schema, name);
        self.catalog()
            .type_named(schema, name)
            .or_else(of_extension)
            .map_or(Ok(()), |_| Err(duplicate_type(name)))
    }

    /// An even OID, whose successor is ours too. OIDs come in batches, so this takes few draws.
    pub(crate) async fn new_type_oid(&mut self) -> Result<Oid> {
        loop {
            let oid = self.transaction.new_oid().await?;
            if oid % 2 == 0 && self.transaction.new_oid().await? == oid + 1 {
                return Ok(oid);
            }
        }
    }

    /// `kind` is TYPE, or DOMAIN, which accepts no other type.
    pub(crate) fn find_type(&self, kind: ObjectKind, name: &QualifiedName) -> Result<Type> {
        self.stated_schema(name)?;
        let ty = self.catalog().resolve_type(&self.path(), name.schema.as_deref(), &name.name)?;
        if kind == ObjectKind::Domain && !ty.is_domain() {
            return Err(error!(WRONG_OBJECT_TYPE, "{ty} is not a domain"));
        }
        Ok(ty)
    }

    /// The enum, domain or composite type that a handle stands for.
    pub(crate) fn definition_of_type(&self, ty: Type) -> Result<Oid> {
        let own = ty.definition().filter(|oid| {
            !ty.is_array() && self.header(*oid).is_ok_and(|own| own.kind == Some(Securable::Type))
        });
        own.ok_or_else(|| {
            error!(WRONG_OBJECT_TYPE, "{ty} is not an enum, a domain or a composite type")
        })
    }

    /// Finds a type of the user's, and excludes other changes of it. Returns its definition.
    async fn open_type(&mut self, kind: ObjectKind, name: &QualifiedName) -> Result<Oid> {
        let mut claimed = None;
        loop {
            let oid = self.definition_of_type(self.find_type(kind, name)?)?;
            self.header(oid).and_then(|own| self.check_owner(own.owner, own.noun, own.name))?;
            if claimed.replace(oid) == Some(oid) {
                return Ok(oid);
            }
            match self.catalog().relation(oid) {
                Some(_) => drop(self.seize(oid).await?),
                None => self.transaction.claim(&[Claim::Definition(oid)]).await?,
            }
        }
    }

    pub(crate) async fn type_to_drop(
        &mut self,
        kind: ObjectKind,
        name: &QualifiedName,
    ) -> Result<Address> {
        let ty = self.find_type(kind, name)?;
        match Address::of_type(ty) {
            _ if self.definition_of_type(ty).is_ok() => {}
            Some(part) if self.catalog().database_with(part.object).is_some() => {
                self.check_droppable(part)?;
            }
            _ => {
                let reason =
                    ty.extension().map_or("it is required by the database system".into(), |name| {
                        format!("extension {name} requires it")
                    });
                return Err(error!(
                    DEPENDENT_OBJECTS_STILL_EXIST,
                    "cannot drop type {ty} because {reason}"
                ));
            }
        }
        self.open_type(kind, name).await.map(Address::of)
    }

    pub(crate) async fn alter_type(
        &mut self,
        name: &QualifiedName,
        change: &TypeChange,
    ) -> Result<()> {
        let oid = self.open_type(ObjectKind::Type, name).await?;
        match (change, self.catalog().relation(oid).cloned()) {
            (TypeChange::Header(change), _) => self.edit_header(oid).apply(change).await,
            (TypeChange::AddLabel { .. } | TypeChange::RenameLabel(..), _) => {
                self.change_labels(oid, change).await
            }
            (TypeChange::RenameAttribute(names), Some(relation @ Relation::Composite(_))) => {
                self.rename_column(relation, names)
            }
            (TypeChange::Attributes(changes), Some(_)) => {
                self.change_attributes(oid, changes).await
            }
            _ => Err(error!(UNDEFINED_TABLE, "relation \"{name}\" does not exist")),
        }
    }

    /// Checks USAGE on a type, and keeps its extension. Returns its definition, if it has one.
    async fn admit_type(&mut self, ty: Type) -> Result<Option<Oid>> {
        if ty.is_since_level_2() {
            self.transaction.require_level(FormatLevel::TWO, &format!("type {ty}")).await?;
        }
        if let Some(extension) = ty.extension() {
            self.keep_extension(extension).await?;
        }
        let Some(definition) = ty.definition() else { return Ok(None) };
        if self.header(definition)?.kind == Some(Securable::Type) {
            self.rights().require(definition, Privileges::USAGE)?;
        }
        Ok(Some(definition))
    }

    /// Prepares a type for the signature of a routine or a cast.
    pub(crate) async fn use_routine_type(&mut self, ty: Type) -> Result<()> {
        let Some(definition) = self.admit_type(ty).await? else { return Ok(()) };
        self.keep_type(ty).await?;
        self.header(definition).map(drop)
    }

    /// Prepares a type to become a part of `container`: a relation's column, or a domain's base.
    pub(crate) async fn use_type(&mut self, ty: Type, container: Oid) -> Result<()> {
        let Some(definition) = self.admit_type(ty).await? else { return Ok(()) };
        if !ty.leaf().is_enum() {
            self.transaction.require_level(FormatLevel::TWO, "a column of a row type").await?;
        }
        if self.keep_type(ty).await?.contains(&container) {
            let own = Type::of_row(container);
            return Err(error!(
                INVALID_TABLE_DEFINITION,
                "composite type {own} cannot be made a member of itself"
            ));
        }
        self.catalog().header(definition).ok_or_else(|| vanished(definition))?;
        self.check_nesting(definition, container)
    }

    /// Keeps every definition inside a type until the transaction ends, and returns them. So a
    /// transaction that adds a constraint or an attribute to one either waits for us, or sees the new use.
    pub(crate) async fn keep_type(&mut self, ty: Type) -> Result<BTreeSet<Oid>> {
        let mut kept = BTreeSet::new();
        loop {
            let inner = self.catalog().definitions_within(ty);
            if inner.is_subset(&kept) {
                return Ok(inner);
            }
            let is_stored = |oid: &Oid| self.catalog().database_with(*oid).is_some();
            self.keep(&Vec::from_iter(inner.iter().copied().filter(is_stored))).await?;
            kept.extend(inner);
        }
    }

    fn check_nesting(&self, part: Oid, container: Oid) -> Result<()> {
        let catalog = self.catalog();
        let longest_chain = |start: Oid, next: &dyn Fn(Oid) -> Vec<Oid>| {
            let step =
                |level: &BTreeSet<Oid>| Some(level.iter().flat_map(|oid| next(*oid)).collect());
            let levels = std::iter::successors(Some(BTreeSet::from([start])), step);
            levels.take(NESTING_MAX + 1).take_while(|level| !level.is_empty()).count()
        };
        let below = longest_chain(part, &|oid| {
            catalog.type_parts(oid).filter_map(Type::definition).collect()
        });
        let above = longest_chain(container, &|oid| catalog.type_containers(oid).collect());
        if below + above > NESTING_MAX {
            return Err(error!(
                PROGRAM_LIMIT_EXCEEDED,
                "types can nest at most {NESTING_MAX} levels deep"
            ));
        }
        Ok(())
    }
}

pub(crate) fn duplicate_type(name: &str) -> SqlError {
    error!(DUPLICATE_OBJECT, "type \"{name}\" already exists")
}
