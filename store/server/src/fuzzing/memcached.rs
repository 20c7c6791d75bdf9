//! Fuzzes a cache's Memcached port, down to the table. The input is the bytes that a client sends. The output
//! must not depend on the pieces in which they arrive.

use quorate_memcached::{Adapter, Process};
use quorate_resp::{Frame, Reply, split_request};

use super::commands::Leader;

fn exchange(adapter: &mut Adapter, leader: &mut Leader) {
    let requests = adapter.translate();
    let mut rest = &requests[..];
    let mut words = Vec::new();
    while let Some(after) = split_request(rest, &mut words) {
        let mut reply = Reply::new(false);
        match leader.call(&words).as_deref() {
            Some([Frame::Bulk(bytes)]) => reply.bulk(bytes),
            Some([Frame::Status(text)]) => reply.status(text),
            Some([Frame::Array(_)]) => reply.array(0),
            None => reply.error(b"ERR the request takes too long"),
            other => panic!("the leader does not understand the adapter: {other:?}"),
        }
        adapter.on_replies(reply.bytes(), &Process::default);
        rest = after;
    }
}

fn converse(data: &[u8], piece_bytes: usize) -> Vec<u8> {
    let mut leader = Leader::default();
    leader.receive(b"CONFIG SET requirepass secret\n");
    let mut adapter = Adapter::new(true);
    let mut output = Vec::new();
    for piece in data.chunks(piece_bytes) {
        adapter.input().extend_from_slice(piece);
        loop {
            exchange(&mut adapter, &mut leader);
            output.extend_from_slice(&adapter.take_output());
            if adapter.is_idle() {
                break;
            }
        }
    }
    leader.finish();
    output
}

pub fn run(data: &[u8]) {
    assert!(converse(data, usize::MAX) == converse(data, 1 + data.len() / 64));
}

pub fn seeds() -> Vec<Vec<u8>> {
    let conversations = [
        "set k 1 9 2\n10\nappend k 0 0 1 noreply\n1\ndecr k 99\ngats 1 k l\ncas k 0 0 0 1\n\ndelete k 0\n",
        "ms aw== 1 b c k T9 F1 ME\n1\nmd k I T1 q\nmg k v s t f h l R9 O1\nms k 1 I C1\n2\nme k\nmn\n",
        "ma k N0 J1 D2 M- v t\nmg l N1\ntouch l -1\nflush_all 1\nflush_all\nstats\nverbosity 1\nquit\n",
        "GET / HTTP/1.1\n",
    ];
    conversations.iter().map(|text| text.replace('\n', "\r\n").into_bytes()).chain([vec![0x80; 24]]).collect()
}
