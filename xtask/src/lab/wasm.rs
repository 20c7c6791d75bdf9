//! Makes a WebAssembly module a smaller download: merges its identical functions, and orders the others.
//!
//! Much of the simulator's module is instances of `BTreeMap` and of sorting. They differ in few bytes, and
//! compress far better side by side. The linker can do neither step, and `wasm-opt` would be another tool to
//! install.
//!
//! Only the indexes of functions and the hints on alignment change. A function pointer is a slot of the
//! table, and stays distinct.

mod similarity;

const HEADER: &[u8] = b"\0asm\x01\0\0\0";

const FUNCTIONS: u8 = 3;
const EXPORTS: u8 = 7;
const ELEMENTS: u8 = 9;
const CODE: u8 = 10;

/// The sections that are copied: types, tables, memories, globals, data and their count.
const COPIED: [u8; 6] = [1, 4, 5, 6, 11, 12];

/// Returns an equivalent module without custom sections, or `None` if it has imports, or any section or
/// instruction that is not known here.
pub fn compact(module: &[u8]) -> Option<Vec<u8>> {
    let mut input = Reader(module.strip_prefix(HEADER)?);
    let mut sections = Vec::new();
    while let Some(id) = input.byte() {
        sections.push((id, input.sized()?));
    }
    let section = |id| sections.iter().find(|section| section.0 == id).map(|section| Reader(section.1));
    let types = section(FUNCTIONS)?.list(Reader::number)?;
    let bodies = section(CODE)?.list(|code| without_alignments(code.sized()?))?;
    let bodies: Vec<Text> = bodies.iter().map(|body| Text::of_body(body)).collect::<Option<_>>()?;
    let mut functions = Vec::from_iter(bodies.into_iter().zip(types));
    let merged = merge(&mut functions)?;
    let moved = reorder(&mut functions)?;
    let indexes = Vec::from_iter(merged.iter().map(|index| moved[*index]));
    let mut out = HEADER.to_vec();
    for (id, bytes) in sections {
        let list = |item: fn(&Function) -> Vec<u8>| {
            Vec::from_iter(number(functions.len()).into_iter().chain(functions.iter().flat_map(item)))
        };
        let content = match id {
            0 => continue,
            FUNCTIONS => list(|(_, signature)| number(*signature)),
            CODE => list(|(body, _)| sized(&body.to_bytes())),
            EXPORTS => Text::of_exports(bytes)?.renumber(&indexes)?.to_bytes(),
            ELEMENTS => Text::of_elements(bytes)?.renumber(&indexes)?.to_bytes(),
            _ => COPIED.contains(&id).then(|| bytes.to_vec())?,
        };
        out.push(id);
        out.extend(sized(&content));
    }
    Some(out)
}

/// Sets the alignment of all loads and stores to one byte. It is only a hint, which changes no result.
fn without_alignments(body: &[u8]) -> Option<Vec<u8>> {
    let mut changed = body.to_vec();
    let mut input = Reader(body);
    input.list(|locals| locals.skip_numbers(2))?;
    while !input.0.is_empty() {
        if let [0x28..=0x3e, 1..=3, ..] = input.0 {
            changed[body.len() - input.0.len() + 1] = 0;
        }
        let is_call = input.instruction()?;
        input.skip_numbers(is_call.into())?;
    }
    Some(changed)
}

/// A body, and the index of its type.
type Function<'a> = (Text<'a>, usize);

/// Sorts and merges the functions, and returns the new index of each.
///
/// All functions begin in one class, which is split until its members call the same classes. Unlike repeated
/// merging, this also finds identical functions that are recursive, as those of sorting are.
fn merge(functions: &mut Vec<Function>) -> Option<Vec<usize>> {
    let mut classes = vec![0; functions.len()];
    let mut count = 0;
    loop {
        let mut renumbered = functions.clone();
        for (body, _) in &mut renumbered {
            body.renumber(&classes)?;
        }
        let keys = Vec::from_iter(classes.iter().copied().zip(renumbered));
        let mut sorted = keys.clone();
        sorted.sort();
        sorted.dedup();
        if std::mem::replace(&mut count, sorted.len()) == sorted.len() {
            *functions = sorted.into_iter().map(|(_, function)| function).collect();
            return Some(classes);
        }
        classes = keys.iter().map(|key| sorted.partition_point(|other| other < key)).collect();
    }
}

