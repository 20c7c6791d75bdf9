//! Converts a revision of the source cluster into a transaction for the target cluster.
//!
//! Several transactions are in flight, and a server may execute them in any order. So each is guarded by two
//! comparisons, which make it a no-op unless it creates the target's next revision:
//!
//! | guard | compares |
//! |---|---|
//! | previous revision applied | a key that it put has that mod revision, or a key that it deleted is gone |
//! | this revision not applied | a key that it puts has a lower mod revision, or one that it deletes exists |
//!
//! If no other client writes to the target, the target goes through exactly the states of the source, by
//! induction: at revision *n*, only the transaction of *n + 1* can have an effect, and only once. The absence
//! of a key does not always prove that a delete was applied. If an earlier revision puts that key and is
//! still in flight, the key may be absent just because that put has not been applied. Such a key cannot serve
//! as a guard. If a revision deletes only such keys and puts none, [`Change::mark`] returns no guard, and the
//! next revision is sent only after this one is answered.

use bytes::Bytes;
use quorate_api::proto::etcdserverpb as pb;
use quorate_api::proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use quorate_api::proto::etcdserverpb::request_op::Request;
use quorate_api::proto::mvccpb::{Event, event::EventType};

/// etcd's default limit on the operations in a transaction. A nested transaction shares this limit with the
/// transactions that enclose it.
const MAX_OPERATIONS: usize = 128;

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Change {
    pub(super) revision: i64,
    pub(super) operations: Vec<Operation>,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Operation {
    Put {
        key: Bytes,
        value: Bytes,
        /// The lease; 0 for none.
        lease: i64,
    },
    Delete {
        key: Bytes,
        /// The end of the range; empty for a single key.
        end: Bytes,
    },
}

impl Operation {
    fn of(event: &Event) -> Option<Operation> {
        let kv = event.kv.clone()?;
        Some(match event.r#type() {
            EventType::Put => Operation::Put { key: kv.key, value: kv.value, lease: kv.lease },
            EventType::Delete => Operation::Delete { key: kv.key, end: Bytes::new() },
        })
    }

    pub(super) fn key(&self) -> &Bytes {
        match self {
            Operation::Put { key, .. } | Operation::Delete { key, .. } => key,
        }
    }

    /// Returns the size of the operation's key and value.
    fn bytes(&self) -> usize {
        match self {
            Operation::Put { key, value, .. } => key.len() + value.len(),
            Operation::Delete { key, end } => key.len() + end.len(),
        }
    }

    pub(super) fn request(&self) -> Request {
        match self.clone() {
            Operation::Put { key, value, lease } => {
                Request::RequestPut(pb::PutRequest { key, value, lease, ..Default::default() })
            }
            Operation::Delete { key, end: range_end } => {
                Request::RequestDeleteRange(pb::DeleteRangeRequest { key, range_end, prev_kv: false })
            }
        }
    }
}

/// Groups the `events` of a watch by revision, and returns one `Change` for each revision.
pub(super) fn changes(events: &[Event]) -> Vec<Change> {
    let revision = |event: &Event| event.kv.as_ref().map_or(0, |kv| kv.mod_revision);
    let chunks = events.chunk_by(|one, next| revision(one) == revision(next));
    let change = |chunk: &[Event]| Change {
        revision: chunk.first().map_or(0, revision),
        operations: chunk.iter().filter_map(Operation::of).collect(),
    };
    chunks.map(change).collect()
}

fn compare(key: &Bytes, result: CompareResult, target: CompareTarget, operand: TargetUnion) -> pb::Compare {
    pb::Compare {
        result: result as i32,
        target: target as i32,
        key: key.clone(),
        target_union: Some(operand),
        ..Default::default()
    }
}

impl Change {
    /// Returns the size of all keys and values.
    pub(super) fn bytes(&self) -> usize {
        self.operations.iter().map(Operation::bytes).sum()
    }

    /// Returns the last key that this revision has put.
    fn put_key(&self) -> Option<&Bytes> {
        let put = self.operations.iter().rev().find(|operation| matches!(operation, Operation::Put { .. }));
        put.map(Operation::key)
    }

