//! `btree_gin`. It only brings operator classes, which `quorate-sql-schema` lists.

use super::Extension;

pub(super) const EXTENSION: Extension = Extension {
    name: "btree_gin",
    version: "1.3",
    comment: "accepts scalar columns in GIN indexes",
    ..Extension::EMPTY
};
