//! Decides who gives way in a full table, so that one token cannot keep the others out.
//!
//! A holder can use a whole table while no other needs it. Without ACLs, all clients are one holder.

use std::collections::BTreeMap;
use std::time::Instant;

use quorate_catalog::formats::sha256;

/// A holder with at most one of this many parts of a table keeps all that it uses. So an agent with
/// too many proxies refuses the new ones, and does not disturb the running ones.
const SAFE_PARTS: usize = 16;

/// The owner of a share. Tokens appear as their digests.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Holder {
    /// For data that all clients need.
    Agent,
    Token(Vec<u8>),
    /// A token's lookups of upstreams. Proxies need them, and may have the same token as a monitor
    /// that watches every service.
    Lookups(Vec<u8>),
}

impl Holder {
    pub(crate) fn token(token: &str) -> Self {
        Self::Token(sha256(token.as_bytes()))
    }

    pub(crate) fn lookups(token: &str) -> Self {
        Self::Lookups(sha256(token.as_bytes()))
    }
}

/// An entry of a table.
pub(crate) struct Claim<'a, Id> {
    pub(crate) id: Id,
    pub(crate) holder: &'a Holder,
    /// In the unit of the table's limit.
    pub(crate) size: usize,
    pub(crate) is_in_use: bool,
    pub(crate) requested_at: Instant,
}

/// The entry that must leave a full table, if any. An entry in use leaves only for a newcomer.
pub(crate) fn giving_way<Id: Copy>(
    claims: &[Claim<'_, Id>],
    limit: usize,
    newcomer: Option<&Holder>,
) -> Option<Id> {
    let mut shares = BTreeMap::<&Holder, usize>::new();
    for claim in claims {
        *shares.entry(claim.holder).or_default() += claim.size;
    }
    let (&largest, &largest_share) = shares.iter().max_by_key(|&(_, share)| share)?;
    if largest_share <= limit / SAFE_PARTS {
        return longest_unused(claims.iter());
    }
    let of_largest = claims.iter().filter(|claim| claim.holder == largest);
    if let Some(unused) = longest_unused(of_largest.clone()) {
        return Some(unused);
    }
    let newcomer = newcomer?;
    // Two holders with nearly equal shares must not keep displacing each other.
    if shares.get(newcomer).unwrap_or(&0) + 1 >= largest_share {
        return longest_unused(claims.iter().filter(|claim| claim.holder == newcomer));
    }
    of_largest.max_by_key(|claim| (claim.size, claim.requested_at)).map(|claim| claim.id)
}

fn longest_unused<'a, Id: Copy + 'a>(
    claims: impl Iterator<Item = &'a Claim<'a, Id>>,
) -> Option<Id> {
    let unused = claims.filter(|claim| !claim.is_in_use);
    unused.min_by_key(|claim| claim.requested_at).map(|claim| claim.id)
}

#[test]
fn the_largest_share_gives_way() {
    let start = Instant::now();
    // A letter is an entry of that holder, from old to new. Capitals are in use. A share of 2 is safe.
    for (table, newcomer, expected) in [
        ("bAaa", Some("a"), Some(2)),
        ("bAaa", None, Some(2)),
        ("bAAA", Some("a"), None),
        ("bAAA", None, None),
        ("bAAAC", Some("b"), Some(3)),
        ("BBAAA", Some("b"), None),
        ("cBbAAA", Some("b"), Some(2)),
        ("AABB", Some("c"), None),
        ("AAbc", Some("a"), Some(2)),
    ] {
        let holders = table.chars().map(|letter| Holder::token(&letter.to_lowercase().to_string()));
        let holders = Vec::from_iter(holders);
        let claims = Vec::from_iter(table.char_indices().map(|(id, letter)| Claim {
            id,
            holder: &holders[id],
            size: 1,
            is_in_use: letter.is_uppercase(),
            requested_at: start + std::time::Duration::from_secs(id as u64),
        }));
        let leaving = giving_way(&claims, 2 * SAFE_PARTS, newcomer.map(Holder::token).as_ref());
        assert_eq!(leaving, expected, "{table} {newcomer:?}");
    }
}