    /// Returns a comparison that becomes true once this revision is applied. It serves as a guard in the next
    /// revision's transaction. Returns `None` if no such comparison exists.
    ///
    /// `is_fresh` returns true for a key that was put by a revision that may still be in flight.
    pub(super) fn mark(&self, is_fresh: impl Fn(&Bytes) -> bool) -> Option<pb::Compare> {
        let (equal, revision) = (CompareResult::Equal, self.revision);
        if let Some(key) = self.put_key() {
            return Some(compare(key, equal, CompareTarget::Mod, TargetUnion::ModRevision(revision)));
        }
        let deleted = self.operations.iter().map(Operation::key).find(|key| !is_fresh(key))?;
        Some(compare(deleted, equal, CompareTarget::Version, TargetUnion::Version(0)))
    }

    /// Returns a comparison that is true before this revision is applied and false right after it. It keeps
    /// the revision from being applied twice.
    fn pending(&self) -> Option<pb::Compare> {
        if let Some(key) = self.put_key() {
            let operand = TargetUnion::ModRevision(self.revision);
            return Some(compare(key, CompareResult::Less, CompareTarget::Mod, operand));
        }
        let deleted = self.operations.first()?.key();
        Some(compare(deleted, CompareResult::Greater, CompareTarget::Version, TargetUnion::Version(0)))
    }

    /// Returns the transaction that creates this revision. `before` is the comparison that holds once the
    /// previous revision is applied.
    pub(super) fn transaction(&self, before: Option<pb::Compare>) -> pb::TxnRequest {
        let operations = self.operations.iter().map(Operation::request).collect();
        let compare = before.into_iter().chain(self.pending()).collect();
        pb::TxnRequest { compare, success: nested(operations), failure: Vec::new() }
    }

    /// Returns each key that this revision puts, with the id of its lease (0 for none).
    pub(super) fn puts(&self) -> impl Iterator<Item = (&Bytes, i64)> {
        self.operations.iter().filter_map(|operation| match operation {
            Operation::Put { key, lease, .. } => Some((key, *lease)),
            Operation::Delete { .. } => None,
        })
    }
}

