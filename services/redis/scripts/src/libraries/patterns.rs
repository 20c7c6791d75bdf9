//! The functions of `string` that search.

use std::ops::Range;

use rilua::error::runtime_error;
use rilua::vm::closure::Closure;
use rilua::vm::state::LuaState;
use rilua::{LuaResult, Val};

use super::Functions;
use super::matcher::{Capture, Matcher, Progress};
use crate::budget::step;
use crate::values::{
    Buffer, StringRef, arg, bytes, integer_or, position_or, results, step_over, string_arg, substring,
    to_string, until_nul,
};

pub(super) const FUNCTIONS: Functions =
    &[("find", find), ("match", first_match), ("gmatch", gmatch), ("gfind", gmatch), ("gsub", gsub)];

struct Search {
    subject: StringRef,
    subject_len: usize,
    pattern: StringRef,
    pattern_len: usize,
    is_anchored: bool,
    matcher: Matcher,
}

impl Search {
    fn new(state: &mut LuaState, subject: StringRef, pattern: StringRef) -> LuaResult<Self> {
        step_over(state, Val::Str(pattern))?;
        Ok(Search {
            subject,
            subject_len: bytes(state, subject).len(),
            pattern,
            pattern_len: until_nul(bytes(state, pattern)).len(),
            is_anchored: bytes(state, pattern).starts_with(b"^"),
            matcher: Matcher::default(),
        })
    }

    fn from_args(state: &mut LuaState) -> LuaResult<Self> {
        let subject = string_arg(state, 1)?;
        let pattern = string_arg(state, 2)?;
        Search::new(state, subject, pattern)
    }

    fn start_arg(&self, state: &mut LuaState) -> LuaResult<usize> {
        Ok(position_or(state, 3, 1, self.subject_len)?.saturating_sub(1).min(self.subject_len))
    }

    fn find(&mut self, state: &mut LuaState, start: usize) -> LuaResult<Option<Range<usize>>> {
        if start > self.subject_len {
            return Ok(None);
        }
        self.matcher.begin(start, self.is_anchored);
        loop {
            let pattern = &bytes(state, self.pattern)[..self.pattern_len];
            let progress = self.matcher.run(bytes(state, self.subject), pattern);
            step(state, self.matcher.steps)?;
            match progress? {
                Progress::Found(range) => return Ok(Some(range)),
                Progress::NotFound => return Ok(None),
                Progress::Paused => {}
            }
        }
    }

    fn find_plain(&self, state: &mut LuaState, mut at: usize) -> LuaResult<Option<Range<usize>>> {
        loop {
            let needle = bytes(state, self.pattern);
            let rest = &bytes(state, self.subject)[at..];
            if rest.starts_with(needle) {
                return Ok(Some(at..at + needle.len()));
            }
            if rest.len() <= needle.len() {
                return Ok(None);
            }
            let skipped = 1 + rest[1..].iter().take_while(|&&byte| byte != needle[0]).count();
            at += skipped;
            step(state, 1 + (skipped + needle.len()) / 8)?;
        }
    }

    fn capture(&self, state: &mut LuaState, index: usize) -> LuaResult<Val> {
        match self.matcher.capture(index)? {
            Capture::Text(range) => substring(state, self.subject, range),
            Capture::Position(at) => Ok(Val::Num((at + 1) as f64)),
        }
    }

    fn push_captures(&self, state: &mut LuaState, at_least: usize) -> LuaResult<u32> {
        let count = self.matcher.capture_count().max(at_least);
        for index in 0..count {
            let value = self.capture(state, index)?;
            state.push(value);
        }
        Ok(count as u32)
    }

    /// Appends the replacement for the match `found`, as the third argument of `gsub` specifies it.
    fn replace(&self, state: &mut LuaState, found: Range<usize>, out: &mut Buffer) -> LuaResult<()> {
        let value = match arg(state, 3) {
            Val::Str(template) => return self.expand(state, template, found, out),
            table @ Val::Table(_) => {
                let key = self.capture(state, 0)?;
                state.gettable(table, key)?
            }
            function => {
                let slot = state.top;
                state.push(function);
                self.push_captures(state, 1)?;
                state.call_function(slot, 1)?;
                state.pop()
            }
        };
        match to_string(state, value) {
            Some(text) => out.push_string(state, text),
            None if !value.is_truthy() => out.push_part(state, self.subject, found),
            None => Err(runtime_error(format!("invalid replacement value (a {})", value.type_name()))),
        }
    }

