//! `pg_aggregate`, which lists only users' aggregates.

use quorate_sql_schema::{RoutineBody, StateAccess};

use crate::{Objects, Sink, emit};

pub(crate) fn aggregates(objects: Objects<'_>, out: &mut Sink<'_>) {
    for routine in objects.catalog.routines(objects.database) {
        let RoutineBody::Aggregate(aggregate) = &routine.body else { continue };
        let (steps, moving) = (&aggregate.steps, aggregate.moving.as_ref());
        emit!(
            out,
            aggfnoid = routine.oid,
            aggkind = b'n',
            aggtransfn = steps.transition,
            aggtranstype = steps.state.oid(),
            aggtransspace = steps.state_bytes,
            agginitval = steps.initial.as_deref(),
            aggfinalfn = steps.finish.unwrap_or(0),
            aggfinalextra = steps.finish_takes_arguments,
            aggfinalmodify = access_letter(steps.finish_access),
            aggcombinefn = aggregate.combine.unwrap_or(0),
            aggsortop = aggregate.sort_operator.unwrap_or(0),
            aggminvtransfn = aggregate.inverse.unwrap_or(0),
            aggmtransfn = moving.map_or(0, |steps| steps.transition),
            aggmtranstype = moving.map_or(0, |steps| steps.state.oid()),
            aggmtransspace = moving.map_or(0, |steps| steps.state_bytes),
            aggminitval = moving.and_then(|steps| steps.initial.as_deref()),
            aggmfinalfn = moving.and_then(|steps| steps.finish).unwrap_or(0),
            aggmfinalextra = moving.is_some_and(|steps| steps.finish_takes_arguments),
            aggmfinalmodify = moving.map_or(b'r', |steps| access_letter(steps.finish_access)),
        );
    }
}

fn access_letter(access: StateAccess) -> u8 {
    match access {
        StateAccess::ReadOnly => b'r',
        StateAccess::Shareable => b's',
        StateAccess::ReadWrite => b'w',
    }
}
