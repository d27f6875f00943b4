//! One fixed rotation that behaves like a random one. It is a stored format: indexes hold its results.
//!
//! The signs of a vector say little if a few components have most of its length. After a random rotation,
//! all components are alike, and lengths and angles are the same as before. A random matrix would take
//! d² products. So each round instead does three cheap things that are rotations or reflections too:
//!
//! 1. It flips the signs that a seeded generator chooses.
//! 2. It mixes each block of 64 components, by a Walsh-Hadamard transform.
//! 3. It deals the components out to the blocks, like cards. So the next round mixes different blocks.

const BLOCK: usize = 64;
/// After two rounds, each of up to 4,096 components has reached all others.
const ROUNDS: usize = 3;
/// Zeros fill a shorter vector up. Each further sign makes its code more precise.
const DIMENSIONS_MIN: usize = 256;
const SEED: u64 = u64::from_be_bytes(*b"rotation");

/// The rotated direction of a vector with this norm. It has a multiple of 64 components, and the length 1
/// unless the vector is zero.
pub(crate) fn rotated_direction(vector: &[f32], norm: f64) -> Vec<f32> {
    let mut components = vec![0.0; vector.len().next_multiple_of(BLOCK).max(DIMENSIONS_MIN)];
    if norm > 0.0 {
        for (unit, component) in components.iter_mut().zip(vector) {
            *unit = (f64::from(*component) / norm) as f32;
        }
    }
    let block_count = components.len() / BLOCK;
    let mut dealt = components.clone();
    let mut state = SEED;
    for _ in 0..ROUNDS {
        for (number, block) in components.as_chunks_mut::<BLOCK>().0.iter_mut().enumerate() {
            flip(block, split_mix(&mut state));
            mix(block);
            for (place, component) in block.iter().enumerate() {
                dealt[place * block_count + number] = *component;
            }
        }
        std::mem::swap(&mut components, &mut dealt);
    }
    components
}

/// The next number of the generator SplitMix64.
fn split_mix(state: &mut u64) -> u64 {
    *state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let bits = (*state ^ *state >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let bits = (bits ^ bits >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    bits ^ bits >> 31
}

fn flip(block: &mut [f32; BLOCK], signs: u64) {
    for (place, component) in block.iter_mut().enumerate() {
        *component = f32::from_bits(component.to_bits() ^ ((signs >> place) as u32) << 31);
    }
}

fn mix(block: &mut [f32; BLOCK]) {
    const HALF: usize = BLOCK / 2;
    for _ in 0..BLOCK.ilog2() {
        let before = *block;
        for place in 0..HALF {
            block[2 * place] = before[place] + before[HALF + place];
            block[2 * place + 1] = before[place] - before[HALF + place];
        }
    }
    block.iter_mut().for_each(|component| *component /= BLOCK.isqrt() as f32);
}
