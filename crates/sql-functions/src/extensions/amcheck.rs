//! `amcheck`. Its functions run the parts of `quorate.check_table`, which is always thorough. So their
//! options change nothing.

use super::Extension;
use crate::hosted::effect::session;
use crate::{CheckFunction, SessionFunction};

pub(super) const EXTENSION: Extension = Extension {
    name: "amcheck",
    version: "1.5",
    comment: "compare indexes with their tables, and check stored rows",
    signatures: &[
        "bt_index_check;regclass;void;fv!;0;15950;index",
        "bt_index_check;regclass bool;void;fv!;0;15951;index heapallindexed",
        "bt_index_check;regclass bool bool;void;fv!;0;15952;index heapallindexed checkunique",
        "bt_index_parent_check;regclass;void;fv!;0;15953;index",
        "bt_index_parent_check;regclass bool;void;fv!;0;15954;index heapallindexed",
        "bt_index_parent_check;regclass bool bool;void;fv!;0;15955;\
         index heapallindexed rootdescend",
        "bt_index_parent_check;regclass bool bool bool;void;fv!;0;15956;\
         index heapallindexed rootdescend checkunique",
        "gin_index_check;regclass;void;fv!;0;15957;index",
        "verify_heapam;regclass bool bool text int8 int8;record;sv;5;15958;\
         relation on_error_stop check_toast skip startblock endblock;false false none NULL NULL;\
         blkno:20 offnum:23 attnum:23 msg:25",
    ],
    definitions: &[
        session(
            "bt_index_check, bt_index_parent_check",
            SessionFunction::Check(CheckFunction::Btree),
        ),
        session("gin_index_check", SessionFunction::Check(CheckFunction::Gin)),
        session("verify_heapam", SessionFunction::Check(CheckFunction::Rows)),
    ],
    ..Extension::EMPTY
};
