//! What each privilege allows.

use bytes::Bytes;
use quorate_amqp::Rights;
use quorate_amqp_wire::method::*;
use quorate_amqp_wire::{Method, Properties};
use quorate_kv::application::Privilege;
use quorate_queues::Action;

use crate::client::{declare, error, message, names, to};
use crate::cluster::Cluster;

fn rights(privilege: Privilege) -> Rights {
    Rights { user: "ada".into(), privilege }
}

fn connect(cluster: &mut Cluster, privilege: Privilege) -> usize {
    let client = cluster.connect(0);
    cluster.sockets[client].connection().expect("it is open").restrict(rights(privilege));
    client
}

#[test]
fn only_these_methods_need_more_than_reading() {
    let refused = |privilege| {
        let is_refused = |method: &Method| {
            rights(privilege).check(&Action::Method { channel: 1, method: method.clone() }).is_err()
        };
        Vec::from_iter(Method::all().into_iter().filter(is_refused).map(|it| it.name())).join(" ")
    };
    assert_eq!(refused(Privilege::Admin), "");
    assert_eq!(refused(Privilege::Write), "exchange.delete queue.purge queue.delete");
    let all = "exchange.declare exchange.delete exchange.bind exchange.unbind queue.declare queue.bind queue.purge \
               queue.delete queue.unbind";
    assert_eq!(refused(Privilege::Read), all);
}

#[test]
fn a_refused_publish_closes_its_channel_and_stores_nothing() {
    let mut cluster = Cluster::new(1);
    let writer = connect(&mut cluster, Privilege::Write);
    cluster.call(writer, declare("q"));
    let reader = connect(&mut cluster, Privilege::Read);
    assert_eq!(cluster.depth(reader, "q"), 0);
    let answers = cluster.exchange(reader, &message(1, to("", "q"), &Properties::default(), b"no"));
    assert_eq!(error(&answers).0, 403);
    assert_eq!(cluster.depth(writer, "q"), 0);
}

#[test]
fn a_message_can_name_only_its_own_user() {
    let mut cluster = Cluster::new(1);
    let client = connect(&mut cluster, Privilege::Admin);
    cluster.call(client, ConfirmSelect::default());
    let mut publish_as = |user: &str| {
        let properties = Properties::decode(Bytes::from([b"\0\x10\x03", user.as_bytes()].concat())).unwrap();
        cluster.exchange(client, &message(1, to("", "q"), &properties, b""))
    };
    assert_eq!(names(&publish_as("ada")), ["basic.ack"]);
    let text = "PRECONDITION_FAILED - user_id property set to 'bob' but authenticated user was 'ada'";
    assert_eq!(error(&publish_as("bob")), (406, text.into()));
}
