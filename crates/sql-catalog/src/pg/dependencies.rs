//! `pg_depend`, by which pg_dump orders objects, and ORMs find the sequence of a column.

use quorate_sql_schema::{Dependency, Object, Relation};
use quorate_sql_types::Value;

use crate::{Sink, Viewer, emit};

pub(crate) fn all(viewer: Viewer<'_>, out: &mut Sink<'_>) {
    super::routines::memberships(viewer, out);
    super::operator_classes::memberships(viewer, out);
    let catalog = viewer.catalog;
    let relations = viewer.candidates(out).into_iter().map(Relation::oid);
    let members = catalog.members().filter_map(Object::header);
    let members = members.filter(|header| header.parent.is_some_and(|oid| viewer.is_listed(oid)));
    let needed = out.sought("refobjid").and_then(Value::as_oid).and_then(|oid| catalog.table(oid));
    let routines: Vec<_> = match needed {
        Some(table) => {
            catalog.user_oids(table.oid).filter(|oid| viewer.routine(*oid).is_some()).collect()
        }
        None => viewer.routines().map(|routine| routine.oid).collect(),
    };
    let casts = catalog.user_casts(viewer.path.database).map(|cast| cast.oid);
    let others = members.map(|header| header.oid).chain(routines).chain(casts);
    for object in relations.chain(others).chain([viewer.path.database]) {
        for Dependency { dependent, needed, kind } in catalog.dependencies(object) {
            let [Some(dependent), Some(needed)] = [dependent, needed].map(|at| catalog.locate(at))
            else {
                continue;
            };
            emit!(
                out,
                classid = dependent.class,
                objid = dependent.oid,
                objsubid = dependent.column,
                refclassid = needed.class,
                refobjid = needed.oid,
                refobjsubid = needed.column,
                deptype = kind as u8
            );
        }
    }
}
