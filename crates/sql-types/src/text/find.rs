//! Finds a string in another, in linear time and with checkpoints.

use crate::work::{self, BYTES_PER_STEP, PIECE_BYTES, stepping};

/// The base of the rolling hash. It is odd, so that no byte's weight wraps around to zero.
const HASH_BASE: u64 = 0x9E37_79B9_7F4A_7C15;

/// The offset of the first occurrence of `wanted`, as [`str::find`] returns it.
pub fn find(text: &str, wanted: &str) -> Option<usize> {
    // The library analyses all of `wanted` before it searches, and cannot stop in between.
    if wanted.len() > PIECE_BYTES {
        let candidate = find_equal_hash(text.as_bytes(), wanted.as_bytes())?;
        // A constructed text can collide everywhere. Trying each place would take quadratic time,
        // so such a text gets one search without checkpoints.
        let is_match = text.as_bytes()[candidate..].starts_with(wanted.as_bytes());
        return if is_match { Some(candidate) } else { text.find(wanted) };
    }
    let mut start = 0;
    loop {
        // The pieces overlap, so each occurrence lies wholly within one.
        let end = text.ceil_char_boundary(start + PIECE_BYTES + wanted.len());
        let found = text[start..end].find(wanted);
        work::spend((found.unwrap_or(end - start) + wanted.len()) / BYTES_PER_STEP);
        if found.is_some() || end == text.len() {
            return found.map(|offset| start + offset);
        }
        start = text.floor_char_boundary(start + PIECE_BYTES);
    }
}

/// The search of Rabin and Karp: it moves a window over the text, updates the window's hash for
/// each byte, and stops at the first window that has the hash of `wanted`.
fn find_equal_hash(text: &[u8], wanted: &[u8]) -> Option<usize> {
    let append = |hash: u64, byte: &u8| hash.wrapping_mul(HASH_BASE).wrapping_add((*byte).into());
    let hash = |bytes| work::pieces(bytes).flatten().fold(0, append);
    let mut window_hash = hash(text.get(..wanted.len())?);
    let wanted_hash = hash(wanted);
    let leaving_weight = HASH_BASE.wrapping_pow(wanted.len() as u32);
    for (start, window) in stepping(text.windows(wanted.len())).enumerate() {
        if window_hash == wanted_hash {
            return Some(start);
        }
        let leaving = leaving_weight.wrapping_mul(window[0].into());
        window_hash = append(window_hash, text.get(start + wanted.len())?).wrapping_sub(leaving);
    }
    None
}
