//! The definitions on which the keys of an index depend, if it calls users' routines.

use std::collections::{BTreeMap, BTreeSet};

use quorate_sql_types::Oid;

use crate::{Column, Domain, Object, Routine};

/// What the routines of one index can reach in one catalog. `sql-bind` finds it.
#[derive(Clone, Debug, Default)]
pub struct IndexInputs {
    /// Routines, casts, types, collations, and objects of text search.
    pub objects: BTreeMap<Oid, Object>,
    /// The names by which the code finds or prints objects when it runs.
    pub names: BTreeSet<InputName>,
    /// The objects and schemas that the table's owner may not use.
    pub forbidden: BTreeSet<Oid>,
    /// Whether the code can tell that an enum lacks a label, without failing.
    pub counts_missing_labels: bool,
    /// Whether the code has failed for some rows. Any new label, name or right may let it succeed.
    pub has_failing_rows: bool,
}

/// The name of an object or extension.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct InputName {
    /// Without its schema.
    pub name: String,
    /// The name of its schema, or `$user` if the search path finds it by that.
    pub schema: String,
    /// What it means.
    pub oid: Oid,
    /// Whether the name can also mean something that is built in.
    pub rivals_built_in: bool,
}

impl IndexInputs {
    /// Whether entries that were computed from these inputs are also right for the later ones.
    ///
    /// Code cannot catch the error for a missing name or right. So if no row has failed, none has needed
    /// what was missing, and most additions change no entry.
    pub fn agree_with(&self, later: &Self) -> bool {
        let is_kept = |(oid, old): (&Oid, &Object)| match (old, later.objects.get(oid)) {
            (_, None) => false,
            (Object::Enum(old), Some(Object::Enum(new)))
                if !later.counts_missing_labels && !later.has_failing_rows =>
            {
                // Labels never go, and keep their order.
                let mut new_labels = new.labels.iter();
                old.labels.iter().all(|label| new_labels.any(|other| other == label))
            }
            (_, Some(new)) => computes_alike(old, new),
        };
        let is_rival = |new: &InputName| {
            new.rivals_built_in || self.names.iter().any(|old| old.name == new.name)
        };
        let is_new_cast = |(oid, object): (&Oid, &Object)| {
            matches!(object, Object::Cast(_)) && !self.objects.contains_key(oid)
        };
        let keeps_failures =
            || self.names == later.names && self.forbidden.is_subset(&later.forbidden);
        self.objects.iter().all(is_kept)
            && self.names.is_subset(&later.names)
            && !later.names.difference(&self.names).any(is_rival)
            && !later.objects.iter().any(is_new_cast)
            && (!later.has_failing_rows || keeps_failures())
    }

    /// Gives them the OIDs of a copy.
    pub fn renumber(&mut self, new_oid: &dyn Fn(Oid) -> Oid) {
        let objects = std::mem::take(&mut self.objects).into_iter().map(|(oid, mut object)| {
            object.renumber(new_oid);
            (new_oid(oid), object)
        });
        self.objects = objects.collect();
        let names = std::mem::take(&mut self.names).into_iter();
        self.names = names.map(|own| InputName { oid: new_oid(own.oid), ..own }).collect();
        self.forbidden = self.forbidden.iter().map(|oid| new_oid(*oid)).collect();
    }

    /// Whether an index can have this kind of object among its inputs.
    pub fn can_have(object: &Object) -> bool {
        match object {
            Object::Routine(_)
            | Object::Cast(_)
            | Object::Enum(_)
            | Object::Domain(_)
            | Object::RangeType(_)
            | Object::Composite(_)
            | Object::Table(_)
            | Object::View(_)
            | Object::NamedCollation(_)
            | Object::SearchConfiguration(_)
            | Object::SearchDictionary(_) => true,
            Object::Database(_)
            | Object::Role(_)
            | Object::Schema(_)
            | Object::Sequence(_)
            | Object::Statistics(_)
            | Object::Settings(_)
            | Object::Properties(_)
            | Object::Publication(_)
            | Object::XminTracking(_)
            | Object::ZoneVersion(_)
            | Object::StatisticsObject(_) => false,
        }
    }

    /// Whether this replacement of an object can change the inputs of any index.
    pub fn can_differ(old: &Object, new: &Object) -> bool {
        let has_moved = old.header().zip(new.header()).is_some_and(|(old, new)| {
            old.name != new.name || old.parent != new.parent || old.owner != new.owner
        });
        match (old, new) {
            (Object::Database(old), Object::Database(new)) => {
                old.extensions != new.extensions || old.owner != new.owner
            }
            (Object::Role(old), Object::Role(new)) => {
                old.name != new.name
                    || old.is_superuser != new.is_superuser
                    || old.memberships != new.memberships
            }
            (Object::Properties(old), Object::Properties(new)) => old.acl != new.acl,
            (Object::Schema(_), _) => has_moved,
            _ => Self::can_have(new) && (has_moved || !computes_alike(old, new)),
        }
    }
}

/// Compares two versions of an object, as far as a function in an index can observe them. It cannot
/// read a relation, and so sees only the row type.
fn computes_alike(old: &Object, new: &Object) -> bool {
    match (old, new) {
        (Object::Routine(old), Object::Routine(new)) => have_same_code(old, new),
        (Object::Enum(old), Object::Enum(new)) => old.labels == new.labels,
        (Object::RangeType(_), Object::RangeType(_)) => true,
        (Object::Domain(old), Object::Domain(new)) => have_same_constraints(old, new),
        (Object::Composite(old), Object::Composite(new)) => are_alike(&old.columns, &new.columns),
        (Object::Table(old), Object::Table(new)) => are_alike(&old.columns, &new.columns),
        (Object::View(old), Object::View(new)) => are_alike(&old.columns, &new.columns),
        (Object::SearchConfiguration(old), Object::SearchConfiguration(new)) => {
            old.mappings == new.mappings
        }
        (Object::SearchDictionary(old), Object::SearchDictionary(new)) => {
            old.settings == new.settings
        }
        // No statement changes what a cast or a collation does.
        _ => true,
    }
}

fn have_same_code(old: &Routine, new: &Routine) -> bool {
    // CREATE OR REPLACE keeps the kind and the result. In an index, SECURITY DEFINER has no effect.
    #[rustfmt::skip]
    let Routine {
        parameters, body, is_strict, settings,
        oid: _, schema: _, name: _, owner: _, kind: _, result: _, returns_set: _, volatility: _,
        is_security_definer: _, is_leakproof: _, parallel: _, cost: _, rows: _,
    } = old;
    *parameters == new.parameters
        && *body == new.body
        && *is_strict == new.is_strict
        && *settings == new.settings
}

fn have_same_constraints(old: &Domain, new: &Domain) -> bool {
    let [old_conditions, new_conditions] =
        [old, new].map(|domain| domain.checks.iter().map(|check| &check.condition));
    old.not_null.is_some() == new.not_null.is_some() && old_conditions.eq(new_conditions)
}

fn are_alike(old: &[Column], new: &[Column]) -> bool {
    let [old, new] = [old, new].map(|columns| {
        columns.iter().map(|own| (own.id, &own.name, own.ty, own.typmod, own.collation))
    });
    old.eq(new)
}
