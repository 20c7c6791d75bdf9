//! The library `table`. A table with 50 keys can have a length of 2^49, so every loop counts its steps.

use rilua::error::runtime_error;
use rilua::vm::state::LuaState;
use rilua::{LuaResult, Val};

use super::Functions;
use crate::budget::step;
use crate::conversions::text_of;
use crate::sandbox::unless_view;
use crate::values::{
    Buffer, TableRef, arg, arg_count, bytes, bytes_arg, call, element, integer_arg, integer_or, length, next,
    results, set_element, step_over, table_arg,
};

pub(super) const FUNCTIONS: Functions = &[
    ("concat", concat),
    ("foreach", foreach),
    ("foreachi", foreachi),
    ("insert", |state| unless_view(state, insert)),
    ("maxn", maxn),
    ("remove", remove),
    ("sort", sort),
];

fn function_arg(state: &LuaState, n: usize) -> LuaResult<Val> {
    let function @ Val::Function(_) = arg(state, n) else { return Err(state.type_error(n, "function")) };
    Ok(function)
}

fn concat(state: &mut LuaState) -> LuaResult<u32> {
    let separator = if arg(state, 2).is_nil() { Vec::new() } else { bytes_arg(state, 2)? };
    let table = table_arg(state, 1)?;
    let first = integer_or(state, 3, 1)?;
    let last = integer_or(state, 4, length(state, table))?;
    let mut out = Buffer::default();
    for index in first..=last {
        step(state, 2)?;
        match element(state, table, index) {
            Val::Str(text) => out.push_string(state, text)?,
            number @ Val::Num(_) => out.push(state, text_of(number).as_bytes())?,
            other => {
                let kind = other.type_name();
                return Err(runtime_error(format!(
                    "invalid value ({kind}) at index {index} in table for 'concat'"
                )));
            }
        }
        if index < last {
            out.push(state, &separator)?;
        }
    }
    out.finish(state)
}

fn foreach(state: &mut LuaState) -> LuaResult<u32> {
    let table = table_arg(state, 1)?;
    let function = function_arg(state, 2)?;
    let mut previous = Val::Nil;
    while let Some((key, value)) = next(state, table, previous)? {
        state.push(key);
        match call(state, function, &[key, value])? {
            Val::Nil => previous = state.pop(),
            result => return results(state, &[result]),
        }
    }
    Ok(0)
}

fn foreachi(state: &mut LuaState) -> LuaResult<u32> {
    let table = table_arg(state, 1)?;
    let function = function_arg(state, 2)?;
    for index in 1..=length(state, table) {
        let result = call(state, function, &[Val::Num(index as f64), element(state, table, index)])?;
        if !result.is_nil() {
            return results(state, &[result]);
        }
    }
    Ok(0)
}

fn insert(state: &mut LuaState) -> LuaResult<u32> {
    let table = table_arg(state, 1)?;
    let end = length(state, table) + 1;
    let position = match arg_count(state) {
        2 => end,
        3 => integer_arg(state, 2)?,
        _ => return Err(runtime_error("wrong number of arguments to 'insert'")),
    };
    for index in (position..end).rev() {
        set_element(state, table, index + 1, element(state, table, index))?;
    }
    set_element(state, table, position, arg(state, arg_count(state)))?;
    Ok(0)
}

fn maxn(state: &mut LuaState) -> LuaResult<u32> {
    let table = table_arg(state, 1)?;
    let mut largest = 0.0;
    let mut previous = Val::Nil;
    while let Some((key, _)) = next(state, table, previous)? {
        largest = key.as_number().unwrap_or(0.0).max(largest);
        previous = key;
    }
    results(state, &[Val::Num(largest)])
}

fn remove(state: &mut LuaState) -> LuaResult<u32> {
    let table = table_arg(state, 1)?;
    let last = length(state, table);
    let position = integer_or(state, 2, last)?;
    if !(1..=last).contains(&position) {
        return Ok(0);
    }
    state.push(element(state, table, position));
    for index in position..last {
        set_element(state, table, index, element(state, table, index + 1))?;
    }
    set_element(state, table, last, Val::Nil)?;
    Ok(1)
}

/// A quicksort with the pivots of Lua 5.1, so that equal elements end up in the same order as in Redis.
fn sort(state: &mut LuaState) -> LuaResult<u32> {
    let table = table_arg(state, 1)?;
    let order = if arg(state, 2).is_nil() { None } else { Some(function_arg(state, 2)?) };
    let mut pending = vec![(1, length(state, table))];
    let mut sorter = Sorter { state, table, order };
    while let Some((low, high)) = pending.pop() {
        let middle = (low + high) / 2;
        if high > low {
            sorter.order_pair(low, high)?;
        }
        if high - low > 1 && !sorter.order_pair(low, middle)? {
            sorter.order_pair(middle, high)?;
        }
        if high - low > 2 {
            let split = sorter.partition(low, middle, high)?;
            let mut parts = [(low, split - 1), (split + 1, high)];
            // Sorting the smaller part first keeps the list of pending parts logarithmic.
            if split - low < high - split {
                parts.reverse();
            }
            pending.extend(parts);
        }
    }
    Ok(0)
}

struct Sorter<'a> {
    state: &'a mut LuaState,
    table: TableRef,
    order: Option<Val>,
}

impl Sorter<'_> {
    fn get(&self, index: i64) -> Val {
        element(self.state, self.table, index)
    }

    fn swap(&mut self, left: i64, right: i64) -> LuaResult<()> {
        let values = [self.get(left), self.get(right)];
        set_element(self.state, self.table, left, values[1])?;
        set_element(self.state, self.table, right, values[0])
    }

    fn is_less(&mut self, left: Val, right: Val) -> LuaResult<bool> {
        if let Some(order) = self.order {
            return call(self.state, order, &[left, right]).map(Val::is_truthy);
        }
        step(self.state, 1)?;
        step_over(self.state, left)?;
        if let (Val::Str(left), Val::Str(right)) = (left, right) {
            return Ok(bytes(self.state, left) < bytes(self.state, right));
        }
        self.state.api_lessthan(left, right).map_err(|error| {
            let kind = left.type_name();
            let is_same_type = error.to_string() == format!("attempt to compare {kind} with {kind}");
            if is_same_type { runtime_error(format!("attempt to compare two {kind} values")) } else { error }
        })
    }

    /// Swaps the elements at `left` and `right` if they are out of order. Returns true if it did.
    fn order_pair(&mut self, left: i64, right: i64) -> LuaResult<bool> {
        let is_reversed = self.is_less(self.get(right), self.get(left))?;
        if is_reversed {
            self.swap(left, right)?;
        }
        Ok(is_reversed)
    }

    fn partition(&mut self, low: i64, middle: i64, high: i64) -> LuaResult<i64> {
        let invalid = || Err(runtime_error("invalid order function for sorting"));
        let pivot = self.get(middle);
        // Keep the pivot on the stack: the comparison function may remove it from the table, and then trigger
        // a garbage collection.
        self.state.push(pivot);
        self.swap(middle, high - 1)?;
        let mut left = low + 1;
        let mut right = high - 2;
        loop {
            while self.is_less(self.get(left), pivot)? {
                if left > high {
                    return invalid();
                }
                left += 1;
            }
            while self.is_less(pivot, self.get(right))? {
                if right < low {
                    return invalid();
                }
                right -= 1;
            }
            if right < left {
                self.state.pop();
                return self.swap(high - 1, left).map(|()| left);
            }
            self.swap(left, right)?;
            left += 1;
            right -= 1;
        }
    }
}
