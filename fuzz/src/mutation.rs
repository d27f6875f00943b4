//! Random changes to valid inputs.

use crate::Random;

const INPUT_BYTES_MAX: usize = 32 << 10;
/// Limits of integers, in little-endian order of any width.
const NUMBERS: [u64; 9] =
    [0, 1, 0x7F, 0x80, 0x7FFF_FFFF, 1 << 31, i64::MAX as u64, 1 << 63, u64::MAX];
/// The same as varints and as text, and punctuation.
const WORDS: [&[u8]; 16] = [
    b"\xFF\xFF\xFF\xFF\xFF\xFF\xFF\xFF\x7F",
    b"\xFF\xFF\xFF\xFF\xFF\xFF\xFF\xFF\xFF\x01",
    b"\x80\x80\x80\x80\x80\x80\x80\x80\x80\x01",
    b"9223372036854775807",
    b"18446744073709551615",
    b"1e999",
    b"-",
    b"0",
    b"null",
    b"\"",
    b"\\",
    b"[",
    b"{",
    b",",
    b"\n",
    "\u{20AC}".as_bytes(),
];

/// One of the inputs, after a few changes.
pub(crate) fn mutated(random: &mut Random, inputs: &[Vec<u8>]) -> Vec<u8> {
    let mut input = random.choose(inputs).clone();
    for _ in 0..*random.choose(&[1, 1, 2, 4]) {
        let at = random.below(input.len());
        let (old, width) = (input.get(at).copied().unwrap_or_default(), 1 << random.below(4));
        let other = random.choose(inputs);
        let other = &other[random.below(other.len())..];
        let piece = &other[..random.below(other.len().min(64) + 1)];
        let (removed, new) = match random.below(12) {
            0 | 1 => (1, vec![old ^ 1 << random.below(8)]),
            2 => (1, vec![old.wrapping_add(random.below(9) as u8).wrapping_sub(4)]),
            3 => (1, vec![random.number() as u8]),
            4 | 5 => (width, random.choose(&NUMBERS).to_le_bytes()[..width].to_vec()),
            6 => (random.below(4), random.choose(&WORDS).to_vec()),
            7 => (piece.len(), piece.to_vec()),
            8 => (0, piece.repeat(if random.below(50) == 0 { 200 } else { 1 })),
            9 => (width, Vec::new()),
            10 => (input.len(), other.to_vec()),
            _ => (input.len(), Vec::new()),
        };
        input.splice(at..input.len().min(at + removed), new);
    }
    input.truncate(INPUT_BYTES_MAX);
    input
}