/// Nests operations in inner transactions if there are more operations than a server accepts in one
/// transaction. The server's limit is shared: a nested transaction may have only as many operations as the
/// enclosing transactions leave unused.
fn nested(requests: Vec<Request>) -> Vec<pb::RequestOp> {
    let depth = (1_u32..).find(|depth| (MAX_OPERATIONS / *depth as usize).pow(*depth) >= requests.len());
    let width = MAX_OPERATIONS / depth.unwrap_or(1) as usize;
    let mut operations: Vec<pb::RequestOp> =
        requests.into_iter().map(|request| pb::RequestOp { request: Some(request) }).collect();
    while operations.len() > width {
        let txn = |success: &[pb::RequestOp]| {
            let txn = pb::TxnRequest { success: success.to_vec(), ..Default::default() };
            pb::RequestOp { request: Some(Request::RequestTxn(txn)) }
        };
        operations = operations.chunks(width).map(txn).collect();
    }
    operations
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(key: &str) -> Operation {
        Operation::Put { key: key.to_owned().into(), value: Bytes::new(), lease: 0 }
    }

    fn delete(key: &str) -> Operation {
        Operation::Delete { key: key.to_owned().into(), end: Bytes::new() }
    }

    fn change(revision: i64, operations: &[Operation]) -> Change {
        Change { revision, operations: operations.to_vec() }
    }

    /// Appends the keys of the nested operations to `order`. Returns the number that a server compares with
    /// its limit on operations: the largest sum of operation counts along any chain of nested transactions.
    fn flat(operations: &[pb::RequestOp], order: &mut Vec<Bytes>) -> usize {
        let depth = |operation: &pb::RequestOp| match operation.request.as_ref().expect("a request") {
            Request::RequestPut(put) => {
                order.push(put.key.clone());
                0
            }
            Request::RequestTxn(txn) => flat(&txn.success, order),
            other => panic!("{other:?}"),
        };
        operations.len() + operations.iter().map(depth).max().unwrap_or(0)
    }

    #[test]
    fn many_operations_stay_in_order_and_within_the_limit() {
        for count in [1, 127, 128, 129, 4096, 4097, 70_000, 80_000] {
            let all: Vec<Operation> = (0..count).map(|number| put(&number.to_string())).collect();
            let (txn, mut order) = (change(2, &all).transaction(None), Vec::new());
            assert!(flat(&txn.success, &mut order) <= MAX_OPERATIONS, "{count}");
            assert!(order.iter().eq(all.iter().map(Operation::key)), "{count}");
        }
    }

    /// A model of the target cluster: keys with the revision of their last change. The model executes a
    /// transaction only if its comparisons hold.
    #[derive(Clone, Default, Debug, PartialEq)]
    struct Target {
        revision: i64,
        keys: std::collections::BTreeMap<Bytes, i64>,
    }

    impl Target {
        fn apply(&mut self, change: &Change, guards: &[pb::Compare]) -> bool {
            let holds = |guard: &pb::Compare| {
                let changed = self.keys.get(&guard.key).copied().unwrap_or(0);
                let (found, operand) = match guard.target_union {
                    Some(TargetUnion::ModRevision(operand)) => (changed, operand),
                    Some(TargetUnion::Version(operand)) => (i64::from(changed > 0), operand),
                    _ => panic!("{guard:?}"),
                };
                match guard.result() {
                    CompareResult::Equal => found == operand,
                    CompareResult::Less => found < operand,
                    CompareResult::Greater => found > operand,
                    other => panic!("{other:?}"),
                }
            };
            if !guards.iter().all(holds) {
                return false;
            }
            self.revision += 1;
            for operation in &change.operations {
                match operation {
                    Operation::Put { key, .. } => drop(self.keys.insert(key.clone(), self.revision)),
                    Operation::Delete { key, .. } => drop(self.keys.remove(key)),
                }
            }
            true
        }
    }

    /// Checks every history of four revisions over two keys. A guarded transaction must have no effect if it
    /// arrives too early, or if it is repeated right after it was applied. Later states of the target are not
    /// checked.
    #[test]
    fn only_the_next_revision_can_be_applied() {
        let steps = [
            vec![put("a")],
            vec![put("b")],
            vec![delete("a")],
            vec![delete("b")],
            vec![delete("a"), put("b")],
        ];
        let (mut histories, mut guarded) = (0, 0);
        for number in 0..steps.len().pow(4) {
            let pick = |at: u32| steps[number / steps.len().pow(at) % steps.len()].clone();
            let changes: Vec<Change> = (0..4).map(|at| change(i64::from(at) + 1, &pick(at))).collect();
            let mut states = vec![Target::default()];
            for change in &changes {
                let mut next = states.last().expect("one").clone();
                let exists = |operation: &Operation| match operation {
                    Operation::Delete { key, .. } => next.keys.contains_key(key),
                    Operation::Put { .. } => true,
                };
                if !change.operations.iter().all(exists) {
                    break;
                }
                assert!(next.apply(change, &[]));
                states.push(next);
            }
            if states.len() <= changes.len() {
                continue;
            }
            histories += 1;
            for (at, change) in changes.iter().enumerate().skip(1) {
                let fresh = |key: &Bytes| {
                    changes[..at - 1].iter().any(|before| before.puts().any(|(put, _)| put == key))
                };
                let Some(mark) = changes[at - 1].mark(fresh) else { continue };
                guarded += 1;
                for (reached, state) in states.iter().enumerate() {
                    let guards = change.transaction(Some(mark.clone())).compare;
                    let applied = state.clone().apply(change, &guards);
                    // Skip the target cluster's states after `at + 1`. The transaction's comparisons may be
                    // true again in those states, but that is harmless: the transaction is never sent again
                    // once its revision is applied.
                    assert!(
                        reached > at + 1 || applied == (reached == at),
                        "{changes:?} {change:?} in state {reached}"
                    );
                }
            }
        }
        assert!(histories > 50 && guarded > 100, "{histories} {guarded}");
    }
}
