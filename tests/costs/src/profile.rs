//! Reads the profiles of callgrind, and divides their instructions among the stages of a request.
//!
//! The format is in valgrind's manual, "Callgrind Format Specification". Names and positions must not
//! be compressed.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};

/// A function belongs to the first stage with a prefix of its path, less `quorate_`. Any other
/// function, such as `memcpy`, belongs to its callers.
const STAGES: [Stage; 18] = [
    Stage { name: "wire", prefixes: &["sql_wire", "sql_node"] },
    Stage { name: "session", prefixes: &["sql_session"] },
    Stage { name: "executor", prefixes: &["sql_exec", "sql_constraints"] },
    Stage { name: "rows", prefixes: &["sql_store"] },
    Stage { name: "leader", prefixes: &["range_txn::leader"] },
    Stage {
        name: "coordinator",
        prefixes: &[
            "range_txn::coordinator",
            "range_txn::call",
            "range_txn::read_call",
            "range_txn::lock_call",
        ],
    },
    Stage { name: "calls", prefixes: &["range_cluster"] },
    Stage { name: "grpc", prefixes: &["h2::", "hyper::", "tonic::"] },
    Stage { name: "api", prefixes: &["api::", "store_service"] },
    Stage { name: "library", prefixes: &["quorate::"] },
    Stage { name: "driver", prefixes: &["range_node", "raft_runtime", "store_group"] },
    Stage { name: "peers", prefixes: &["net::transport"] },
    Stage { name: "raft", prefixes: &["range_host", "raft::", "replica::"] },
    Stage { name: "log", prefixes: &["wal::"] },
    Stage { name: "mvcc", prefixes: &["range_mvcc::", "kv::"] },
    Stage { name: "engine", prefixes: &["range_engine"] },
    Stage { name: "store", prefixes: &["store_machine", "store::", "redb::"] },
    Stage { name: REST, prefixes: &[] },
];
/// The stage of functions that no other stage has called.
const REST: &str = "scheduler";
/// Several stages use the types of these modules.
const SHARED_MODULES: [&str; 2] = ["range_mvcc::command", "range_mvcc::transaction"];
const ALLOCATING: [&str; 6] =
    ["mi_malloc", "mi_zalloc", "mi_calloc", "mi_realloc", "mi_wmalloc", "mi_wzalloc"];
/// The instructions of this object are the price of measuring.
const PRELOAD: &str = "libcosts_preload.so";

struct Stage {
    name: &'static str,
    prefixes: &'static [&'static str],
}

/// The fraction of a function's instructions for each stage.
type Shares = [f64; STAGES.len()];

/// The sum of the profiles of all servers.
#[derive(Default)]
pub(crate) struct Profile {
    pub(crate) allocations: u64,
    functions: BTreeMap<String, Function>,
}

#[derive(Default)]
struct Function {
    own_instructions: u64,
    /// The instructions that it ran for each caller, with those of its callees.
    callers: BTreeMap<String, u64>,
}

impl Profile {
    /// Adds a file. Fails unless its lines add up to its total.
    pub(crate) fn add(&mut self, text: &str) -> Result<()> {
        let mut object = "";
        let mut function = "";
        let mut callee = "";
        let mut sum = 0;
        let mut total = None;
        let mut lines = text.lines();
        while let Some(line) = lines.next() {
            match line.split_once('=') {
                Some(("ob", name)) => object = name,
                Some(("fn", name)) => function = name,
                Some(("cfn", name)) => callee = name,
                Some(("calls", fields)) => {
                    let is_inside_allocator = function.trim_start_matches('_').starts_with("mi_");
                    if starts_with_any(callee, &ALLOCATING) && !is_inside_allocator {
                        self.allocations += number(fields, 0)?;
                    }
                    // The next line has the cost of these calls, which is not the caller's own.
                    let instructions = number(lines.next().context("a call has no cost")?, 1)?;
                    *self.function(callee).callers.entry(function.into()).or_default() +=
                        instructions;
                }
                None if line.starts_with("totals:") => total = Some(number(line, 1)?),
                None if line.starts_with(|first: char| first.is_ascii_digit()) => {
                    let instructions = number(line, 1)?;
                    sum += instructions;
                    if !object.ends_with(PRELOAD) {
                        self.function(function).own_instructions += instructions;
                    }
                }
                _ => {}
            }
        }
        let total = total.context("the profile has no total")?;
        ensure!(sum == total, "the profile lists {sum} of its {total} instructions");
        Ok(())
    }

    pub(crate) fn instructions(&self) -> u64 {
        self.functions.values().map(|function| function.own_instructions).sum()
    }

