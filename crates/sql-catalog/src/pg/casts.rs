//! `pg_cast`: the fixed rows, the casts of installed extensions, and users' casts.

use quorate_sql_functions::{EXTENSIONS, ExtensionCast};
use quorate_sql_types::{CastContext, Oid};

use crate::{Objects, Sink, emit, fixed};

/// The casts of all extensions are numbered from here. Nothing stores these numbers.
const FIRST_EXTENSION_CAST: Oid = 15_000;

pub(crate) fn casts(objects: Objects<'_>, out: &mut Sink<'_>) {
    fixed::emit_rows(out);
    for installed in objects.extensions() {
        // No listed function converts their values.
        for (oid, cast) in of_extension(&installed.name) {
            emit!(
                out,
                oid = oid,
                castsource = cast.source,
                casttarget = cast.target,
                castcontext = context_letter(cast.context),
                castmethod = b'i',
            );
        }
    }
    for cast in objects.catalog.user_casts(objects.database) {
        emit!(
            out,
            oid = cast.oid,
            castsource = cast.source.oid(),
            casttarget = cast.target.oid(),
            castfunc = cast.function.unwrap_or(0),
            castcontext = context_letter(cast.context),
            castmethod = if cast.function.is_some() { b'f' } else { b'i' },
        );
    }
}

/// Each cast with its OID.
pub(crate) fn of_extension(name: &str) -> impl Iterator<Item = (Oid, ExtensionCast)> {
    let all = EXTENSIONS.iter().flat_map(|own| own.casts().map(|cast| (own.name, cast)));
    (FIRST_EXTENSION_CAST..)
        .zip(all)
        .filter_map(move |(oid, (extension, cast))| (extension == name).then_some((oid, cast)))
}

fn context_letter(context: CastContext) -> u8 {
    match context {
        CastContext::Implicit => b'i',
        CastContext::Assignment => b'a',
        CastContext::Explicit => b'e',
    }
}
