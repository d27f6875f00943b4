//! Works out what a role may do, from ownership, memberships and grants.

use std::cell::OnceCell;
use std::collections::BTreeSet;

use quorate_sql_types::{Oid, Result, SqlError, SqlState};

use crate::{Acl, AclItem, Catalog, ColumnId, Header, Membership, Privileges};
use crate::{Relation, RelationUse, Securable, oids};

/// The rights of one role in one database.
pub struct Rights<'a> {
    catalog: &'a Catalog,
    user: Oid,
    database: Oid,
    /// The roles whose privileges it has. Most checks end before they need these.
    inherited: OnceCell<BTreeSet<Oid>>,
}

impl Catalog {
    /// Whether the role exists, and is a superuser.
    pub fn is_superuser(&self, user: Oid) -> bool {
        self.role(user).is_some_and(|role| role.is_superuser)
    }

    /// The rights of a role, or of [`oids::PUBLIC`].
    pub fn rights(&self, user: Oid, database: Oid) -> Rights<'_> {
        Rights { catalog: self, user, database, inherited: OnceCell::new() }
    }

    /// The rights of a role in the database of a relation.
    pub fn rights_near(&self, user: Oid, relation: &Relation) -> Rights<'_> {
        self.rights(user, self.schema(relation.schema()).and_then(|it| it.database).unwrap_or(0))
    }

    /// Checks that the user may name a table, and read all its columns and rows.
    ///
    /// # Errors
    /// 42501.
    pub fn check_table_rights(&self, user: Oid, table: &Relation) -> Result<()> {
        let rights = self.rights_near(user, table);
        rights.require(table.schema(), Privileges::USAGE)?;
        rights.require(table.oid(), Privileges::SELECT)?;
        let Relation::Table(table) = table else { return Ok(()) };
        self.check_sees_all_rows(user, table)
    }

    /// Checks that the user may run a plan with these relations.
    ///
    /// # Errors
    /// 42501.
    pub fn check_rights(&self, user: Oid, relations: &[RelationUse]) -> Result<()> {
        for used in relations {
            let Some(relation) = self.relation(used.oid) else { continue };
            let rights = self.rights_near(used.view_owner.unwrap_or(user), relation);
            if rights.on(used.oid).contains(used.privileges) {
                continue;
            }
            for needed in used.privileges.each() {
                let columns = used.columns.iter().filter(|it| it.privilege == needed);
                rights.require_columns(
                    used.oid,
                    needed,
                    &Vec::from_iter(columns.map(|it| it.id)),
                )?;
            }
        }
        Ok(())
    }
}

/// All databases share the grants on `pg_largeobject`, so one would open the objects of all. GRANT refuses
/// that, but earlier releases, in which the table was empty, have stored such grants.
pub fn ignores_grants(object: Oid) -> bool {
    object == oids::PG_LARGEOBJECT
}

