//! Tests `quorate backup` and `quorate restore` with virtual hosts.

use quorate_amqp_wire::method::{ExchangeDeclare, QueueBind};
use quorate_amqp_wire::{Properties, Table, Value};
use quorate_harness::amqp::{Amqp, short};
use quorate_harness::{Cluster, Setup, TIMEOUT, wait_until};

use super::deadlines::declare_with;
use super::{assert_holds, assert_refused, connect, connect_to, exclusive, fill, json, start, words};
use crate::common::program;
use crate::released::{folder, program_of};

const MAX_MESSAGE_BYTES: usize = 16 << 20;

fn largest_body() -> Vec<u8> {
    (0..=250).collect::<Vec<u8>>().repeat(MAX_MESSAGE_BYTES / 250)[..MAX_MESSAGE_BYTES].to_vec()
}

fn properties() -> Properties {
    Properties::default().with_headers(&Table::from_iter([("attempt", Value::I64(2))]))
}

/// Returns a connection that holds a delivery and an exclusive queue.
fn populate(source: &Cluster) -> Amqp {
    json(source, 0, "vhost create jobs --quota 700MB");
    fill(&mut connect(source, 0), "plain", &["default"]);
    let mut client = connect_to(source, 0, "jobs");
    fill(&mut client, "work", &["acknowledged", "held", "ready"]);
    let tag = client.get("work").expect("an answer").expect("a message").tag;
    client.ack(tag).and_then(|()| client.get("work")).expect("an answer");
    client.call(exclusive("own")).and_then(|_| client.put("own", "private")).expect("confirmed");
    let exchange = ExchangeDeclare { exchange: short("all"), kind: short("fanout"), ..Default::default() };
    client.call(exchange).expect("an exchange");
    for queue in ["left", "right"] {
        client.declare(queue).expect("a queue");
        let bind = QueueBind { queue: short(queue), exchange: short("all"), ..Default::default() };
        client.call(bind).expect("a binding");
    }
    client.publish("all", "", &properties(), &largest_body()).expect("sent");
    client.await_confirms().expect("confirmed");
    client
}

#[test]
fn virtual_hosts_are_restored_with_their_messages() {
    let source = start(1);
    let mut holder = populate(&source);
    let folder = source.home().join("backups").display().to_string();
    source.ok(0, &words(&format!("backup {folder}")));
    source.ok(0, &["backup", "verify", &folder]);
    holder.put("work", "later").expect("a backup disturbs no client");

    let target = start(2);
    target.ok(0, &words(&format!("restore {folder}")));
    let again = format!("restore {folder} --only vhost/jobs");
    target.ok(0, &words(&again));
    assert_holds(&mut connect(&target, 0), "plain", &["default*"]);
    assert_eq!(json(&target, 0, "vhost list")["vhosts"][1]["quota_bytes"], 700 << 20);
    let mut client = connect_to(&target, 1, "jobs");
    assert_restored(&mut client);

    // Once clients have changed the virtual host, a repetition must not claim to have restored it.
    assert_refused(&target, 0, &again, "--as");
    assert_holds(&mut client, "left", &["new"]);

    assert_refused(&source, 0, &again, "--as");
    assert_holds(&mut holder, "work", &["ready", "later"]);
    source.ok(0, &words(&format!("restore {folder} --only vhost/jobs --as copy")));
    assert_holds(&mut connect_to(&source, 0, "copy"), "work", &["held*", "ready*"]);
    let failure = holder.put("work", vec![0; MAX_MESSAGE_BYTES + 1]).expect_err("it is too large");
    assert_eq!(failure.code(), Some(406), "{failure}");
}

