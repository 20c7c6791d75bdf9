//! Converts request messages into the state machine's commands.
//!
//! The rules come from the field comments in etcd's `rpc.proto`. Unlike etcd's function `applyCompare`,
//! which guesses, the conversion refuses a comparison that has no meaning: a guard must not hold by mistake.

use bytes::Bytes;
use quorate_kv::{
    Compare, CompareResult, CompareTarget, DeleteRange, Error, KeyRange, Op, Put, Range, SortOrder,
    SortTarget, Txn,
};

use crate::proto::etcdserverpb as pb;
use pb::compare::{CompareResult as PbResult, CompareTarget as PbTarget, TargetUnion};
use pb::range_request::{SortOrder as PbOrder, SortTarget as PbSort};
use pb::request_op::Request;

/// Converts a sort order. Fails with [`Error::InvalidSort`] for an unknown number.
pub fn sort_order(number: i32) -> Result<SortOrder, Error> {
    match PbOrder::try_from(number) {
        Ok(PbOrder::None) => Ok(SortOrder::None),
        Ok(PbOrder::Ascend) => Ok(SortOrder::Ascend),
        Ok(PbOrder::Descend) => Ok(SortOrder::Descend),
        Err(_) => Err(Error::InvalidSort),
    }
}

/// Converts a sort target. Fails with [`Error::InvalidSort`] for an unknown number.
pub fn sort_target(number: i32) -> Result<SortTarget, Error> {
    match PbSort::try_from(number) {
        Ok(PbSort::Key) => Ok(SortTarget::Key),
        Ok(PbSort::Version) => Ok(SortTarget::Version),
        Ok(PbSort::Create) => Ok(SortTarget::Create),
        Ok(PbSort::Mod) => Ok(SortTarget::Mod),
        Ok(PbSort::Value) => Ok(SortTarget::Value),
        Err(_) => Err(Error::InvalidSort),
    }
}

impl TryFrom<pb::RangeRequest> for Range {
    type Error = Error;

    /// If the key is empty and the sort option is also invalid, the empty key is reported, as in etcd.
    fn try_from(request: pb::RangeRequest) -> Result<Range, Error> {
        let sort = sort_order(request.sort_order).and_then(|o| Ok((o, sort_target(request.sort_target)?)));
        let (sort_order, sort_target) =
            sort.map_err(|unknown| if request.key.is_empty() { Error::EmptyKey } else { unknown })?;
        // Without an order, the state machine would apply the limit before it sorts, as etcd does.
        let is_implied = sort_order == SortOrder::None && sort_target != SortTarget::Key;
        Ok(Range {
            sort_order: if is_implied { SortOrder::Ascend } else { sort_order },
            sort_target,
            range: KeyRange { key: request.key, end: request.range_end },
            limit: request.limit,
            revision: request.revision,
            keys_only: request.keys_only,
            count_only: request.count_only,
            min_mod_revision: request.min_mod_revision,
            max_mod_revision: request.max_mod_revision,
            min_create_revision: request.min_create_revision,
            max_create_revision: request.max_create_revision,
            serializable: request.serializable,
        })
    }
}

impl From<pb::PutRequest> for Put {
    fn from(request: pb::PutRequest) -> Put {
        Put {
            key: request.key,
            value: request.value,
            lease: request.lease,
            prev_kv: request.prev_kv,
            ignore_value: request.ignore_value,
            ignore_lease: request.ignore_lease,
        }
    }
}

impl From<pb::DeleteRangeRequest> for DeleteRange {
    fn from(request: pb::DeleteRangeRequest) -> DeleteRange {
        DeleteRange { range: KeyRange { key: request.key, end: request.range_end }, prev_kv: request.prev_kv }
    }
}

impl TryFrom<pb::TxnRequest> for Txn {
    type Error = Error;

    /// Converts a transaction, including nested ones. The recursion is bounded, because `prost` refuses to
    /// decode a message that exceeds its nesting limit.
    fn try_from(request: pb::TxnRequest) -> Result<Txn, Error> {
        let ops = |ops: Vec<pb::RequestOp>| ops.into_iter().map(Op::try_from).collect::<Result<_, _>>();
        Ok(Txn {
            compare: request.compare.into_iter().map(Compare::try_from).collect::<Result<_, _>>()?,
            success: ops(request.success)?,
            failure: ops(request.failure)?,
        })
    }
}

impl TryFrom<pb::RequestOp> for Op {
    type Error = Error;

    fn try_from(op: pb::RequestOp) -> Result<Op, Error> {
        Ok(match op.request {
            Some(Request::RequestRange(range)) => Op::Range(range.try_into()?),
            Some(Request::RequestPut(put)) => Op::Put(put.into()),
            Some(Request::RequestDeleteRange(delete)) => Op::DeleteRange(delete.into()),
            Some(Request::RequestTxn(txn)) => Op::Txn(txn.try_into()?),
            None => Op::Empty,
        })
    }
}

impl TryFrom<pb::Compare> for Compare {
    type Error = Error;

    fn try_from(compare: pb::Compare) -> Result<Compare, Error> {
        Ok(Compare {
            result: compare_result(compare.result)?,
            target: compare_target(compare.target, compare.target_union)?,
            range: KeyRange { key: compare.key, end: compare.range_end },
        })
    }
}

fn compare_result(number: i32) -> Result<CompareResult, Error> {
    Ok(match PbResult::try_from(number).map_err(|_| Error::InvalidCompare)? {
        PbResult::Equal => CompareResult::Equal,
        PbResult::Greater => CompareResult::Greater,
        PbResult::Less => CompareResult::Less,
        PbResult::NotEqual => CompareResult::NotEqual,
    })
}

/// Converts the field that a transaction's comparison examines (`target`) and the value to compare it with
/// (`operand`). An operand that is zero or empty fits every field.
fn compare_target(target: i32, operand: Option<TargetUnion>) -> Result<CompareTarget, Error> {
    use TargetUnion::{CreateRevision, Lease, ModRevision, Value, Version};
    let operand = operand.filter(|operand| match operand {
        Version(number) | CreateRevision(number) | ModRevision(number) | Lease(number) => *number != 0,
        Value(value) => !value.is_empty(),
    });
    Ok(match (PbTarget::try_from(target).map_err(|_| Error::InvalidCompare)?, operand) {
        (PbTarget::Version, Some(Version(version))) => CompareTarget::Version(version),
        (PbTarget::Version, None) => CompareTarget::Version(0),
        (PbTarget::Create, Some(CreateRevision(revision))) => CompareTarget::Create(revision),
        (PbTarget::Create, None) => CompareTarget::Create(0),
        (PbTarget::Mod, Some(ModRevision(revision))) => CompareTarget::Mod(revision),
        (PbTarget::Mod, None) => CompareTarget::Mod(0),
        (PbTarget::Value, Some(Value(value))) => CompareTarget::Value(value),
        (PbTarget::Value, None) => CompareTarget::Value(Bytes::new()),
        (PbTarget::Lease, Some(Lease(lease))) => CompareTarget::Lease(lease),
        (PbTarget::Lease, None) => CompareTarget::Lease(0),
        (_, Some(_)) => return Err(Error::InvalidCompare),
    })
}
