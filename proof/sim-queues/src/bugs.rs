//! The planted bugs of queues. The host imitates them by changing entries and replies.

use std::collections::BTreeSet;

use quorate_amqp::{Connection, Event};
use quorate_amqp_wire::Method;
use quorate_amqp_wire::method::{BasicAck, BasicCancel, BasicReject};
use quorate_feed::Feeds;
use quorate_group::{Context, Kind, Now, Replicated};
use quorate_kv::MemoryStorage;
use quorate_queues::{Action, Command, Entry, MessageId, Operation, Reply, Settlement, VirtualHostKind};
use quorate_sim_base::plant::{Plant, is_planted, planted};

use crate::frames::name;
use crate::replica::State;
use crate::topology::{self, CONSUMER_TAG, DELAY_MS, LOSSY};

/// Changes an entry before it is applied, in the same way on all replicas.
pub fn alter_entry(entry: &mut Entry, feeds: &Feeds) {
    let Some(plant) = planted() else { return };
    match entry {
        Entry::Expire { now_ms, last_id, .. } if plant == Plant::EarlyExpiry => {
            *now_ms -= *last_id % 4 * 1_000
        }
        Entry::Feed(quorate_feed::Entry::Commands { feed, number, commands }) => {
            let Some(latest) = feeds.latest(feed.member) else { return };
            let is_accepted = match plant {
                Plant::FeedAcceptsRepeat => *feed == latest.id && *number == latest.applied,
                Plant::FeedAcceptsGap => *feed == latest.id && *number > latest.applied,
                Plant::EndedFeedAccepted => *feed != latest.id,
                _ => false,
            };
            if is_accepted {
                *feed = latest.id;
                *number = latest.applied + 1;
            }
            alter_commands(plant, commands);
            if plant == Plant::RequeueWakesNobody {
                *commands = std::mem::take(commands).into_iter().flat_map(with_consumer_forgotten).collect();
            }
        }
        _ => {}
    }
}

/// Takes a consumer that requeues out of its queue's rotation, without telling its client.
fn with_consumer_forgotten(command: Command) -> impl Iterator<Item = Command> {
    let cancel = match command.action {
        Action::Method { channel, method: Method::BasicReject(BasicReject { requeue: true, .. }) } => {
            let method = BasicCancel { consumer_tag: name(CONSUMER_TAG), no_wait: true }.into();
            Some(Command { connection: command.connection, action: Action::Method { channel, method } })
        }
        _ => None,
    };
    cancel.into_iter().chain([command])
}

fn alter_commands(plant: Plant, commands: &mut [Command]) {
    let is_publish = |command: &Command| matches!(command.action, Action::Publish { .. });
    if let (Plant::PublishesSwapped, [.., first, second]) = (plant, &mut *commands)
        && is_publish(first)
        && is_publish(second)
    {
        std::mem::swap(first, second);
    }
    for command in commands {
        match (plant, &mut command.action) {
            (Plant::CreditLost, Action::Credit { deliveries }) => *deliveries = 0,
            (Plant::DelayShortened, Action::Publish { message, .. }) => {
                message.properties = topology::with_delay(&message.properties, DELAY_MS / 2)
            }
            (Plant::PrefetchIgnored, Action::Method { method: Method::BasicQos(qos), .. }) => {
                qos.prefetch_count += 1
            }
            (Plant::RequeueOnAck, Action::Method { method, .. })
                if matches!(method, Method::BasicAck(BasicAck { delivery_tag: 2, .. })) =>
            {
                *method = BasicReject { delivery_tag: 2, requeue: true }.into()
            }
            (Plant::DropUncounted, Action::Method { method: Method::QueueBind(bind), .. })
                if &*bind.queue == LOSSY =>
            {
                bind.exchange = name("amq.direct");
            }
            (_, Action::Commit { operations, .. }) => alter_transaction(plant, operations),
            _ => {}
        }
    }
}

fn alter_transaction(plant: Plant, operations: &mut Vec<Operation>) {
    match (plant, &mut operations[..]) {
        (Plant::PartialCommit, [_, _, Operation::Settle { tag: 2, .. }]) => _ = operations.remove(1),
        (Plant::CommitWithoutAck, [_, _, Operation::Settle { tag: 2, settlement, .. }]) => {
            *settlement = Settlement::Requeue
        }
        (Plant::DeadLetterLost, [Operation::Settle { settlement: it @ Settlement::Reject, .. }]) => {
            *it = Settlement::Acknowledge
        }
        _ => {}
    }
}

/// Returns true if other commands are executed than the connections have sent. Their count of pending
/// commands would show that at once, so it is turned off: the checkers must find the bug from what clients
/// see.
pub fn miscounts_commands() -> bool {
    use Plant::*;
    matches!(
        planted(),
        Some(
            FeedAcceptsRepeat
                | FeedAcceptsGap
                | EndedFeedAccepted
                | PartialCommit
                | DropUncounted
                | RequeueWakesNobody
        )
    )
}

/// Changes or drops an event on its way to a connection.
pub fn alter_event(mut event: Event) -> Option<Event> {
    match (planted(), &mut event) {
        (
            Some(Plant::ConfirmBeforeCommit | Plant::ConfirmLost),
            Event::Reply { reply: Reply::Method(Method::BasicAck(_)), .. },
        ) => return None,
        (Some(Plant::ExecutionUnreported), Event::Executed { weight: ..200 }) => return None,
        (_, Event::Executed { .. }) if miscounts_commands() => return None,
        (Some(Plant::RedeliveryUnmarked), Event::Reply { reply: Reply::Delivery(delivery), .. }) => {
            delivery.is_redelivered = false
        }
        _ => {}
    }
    Some(event)
}

/// `publishes` counts those of the connection.
pub fn confirm_early(actions: &[Action], publishes: &mut u64, connection: &mut Connection) {
    let is_confirmed =
        |action: &&Action| matches!(action, Action::Publish { .. }) && is_planted(Plant::ConfirmBeforeCommit);
    for _ in actions.iter().filter(is_confirmed) {
        *publishes += 1;
        let confirm = BasicAck { delivery_tag: *publishes, multiple: false };
        connection.on_event(Event::Reply { channel: 1, reply: Reply::Method(confirm.into()) });
    }
}

/// Returns true if the first queue that has delivered a message has freed it for the others.
pub fn is_freed(message: MessageId, delivered: &mut BTreeSet<MessageId>) -> bool {
    is_planted(Plant::SharedBodyFreed) && !delivered.insert(message)
}

/// Makes a restored state return all deliveries to their queues.
pub fn forget_holders(kind: &mut VirtualHostKind<MemoryStorage>, state: &mut State, now: Now) {
    if is_planted(Plant::HoldersForgotten) {
        let mut context = Context {
            now,
            is_leader: false,
            is_established: false,
            proposals: Vec::new(),
            outputs: Vec::new(),
        };
        let index = state.store().meta().applied_index;
        for feed in Vec::from_iter(state.feeds().open()) {
            kind.apply(state, index, Entry::Feed(quorate_feed::Entry::End { feed }), &mut context);
        }
    }
}
