//! What any kind of object can have: grants, comments, and defaults for later use.

use std::collections::BTreeMap;

use quorate_sql_types::Oid;

use crate::{Acl, AclItem, Catalog, ColumnId, Header, Part, Privileges, Securable, oids};

/// Stored beside an object's descriptor, so that a GRANT or COMMENT need not block its users.
///
/// Entries for a dropped part may remain. No ID is used twice, so they apply to nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Properties {
    /// Any object with an OID.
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

/// The result of ALTER DEFAULT PRIVILEGES.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DefaultAcl {
    /// Its row in `pg_default_acl`.
    pub oid: Oid,
    /// It applies to the objects that this role creates.
    pub creator: Oid,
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
    pub name: String,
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

impl Catalog {
    /// The properties that an object needs because it is new, or has a new owner.
    pub fn implied_properties(&self, object: Oid, former_owner: Option<Oid>) -> Option<Properties> {
        let Header { kind, owner, parent, .. } = self.header(object)?;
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

    /// The grants on a new object of a schema or database, unless they are the initial ones.
    pub fn default_acl(&self, kind: Securable, creator: Oid, parent: Oid) -> Option<Acl> {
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
        let initial = || self.header(oid).and_then(|it| Some(Acl::initial(it.kind?, it.owner)));
        self.properties(oid).acl.clone().or_else(initial).unwrap_or_default()
    }
}