#[test]
fn a_backup_with_waiting_dead_letters_is_restored_only_at_level_8() {
    let Some(release) = folder("-0.5") else { return };
    let source = start(1);
    let mut client = connect(&source, 0);
    let rules = [
        ("x-message-ttl", Value::I32(0)),
        ("x-dead-letter-exchange", "".into()),
        ("x-dead-letter-routing-key", "dead".into()),
        ("x-dead-letter-strategy", "at-least-once".into()),
    ];
    declare_with(&mut client, "q", rules);
    client.put("q", "letter").expect("confirmed");
    source.ok(0, &words("queue delete q --force"));
    let has_remnant = || source.ok(0, &words("queue list")).contains("amq.dead-letters.");
    wait_until!(has_remnant(), TIMEOUT, "the letter does not wait");
    let backups = source.home().join("backups").display().to_string();
    source.ok(0, &words(&format!("backup {backups}")));

    let old = Setup::new(program_of(&release, source.home()), 1).protocol("raft").with_amqp();
    let mut target = Cluster::start(Setup { level: Some(7), ..old });
    target.retry(&[0], &["upgrade", "hold"], TIMEOUT);
    let restore = format!("restore {backups} --only vhost/default");
    assert_refused(&target, 0, &restore, "of a later release");
    target.stop(0);
    target.set_binary(0, program().as_ref());
    target.restart(0);
    assert_refused(&target, 0, &restore, "needs level 8");
    target.ok(0, &words("upgrade resume"));
    target.retry(&[0], &words(&restore), TIMEOUT);
    let mut client = connect(&target, 0);
    client.declare("dead").expect("a queue");
    assert_holds(&mut client, "dead", &["letter"]);
}

fn assert_restored(client: &mut Amqp) {
    assert_eq!(client.count("own").expect_err("an exclusive queue is not restored").code(), Some(404));
    client.open_channel().expect("a channel");
    assert_holds(client, "work", &["held*", "ready*"]);
    for queue in ["left", "right"] {
        let large = client.get(queue).expect("an answer").expect("a message");
        assert!(large.body == largest_body() && large.properties == properties(), "{queue}");
        client.ack(large.tag).expect("sent");
    }
    client.publish("all", "", &Properties::default(), b"new").expect("sent");
    client.await_confirms().expect("the bindings are restored");
    assert_holds(client, "right", &["new"]);
}

mod long {
    use super::*;
    use crate::common::{Process, quorate};
    use crate::queues::load::Load;
    use crate::queues::{CONNECTION_FORCED, await_finding};

    #[test]
    fn a_backup_under_load_is_restored_after_an_interruption() {
        const MESSAGES: u8 = 100;
        const BYTES: usize = 1 << 20;
        let source = start(3);
        let mut client = connect(&source, 0);
        client.declare("kept").expect("a queue");
        (0..MESSAGES).for_each(|number| client.put("kept", vec![number; BYTES]).expect("confirmed"));
        let folder = source.home().join("backups").display().to_string();
        let load = Load::start(&source, "busy", &[1], &[2]);
        source.ok(0, &words(&format!("backup {folder}")));
        assert_eq!(load.finish().check_undisturbed(), Ok(()));

        let mut target = start(1);
        let mut early = connect(&target, 0);
        let restore =
            Process::start(quorate().args(["restore", &folder, "--endpoints", &target.endpoint(0)]));
        let failure = early.delivery().expect_err("a restore ends all connections");
        drop(restore);
        assert_eq!(failure.code(), CONNECTION_FORCED, "{failure}");
        target.kill(0);
        target.restart(0);
        let usage = || json(&target, 0, "vhost list")["vhosts"][0]["usage"].take();
        wait_until!(usage().is_object(), TIMEOUT, "the virtual host does not answer");
        // On a busy machine, the restore may have ended before its command was killed.
        if usage()["restoring"] == true {
            await_finding(&target, 0, "Closed until an import ends: vhost default");
            let failure = Amqp::connect(target.amqp_port(0)).err().expect("a refusal");
            assert!(failure.to_string().contains("is being restored"), "{failure}");
        }
        target.ok(0, &words(&format!("restore {folder}")));
        let kept = connect(&target, 0).get_all("kept").expect("messages");
        assert!(kept.into_iter().map(|it| it.body).eq((0..MESSAGES).map(|number| vec![number; BYTES])));
    }
}
