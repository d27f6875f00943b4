//! The part of the walk that covers policies.

use super::Walk;
use crate::DependencyKind::{Automatic, Normal};
use crate::{Part, Policy};

impl Walk<'_> {
    pub(super) fn policy(&mut self, policy: &mut Policy) {
        let Policy { oid, roles, using, check, name: _, command: _, is_restrictive: _ } = policy;
        self.renumber(roles.iter_mut().chain([&mut *oid]));
        self.at.part = Part::Policy(*oid);
        self.needs(self.at.with(Part::Whole), Automatic);
        for sql in using.iter_mut().chain(check) {
            for column in &sql.row {
                self.needs(self.at.with(Part::Column(column.id)), Normal);
            }
            self.sql(sql);
        }
    }
}
