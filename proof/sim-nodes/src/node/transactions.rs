//! Delivers the messages of transactions across keyspaces. Also resends the transactions of this node's
//! clients until they are answered.

use std::collections::BTreeMap;

use quorate_commit::TxnId;
use quorate_group::{FIRST_GROUP, GroupId};
use quorate_keyspace::transactions::{Begin, Outgoing, TxnMessage, group_of};
use quorate_protocol::NodeId;
use quorate_protocol::codec::Writer;
use quorate_wire::PeerRequest;

use super::host::Host;
use super::keyspace::KeyspaceService;
use crate::base::env::Env;
use crate::base::event::{Reply, Waiter};

pub type PendingTxns = BTreeMap<TxnId, PendingTxn>;

pub struct PendingTxn {
    pub waiter: Waiter,
    begin: Begin,
    until_us: u64,
}

impl Host {
    pub(super) fn transact(&mut self, waiter: Waiter, begin: Begin, env: &mut Env) {
        let (begin, until_us) =
            (Begin { client: self.process.id(), ..begin }, env.now + env.swarm.load.patience_us);
        self.transactions.insert(begin.txn, PendingTxn { waiter, begin: begin.clone(), until_us });
        self.send_begin(begin, env);
    }

    pub(super) fn repeat_transactions(&mut self, env: &mut Env) {
        if self.process.ticks.is_multiple_of(env.swarm.election_ticks.into()) {
            self.transactions.retain(|_, pending| pending.until_us > env.now);
            let unanswered: Vec<Begin> =
                self.transactions.values().map(|pending| pending.begin.clone()).collect();
            unanswered.into_iter().for_each(|begin| self.send_begin(begin, env));
        }
    }

    fn send_begin(&mut self, begin: Begin, env: &mut Env) {
        self.send_txn(Outgoing::Message(group_of(begin.txn.coordinator), TxnMessage::Begin(begin)), env);
    }

    pub(super) fn send_txn(&mut self, outgoing: Outgoing, env: &mut Env) {
        match outgoing {
            Outgoing::Outcome(to, txn, result) => {
                self.send_txn_to(to, FIRST_GROUP, TxnMessage::Outcome(txn, result), false, env)
            }
            Outgoing::Message(group, message) => {
                let own = self.process.id();
                let serving: Vec<NodeId> =
                    self.listed(group).into_iter().flat_map(|listed| listed.serving()).map(NodeId).collect();
                let remote =
                    serving.iter().find(|peer| !serving.contains(&own) && self.process.is_connected(**peer));
                self.send_txn_to(*remote.unwrap_or(&own), group, message, true, env);
            }
        }
    }

    fn send_txn_to(
        &mut self,
        to: NodeId,
        group: GroupId,
        message: TxnMessage,
        to_leader: bool,
        env: &mut Env,
    ) {
        match to == self.process.id() {
            true => self.receive_txn(group, message, to_leader, env),
            false => self.process.notify(
                to,
                group,
                PeerRequest::Commit { message: Writer::whole(&message), to_leader },
                env,
            ),
        }
    }

    pub(super) fn receive_txn(
        &mut self,
        group: GroupId,
        message: TxnMessage,
        to_leader: bool,
        env: &mut Env,
    ) {
        match (message, self.replicas.get(&group).and_then(|replica| replica.leader)) {
            (TxnMessage::Outcome(txn, result), _) => {
                if let Some(pending) = self.transactions.remove(&txn) {
                    env.reply(pending.waiter, Reply::Transaction(result));
                }
            }
            (message, Some(leader)) if to_leader => self.send_txn_to(leader, group, message, false, env),
            (message, _) => self.with(group, env, |replica, cx| {
                replica
                    .service_mut::<KeyspaceService>()
                    .expect("only keyspaces send these")
                    .receive(message, cx);
            }),
        }
    }
}
