//! What a user's range type needs.

use super::Walk;
use crate::DependencyKind::Normal;
use crate::{Part, RangeType, oids};

impl Walk<'_> {
    pub(super) fn range_type(&mut self, definition: &mut RangeType) {
        self.function_level = self.function_level.max(definition.ty().since_level());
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
