//! The planner's switches, and the registration of its rewrites.
//!
//! A line with `=>` registers a [rewrite](crate::optimize::rewrite): its hook, and the module that
//! implements and explains it. Each other line is a choice within the search for a plan, or a
//! shortcut in running one. Its comment names the module that explains it, by its path below `optimize`
//! unless it names a crate.
//!
//! Users set these names in `quorate.disabled_rules`, so a name must not change.

use crate::optimize::rewrite::{self, Hook};

macro_rules! rules {
    ($($(#[$doc:meta])* $rule:ident = $name:literal $(=> $hook:ident($module:ident))?,)*) => {
        /// A rewrite or method that can be switched off without changing any result.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Rule {
            $($(#[$doc])* $rule,)*
        }

        impl Rule {
            pub const ALL: &[Self] = &[$(Self::$rule),*];

            /// Its name in `quorate.disabled_rules`.
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$rule => $name,)*
                }
            }
        }

        impl Rules {
            /// Visits the hooks of the rewrites that are on. The hooks are constants, so after inlining
            /// only direct calls remain.
            #[inline(always)]
            pub(crate) fn each_rewrite(self, mut visit: impl FnMut(Hook)) {
                $($(if self.allow(Rule::$rule) {
                    visit(Hook::$hook(rewrite::$module::rewrite));
                })?)*
            }
        }
    };
}

rules! {
    /// Replaces the only scan of a part of WITH by its query.
    InlineWith = "inline_with" => BeforeFolding(inline_with),
    /// Turns IN, EXISTS and NOT EXISTS into joins.
    SemiJoin = "semi_join" => AfterFolding(semi_join),
    /// Turns an outer join into an inner one, if a later condition rejects its NULLs.
    ReduceOuterJoin = "reduce_outer_join" => AfterFolding(reduce_outer_join),
    /// Drops a left join that changes no result.
    RemoveJoin = "remove_join" => WhilePruning(remove_join),
    /// Lets the tables of a view or subquery take part in the join around it.
    MergeSubquery = "merge_subquery" => AfterPruning(merge_subquery),
    /// Turns a timestamp into a date, if a date is compared with it.
    DateBound = "date_bound" => ScanConditions(date_bound),
    /// Joins on `a = x OR a = y`, and on `a = ANY (list)`, with each value as a key.
    /// See `join::or_to_list`.
    OrToList = "or_to_list",
    /// Derives a condition on one table from an OR over several. See `join::extract_from_or`.
    ExtractFromOr = "extract_from_or",
    /// Derives `a = c` from `a = b AND b = c`, and a schema's OID from its name. See `join::equalities`
    /// and `join::named_schema`.
    CarryEqualities = "carry_equalities",
    /// Joins tables in another order than the statement names them. See `join::search`.
    ReorderJoins = "reorder_joins",
    /// Reads `min` and `max` from the ends of an index. See `min_max`.
    MinMax = "min_max",
    /// Ends a window once `row_number` or `rank` has passed the bound of a later condition.
    WindowLimit = "window_limit" => WindowConditions(window_limit),
    /// Tests conditions where the rows are. See `access::pushed`.
    FilterAtRange = "filter_at_range",
    /// Aggregates where the rows are. See `partial_aggregate`.
    AggregateAtRange = "aggregate_at_range",
    /// Drops duplicates, and rows beyond the limit of a sort, where the rows are. See `discard`.
    DiscardAtRange = "discard_at_range",
    /// Finds the rows that are nearest to a vector where the rows are. See `nearest`.
    NearestAtRange = "nearest_at_range",
    /// Skips the rows of OFFSET in the index, without fetching them.
    OffsetInIndex = "offset_in_index" => PlannedLimit(offset_in_index),
    /// Leaves out the partitions that cannot have wanted rows. See `access::partitions`.
    PrunePartitions = "prune_partitions",
    /// Reads a whole table. If this is off, that is the last resort. See `access::paths`.
    SeqScan = "seq_scan",
    /// Reads through an index. See `access::paths`.
    IndexScan = "index_scan",
    /// Reads one index for each branch of an OR. See `access`.
    IndexUnion = "index_union",
    /// Uses an index without a condition on its first column. See `access::paths`.
    SkipScan = "skip_scan",
    /// Stores one side of a join. If this is off, that is the last resort. See `join::step`.
    HashJoin = "hash_join",
    /// Reads one side of a join by the keys of a batch of rows. See `join::step`.
    LookupJoin = "lookup_join",
    /// Reads one side of a join again for each row. See `join::step`.
    NestedLoop = "nested_loop",
    /// Reads the rows of a correlated subquery once, for all outer rows. See `repeated`.
    Materialize = "materialize",
    /// Reads the rows of a correlated subquery for a batch of outer rows. See `repeated`.
    BatchSubquery = "batch_subquery",
    /// Sorts. If this is off, that is the last resort. See `order`.
    Sort = "sort",
    /// Sorts only the rows that are equal in the first keys. See `order`.
    IncrementalSort = "incremental_sort",
    /// Finds groups with a hash table. If this is off, that is the last resort. See `groups`.
    HashGroups = "hash_groups",
    /// Finds groups in sorted rows. See `groups`.
    SortedGroups = "sorted_groups",
    /// Merges the sorted branches of UNION ALL. See `order`.
    MergeAppend = "merge_append",
    /// Runs a plan for one key without its operators. See `crate::key_access`.
    KeyAccess = "key_access",
    /// Hands a transaction that changes one row to the row's range. See `quorate_sql_exec::lone`.
    LoneChange = "lone_change",
    /// Moves the rows of a scan to the result a page at a time.
    /// See `quorate_sql_exec::operator::page_output`.
    PageOutput = "page_output",
    /// Shares a plan among simple queries that differ only in literals. See `crate::literals`.
    ShareLiterals = "share_literals",
}

impl Rule {
    /// The rules that change how a plan is found or run, but not the plan.
    pub const SHORTCUTS: [Self; 4] =
        [Self::KeyAccess, Self::LoneChange, Self::PageOutput, Self::ShareLiterals];
}

/// The rules that are switched on. By default, all are.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Rules {
    disabled: u64,
}

const _: () = assert!(Rule::ALL.len() <= u64::BITS as usize, "each rule needs a bit");

impl Rules {
    pub fn without(self, rule: Rule) -> Self {
        Self { disabled: self.disabled | 1 << rule as u32 }
    }

    pub fn allow(self, rule: Rule) -> bool {
        self.disabled & 1 << rule as u32 == 0
    }
}
