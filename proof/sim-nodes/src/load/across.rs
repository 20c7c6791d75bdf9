//! Simulated transactions across keyspaces. They use the same keys as the clients' other operations.
//!
//! Each transaction consists of a compare-and-swap in its client's keyspace, and a put in each of up to two
//! other keyspaces. The history of each keyspace records only that keyspace's part of the transaction.

use bytes::Bytes;
use quorate_checker::history::{Call, Completion, Return};
use quorate_commit::{Age, Protocol, SiteId, Termination, TxnId};
use quorate_group::GroupId;
use quorate_keyspace::transactions::{Begin, TxnResult, epoch};
use quorate_keyspace::{decode_result, encode_work};
use quorate_kv::Txn;
use quorate_protocol::NodeId;

use crate::base::env::Env;
use crate::base::event::{Reply, Request};
use crate::draw::one_of;
use crate::verdict::store::Transaction;

/// Where a transaction is recorded: its index in the checks' list of transactions, and the index of its
/// operation in the history of each keyspace.
#[derive(Clone, Debug)]
pub struct Across {
    transaction: usize,
    operations: Vec<(GroupId, usize)>,
}

impl Across {
    /// Extends a compare-and-swap in the keyspace `own` to a transaction with puts in up to two other
    /// keyspaces. `operation` is the position of the compare-and-swap in the history of `own`.
    pub fn draw(
        own: GroupId,
        operation: usize,
        cas: Txn,
        (key, value): (Bytes, Bytes),
        env: &mut Env,
    ) -> (Request, Across) {
        let client = env.checks.store(own).operations[operation].client;
        let (put, lasting) =
            (Txn { success: cas.success.clone(), ..Txn::default() }, env.lasting_keyspaces());
        let work = |group: GroupId, txn| (SiteId(group.into()), encode_work(txn).expect("it is not nested"));
        let (mut groups, mut works, mut operations) =
            (vec![own], vec![work(own, cas)], vec![(own, operation)]);
        for _ in 0..2 {
            let group = one_of(&mut env.random.clients, &lasting);
            if !groups.contains(&group) {
                let call = Call::Put { key: key.clone(), value: value.clone() };
                operations.push((group, env.checks.invoke(group, client, vec![call])[0]));
                works.push(work(group, put.clone()));
                groups.push(group);
            }
        }
        let (random, transaction) = (&mut env.random.clients, env.checks.transactions.len());
        let coordinator = SiteId(one_of(random, &groups).into());
        let begin = Begin {
            txn: TxnId { epoch: epoch(env.now), coordinator, number: transaction as u64 },
            age: Age(env.now),
            protocol: one_of(
                random,
                &[Protocol::Parallel, Protocol::TwoPhase, Protocol::ThreePhase(Termination::Quorum)],
            ),
            works,
            // The node that receives the request fills in its own id.
            client: NodeId(0),
            is_outcome_enough: random.percent(40),
        };
        env.checks.transactions.push(Transaction { groups, key, value, told: None });
        (Request::Transact(Box::new(begin)), Across { transaction, operations })
    }

    /// Records the reply in the keyspaces' histories. The reply to a committed transaction may lack the
    /// result for a keyspace. The revision of the operation in that keyspace is then unknown, so the
    /// operation is still recorded as having an unknown outcome.
    pub fn record(&self, reply: &Reply, answered: u64, env: &mut Env) {
        env.stats.transactions_committed +=
            u64::from(matches!(reply, Reply::Transaction(TxnResult::Committed { .. })));
        env.stats.transactions_aborted +=
            u64::from(matches!(reply, Reply::Transaction(TxnResult::Aborted(_))));
        for &(group, at) in &self.operations {
            let outcome = match reply {
                Reply::Transaction(TxnResult::Committed { first: true, results }) => {
                    env.checks.transactions[self.transaction].told = Some(answered);
                    let result = results.iter().find(|(site, _)| site.0 == u64::from(group));
                    let Some((revision, _)) = result.and_then(|(_, result)| decode_result(result)) else {
                        continue;
                    };
                    Completion::Ok(match (group == self.operations[0].0, revision as u64) {
                        (true, revision) => Return::Cas { revision, succeeded: true, found: None },
                        (false, revision) => Return::Put { revision },
                    })
                }
                Reply::Transaction(_) | Reply::Refused => Completion::Failed,
                _ => continue,
            };
            let operation = &mut env.checks.store(group).operations[at];
            (operation.outcome, operation.answered) = (outcome, answered);
        }
    }
}
