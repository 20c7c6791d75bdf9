//! What a virtual host promises beyond RabbitMQ's answers: bounds, fairness, and what it stores.

use quorate_amqp_wire::method::*;
use quorate_amqp_wire::{Method, Properties, Value};
use quorate_group::Replicated;
use quorate_kv::{Command, Put, State};
use quorate_queues::limits::{self, CLEANUP_STEP, CREDIT_BYTES};
use quorate_queues::{Action, REPLY_TO, Usage, VirtualHost};

use crate::client::{
    Received, bind, consume, declare, deliveries, error, get, message, method, names, parse, short, strings,
    table, to,
};
use crate::cluster::Cluster;

fn start(queues: &[&str]) -> (Cluster, usize) {
    Cluster::with_queues(queues.iter().map(|queue| declare(queue)))
}

fn usage(cluster: &mut Cluster) -> Usage {
    cluster.run_for(1);
    cluster.check_replicas();
    cluster.members[0].state.usage()
}

fn last_tag(answers: &[Received]) -> u64 {
    let Method::BasicDeliver(deliver) = &answers.last().unwrap().method else { panic!("{answers:?}") };
    deliver.delivery_tag
}

#[test]
fn a_message_is_stored_once_and_freed_by_its_last_queue() {
    let (mut cluster, client) = start(&["a", "b"]);
    ["a", "b"].into_iter().for_each(|queue| _ = cluster.call(client, bind(queue, "amq.fanout", "")));
    let keys = cluster.members[0].state.store().key_count();
    cluster.exchange(client, &message(1, to("amq.fanout", ""), &Properties::default(), b"shared"));
    assert_eq!(
        usage(&mut cluster),
        Usage { messages: 1, message_bytes: 18, references: 2, backlog_bytes: 0 }
    );
    for queue in ["a", "b"] {
        assert_eq!(cluster.call(client, BasicGet { no_ack: true, ..get(queue) })[0].body(), b"shared");
        cluster.run_for(1);
    }
    assert_eq!(usage(&mut cluster), Usage::default());
    assert_eq!(cluster.members[0].state.store().key_count(), keys);
}

#[test]
fn consumed_messages_do_not_stay_in_the_store() {
    let (mut cluster, client) = start(&["q"]);
    cluster.call(client, BasicConsume { no_ack: true, ..consume("q") });
    for _ in 0..200 {
        cluster.publish(client, "q", [[0; 100_000]]);
        cluster.sockets[client].output.clear();
    }
    assert!(quorate_kv::Storage::size(cluster.members[0].state.store().storage()).in_use < 5 << 20);
}

#[test]
fn a_consumer_that_does_not_read_gets_no_more_than_its_credit() {
    for (bytes, assigned) in [(0, 4_049), (100_000, 11), (2 * CREDIT_BYTES as usize, 1)] {
        let (mut cluster, client) = start(&["q"]);
        let stalled = cluster.connect(0);
        cluster.call(stalled, BasicConsume { no_ack: true, ..consume("q") });
        cluster.sockets[stalled].is_stalled = true;
        cluster.publish(client, "q", vec![vec![0; bytes]; assigned + 2]);
        assert_eq!(cluster.depth(client, "q"), 2);
        cluster.sockets[stalled].is_stalled = false;
        assert_eq!(cluster.received(stalled).len(), assigned + 2);
    }
}

#[test]
fn a_body_stays_until_it_is_written_even_if_its_queue_is_deleted() {
    let (mut cluster, client) = start(&["q"]);
    let stalled = cluster.connect(0);
    cluster.call(stalled, BasicConsume { no_ack: true, ..consume("q") });
    cluster.sockets[stalled].is_stalled = true;
    cluster.publish(client, "q", ["kept"]);
    cluster.call(client, QueueDelete::default());
    assert_eq!(usage(&mut cluster).messages, 1);
    cluster.sockets[stalled].is_stalled = false;
    assert_eq!(deliveries(&cluster.received(stalled)), ["kept"]);
    assert_eq!(usage(&mut cluster), Usage::default());
}