impl Rights<'_> {
    /// Whether it has the privileges of this role, and so counts as the owner of that role's objects.
    pub fn acts_as(&self, role: Oid) -> bool {
        self.user == role || self.is_superuser() || self.inherited().contains(&role)
    }

    /// Whether it may SET ROLE to this role.
    pub fn can_become(&self, role: Oid) -> bool {
        self.is_superuser() || self.reach(|it| it.can_set).contains(&role)
    }

    /// Whether memberships of any kind lead to the group. Being a superuser does not count.
    pub fn is_member_of(&self, group: Oid) -> bool {
        self.reach(|_| true).contains(&group)
    }

    /// The role in whose name it may add members to the group.
    pub fn administrator_of(&self, group: Oid) -> Option<Oid> {
        if self.is_superuser() {
            return Some(oids::FIRST_ROLE);
        }
        let is_admin = |it: &Membership| it.group == group && it.is_admin;
        self.roles().find(|role| self.memberships(*role).iter().any(is_admin))
    }

    /// Its privileges on a whole object. Nothing if there is no such object.
    pub fn on(&self, object: Oid) -> Privileges {
        let Some(Header { kind: Some(kind), owner, parent, .. }) = self.catalog.header(object)
        else {
            return Privileges::NONE;
        };
        let granted = match self.catalog.properties(object).acl.as_ref() {
            _ if self.is_superuser() => kind.all(),
            Some(_) if ignores_grants(object) => Privileges::NONE,
            Some(acl) => self.sum(acl, |item| item.privileges),
            None if self.acts_as(owner) => kind.all(),
            None => kind.public(),
        };
        // Setting back the counter of large objects would give the OIDs of removed ones to new ones.
        let is_hidden_counter = || {
            kind == Securable::Sequence
                && parent.is_some_and(|schema| self.catalog.is_hidden(schema))
        };
        if granted == kind.all() || is_hidden_counter() {
            granted
        } else {
            granted | self.predefined(kind)
        }
    }

    /// What grants on this column alone permit.
    pub fn on_column(&self, table: Oid, column: ColumnId) -> Privileges {
        let acl = self.catalog.properties(table).column_acls.get(&column);
        let acl = acl.filter(|_| !ignores_grants(table));
        acl.map_or(Privileges::NONE, |acl| self.sum(acl, |item| item.privileges))
    }

    /// What grants on any single column permit.
    pub fn on_any_column(&self, relation: &Relation) -> Privileges {
        let each = relation.columns().iter().map(|it| self.on_column(relation.oid(), it.id));
        each.fold(Privileges::NONE, |sum, it| sum | it)
    }

    /// What the list permits.
    pub fn granted(&self, acl: &Acl) -> Privileges {
        self.sum(acl, |item| item.privileges)
    }

    /// What the list lets it pass on.
    pub fn grantable(&self, acl: &Acl) -> Privileges {
        self.sum(acl, |item| item.grantable)
    }

    /// Checks that it has at least one of these privileges on a database, schema, relation or enum.
    ///
    /// # Errors
    /// 42501.
    pub fn require(&self, object: Oid, any: Privileges) -> Result<()> {
        if self.on(object).intersects(any) { Ok(()) } else { Err(self.refusal(object)) }
    }

    /// Checks one privilege on the relation, or else on each of these columns. Without columns, any
    /// column suffices.
    ///
    /// # Errors
    /// 42501.
    pub fn require_columns(
        &self,
        table: Oid,
        needed: Privileges,
        columns: &[ColumnId],
    ) -> Result<()> {
        let is_granted = match self.catalog.relation(table) {
            _ if self.on(table).contains(needed) => true,
            Some(relation) if columns.is_empty() => self.on_any_column(relation).contains(needed),
            Some(_) => columns.iter().all(|id| self.on_column(table, *id).contains(needed)),
            None => false,
        };
        if is_granted { Ok(()) } else { Err(self.refusal(table)) }
    }

    /// The error for a missing privilege.
    pub fn refusal(&self, object: Oid) -> SqlError {
        let message = match self.catalog.header(object) {
            Some(Header { noun, name, .. }) => format!("permission denied for {noun} {name}"),
            None => format!("permission denied for object {object}"),
        };
        SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message)
    }

    /// The role itself, and then the groups whose privileges it has.
    pub fn roles(&self) -> impl Iterator<Item = Oid> {
        let groups = self.inherited().iter().copied().filter(|role| *role != self.user);
        [self.user].into_iter().chain(groups)
    }

    /// The tables of all databases whose policies apply to it.
    pub fn secured_tables(&self) -> impl Iterator<Item = Oid> {
        let is_secured = |relation: &&Relation| matches!(relation, Relation::Table(table) if self.catalog.is_under_policies(self.user, table));
        self.catalog.all_relations().filter(is_secured).map(Relation::oid)
    }

    /// Whether every check passes.
    pub fn is_superuser(&self) -> bool {
        self.catalog.is_superuser(self.user)
    }

    fn sum(&self, acl: &Acl, part: fn(&AclItem) -> Privileges) -> Privileges {
        let applies = |it: &&AclItem| it.grantee == oids::PUBLIC || self.acts_as(it.grantee);
        acl.0.iter().filter(applies).fold(Privileges::NONE, |sum, item| sum | part(item))
    }

    /// What the predefined groups permit on every object of a kind.
    fn predefined(&self, kind: Securable) -> Privileges {
        use Privileges as P;
        let of = |group, all| if self.inherited().contains(&group) { all } else { P::NONE };
        let (read, write) = match kind {
            Securable::Schema => (P::USAGE, P::USAGE),
            _ => (P::SELECT, P::INSERT | P::UPDATE | P::DELETE),
        };
        let data = of(oids::READ_ALL_DATA, read) | of(oids::WRITE_ALL_DATA, write);
        (data | of(oids::MAINTAIN, P::MAINTAIN)) & kind.all()
    }

    fn inherited(&self) -> &BTreeSet<Oid> {
        self.inherited.get_or_init(|| self.reach(|it| it.inherits))
    }

    /// The role, and the groups to which such memberships lead.
    fn reach(&self, follows: fn(&Membership) -> bool) -> BTreeSet<Oid> {
        let (mut found, mut pending) = (BTreeSet::new(), vec![self.user]);
        while let Some(role) = pending.pop() {
            if found.insert(role) {
                pending.extend(
                    self.memberships(role).iter().filter(|it| follows(it)).map(|it| it.group),
                );
            }
        }
        if self.catalog.database(self.database).is_some_and(|it| found.contains(&it.owner)) {
            found.insert(oids::DATABASE_OWNER);
        }
        found
    }

    fn memberships(&self, role: Oid) -> &[Membership] {
        self.catalog.role(role).map_or(&[], |role| &role.memberships)
    }
}
