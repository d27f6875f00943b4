//! The OIDs in databases and roles.

use super::Walk;
use crate::DependencyKind::Normal;
use crate::{Database, Extension, Membership, Part, Role};

impl Walk<'_> {
    pub(super) fn database(&mut self, database: &mut Database) {
        #[rustfmt::skip]
        let Database {
            oid, owner, extensions,
            name: _, locale: _, is_template: _, refuses_connections: _, connection_limit: _,
        } = database;
        self.renumber([oid, owner]);
        for Extension { oid, name: _, schema, since_level } in extensions {
            since_level.iter().for_each(|level| self.needs_level(*level));
            self.renumber([&mut *oid]);
            self.at.part = Part::Extension(*oid);
            self.needs_object(schema, Normal);
        }
    }

    pub(super) fn role(&mut self, role: &mut Role) {
        #[rustfmt::skip]
        let Role {
            oid, memberships,
            name: _, is_superuser: _, can_create_databases: _, can_create_roles: _, can_login: _,
            inherits: _, can_replicate: _, bypasses_policies: _, connection_limit: _, verifier: _,
            valid_until: _,
        } = role;
        self.renumber([oid]);
        for Membership { oid, group, grantor, is_admin: _, inherits: _, can_set: _ } in memberships
        {
            self.renumber([oid, group, grantor]);
        }
    }
}
