//! Compiles source, and never loads bytecode. It adds a call of a *guard* before each concatenation, which
//! could allocate gigabytes, and before each comparison that could take seconds on long strings.

use std::cell::Cell;
use std::panic::resume_unwind;
use std::thread;
use std::time::{Duration, Instant};

use rilua::compiler::lexer::Lexer;
use rilua::compiler::token::Token;
use rilua::vm::closure::{Closure, LuaClosure};
use rilua::vm::instructions::{Instruction, OpCode};
use rilua::vm::proto::Proto;
use rilua::vm::state::LuaState;
use rilua::{LuaError, LuaResult, ProtoRef, Val, runtime_error};

use crate::budget::{BYTES_PER_STEP, charge, step};
use crate::values::{arguments, as_bytes, bytes, closure_at, field, function, results, string, to_string};

/// Limits on what is compiled. The compiler cannot be interrupted, and some of its work is quadratic in the
/// number of tokens.
const MAX_TOKENS: usize = 100_000;
const MAX_SOURCE_BYTES: usize = 4 << 20;
const MAX_WORK: usize = 30_000_000;
const LOCALS_PER_FUNCTION: usize = 200;

/// The compiler recurses without a limit along chains such as `a.b.c` or `1 + 2 + 3`. So all but short
/// sources get a thread whose stack is large enough.
const SHORT_TOKENS: usize = 200;
const STACK_BYTES_PER_TOKEN: usize = 2 << 10;
const BASE_STACK_BYTES: usize = 2 << 20;

const MAX_JUMP: u32 = (1 << 17) - 1;

/// Operands from this value on name constants. Smaller ones name registers.
const FIRST_CONSTANT: u32 = 256;

/// All messages about the limits of the compiler contain this.
pub(crate) const LIMIT_MESSAGE: &str = "the source is too";

