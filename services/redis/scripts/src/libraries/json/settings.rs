//! The settings of `cjson`. All functions of one copy of the library share an upvalue: a table, which holds
//! the settings once one has been changed. For the global copy, that table is the registry.

use std::ops::Index;

use rilua::vm::state::LuaState;
use rilua::{LuaResult, Val};

use crate::libraries::Functions;
use crate::values::{
    arg, arg_count, as_bytes, bytes_arg, closure_at, get, integer_arg, new_string, set, string,
};

pub(super) const FUNCTIONS: Functions = &[
    ("decode_invalid_numbers", |state| configure(state, &[Setting::DecodesInvalid])),
    ("decode_max_depth", |state| configure(state, &[Setting::DecodeDepth])),
    ("encode_invalid_numbers", |state| configure(state, &[Setting::EncodesInvalid])),
    ("encode_keep_buffer", |state| configure(state, &[Setting::KeepsBuffer])),
    ("encode_max_depth", |state| configure(state, &[Setting::EncodeDepth])),
    ("encode_number_precision", |state| configure(state, &[Setting::Precision])),
    ("encode_sparse_array", |state| {
        configure(state, &[Setting::ConvertsSparse, Setting::SparseRatio, Setting::SafeLength])
    }),
];

const KEY: Val = Val::Bool(true);
const CHOICES: [&str; 3] = ["off", "on", "null"];
pub(super) const AS_NULL: i32 = 2;

#[derive(Clone, Copy)]
pub(super) enum Setting {
    DecodesInvalid,
    DecodeDepth,
    EncodesInvalid,
    /// This changes no result.
    KeepsBuffer,
    EncodeDepth,
    Precision,
    ConvertsSparse,
    SparseRatio,
    SafeLength,
}

#[derive(Clone, Copy)]
enum Values {
    /// The first so many of `CHOICES`.
    Choices(usize),
    Between(i32, i32),
}

/// The default and the valid values of each `Setting`, in their order.
const TABLE: [(i32, Values); 9] = [
    (1, Values::Choices(2)),
    (1000, Values::Between(1, i32::MAX)),
    (0, Values::Choices(3)),
    (1, Values::Choices(2)),
    (1000, Values::Between(1, i32::MAX)),
    (14, Values::Between(1, 14)),
    (0, Values::Choices(2)),
    (2, Values::Between(0, i32::MAX)),
    (10, Values::Between(0, i32::MAX)),
];

pub(super) struct Settings([i32; TABLE.len()]);

impl Index<Setting> for Settings {
    type Output = i32;

    fn index(&self, setting: Setting) -> &i32 {
        &self.0[setting as usize]
    }
}

impl Settings {
    /// Returns the settings of the running function.
    pub(super) fn read(state: &LuaState) -> Settings {
        let (stored, _) =
            as_bytes(state, get(state, holder(state), KEY)).unwrap_or_default().as_chunks::<4>();
        Settings(std::array::from_fn(|at| stored.get(at).copied().map_or(TABLE[at].0, i32::from_le_bytes)))
    }

    pub(super) fn is_too_sparse(&self, elements: i64, length: i64) -> bool {
        let ratio = i64::from(self[Setting::SparseRatio]);
        ratio > 0 && length > elements.saturating_mul(ratio).max(self[Setting::SafeLength].into())
    }
}

/// Restores the defaults of the global `cjson`, so that no script changes the results of another.
pub(crate) fn reset_settings(state: &mut LuaState) -> LuaResult<()> {
    let registry = Val::Table(state.registry);
    if get(state, registry, KEY).is_nil() { Ok(()) } else { set(state, registry, KEY, Val::Nil) }
}

fn holder(state: &LuaState) -> Val {
    closure_at(state, state.ci).and_then(|it| it.as_rust()?.upvalues.first().copied()).unwrap_or(Val::Nil)
}

/// Changes the settings whose arguments are not `nil`, and returns all their values.
fn configure(state: &mut LuaState, names: &[Setting]) -> LuaResult<u32> {
    if arg_count(state) > names.len() {
        return Err(state.arg_error(names.len() + 1, "found too many arguments"));
    }
    let mut settings = Settings::read(state);
    for (n, name) in (1..).zip(names) {
        if !arg(state, n).is_nil() {
            settings.0[*name as usize] = parse(state, n, TABLE[*name as usize].1)?;
        }
    }
    let stored = new_string(state, settings.0.map(i32::to_le_bytes).as_flattened())?;
    set(state, holder(state), KEY, stored)?;
    for name in names {
        let value = match (TABLE[*name as usize].1, settings[*name]) {
            (Values::Between(..), number) => Val::Num(number.into()),
            (Values::Choices(_), AS_NULL) => string(state, b"null"),
            (Values::Choices(_), choice) => Val::Bool(choice == 1),
        };
        state.push(value);
    }
    Ok(names.len() as u32)
}

fn parse(state: &mut LuaState, n: usize, values: Values) -> LuaResult<i32> {
    match (values, arg(state, n)) {
        (Values::Choices(_), Val::Bool(is_on)) => Ok(is_on.into()),
        (Values::Choices(count), _) => {
            let word = bytes_arg(state, n)?;
            let at = CHOICES[..count].iter().position(|choice| choice.as_bytes() == word);
            let message = || format!("invalid option '{:.256}'", String::from_utf8_lossy(&word));
            at.map(|at| at as i32).ok_or_else(|| state.arg_error(n, &message()))
        }
        (Values::Between(min, max), _) => {
            let number = i32::try_from(integer_arg(state, n)?).ok().filter(|it| (min..=max).contains(it));
            // Redis blames the first argument, whichever is wrong.
            number.ok_or_else(|| state.arg_error(1, &format!("expected integer between {min} and {max}")))
        }
    }
}
