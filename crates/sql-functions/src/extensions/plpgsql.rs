//! `plpgsql`. It counts as installed in every database, because migrations request it.

use super::Extension;

pub(super) const EXTENSION: Extension = Extension {
    name: "plpgsql",
    version: "1.0",
    comment: "PL/pgSQL procedural language",
    ..Extension::EMPTY
};