#[test]
fn queues_take_turns_at_a_shared_prefetch() {
    for is_requeued in [false, true] {
        let (mut cluster, client) = start(&["a", "b", "c"]);
        cluster.call(client, BasicQos { prefetch_count: 1, global: true, ..Default::default() });
        let mut answers = Vec::new();
        for queue in ["a", "b", "c"] {
            cluster.publish(client, queue, [queue; 5]);
            answers.extend(cluster.call(client, BasicConsume { no_wait: true, ..consume(queue) }));
        }
        for _ in 0..5 {
            answers.extend(
                cluster.call(client, BasicReject { delivery_tag: last_tag(&answers), requeue: is_requeued }),
            );
        }
        // The first consumer is in line again before the others exist.
        assert_eq!(deliveries(&answers).concat().replace('*', ""), "aabcab");
    }
}

#[test]
fn a_long_queue_does_not_take_all_of_a_connections_credit() {
    let (mut cluster, client) = start(&["long", "short"]);
    cluster.publish(client, "long", vec![vec![0; CREDIT_BYTES as usize]; 5]);
    cluster.publish(client, "short", ["urgent"]);
    let answers = cluster.exchange(
        client,
        &["long", "short"].map(|it| method(1, BasicConsume { no_wait: true, ..consume(it) })).concat(),
    );
    assert!(answers[..3].iter().any(|it| it.body() == b"urgent"));
}

#[test]
fn a_purge_takes_effect_at_once_and_frees_in_steps() {
    let (mut cluster, client) = start(&["q"]);
    cluster.publish(client, "q", (0..3 * CLEANUP_STEP + 1).map(|number| number.to_string()));
    cluster.call(client, get("q"));
    cluster.send(client, &[method(1, QueuePurge::default()), method(1, get("q"))].concat());
    for left in [2, 1, 0] {
        cluster.run_once();
        assert_eq!(cluster.members[0].state.usage().messages as usize, left * CLEANUP_STEP + 1);
        // A new leader continues, although the last one's proposal is lost.
        cluster.check_replicas();
        if left == 1 {
            cluster.proposals.clear();
            cluster.elect(0);
            cluster.run_once();
        }
    }
    assert_eq!(names(&cluster.received(client)), ["queue.purge_ok", "basic.get_empty"]);
    cluster.call(client, BasicRecover { requeue: true });
    assert_eq!(deliveries(&cluster.call(client, consume("q"))), ["0*"]);
}

#[test]
fn the_many_deliveries_of_a_closed_channel_return_to_their_places() {
    let (mut cluster, client) = start(&["q"]);
    let count = 2 * CLEANUP_STEP + 500;
    cluster.publish(client, "q", (0..count).map(|number| number.to_string()));
    let lost = cluster.connect(0);
    assert_eq!(deliveries(&cluster.call(lost, consume("q"))).len(), count);
    cluster.publish(client, "q", ["new"]);
    cluster.hang_up(lost);
    let expected: Vec<_> = (0..count).map(|number| format!("{number}*")).chain(["new*".into()]).collect();
    assert_eq!(deliveries(&cluster.call(client, consume("q"))), expected);
}

#[test]
fn a_requeue_is_seen_by_the_next_command_whatever_else_awaits_cleanup() {
    let (mut cluster, client) = start(&["long", "q"]);
    cluster.publish(client, "long", vec![""; 2 * CLEANUP_STEP]);
    cluster.publish(client, "q", ["held"]);
    cluster.exchange(client, &[method(2, ChannelOpen::default()), method(2, get("q"))].concat());
    let purge = QueuePurge { queue: short("long"), ..Default::default() };
    let delete = QueueDelete { queue: short("q"), if_empty: true, ..Default::default() };
    let answers = cluster.exchange(
        client,
        &[method(1, purge), method(2, ChannelClose::default()), method(1, delete)].concat(),
    );
    assert!(error(&answers[2..]).1.ends_with("not empty"));
}

#[test]
fn the_command_that_deletes_an_idle_queue_counts_what_clients_hold() {
    let (mut cluster, client) = start(&["ready", "held", "used", "idle"]);
    cluster.publish(client, "ready", ["m"]);
    cluster.publish(client, "held", ["m"]);
    cluster.call(client, get("held"));
    cluster.call(client, consume("used"));
    let mut delete = |name| cluster.operate(Action::DeleteIdle { channel: 1, queue: short(name) });
    assert_eq!(delete("idle"), Ok(()));
    for (name, why) in
        [("ready", "not empty"), ("held", "1 unacknowledged"), ("used", "in use"), ("idle", "no queue")]
    {
        assert!(delete(name).is_err_and(|refusal| refusal.contains(why)), "{name}");
    }
    cluster.check_replicas();
}

