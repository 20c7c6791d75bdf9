//! The library `bit`, and the functions of `math` that need a bound or differ in Redis.

use rilua::error::runtime_error;
use rilua::stdlib::math;
use rilua::vm::state::LuaState;
use rilua::{LuaResult, Val};

use super::Functions;
use crate::values::{arg_count, integer_arg, new_string, number_arg, results};

pub(super) const BIT: Functions = &[
    ("tobit", |state| fold(state, 1, |word, _| word)),
    ("bnot", |state| word_arg(state, 1).and_then(|word| word_result(state, !word))),
    ("bswap", |state| word_arg(state, 1).and_then(|word| word_result(state, word.swap_bytes()))),
    ("band", |state| fold(state, arg_count(state), |left, right| left & right)),
    ("bor", |state| fold(state, arg_count(state), |left, right| left | right)),
    ("bxor", |state| fold(state, arg_count(state), |left, right| left ^ right)),
    ("lshift", |state| fold(state, 2, u32::wrapping_shl)),
    ("rshift", |state| fold(state, 2, u32::wrapping_shr)),
    ("arshift", |state| fold(state, 2, |word, count| (word as i32).wrapping_shr(count) as u32)),
    ("rol", |state| fold(state, 2, u32::rotate_left)),
    ("ror", |state| fold(state, 2, u32::rotate_right)),
    ("tohex", tohex),
];

pub(super) const MATH: Functions = &[
    ("ldexp", ldexp),
    ("max", |state| extreme(state, f64::gt)),
    ("min", |state| extreme(state, f64::lt)),
    ("modf", modf),
    ("random", random),
    ("randomseed", randomseed),
];

fn word_arg(state: &mut LuaState, n: usize) -> LuaResult<u32> {
    // Adding 1.5 * 2^52 rounds the number to an integer, and puts that in the low bits of the mantissa.
    Ok((number_arg(state, n)? + (3_u64 << 51) as f64).to_bits() as u32)
}

fn word_result(state: &mut LuaState, word: u32) -> LuaResult<u32> {
    results(state, &[Val::Num((word as i32).into())])
}

fn fold(state: &mut LuaState, count: usize, combine: fn(u32, u32) -> u32) -> LuaResult<u32> {
    let mut word = word_arg(state, 1)?;
    for n in 2..=count {
        word = combine(word, word_arg(state, n)?);
    }
    word_result(state, word)
}

fn tohex(state: &mut LuaState) -> LuaResult<u32> {
    let word = word_arg(state, 1)?;
    let width = if arg_count(state) < 2 { 8 } else { word_arg(state, 2)? as i32 };
    let digits = if width < 0 { format!("{word:08X}") } else { format!("{word:08x}") };
    let text = new_string(state, &digits.as_bytes()[8 - width.unsigned_abs().min(8) as usize..])?;
    results(state, &[text])
}

fn extreme(state: &mut LuaState, is_beyond: fn(&f64, &f64) -> bool) -> LuaResult<u32> {
    let mut best = number_arg(state, 1)?;
    for n in 2..=arg_count(state) {
        let number = number_arg(state, n)?;
        if is_beyond(&number, &best) {
            best = number;
        }
    }
    results(state, &[Val::Num(best)])
}

/// Unlike the interpreter's `modf`, this keeps the sign of a fraction that is zero.
fn modf(state: &mut LuaState) -> LuaResult<u32> {
    let number = number_arg(state, 1)?;
    let fraction = if number.is_infinite() { 0.0 } else { number.fract() };
    results(state, &[Val::Num(number.trunc()), Val::Num(fraction.copysign(number))])
}

/// Clamps the exponent, because the time of the interpreter's `ldexp` grows with it. Exponents beyond the
/// clamped range give the same result.
fn ldexp(state: &mut LuaState) -> LuaResult<u32> {
    let exponent = integer_arg(state, 2)?.clamp(-4096, 4096);
    state.stack_set(state.base + 1, Val::Num(exponent as f64));
    math::math_ldexp(state)
}

/// Uses the generator of POSIX's `lrand48`, so that a seed gives the same numbers as in Redis.
fn random(state: &mut LuaState) -> LuaResult<u32> {
    const RANGE: u64 = i32::MAX as u64;
    state.rng_state = state.rng_state.wrapping_mul(0x5_DEEC_E66D).wrapping_add(11) % (1 << 48);
    let fraction = ((state.rng_state >> 17) % RANGE) as f64 / RANGE as f64;
    let count = arg_count(state);
    let low = match count {
        0 => return results(state, &[Val::Num(fraction)]),
        1 => 1,
        2 => integer_arg(state, 1)?,
        _ => return Err(runtime_error("wrong number of arguments")),
    };
    let high = integer_arg(state, count)?;
    if low > high {
        return Err(state.arg_error(count, "interval is empty"));
    }
    results(state, &[Val::Num((fraction * (high - low + 1) as f64).floor() + low as f64)])
}

fn randomseed(state: &mut LuaState) -> LuaResult<u32> {
    state.rng_state = (u64::from(integer_arg(state, 1)? as u32) << 16) | 0x330E;
    Ok(0)
}
