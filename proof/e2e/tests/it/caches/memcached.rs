//! The Memcached port. `proof/clients/redis/memcached.py` has real clients, failovers and certificates.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};

use quorate_harness::{TIMEOUT, wait_until};

use super::{json, setup, start};

pub(super) fn connect(port: u16) -> TcpStream {
    wait_until!(TcpStream::connect(("127.0.0.1", port)).is_ok(), TIMEOUT, "the port is closed");
    let socket = TcpStream::connect(("127.0.0.1", port)).expect("the port is open");
    socket.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
    socket
}

pub(super) fn ask(port: u16, requests: &str) -> String {
    let mut socket = connect(port);
    socket.write_all(requests.as_bytes()).expect("sent");
    socket.shutdown(Shutdown::Write).expect("half closed");
    std::io::read_to_string(socket).expect("replies")
}

#[test]
fn items_and_flushes_of_all_shards_survive_a_restore() {
    let cluster = start(setup(1).at_highest_level(), "--shards 2");
    let port = cluster.cache_port(0) - 1;
    json(&cluster, 0, &format!("cache set jobs --memcached-port {port}"));
    let sets = |count| {
        Vec::from_iter((0..count).map(|key: u32| format!("set {key} {key} 0 1 noreply\r\nx\r\n"))).concat()
    };
    assert_eq!(ask(port, &format!("{}flush_all\r\n{}", sets(40), sets(20))), "OK\r\n");
    let gets = format!("gets {}\r\n", Vec::from_iter((0..2_000).map(|key: u32| key.to_string())).join(" "));
    let items = ask(port, &gets);
    assert!(items.matches("VALUE").count() == 20 && items.ends_with("END\r\n"), "{items}");

    let folder = cluster.home().join("saved").display().to_string();
    json(&cluster, 0, &format!("backup {folder} --only cache/jobs"));
    let mut idle = connect(port);
    json(&cluster, 0, "cache set jobs --memcached-port 0");
    assert_eq!(idle.read(&mut [0]).expect("the connection is closed"), 0);
    json(&cluster, 0, "cache delete jobs");
    json(&cluster, 0, &format!("restore {folder} --only cache/jobs"));
    assert_eq!(ask(port, &gets), items);
}

#[test]
fn a_reader_hands_back_the_right_to_refill_an_item() {
    let cluster = start(setup(1).at_highest_level(), "");
    let port = cluster.cache_port(0) - 1;
    json(&cluster, 0, &format!("cache set jobs --memcached-port {port}"));
    let replies = ask(port, "ms k 1|x|md k I|mg k c|".replace('|', "\r\n").as_str());
    let cas = replies.trim_matches(|it: char| !it.is_ascii_digit());
    let requests = format!("md k C{cas} E{cas} I|mg k c|md k I T30 x|mg k s|");
    let replies = ask(port, &requests.replace('|', "\r\n")).replace("\r\n", "|");
    assert_eq!(replies, format!("HD|HD c{cas} X W|HD|HD s0 X W|"));
}