/// Puts similar functions side by side, and returns the new index of each.
fn reorder(functions: &mut Vec<Function>) -> Option<Vec<usize>> {
    let order = similarity::order(&Vec::from_iter(functions.iter().map(|(body, _)| body.to_bytes())));
    let mut indexes = vec![0; order.len()];
    order.iter().enumerate().for_each(|(new, old)| indexes[*old] = new);
    *functions = order.iter().map(|old| functions[*old].clone()).collect();
    for (body, _) in functions {
        body.renumber(&indexes)?;
    }
    Some(indexes)
}

/// Bytes that refer to functions. Between any two `parts` stands one of `indexes`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Text<'a> {
    parts: Vec<&'a [u8]>,
    indexes: Vec<usize>,
}

impl<'a> Text<'a> {
    /// `input` is the rest of `bytes`. `step` advances it, and returns true if a function's index follows.
    fn split(
        mut bytes: &'a [u8],
        mut input: Reader<'a>,
        step: fn(&mut Reader<'a>) -> Option<bool>,
    ) -> Option<Self> {
        let mut text = Text { parts: Vec::new(), indexes: Vec::new() };
        while !input.0.is_empty() {
            if step(&mut input)? {
                text.parts.push(&bytes[..bytes.len() - input.0.len()]);
                text.indexes.push(input.number()?);
                bytes = input.0;
            }
        }
        text.parts.push(bytes);
        Some(text)
    }

    fn of_body(bytes: &'a [u8]) -> Option<Self> {
        let mut input = Reader(bytes);
        input.list(|locals| locals.skip_numbers(2))?;
        Text::split(bytes, input, Reader::instruction)
    }

    fn of_exports(bytes: &'a [u8]) -> Option<Self> {
        let mut input = Reader(bytes);
        input.skip_numbers(1)?;
        Text::split(bytes, input, |export| {
            export.sized()?;
            let is_function = export.byte()? == 0;
            export.skip_numbers(usize::from(!is_function)).map(|()| is_function)
        })
    }

    /// The linker writes one active segment, at offset 1.
    fn of_elements(bytes: &'a [u8]) -> Option<Self> {
        let mut input = Reader(bytes.strip_prefix(&[1, 0, 0x41, 1, 0x0b])?);
        input.skip_numbers(1)?;
        Text::split(bytes, input, |_| Some(true))
    }

    fn renumber(&mut self, new: &[usize]) -> Option<&Self> {
        for index in &mut self.indexes {
            *index = *new.get(*index)?;
        }
        Some(self)
    }

    fn to_bytes(&self) -> Vec<u8> {
        let indexes = self.indexes.iter().map(|index| number(*index)).chain([Vec::new()]);
        self.parts.iter().zip(indexes).flat_map(|(part, index)| part.iter().copied().chain(index)).collect()
    }
}

struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn byte(&mut self) -> Option<u8> {
        self.0.split_off_first().copied()
    }

    /// Reads a number in LEB128. Excess bits are dropped.
    fn number(&mut self) -> Option<usize> {
        let last = self.0.iter().position(|byte| *byte < 0x80)?;
        let bytes = self.0.split_off(..last + 1)?;
        Some(bytes.iter().rfold(0, |high, byte| high << 7 | usize::from(byte & 0x7f)))
    }

    fn skip_numbers(&mut self, count: usize) -> Option<()> {
        (0..count).try_for_each(|_| self.number().map(drop))
    }