thread_local! {
    static WAITED: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

/// Returns how long this thread has waited for threads that compile. Its own processor time lacks their work.
pub fn compiler_time() -> Duration {
    WAITED.get()
}

/// Compiles `source` into a Lua function that sees the read-only globals.
pub(crate) fn compile(state: &mut LuaState, source: &[u8], name: &str) -> LuaResult<Val> {
    let mut proto = translate(source, name)?;
    let guards = [function(state, before_concatenation, &[]), function(state, before_comparison, &[])];
    link(state, ProtoRef::make_mut(&mut proto), guards)?;
    let Val::Table(globals) = field(state, Val::Table(state.global), "_G") else {
        return Err(runtime_error("the globals are missing"));
    };
    Ok(Val::Function(state.gc.alloc_closure(Closure::Lua(LuaClosure::new(proto, globals)))))
}

fn too_long() -> LuaError {
    runtime_error(format!("{LIMIT_MESSAGE} long: at most {MAX_TOKENS} tokens and 4 MiB are compiled"))
}

/// Fails if the compiler might take long. It searches for each name among the locals of all enclosing
/// functions, and appends each branch to a linked list.
fn count_tokens(source: &[u8], name: &str) -> LuaResult<usize> {
    let mut lexer = Lexer::new(source, name);
    let mut locals = LOCALS_PER_FUNCTION;
    let mut outer_locals = Vec::new();
    let mut branches = 0;
    let mut work = 0;
    for count in 0..=MAX_TOKENS {
        match lexer.next().map_or(Token::Eos, |(token, _)| token) {
            Token::Eos => return Ok(count),
            Token::Do | Token::If => outer_locals.push(locals),
            Token::Function => {
                outer_locals.push(locals);
                locals += LOCALS_PER_FUNCTION;
            }
            Token::End => locals = outer_locals.pop().unwrap_or(locals),
            Token::Name(_) => work += locals,
            Token::And | Token::Or | Token::ElseIf | Token::Break => {
                branches += 1;
                work += branches / 2;
            }
            _ => {}
        }
        if work > MAX_WORK {
            return Err(runtime_error(format!(
                "{LIMIT_MESSAGE} complex: it has too many branches or nested functions"
            )));
        }
    }
    Err(too_long())
}

fn translate(source: &[u8], name: &str) -> LuaResult<ProtoRef> {
    if source.len() > MAX_SOURCE_BYTES {
        return Err(too_long());
    }
    let tokens = count_tokens(source, name)?;
    if tokens <= SHORT_TOKENS {
        return rilua::compiler::compile(source, name);
    }
    let stack_bytes = BASE_STACK_BYTES + tokens * STACK_BYTES_PER_TOKEN;
    let builder = thread::Builder::new().name(crate::COMPILER_THREAD.into()).stack_size(stack_bytes);
    thread::scope(|scope| {
        let began = Instant::now();
        let compiler = builder.spawn_scoped(scope, || rilua::compiler::compile(source, name))?;
        let outcome = compiler.join();
        WAITED.set(WAITED.get() + began.elapsed());
        outcome.unwrap_or_else(|panic| resume_unwind(panic))
    })
}

fn link(state: &mut LuaState, proto: &mut Proto, guards: [Val; 2]) -> LuaResult<()> {
    for (index, bytes) in std::mem::take(&mut proto.string_pool) {
        proto.constants[index as usize] = string(state, &bytes);
    }
    add_guards(state, proto, guards)?;
    proto.protos.iter_mut().try_for_each(|inner| link(state, ProtoRef::make_mut(inner), guards))
}

fn add_guards(state: &LuaState, proto: &mut Proto, guards: [Val; 2]) -> LuaResult<()> {
    let mut code = Vec::new();
    let mut lines = Vec::new();
    let mut moved_to = Vec::new();
    let mut jumps = Vec::new();
    let mut is_operand = false;
    let spare = u32::from(proto.max_stack_size);
    let may_be_long = |operand: u32| {
        let Some(index) = operand.checked_sub(FIRST_CONSTANT) else { return true };
        as_bytes(state, proto.constants[index as usize]).is_some_and(|text| text.len() > BYTES_PER_STEP)
    };
    for (at, (word, line)) in proto.code.iter().zip(&proto.line_info).enumerate() {
        moved_to.push(code.len());
        let mut instruction = Instruction::from_raw(*word);
        match (!std::mem::take(&mut is_operand)).then(|| instruction.opcode()) {
            Some(OpCode::Concat) => {
                // The operands are the topmost registers in use, so the next one is free.
                let free = instruction.c() + 1;
                proto.max_stack_size =
                    proto.max_stack_size.max(u8::try_from(free + 1).map_err(|_| too_long())?);
                code.push(Instruction::a_bx(OpCode::LoadK, free, proto.constants.len() as u32));
                code.push(Instruction::abc(OpCode::Call, free, 1, 1));
            }
            Some(order @ (OpCode::Lt | OpCode::Le))
                if may_be_long(instruction.b()) && may_be_long(instruction.c()) =>
            {
                proto.max_stack_size = u8::try_from(spare + 3).map_err(|_| too_long())?;
                code.push(Instruction::a_bx(OpCode::LoadK, spare, proto.constants.len() as u32 + 1));
                code.extend([load(spare + 1, instruction.b()), load(spare + 2, instruction.c())]);
                code.push(Instruction::abc(OpCode::Call, spare, 3, 3));
                instruction = Instruction::abc(order, instruction.a(), spare, spare + 1);
            }
            Some(OpCode::Jmp | OpCode::ForLoop | OpCode::ForPrep) => {
                jumps.push((code.len(), (at + 1).wrapping_add_signed(instruction.sbx() as isize)));
            }
            Some(OpCode::SetList) => is_operand = instruction.c() == 0,
            _ => {}
        }
        code.push(instruction);
        lines.resize(code.len(), *line);
    }
    moved_to.push(code.len());
    for (at, target) in jumps {
        let distance = moved_to.get(target).map(|target| *target as i32 - at as i32 - 1);
        code[at].set_sbx(distance.filter(|it| it.unsigned_abs() <= MAX_JUMP).ok_or_else(too_long)?);
    }
    for at in proto.local_vars.iter_mut().flat_map(|local| [&mut local.start_pc, &mut local.end_pc]) {
        *at = moved_to.get(*at as usize).map_or(code.len(), |moved| *moved) as u32;
    }
    proto.constants.extend(guards);
    proto.code = code.into_iter().map(Instruction::raw).collect();
    proto.line_info = lines;
    Ok(())
}

fn load(register: u32, operand: u32) -> Instruction {
    match operand.checked_sub(FIRST_CONSTANT) {
        Some(index) => Instruction::a_bx(OpCode::LoadK, register, index),
        None => Instruction::abc(OpCode::Move, register, operand, 0),
    }
}

/// Replaces two string operands by numbers that compare the same way, because `rilua`'s own comparison
/// allocates twice for each zero byte.
fn before_comparison(state: &mut LuaState) -> LuaResult<u32> {
    let [Val::Str(left), Val::Str(right)] = *arguments(state) else { return Ok(2) };
    step(state, bytes(state, left).len().min(bytes(state, right).len()) / 8)?;
    let order = bytes(state, left).cmp(bytes(state, right));
    results(state, &[Val::Num((order as i8).into()), Val::Num(0.0)])
}

fn before_concatenation(state: &mut LuaState) -> LuaResult<u32> {
    let Some(Closure::Lua(caller)) = closure_at(state, state.ci - 1) else { return Ok(0) };
    let frame = &state.call_stack[state.ci - 1];
    let next = Instruction::from_raw(caller.proto.code[frame.saved_pc]);
    let registers = frame.base + next.b() as usize..=frame.base + next.c() as usize;
    // `rilua` prints some numbers differently. But a metamethod must get them as numbers.
    if state.stack[registers.clone()].iter().all(|value| matches!(value, Val::Num(_) | Val::Str(_))) {
        for at in registers.clone() {
            let operand = state.stack[at];
            state.stack[at] = to_string(state, operand).map_or(operand, Val::Str);
        }
    }
    let operands = &state.stack[registers];
    let lengths = operands.iter().filter_map(|value| as_bytes(state, *value)).map(<[u8]>::len);
    charge(state, lengths.fold(0, usize::saturating_add)).map(|()| 0)
}
