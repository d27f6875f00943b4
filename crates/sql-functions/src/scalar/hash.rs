//! `hashtext` and its kin, with the values of PostgreSQL on a little-endian machine. Applications
//! derive the keys of advisory locks from them.
//!
//! The rounds and their rotations are `mix` and `final` of Bob Jenkins's `lookup3.c` (May 2006, public
//! domain). The rest is PostgreSQL's variant of it: the initial state, the seed as an extra first block, the
//! layout of the last block, the result of 64 bits, and the folding of integers.

use quorate_sql_types::{Result, Value};

use crate::call::Call;
use crate::registry::{Definition, scalar};

pub(crate) const DEFINITIONS: &[Definition] = &[
    scalar("hashtext, hashname, hashbytea, uuid_hash", |c| finish(c, c.bytes(0)?)),
    scalar("hashtextextended, hashnameextended, hashbyteaextended, uuid_hash_extended", |c| {
        finish(c, c.bytes(0)?)
    }),
    scalar("hashbpchar, hashbpcharextended", |c| {
        finish(c, c.text(0)?.trim_end_matches(' ').as_bytes())
    }),
    scalar("hashint2, hashint4, hashint8", of_integer),
    scalar("hashint2extended, hashint4extended, hashint8extended", of_integer),
];

/// A number has the same hash in each type that holds it.
pub(super) fn folded(number: i64) -> [u8; 4] {
    ((number ^ number.max(!number) >> 32) as u32).to_le_bytes()
}

fn of_integer(call: &mut Call<'_>) -> Result<Value> {
    finish(call, &folded(call.int(0)?))
}

/// Only the functions with a seed return all 64 bits.
pub(crate) fn finish(call: &Call<'_>, bytes: &[u8]) -> Result<Value> {
    let bits = hash(bytes, call.optional_int(1).unwrap_or(0) as u64);
    Ok(super::integer::wrap(bits as i64, call.function.result))
}

pub(crate) fn hash(bytes: &[u8], seed: u64) -> u64 {
    let words =
        |block: &[u8; 12]| std::array::from_fn(|at| u32::from_le_bytes(block.as_chunks().0[at]));
    let mut state = [(0x9E37_79B9_u32 + 3_923_095).wrapping_add(bytes.len() as u32); 3];
    let (blocks, rest) = bytes.as_chunks();
    let seeded = (seed != 0).then_some([(seed >> 32) as u32, seed as u32, 0]);
    // Each round also rotates the three words, so that all rounds have one form. This loop is `mix`.
    for block in seeded.into_iter().chain(blocks.iter().map(words)) {
        state = [4, 6, 8, 16, 19, 4].into_iter().fold(add(state, block), |[a, b, c], bits| {
            [b, c.wrapping_add(b), a.wrapping_sub(c) ^ c.rotate_left(bits)]
        });
    }
    // The last block has 0 to 11 bytes, padded with zeros. Its rounds are `final`.
    let [x, y, z] = words(&std::array::from_fn(|at| rest.get(at).copied().unwrap_or(0)));
    let rounds = [14, 11, 25, 16, 4, 14, 24].into_iter();
    let [high, low, _] = rounds.fold(add(state, [x, y, z << 8]), |[a, b, c], bits| {
        [b, (c ^ b).wrapping_sub(b.rotate_left(bits)), a]
    });
    u64::from(high) << 32 | u64::from(low)
}

fn add(a: [u32; 3], b: [u32; 3]) -> [u32; 3] {
    std::array::from_fn(|at| a[at].wrapping_add(b[at]))
}
