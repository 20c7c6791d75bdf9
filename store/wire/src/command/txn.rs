//! Transactions: comparisons and operations, nested up to [`MAX_DEPTH`].

use quorate_kv::{Compare, CompareResult, CompareTarget, Op, Txn};
use quorate_protocol::codec::{Malformed, Reader, Writer};

use super::{
    put_count, put_delete, put_keys, put_put, put_range, take_delete, take_keys, take_list, take_put,
    take_range,
};

/// The maximum nesting of transactions; the outermost has depth 1. A protobuf decoder with the usual limit of 100
/// messages stops at half of that, so no request over gRPC comes close.
pub const MAX_DEPTH: usize = 64;

const TOO_DEEP: Malformed = Malformed("transaction: nested more than 64 deep");

fn put_compare(out: &mut Writer, compare: &Compare) {
    put_keys(out, &compare.range);
    out.u8(match compare.result {
        CompareResult::Equal => 0,
        CompareResult::Greater => 1,
        CompareResult::Less => 2,
        CompareResult::NotEqual => 3,
        CompareResult::Unknown => 255,
    });
    let (tag, operand) = match &compare.target {
        CompareTarget::Version(operand) => (0, operand),
        CompareTarget::Create(operand) => (1, operand),
        CompareTarget::Mod(operand) => (2, operand),
        CompareTarget::Value(value) => {
            out.u8(3);
            return out.bytes(value);
        }
        CompareTarget::Lease(operand) => (4, operand),
        CompareTarget::Unknown => return out.u8(255),
    };
    out.u8(tag);
    out.i64(*operand);
}

fn take_compare(input: &mut Reader) -> Result<Compare, Malformed> {
    let range = take_keys(input)?;
    let result = match input.u8()? {
        0 => CompareResult::Equal,
        1 => CompareResult::Greater,
        2 => CompareResult::Less,
        3 => CompareResult::NotEqual,
        255 => CompareResult::Unknown,
        _ => return Err(Malformed("compare: unknown relation")),
    };
    let target = match input.u8()? {
        0 => CompareTarget::Version(input.i64()?),
        1 => CompareTarget::Create(input.i64()?),
        2 => CompareTarget::Mod(input.i64()?),
        3 => CompareTarget::Value(input.bytes()?),
        4 => CompareTarget::Lease(input.i64()?),
        255 => CompareTarget::Unknown,
        _ => return Err(Malformed("compare: unknown target")),
    };
    Ok(Compare { range, result, target })
}

pub(super) fn put_txn(out: &mut Writer, txn: &Txn, depth: usize) -> Result<(), Malformed> {
    if depth > MAX_DEPTH {
        return Err(TOO_DEEP);
    }
    put_count(out, txn.compare.len());
    txn.compare.iter().for_each(|compare| put_compare(out, compare));
    for branch in [&txn.success, &txn.failure] {
        put_count(out, branch.len());
        branch.iter().try_for_each(|op| put_op(out, op, depth))?;
    }
    Ok(())
}

pub(super) fn take_txn(input: &mut Reader, depth: usize) -> Result<Txn, Malformed> {
    if depth > MAX_DEPTH {
        return Err(TOO_DEEP);
    }
    let compare = take_list(input, take_compare)?;
    let success = take_list(input, |input| take_op(input, depth))?;
    let failure = take_list(input, |input| take_op(input, depth))?;
    Ok(Txn { compare, success, failure })
}

fn put_op(out: &mut Writer, op: &Op, depth: usize) -> Result<(), Malformed> {
    match op {
        Op::Range(range) => {
            out.u8(1);
            put_range(out, range);
        }
        Op::Put(put) => {
            out.u8(2);
            put_put(out, put);
        }
        Op::DeleteRange(delete) => {
            out.u8(3);
            put_delete(out, delete);
        }
        Op::Txn(txn) => {
            out.u8(4);
            put_txn(out, txn, depth + 1)?;
        }
        Op::Empty => out.u8(5),
    }
    Ok(())
}

fn take_op(input: &mut Reader, depth: usize) -> Result<Op, Malformed> {
    Ok(match input.u8()? {
        1 => Op::Range(take_range(input)?),
        2 => Op::Put(take_put(input)?),
        3 => Op::DeleteRange(take_delete(input)?),
        4 => Op::Txn(take_txn(input, depth + 1)?),
        5 => Op::Empty,
        _ => return Err(Malformed("operation: unknown kind")),
    })
}
