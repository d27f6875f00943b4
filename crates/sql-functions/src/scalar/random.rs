//! Random numbers and samples.

use std::f64::consts::TAU;

use num_bigint::BigInt;
use quorate_sql_types::{Array, Numeric, Result, SqlError, Value};

use crate::call::Call;
use crate::registry::{Definition, scalar};

/// The generator of a session that has called `setseed`: Blackman and Vigna's xoroshiro128**, seeded
/// by SplitMix64. It gives the same numbers as PostgreSQL's. UUIDs never use it.
#[derive(Clone, Debug)]
pub struct SeededRandom([u64; 2]);

impl SeededRandom {
    fn new(seed: u64) -> Self {
        Self([1, 2].map(|round| {
            let bits = seed.wrapping_add(0x9E37_79B9_7F4A_7C15_u64.wrapping_mul(round));
            let bits = (bits ^ bits >> 30).wrapping_mul(0xBF58_476D_1CE4_E5B9);
            let bits = (bits ^ bits >> 27).wrapping_mul(0x94D0_49BB_1331_11EB);
            bits ^ bits >> 31
        }))
    }

    fn next(&mut self) -> u64 {
        let (first, mixed) = (self.0[0], self.0[0] ^ self.0[1]);
        self.0 = [first.rotate_left(24) ^ mixed ^ mixed << 16, mixed.rotate_left(37)];
        first.wrapping_mul(5).rotate_left(7).wrapping_mul(9)
    }
}

pub(crate) const DEFINITIONS: &[Definition] = &[
    scalar("setseed", set_seed),
    scalar("random()", |c| fraction(c).map(Value::from)),
    scalar("random(integer, integer)", between),
    scalar("random(numeric, numeric)", between_numerics),
    // Box and Muller's transform.
    scalar("random_normal", |c| {
        let standard =
            (-2.0 * (1.0 - fraction(c)?).ln()).sqrt() * (TAU * (1.0 - fraction(c)?)).sin();
        Ok((c.float(1).unwrap_or(1.0) * standard + c.float(0).unwrap_or(0.0)).into())
    }),
    scalar("array_shuffle, array_sample", sample),
];

fn set_seed(call: &mut Call<'_>) -> Result<Value> {
    let seed = call.float(0)?;
    if !(-1.0..=1.0).contains(&seed) {
        return Err(SqlError::invalid_parameter(format!(
            "setseed parameter {seed} is out of allowed range [-1,1]"
        )));
    }
    let bits = (((1_u64 << 52) - 1) as f64 * seed) as i64;
    *call.context.seeded_random()? = Some(SeededRandom::new(bits as u64));
    Ok(Value::void())
}

fn bits(call: &mut Call<'_>) -> Result<u64> {
    match call.context.seeded_random() {
        Ok(Some(seeded)) => Ok(seeded.next()),
        _ => call.context.random(),
    }
}

fn fraction(call: &mut Call<'_>) -> Result<f64> {
    Ok((bits(call)? >> 12) as f64 * f64::EPSILON)
}

/// From zero to `most`, without bias. At least half of all draws succeed.
fn up_to(most: u64, draw: &mut dyn FnMut() -> Result<u64>) -> Result<u64> {
    loop {
        let number = if most == 0 { 0 } else { draw()? >> most.leading_zeros() };
        if number <= most {
            return Ok(number);
        }
    }
}

fn between(call: &mut Call<'_>) -> Result<Value> {
    let (low, high) = (call.int(0)?, call.int(1)?);
    if low > high {
        return Err(reversed_bounds());
    }
    Ok(low.wrapping_add_unsigned(up_to(high.abs_diff(low), &mut || bits(call))?).into())
}

fn reversed_bounds() -> SqlError {
    SqlError::invalid_parameter("the lower bound is above the upper bound")
}

/// Draws the digits in the groups that PostgreSQL uses, so that a seed gives the same numbers.
fn between_numerics(call: &mut Call<'_>) -> Result<Value> {
    let (low, high) = (call.numeric(0)?, call.numeric(1)?);
    for (bound, name) in [(low, "lower"), (high, "upper")] {
        if !bound.is_finite() {
            let kind = if bound.is_nan() { "NaN" } else { "infinity" };
            return Err(SqlError::invalid_parameter(format!("{name} bound cannot be {kind}")));
        }
    }
    if low > high {
        return Err(reversed_bounds());
    }
    let width = high.subtract(low)?;
    let most = width.units().to_string();
    // Groups of four digits align with the point. The first four groups are drawn together.
    let padding = (-width.scale()).rem_euclid(4) as usize;
    let tail = (most.len() + padding).next_multiple_of(4).saturating_sub(16 + padding);
    let head = most[..most.len() - tail].parse().expect("sixteen digits fit");
    // At least half of all draws lie within the bounds.
    loop {
        let mut units = BigInt::from(up_to(head, &mut || bits(call))?);
        let mut left = tail as u32;
        while left > 0 {
            let count = if left >= 16 { 16 } else { left.min(4) };
            let limit = 10_u64.pow(count);
            quorate_sql_types::work::read(units.bits() as usize / 8);
            let drawn = up_to(limit - 1, &mut || bits(call))?;
            // The lowest group of a draw comes first.
            let groups = (0..count.div_ceil(4)).map(|group| drawn / 10_000_u64.pow(group) % 10_000);
            units = units * limit + groups.fold(0, |digits, group| digits * 10_000 + group);
            left -= count;
        }
        if units <= *width.units() {
            return Ok(low.add(&Numeric::from_units(units, width.scale())?)?.into());
        }
    }
}

/// Draws from the first dimension. As in PostgreSQL, `setseed` does not apply.
fn sample(call: &mut Call<'_>) -> Result<Value> {
    let (mut dimensions, mut rows) =
        (call.array(0)?.dimensions().to_vec(), super::array::rows(call.array(0)?));
    let count = call.optional_int(1).map_or(rows.len(), |count| count as usize);
    if count > rows.len() {
        return Err(SqlError::invalid_parameter(format!(
            "sample size must be between 0 and {}",
            rows.len()
        )));
    }
    let mut generator = SeededRandom::new(call.context.random()?);
    for place in 0..count {
        let ahead = up_to((rows.len() - 1 - place) as u64, &mut || Ok(generator.next()))?;
        rows.swap(place, place + ahead as usize);
    }
    if let Some(first) = dimensions.first_mut().filter(|_| call.arguments.len() > 1) {
        (first.lower, first.length) = (1, count as i32);
    }
    Ok(Array::new(dimensions, rows[..count].concat())?.into())
}

/// Unpredictable bytes, to which `setseed` does not apply.
pub(crate) fn random_bytes(call: &mut Call<'_>, count: usize) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    while bytes.len() < count {
        bytes.extend(call.context.random()?.to_le_bytes());
    }
    bytes.truncate(count);
    Ok(bytes)
}
