//! IEEE 754's half floats: a sign, 5 bits of exponent, and 10 of fraction. Each has an exact `f32`.

const SIGN: u16 = 0x8000;
const INFINITY: u16 = 0x7C00;
const NAN: u16 = 0x7E00;
/// The further bits of fraction in an `f32`.
const SHIFT: u32 = 13;
/// The difference between the biases of the two exponents.
const BIAS: u32 = 127 - 15;
/// Halfway between the greatest half float and the next power of two.
const OVERFLOW: f32 = 65_520.0;

const fn power_of_two(exponent: i32) -> f32 {
    f32::from_bits(((127 + exponent) as u32) << 23)
}

/// The nearest half float. A tie goes to the even one.
pub fn to_bits(number: f32) -> u16 {
    let (sign, magnitude) = ((number.to_bits() >> 16) as u16 & SIGN, number.abs());
    sign | if magnitude.is_nan() {
        NAN
    } else if magnitude >= OVERFLOW {
        INFINITY
    } else if magnitude < power_of_two(-14) {
        // A subnormal number counts units of 2^-24.
        (magnitude * power_of_two(24)).round_ties_even() as u16
    } else {
        // A carry out of the fraction raises the exponent, as it should.
        let bits = magnitude.to_bits() - (BIAS << 23);
        let below_half = (1 << (SHIFT - 1)) - 1;
        ((bits + below_half + (bits >> SHIFT & 1)) >> SHIFT) as u16
    }
}

#[inline]
pub fn from_bits(bits: u16) -> f32 {
    let shifted = u32::from(bits & SIGN) << 16 | u32::from(bits & !SIGN) << SHIFT;
    if bits & INFINITY == INFINITY {
        f32::from_bits(shifted | f32::INFINITY.to_bits())
    } else {
        // Unlike an addition to the exponent, a product is also right for subnormal numbers.
        f32::from_bits(shifted) * power_of_two(BIAS as i32)
    }
}

/// The nearest value that a half float can have.
pub fn round(number: f32) -> f32 {
    from_bits(to_bits(number))
}