    fn sized(&mut self) -> Option<&'a [u8]> {
        let length = self.number()?;
        self.0.split_off(..length)
    }

    fn list<T>(&mut self, item: impl Fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        (0..self.number()?).map(|_| item(self)).collect()
    }

    /// Skips an instruction. For `call`, it returns true and stops before the index.
    fn instruction(&mut self) -> Option<bool> {
        let immediates = match self.byte()? {
            0x10 => return Some(true),
            0x00 | 0x01 | 0x05 | 0x0b | 0x0f | 0x1a | 0x1b | 0x45..=0xc4 => 0,
            // Blocks, branches, variables, the size of the memory, and integer constants.
            0x02..=0x04 | 0x0c | 0x0d | 0x20..=0x24 | 0x3f..=0x42 => 1,
            // `call_indirect`, loads and stores.
            0x11 | 0x28..=0x3e => 2,
            // `br_table`.
            0x0e => self.number()?.checked_add(1)?,
            // `f32.const` and `f64.const`.
            0x43 => self.0.split_off(..4).map(|_| 0)?,
            0x44 => self.0.split_off(..8).map(|_| 0)?,
            // Saturating conversions, `memory.copy` and `memory.fill`.
            0xfc => match self.number()? {
                0..=7 => 0,
                10 => 2,
                11 => 1,
                _ => return None,
            },
            _ => return None,
        };
        self.skip_numbers(immediates).map(|()| false)
    }
}

fn number(mut value: usize) -> Vec<u8> {
    let mut bytes = Vec::new();
    while value >= 0x80 {
        bytes.push(value as u8 | 0x80);
        value >>= 7;
    }
    bytes.push(value as u8);
    bytes
}

fn sized(bytes: &[u8]) -> Vec<u8> {
    [&number(bytes.len()), bytes].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a module whose functions have a type and one instruction. `used` is exported and in the table.
    fn module(functions: &[(u8, [u8; 2])], used: u8) -> Vec<u8> {
        let mut types = number(functions.len());
        let mut code = types.clone();
        for &(signature, [opcode, immediate]) in functions {
            types.push(signature);
            code.extend([4, 0, opcode, immediate, 0x0b]);
        }
        let uses = [EXPORTS, 5, 1, 1, b'f', 0, used, ELEMENTS, 7, 1, 0, 0x41, 1, 0x0b, 1, used];
        [HEADER, &[FUNCTIONS], &sized(&types), &uses, &[CODE], &sized(&code)].concat()
    }

    #[test]
    fn identical_functions_of_one_type_are_merged_and_so_are_their_callers() {
        let constant = [0x41, 0x10];
        let before =
            module(&[(0, constant), (1, constant), (0, constant), (0, [0x10, 0]), (0, [0x10, 2])], 4);
        assert_eq!(compact(&before), Some(module(&[(1, constant), (0, constant), (0, [0x10, 1])], 2)));
    }

    #[test]
    fn identical_recursive_functions_are_merged_but_not_those_that_reach_different_ones() {
        let call = |index| (0, [0x10, index]);
        assert_eq!(compact(&module(&[call(0), call(1)], 1)), Some(module(&[call(0)], 0)));
        let distinct = module(&[call(1), call(2), (0, [0x41, 1]), call(4), call(5), (0, [0x41, 2])], 0);
        assert_eq!(compact(&distinct).map(|module| module.len()), Some(distinct.len()));
    }

    #[test]
    fn only_the_alignment_of_a_load_is_cleared() {
        let body = |alignment| vec![0, 0x10, 0x28, 0x02, 0x40, 0x28, alignment, 2, 0x0b, 0x0b];
        assert_eq!(without_alignments(&body(2)), Some(body(0)));
    }

    #[test]
    fn unknown_instructions_and_sections_are_refused() {
        let tail_call = module(&[(0, [0x12, 0])], 0);
        let with_start = [module(&[(0, [0x10, 0])], 0), vec![8, 1, 0]].concat();
        assert_eq!([compact(&tail_call), compact(&with_start)], [None, None]);
    }
}