#[test]
fn a_dropped_proposal_to_continue_is_made_again() {
    let (mut cluster, client) = start(&["q"]);
    cluster.publish(client, "q", vec![""; 2 * CLEANUP_STEP]);
    cluster.send(client, &method(1, QueuePurge::default()));
    cluster.run_once();
    let dropped = std::mem::take(&mut cluster.proposals);
    cluster.step(0, quorate_group::machine::Input::Dropped(dropped));
    assert_eq!(usage(&mut cluster), Usage::default());
}

#[test]
fn expensive_commands_delay_only_their_own_connection_and_keep_their_order() {
    let (mut cluster, careless) = start(&["q"]);
    let other = cluster.connect(0);
    cluster.call(careless, bind("q", "amq.fanout", ""));
    cluster.make_expensive(careless, "amq.fanout");
    let bodies = Vec::from_iter((0..100).map(|number| number.to_string()));
    bodies.iter().for_each(|it| {
        cluster.send(careless, &message(1, to("amq.fanout", ""), &Properties::default(), it.as_bytes()))
    });
    cluster.send(other, &method(1, declare("q")).repeat(500));
    (0..3).for_each(|_| _ = cluster.run_once());
    cluster.serve(other);
    assert_eq!(parse(&mut cluster.sockets[other].output).len(), 500);
    assert!(cluster.members[0].state.usage().messages < 5);
    cluster.check_replicas();
    assert_eq!(deliveries(&cluster.call(careless, consume("q"))), bodies);
}

#[test]
fn the_deferred_commands_of_a_client_that_has_gone_are_executed() {
    let (mut cluster, client) = start(&["q"]);
    cluster.call(client, bind("q", "amq.fanout", ""));
    cluster.make_expensive(client, "amq.fanout");
    cluster.send(client, &message(1, to("amq.fanout", ""), &Properties::default(), b"").repeat(100));
    cluster.run_once();
    cluster.hang_up(client);
    assert_eq!(usage(&mut cluster).messages, 100);
}

#[test]
fn a_full_backlog_blocks_publishers_and_cannot_grow_by_reconnecting() {
    let (mut cluster, client) = start(&[]);
    cluster.make_expensive(client, "amq.fanout");
    let publish = |body: &[u8]| message(1, to("amq.fanout", ""), &Properties::default(), body);
    let requests = [publish(b""), publish(b""), publish(&vec![0; 16 << 20])].concat();
    for client in Vec::from_iter((0..18).map(|_| cluster.connect(0))) {
        cluster.send(client, &requests);
        cluster.serve(client);
        cluster.hang_up(client);
    }
    // The leader's entries are lost, so the backlog only grows.
    for _ in 0..60 {
        cluster.proposals.clear();
        cluster.run_once();
    }
    let usage = cluster.members[0].state.usage();
    assert_eq!(usage.reason_to_block(u64::MAX), Some("the virtual host is behind with its work"));
    assert!(usage.backlog_bytes < 4 * limits::MAX_BACKLOG_BYTES, "{usage:?}");
}

#[test]
fn many_routing_keys_reach_a_binding_once_and_routing_has_a_limit() {
    let (mut cluster, client) = start(&[]);
    for queue in (0..200).map(|number| number.to_string()) {
        cluster.exchange(
            client,
            &[method(1, declare(&queue)), method(1, bind(&queue, "amq.topic", "#"))].concat(),
        );
    }
    let keys = Vec::from_iter((0..10_000).map(|number| format!("{number}.a")));
    let copies =
        Properties::default().with_headers(&strings("CC", &Vec::from_iter(keys.iter().map(String::as_str))));
    let publish = message(1, to("amq.topic", ""), &copies, b"");
    assert_eq!((cluster.exchange(client, &publish), usage(&mut cluster).references), (vec![], 200));
    cluster.call(client, bind("0", "amq.topic", &("#.".repeat(127) + "x")));
    assert!(
        error(&cluster.exchange(client, &publish))
            .1
            .ends_with("1000000 steps to route one message or transaction")
    );
}

#[test]
fn a_pattern_of_many_wildcards_is_matched_quickly() {
    let (mut cluster, client) = start(&["q"]);
    cluster.call(client, bind("q", "amq.topic", &("#.".repeat(127) + "x")));
    for (last, depth) in [("y", 0), ("x", 1)] {
        let routing_key = "a.".repeat(127) + last;
        cluster.exchange(client, &message(1, to("amq.topic", &routing_key), &Properties::default(), b""));
        assert_eq!(cluster.depth(client, "q"), depth);
    }
}