    fn expand(
        &self,
        state: &mut LuaState,
        template: StringRef,
        found: Range<usize>,
        out: &mut Buffer,
    ) -> LuaResult<()> {
        let mut at = 0;
        while let Some(rest @ [_, ..]) = bytes(state, template).get(at..) {
            let literal = rest.iter().take_while(|&&byte| byte != b'%').count();
            let escaped = rest.get(literal + 1..).map(|after| after.first().copied().unwrap_or(0));
            step(state, 1)?;
            out.push_part(state, template, at..at + literal)?;
            at += literal + 2;
            match escaped {
                Some(b'0') => out.push_part(state, self.subject, found.clone())?,
                Some(digit @ b'1'..=b'9') => match self.matcher.capture(usize::from(digit - b'1'))? {
                    Capture::Text(range) => out.push_part(state, self.subject, range)?,
                    Capture::Position(at) => out.push(state, (at + 1).to_string().as_bytes())?,
                },
                other => out.push(state, other.as_slice())?,
            }
        }
        Ok(())
    }
}

fn find(state: &mut LuaState) -> LuaResult<u32> {
    let mut search = Search::from_args(state)?;
    let start = search.start_arg(state)?;
    let pattern = &bytes(state, search.pattern)[..search.pattern_len];
    let is_plain = arg(state, 4).is_truthy() || !pattern.iter().any(|byte| b"^$*+?.([%-".contains(byte));
    let found = if is_plain { search.find_plain(state, start) } else { search.find(state, start) };
    let Some(found) = found? else { return results(state, &[Val::Nil]) };
    state.push_number((found.start + 1) as f64);
    state.push_number(found.end as f64);
    Ok(2 + search.push_captures(state, 0)?)
}

fn first_match(state: &mut LuaState) -> LuaResult<u32> {
    let mut search = Search::from_args(state)?;
    let start = search.start_arg(state)?;
    match search.find(state, start)? {
        Some(_) => search.push_captures(state, 1),
        None => results(state, &[Val::Nil]),
    }
}

fn gmatch(state: &mut LuaState) -> LuaResult<u32> {
    let upvalues = [Val::Str(string_arg(state, 1)?), Val::Str(string_arg(state, 2)?), Val::Num(0.0)];
    let iterator = crate::values::function(state, next_match, &upvalues);
    results(state, &[iterator])
}

fn upvalues(state: &mut LuaState) -> &mut [Val] {
    let Val::Function(running) = state.stack_get(state.ci().func) else { return &mut [] };
    let Some(Closure::Rust(closure)) = state.gc.closures.get_mut(running) else { return &mut [] };
    &mut closure.upvalues
}

fn next_match(state: &mut LuaState) -> LuaResult<u32> {
    let [Val::Str(subject), Val::Str(pattern), Val::Num(start)] = *upvalues(state) else { return Ok(0) };
    let mut search = Search { is_anchored: false, ..Search::new(state, subject, pattern)? };
    let Some(found) = search.find(state, start as usize)? else { return Ok(0) };
    upvalues(state)[2] = Val::Num(found.end.max(found.start + 1) as f64);
    search.push_captures(state, 1)
}

fn gsub(state: &mut LuaState) -> LuaResult<u32> {
    let mut search = Search::from_args(state)?;
    let limit = integer_or(state, 4, i64::MAX)?.min(if search.is_anchored { 1 } else { i64::MAX });
    if !matches!(arg(state, 3), Val::Table(_) | Val::Function(_)) {
        string_arg(state, 3).map_err(|_| state.arg_error(3, "string/function/table expected"))?;
    }
    let mut out = Buffer::default();
    let mut count = 0;
    let mut copied = 0;
    let mut start = 0;
    while count < limit {
        let Some(found) = search.find(state, start)? else { break };
        out.push_part(state, search.subject, copied..found.start)?;
        count += 1;
        copied = found.end;
        start = found.end.max(found.start + 1);
        search.replace(state, found, &mut out)?;
    }
    out.push_part(state, search.subject, copied..search.subject_len)?;
    out.finish(state)?;
    state.push_number(count as f64);
    Ok(2)
}