    /// Lists the instructions of each stage for one of this many operations.
    pub(crate) fn bill(&self, operations: f64) -> String {
        let mut known = BTreeMap::new();
        let mut bill = Shares::default();
        for (name, function) in &self.functions {
            let instructions = function.own_instructions as f64 / operations;
            add_weighted(&mut bill, &self.shares(name, &mut known), instructions);
        }
        let items = STAGES.iter().zip(bill).filter(|(_, instructions)| *instructions >= 1.0);
        let items = items.map(|(stage, instructions)| format!("{} {instructions:.0}", stage.name));
        Vec::from_iter(items).join(", ")
    }

    fn function(&mut self, name: &str) -> &mut Function {
        self.functions.entry(name.to_owned()).or_default()
    }

    fn shares<'a>(&'a self, name: &'a str, known: &mut BTreeMap<&'a str, Shares>) -> Shares {
        if let Some(shares) = known.get(name) {
            return *shares;
        }
        // A recursion finds these zeros, so only the callers outside it count.
        let mut weights = Shares::default();
        known.insert(name, weights);
        if let Some(stage) = stage_of(name) {
            weights[stage] = 1.0;
        } else if let Some(function) = self.functions.get(name) {
            for (caller, instructions) in &function.callers {
                add_weighted(&mut weights, &self.shares(caller, known), *instructions as f64);
            }
        }
        let total: f64 = weights.iter().sum();
        let shares = if total > 0.0 {
            weights.map(|weight| weight / total)
        } else {
            STAGES.map(|stage| f64::from(stage.name == REST))
        };
        known.insert(name, shares);
        shares
    }
}

fn add_weighted(sums: &mut Shares, shares: &Shares, weight: f64) {
    sums.iter_mut().zip(shares).for_each(|(sum, share)| *sum += share * weight);
}

fn stage_of(function: &str) -> Option<usize> {
    let path = function.trim_start_matches('<').trim_start_matches("quorate_");
    if starts_with_any(path, &SHARED_MODULES) {
        return None;
    }
    STAGES.iter().position(|stage| starts_with_any(path, stage.prefixes))
}

fn starts_with_any(name: &str, prefixes: &[&str]) -> bool {
    prefixes.iter().any(|prefix| name.starts_with(prefix))
}

/// A field of a line. The format omits zeros at the end.
fn number(line: &str, index: usize) -> Result<u64> {
    let field = line.split_ascii_whitespace().nth(index).unwrap_or("0");
    field.parse().with_context(|| format!("the profile has an invalid line: {line}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "\
events: Ir
ob=/bin/quorate
fn=tokio::run
0 10
fn=<quorate_sql_wire::Reader as Stream<Item=u8>>::next
0 100
cfn=mi_malloc_aligned
calls=3 0
0 60
fn=quorate_range_engine::get
0 200
cfn=mi_malloc_aligned
calls=1 0
0 20
fn=mi_malloc_aligned
0 40
cfn=mi_malloc
calls=4 0
0 40
fn=mi_malloc
0 40
cfn=mi_malloc
calls=1 0
0 5
ob=/lib/libcosts_preload.so
fn=clock_gettime
0 1000
totals: 1390
";

    fn parse(text: &str) -> Result<Profile> {
        let mut profile = Profile::default();
        profile.add(text).map(|()| profile)
    }

    #[test]
    fn servers_add_up_without_the_preload_and_calls_within_the_allocator() {
        let mut profile = parse(TEXT).unwrap();
        profile.add(TEXT).unwrap();
        assert_eq!(profile.instructions(), 2 * 390);
        assert_eq!(profile.allocations, 2 * 4);
    }

    #[test]
    fn the_allocators_entries_for_small_blocks_count() {
        for entry in ["mi_wmalloc_small", "mi_wzalloc_small"] {
            let profile = parse(&TEXT.replace("mi_malloc_aligned", entry)).unwrap();
            assert_eq!(profile.allocations, 4, "{entry}");
        }
    }

    #[test]
    fn callers_pay_for_shared_and_recursive_functions() {
        assert_eq!(parse(TEXT).unwrap().bill(2.0), "wire 80, engine 110, scheduler 5");
    }

    #[test]
    fn incomplete_and_unknown_profiles_are_rejected() {
        assert!(parse("").is_err());
        assert!(parse(&TEXT[..TEXT.len() / 2]).is_err());
        assert!(parse(&TEXT.replace("0 200", "+2 200")).is_err());
        assert!(parse(&TEXT.replace("0 200", "0 many")).is_err());
    }
}