#[test]
fn a_long_chain_of_auto_delete_exchanges_routes_and_ends_with_its_queue() {
    let (mut cluster, client) = start(&["q"]);
    let name = |number: usize| short(&format!("x{number}"));
    for number in 0..10_000 {
        let exchange = ExchangeDeclare {
            exchange: name(number),
            kind: short("fanout"),
            auto_delete: true,
            no_wait: true,
            ..Default::default()
        };
        cluster.send(client, &method(1, exchange));
        if let Some(previous) = number.checked_sub(1) {
            cluster.send(
                client,
                &method(
                    1,
                    ExchangeBind {
                        source: name(number),
                        destination: name(previous),
                        no_wait: true,
                        ..Default::default()
                    },
                ),
            );
        }
    }
    cluster.call(client, bind("q", "x0", ""));
    let publish = message(1, to("x9999", ""), &Properties::default(), b"");
    cluster.exchange(client, &publish);
    assert_eq!(cluster.depth(client, "q"), 1);
    cluster.call(client, QueueDelete::default());
    assert_eq!(error(&cluster.exchange(client, &publish)).0, 404);
    cluster.check_replicas();
}

#[test]
fn what_has_no_effect_here_is_refused_by_name() {
    let stream = QueueDeclare { arguments: table([("x-queue-type", "stream".into())]), ..declare("other") };
    let offset = BasicConsume { arguments: table([("x-stream-offset", Value::I32(1))]), ..consume("q") };
    for (request, name) in [(method(1, stream), "x-queue-type"), (method(1, offset), "x-stream-offset")] {
        let (mut cluster, client) = start(&["q"]);
        assert!(error(&cluster.exchange(client, &request)).1.contains(name), "{name}");
    }
}

#[test]
fn the_queue_of_direct_replies_is_hidden_and_ends_with_its_channel() {
    let (mut cluster, client) = start(&["q"]);
    let keys = cluster.members[0].state.store().key_count();
    let request = message(2, to("", "q"), &Properties::default().with_reply_to(&short(REPLY_TO)), b"");
    let replies = BasicConsume { no_ack: true, ..consume(REPLY_TO) };
    cluster.exchange(client, &[method(2, ChannelOpen::default()), method(2, replies), request].concat());
    let (properties, _) = cluster.take_all(client, "q").remove(0).content.unwrap();
    let address = str::from_utf8(properties.reply_to().unwrap()).unwrap();
    cluster.call(client, QueueDelete { queue: short(address), ..Default::default() });
    cluster.publish(client, address, ["reply"]);
    assert_eq!(deliveries(&cluster.received(client)), ["reply"]);
    assert_eq!(error(&cluster.call(client, consume(address))).0, 404);
    cluster.check_replicas();
    cluster.exchange(client, &method(2, ChannelClose::default()));
    assert_eq!((usage(&mut cluster), cluster.members[0].state.store().key_count()), (Usage::default(), keys));
}

#[test]
fn arguments_count_towards_a_limit_until_their_owner_is_deleted() {
    let (mut cluster, client) = start(&[]);
    let arguments = table([("padding", Value::Bytes(&[0; 128_000]))]);
    let fitting = limits::ARGUMENT_BYTES.max as usize / arguments.as_bytes().len();
    let request =
        |number: usize| QueueDeclare { arguments: arguments.clone(), ..declare(&number.to_string()) };
    (0..fitting).for_each(|number| _ = cluster.call(client, request(number)));
    assert!(
        error(&cluster.call(client, request(fitting))).1.ends_with("limit of 67108864 bytes of arguments")
    );
    let client = cluster.connect(0);
    cluster.call(client, QueueDelete { queue: short("0"), ..Default::default() });
    assert_eq!(names(&cluster.call(client, request(fitting))), ["queue.declare_ok"]);
}

