//! What enums, domains and range types need.

use super::Walk;
use crate::DependencyKind::Normal;
use crate::{Constraint, Domain, Enum, Part, RangeType, oids};

impl Walk<'_> {
    pub(super) fn enum_type(&mut self, ty: &mut Enum) {
        let Enum { oid, schema, owner, labels, name: _, known_recoveries: _ } = ty;
        self.header(oid, schema, owner);
        self.internal_part(Part::ArrayType, Part::Whole);
        self.renumber(labels.iter_mut().map(|label| &mut label.oid));
    }

    pub(super) fn domain(&mut self, domain: &mut Domain) {
        #[rustfmt::skip]
        let Domain {
            oid, schema, owner, base, collation, default, not_null, checks, name: _, typmod: _,
        } = domain;
        self.header(oid, schema, owner);
        self.needs_type(base);
        collation.iter_mut().for_each(|id| self.needs_collation(id));
        default.iter_mut().for_each(|sql| self.sql(sql));
        self.internal_part(Part::ArrayType, Part::Whole);
        checks.iter_mut().for_each(|check| self.check(check));
        if let Some(Constraint { oid, name: _, is_unvalidated: _, no_inherit: _ }) = not_null {
            self.constraint(oid, &[]);
        }
    }

    pub(super) fn range_type(&mut self, definition: &mut RangeType) {
        let RangeType { oid, schema, owner, subtype, collation, difference, name: _ } = definition;
        self.header(oid, schema, owner);
        self.needs_type(subtype);
        collation.iter_mut().for_each(|id| self.needs_collation(id));
        if let Some(routine @ oids::FIRST_FREE..) = difference {
            self.needs_object(routine, Normal);
        }
        self.internal_part(Part::ArrayType, Part::Whole);
    }
}
