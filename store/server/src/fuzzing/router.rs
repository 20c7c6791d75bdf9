//! Fuzzes the router of a sharded cache, as a node of Redis Cluster and as a proxy. The input is the bytes
//! that a client sends. Whatever they are, the client must get whole replies.

use std::sync::Arc;

use quorate_cache::Request;
use quorate_commands::{ClientId, Conditions, Engine, Origin, Response};
use quorate_protocol::Random;
use quorate_redis_cluster::{Host, Layout, Node, Router, Shard, ShardId, Status, Topology};
use quorate_resp::Frame;
use quorate_table::Table;

use super::commands::{HASH_SEED, SESSIONS};

const CLIENT: ClientId = 1;
const LEADERS: [u64; 3] = [1, 1, 2];

struct Shards {
    engines: [Engine; 3],
    responses: Vec<(ShardId, u32, Response)>,
}

impl Host for Shards {
    fn leader(&mut self, shard: ShardId) -> Option<u64> {
        Some(LEADERS[shard as usize])
    }

    fn send(&mut self, shard: ShardId, attachment: u32, request: Request) {
        let engine = &mut self.engines[shard as usize];
        let Request::Call(call) = request else { return engine.detach(CLIENT) };
        if let Some(session) = call.session {
            engine.attach(CLIENT, session, 0).expect("the router's session is valid");
        }
        _ = engine.run(
            CLIENT,
            &call.requests,
            0,
            Conditions { memory_limit: 1 << 20, ..Conditions::default() },
        );
        self.responses.extend(engine.responses().map(|outgoing| (shard, attachment, outgoing.response)));
    }

    fn share(&mut self) {}
}

pub fn run(data: &[u8]) {
    let layout = Layout {
        member: 1,
        is_sharded: true,
        shards: (0..)
            .zip(LEADERS)
            .map(|(id, it)| Shard { id, leader: Some(it), replicas: Vec::new() })
            .collect(),
        ranges: vec![(0..=5460, 0), (5461..=10922, 1), (10923..=16383, 2)],
        nodes: (1..=3)
            .map(|port| Node { member: u64::from(port), host: "::1".into(), port, has_tls: false })
            .collect(),
        ..Layout::default()
    };
    let topology = Arc::new(Topology::new(layout, None, 0));
    for is_proxy in [false, true] {
        let engines = LEADERS.map(|_| Engine::new(Table::new(HASH_SEED), Box::new(()), Random::new(1)));
        let mut shards = Shards { engines, responses: Vec::new() };
        shards.engines.iter_mut().for_each(|engine| engine.lead(1, 0));
        let origin = Origin { is_operator: true, ..Origin::default() };
        let mut router = Router::new(CLIENT, origin, Arc::clone(&topology), is_proxy);
        router.input().extend_from_slice(data);
        while router.poll(&mut shards, 0) == Status::Busy {
            for (shard, attachment, response) in shards.responses.drain(..) {
                router.on_response(shard, attachment, response, 0);
            }
            router.on_shared(Ok(()));
        }
        let output = Vec::from_iter(router.output().iter().map(|it| &it[..])).concat();
        let mut rest = &output[..];
        while !rest.is_empty() {
            rest = &rest[Frame::parse(rest).expect("a reply is RESP").expect("a reply is complete").1..];
        }
    }
}

pub fn seeds() -> Vec<Vec<u8>> {
    let routed = [
        "CLUSTER SLOTS\nCLUSTER SHARDS\nCLUSTER NODES\nCLUSTER INFO\nCLUSTER SLAVES x\nCLUSTER KEYSLOT a\n",
        "MSET a 1 b 2 c 3\nMGET a b c\nSCAN 0 COUNT 1\nKEYS *\nRANDOMKEY\nDEL a b\nFLUSHALL\nWAIT 0 0\n",
        "WATCH b\nMULTI\nINCR b\nEXEC\nCLIENT REPLY SKIP\nMULTI\nDISCARD\nRESET\nQUIT\n",
        "HELLO 3\nCLIENT TRACKING ON OPTIN\nCLIENT CACHING YES\nGET c\nSET c 1\nSUNSUBSCRIBE\nMONITOR\n",
        "CLIENT LIST\nSLOWLOG GET 1\nPUBSUB SHARDNUMSUB a\nCONFIG SET timeout 1\nINFO all\n",
    ];
    routed.into_iter().chain(SESSIONS).map(Vec::from).collect()
}
