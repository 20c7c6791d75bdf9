//! The decimal digits of a double by Grisu2: Loitsch, "Printing Floating-Point Numbers Quickly and
//! Accurately with Integers" (2010), section 6.
//!
//! Redis uses this algorithm. For about one double in a thousand, its digits differ from the shortest ones,
//! which `core` prints. Scripts make keys of such texts, so the difference matters.

const FIRST_POWER: i32 = -348;
const POWER_STEP: i32 = 8;

/// A scaled number has at most this many bits after the binary point.
const MAX_FRACTION_BITS: i32 = 60;

/// Every eighth power of ten, as a rounded significand and a binary exponent.
static POWERS: [(u64, i32); 87] = {
    let mut powers = [(0, 0); 87];
    let mut at = 0;
    while at < powers.len() {
        powers[at] = power_of_ten(FIRST_POWER + POWER_STEP * at as i32);
        at += 1;
    }
    powers
};

/// Calculates with 124 bits, so that the errors stay far below the 64 that are kept.
const fn power_of_ten(mut power: i32) -> (u64, i32) {
    let mut significand: u128 = 1 << 123;
    let mut exponent = -123;
    while power != 0 {
        significand = if power > 0 { significand * 10 } else { significand / 10 };
        let zeros = significand.leading_zeros();
        significand = (significand << zeros) >> 4;
        exponent += 4 - zeros as i32;
        power -= power.signum();
    }
    (((significand + (1 << 59)) >> 60) as u64, exponent + 60)
}

/// Returns a double between the midpoints to its neighbours, and the binary exponent of all three.
fn interval(value: f64) -> ([u64; 3], i32) {
    let fraction = value.to_bits() % (1 << 52);
    let biased = (value.to_bits() >> 52) as i32;
    let middle = 4 * (fraction + if biased == 0 { 0 } else { 1 << 52 });
    let zeros = middle.leading_zeros();
    let points = [middle - if fraction == 0 { 1 } else { 2 }, middle, middle + 2];
    (points.map(|point| point << zeros), biased.max(1) - 1077 - zeros as i32)
}

/// Returns the digits of a positive finite `value`, and the power of ten of the last digit.
pub(crate) fn digits(value: f64) -> (u64, i32) {
    let (points, exponent) = interval(value);
    let fraction_bits = |power: &(u64, i32)| -(exponent + power.1 + 64);
    let at = POWERS.partition_point(|power| fraction_bits(power) > MAX_FRACTION_BITS);
    let bits = fraction_bits(&POWERS[at]);
    let scale = |point: u64| ((u128::from(point) * u128::from(POWERS[at].0) + (1 << 63)) >> 64) as u64;
    let [low, middle, high] = points.map(scale);
    // All three are distances from the upper end of the interval, which is narrowed by the rounding error.
    let mut to_digits = high - 1;
    let mut to_value = high - 1 - middle;
    let mut to_low = high - low - 2;
    let mut digits = 0;
    let mut place = (to_digits >> bits).ilog10() as i32;
    let mut unit = 10_u64.pow(place as u32) << bits;
    loop {
        digits = 10 * digits + to_digits / unit;
        to_digits %= unit;
        if to_digits < to_low + u64::from(place >= 0) {
            break;
        } else if place > 0 {
            unit /= 10;
        } else {
            [to_digits, to_value, to_low] = [to_digits, to_value, to_low].map(|distance| 10 * distance);
        }
        place -= 1;
    }
    let to_nearest = (to_value + (unit - 1) / 2).saturating_sub(to_digits);
    (digits - to_nearest.min(to_low - to_digits) / unit, place - FIRST_POWER - POWER_STEP * at as i32)
}
