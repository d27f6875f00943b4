//! What any kind of object can have: an owner, grants, comments, and defaults for later use.

use std::collections::BTreeMap;

use quorate_sql_types::Oid;

use crate::{Acl, AclItem, Catalog, ColumnId, Privileges, Relation, Securable, oids};

/// Stored beside an object's descriptor, so that a GRANT or COMMENT need not block its users.
///
/// Entries for a dropped part may remain. No ID is used twice, so they apply to nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Properties {
    /// A database, role, schema, table, view, sequence, enum or publication.
    pub object: Oid,
    /// `None` stands for [`Acl::initial`].
    pub acl: Option<Acl>,
    /// None is empty.
    pub column_acls: BTreeMap<ColumnId, Acl>,
    /// None is empty.
    pub comments: BTreeMap<Part, String>,
    /// The grants on future objects of a database or schema.
    pub default_acls: Vec<DefaultAcl>,
    /// The settings of a role's or a database's new sessions.
    pub settings: Vec<SessionDefault>,
}

/// The subject of a comment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    /// The object itself.
    Whole,
    /// A column of a table or view.
    Column(ColumnId),
    /// An index of a table.
    Index(Oid),
    /// A constraint of a table.
    Constraint(Oid),
    /// An extension of a database.
    Extension(Oid),
}

/// The result of ALTER DEFAULT PRIVILEGES.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DefaultAcl {
    /// Its row in `pg_default_acl`.
    pub oid: Oid,
    /// It applies to the objects that this role creates.
    pub creator: Oid,
    /// Their kind.
    pub kind: Securable,
    /// A database's list replaces the initial one. A schema's list adds to that.
    pub acl: Acl,
}

impl DefaultAcl {
    /// Whether it changes nothing for the objects of this database or schema.
    pub fn is_neutral_in(&self, catalog: &Catalog, place: Oid) -> bool {
        match catalog.database(place) {
            Some(_) => self.acl == Acl::initial(self.kind, self.creator),
            None => self.acl.0.is_empty(),
        }
    }
}

/// The result of ALTER ROLE … SET or ALTER DATABASE … SET.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionDefault {
    /// `None` if it applies to all databases.
    pub database: Option<Oid>,
    /// The setting.
    pub name: String,
    /// Its value.
    pub value: String,
}

impl Properties {
    /// Those of a new object.
    pub const fn new(object: Oid) -> Self {
        Self {
            object,
            acl: None,
            column_acls: BTreeMap::new(),
            comments: BTreeMap::new(),
            default_acls: Vec::new(),
            settings: Vec::new(),
        }
    }

    /// Those of a new database's schema `public`.
    pub fn of_public_schema(schema: Oid) -> Self {
        let comments = [(Part::Whole, "standard public schema".into())].into();
        Self {
            comments,
            ..Self::readable(schema, Securable::Schema, oids::DATABASE_OWNER, oids::PUBLIC)
        }
    }

    /// Removes the grants whose grantor has lost its option. Returns whether there were any.
    pub fn remove_unfounded(&mut self, owner: Oid) -> bool {
        let (before, none) = (self.clone(), Acl::default());
        if let Some(acl) = &mut self.acl {
            acl.keep_founded(owner, &none);
        }
        for acl in self.column_acls.values_mut() {
            acl.keep_founded(owner, self.acl.as_ref().unwrap_or(&none));
        }
        let has_changed = *self != before;
        self.column_acls.retain(|_, acl| !acl.0.is_empty());
        has_changed
    }

    /// Those of a schema or table that another role may read.
    pub(crate) fn readable(object: Oid, kind: Securable, owner: Oid, reader: Oid) -> Self {
        let mut acl = Acl::initial(kind, owner);
        acl.grant(AclItem::new(
            reader,
            owner,
            (Privileges::USAGE | Privileges::SELECT) & kind.all(),
        ));
        Self { acl: Some(acl), ..Self::new(object) }
    }
}

/// What all objects with an owner have in common.
#[derive(Clone, Copy, Debug)]
pub struct Owned<'a> {
    /// `None` for an index or a publication, which have no privileges.
    pub kind: Option<Securable>,
    /// The word for it in messages.
    pub noun: &'static str,
    /// Its name.
    pub name: &'a str,
    /// The role that owns it.
    pub owner: Oid,
    /// Its schema, or the database of a stored schema or a publication.
    pub parent: Option<Oid>,
}

impl Catalog {
    /// A relation, schema, enum, publication or database.
    pub fn owned(&self, oid: Oid) -> Option<Owned<'_>> {
        let owned =
            |kind, noun, name, owner, parent| Some(Owned { kind, noun, name, owner, parent });
        if let Some(it) = self.relation(oid) {
            let kind = match it {
                Relation::Index(..) => None,
                Relation::Sequence(_) => Some(Securable::Sequence),
                _ => Some(Securable::Table),
            };
            owned(kind, it.noun(), it.name(), it.owner(), Some(it.schema()))
        } else if let Some(it) = self.schema(oid) {
            owned(Some(Securable::Schema), "schema", &it.name, it.owner, it.database)
        } else if let Some(it) = self.publication(oid) {
            owned(None, "publication", &it.name, it.owner, Some(it.database))
        } else if let Some(it) = self.enum_type(oid) {
            owned(Some(Securable::Type), "type", &it.name, it.owner, Some(it.schema))
        } else {
            let it = self.database(oid)?;
            owned(Some(Securable::Database), "database", &it.name, it.owner, None)
        }
    }

    /// The properties that an object needs because it is new, or has a new owner.
    pub fn implied_properties(&self, object: Oid, former_owner: Option<Oid>) -> Option<Properties> {
        let Owned { kind, owner, parent, .. } = self.owned(object)?;
        let Some(former) = former_owner else {
            return Some(Properties {
                acl: Some(self.default_acl(kind?, owner, parent?)?),
                ..Properties::new(object)
            });
        };
        let mut properties = Some(self.properties(object))
            .filter(|it| former != owner && it.object == object)?
            .clone();
        let acls = properties.acl.iter_mut().chain(properties.column_acls.values_mut());
        acls.for_each(|acl| acl.transfer(former, owner));
        Some(properties)
    }

    fn default_acl(&self, kind: Securable, creator: Oid, parent: Oid) -> Option<Acl> {
        let stated = |place| {
            let mut all = self.properties(place).default_acls.iter();
            all.find(|it| it.creator == creator && it.kind == kind).map(|it| it.acl.clone())
        };
        let database = self.schema(parent).map_or(Some(parent), |schema| schema.database)?;
        let initial = Acl::initial(kind, creator);
        let mut acl = stated(database).unwrap_or_else(|| initial.clone());
        stated(parent).unwrap_or_default().0.into_iter().for_each(|item| acl.grant(item));
        acl.0.sort();
        (acl != initial).then_some(acl)
    }

    /// The grants on a whole object, also if none is stored.
    pub fn acl(&self, oid: Oid) -> Acl {
        let initial = || self.owned(oid).and_then(|it| Some(Acl::initial(it.kind?, it.owner)));
        self.properties(oid).acl.clone().or_else(initial).unwrap_or_default()
    }
}