#[test]
fn a_store_that_lacks_a_key_or_has_a_foreign_one_is_refused_or_restored_without_a_panic() {
    let (mut cluster, client) = start(&["q"]);
    cluster.call(client, bind("q", "amq.direct", ""));
    cluster.publish(client, "q", ["a"]);
    cluster.call(client, consume("q"));
    let checkpoint = cluster.members[0].checkpoint();
    let is_restored_after = |command: Command| {
        let mut store = State::restore(checkpoint.clone());
        store.apply(1_000, (9, 1), &command);
        VirtualHost::restore(store).is_ok()
    };
    let mut keys = Vec::new();
    cluster.members[0].state.store().scan_keys(&[], &[], i64::MAX, &mut |key| {
        keys.push(key.to_vec());
        true
    });
    let put =
        |key: &[u8]| Command::Put(Put { key: key.to_vec().into(), value: "?".into(), ..Put::default() });
    assert!(!is_restored_after(put(b"foreign")));
    assert_eq!(
        keys.iter().filter(|key| is_restored_after(put(key))).count(),
        1,
        "only messages are not read"
    );
    let delete = |key: &Vec<u8>| {
        Command::DeleteRange(quorate_kv::DeleteRange {
            range: quorate_kv::KeyRange::single(key.clone()),
            prev_kv: false,
        })
    };
    // These are referred to: the message, three lists, the connection, its channel, the queue and its
    // exchange.
    assert_eq!(keys.iter().filter(|key| !is_restored_after(delete(key))).count(), 8);
}

mod long {
    use super::*;

    type Request = dyn Fn(u64) -> Method;

    /// Sends `request` for the numbers from 0, and returns how many succeed before the error.
    fn count_until_refused(
        cluster: &mut Cluster,
        client: usize,
        request: impl Fn(u64) -> Method,
    ) -> (u64, String) {
        for first in (0..600_000).step_by(10_000) {
            let answers = cluster.exchange(
                client,
                &(first..first + 10_000).flat_map(|it| method(1, request(it))).collect::<Vec<_>>(),
            );
            if answers.last().unwrap().method.id() == ChannelClose::ID {
                return (first + answers.len() as u64 - 1, error(&answers[answers.len() - 1..]).1);
            }
        }
        panic!("there is no limit");
    }

    #[test]
    fn a_channel_holds_no_more_than_the_highest_prefetch() {
        let (mut cluster, client) = start(&["q"]);
        cluster.publish(client, "q", vec![""; 65_537]);
        assert_eq!(deliveries(&cluster.call(client, consume("q"))).len(), 65_535);
        assert_eq!(deliveries(&cluster.call(client, BasicAck { delivery_tag: 1, multiple: false })).len(), 1);
        assert!(
            error(&cluster.call(client, get("q")))
                .1
                .ends_with("65535 unacknowledged deliveries on one channel")
        );
    }

    #[test]
    fn a_fan_out_cannot_multiply_messages_beyond_a_limit() {
        let (mut cluster, client) = start(&[]);
        for queue in (0..200).map(|number| number.to_string()) {
            cluster.exchange(
                client,
                &[method(1, declare(&queue)), method(1, bind(&queue, "amq.fanout", ""))].concat(),
            );
        }
        let publish = message(1, to("amq.fanout", ""), &Properties::default(), b"");
        assert!(
            error(&cluster.exchange(client, &publish.repeat(20_001))).1.ends_with("4000000 queued messages")
        );
        let client = cluster.connect(0);
        cluster.call(client, ConfirmSelect::default());
        assert_eq!(names(&cluster.exchange(client, &publish)), ["basic.nack"]);
        assert_eq!(cluster.members[0].state.usage().references, limits::REFERENCES.max);
    }

    #[test]
    fn channels_have_a_limit() {
        let (mut cluster, _) = start(&[]);
        let open = Vec::from_iter((2..=2_000).flat_map(|channel| method(channel, ChannelOpen::default())));
        let last = (0..250).map(|_| {
            let client = cluster.connect(0);
            cluster.exchange(client, &open)
        });
        assert!(error(&last.last().unwrap()[1_998..]).1.ends_with("500000 channels"));
    }

    #[test]
    fn each_limit_holds_and_is_named() {
        let exchange = |it: u64| ExchangeDeclare {
            exchange: short(&it.to_string()),
            kind: short("direct"),
            ..Default::default()
        };
        let cases: [(&Request, u64, &str); 4] = [
            (&|it| declare(&it.to_string()).into(), 99_999, "100000 queues"),
            (&move |it| exchange(it).into(), 99_995, "100000 exchanges"),
            (&|_| consume("q").into(), 100_000, "100000 consumers"),
            (&|it| bind("q", "amq.topic", &it.to_string()).into(), 500_000, "500000 bindings"),
        ];
        for (request, expected, limit) in cases {
            let (mut cluster, client) = start(&["q"]);
            let (count, text) = count_until_refused(&mut cluster, client, request);
            assert!(count == expected && text.ends_with(limit), "{count} {text}");
        }
    }
}
