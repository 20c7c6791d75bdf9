//! Fuzzes the commands of a cache, and checks that a follower that replays the mutations gets the same table
//! as the leader. The input is the bytes that a client sends.
//!
//! Requests run as on a shared thread, so those that announce much work or memory are skipped.

use std::cell::Cell;

use bytes::Bytes;
use quorate_commands::shard_steps::{Inventory, Piece, ShardReply, ShardStep, Update};
use quorate_commands::{
    ClientId, Conditions, Engine, Environment, Interpreter, Origin, Response, SessionUpdate, UnixTime,
    new_session,
};
use quorate_protocol::Random;
use quorate_protocol::codec::Writer;
use quorate_resp::{Frame, Reply, encode_request, split_request};
use quorate_scripts::Lua;
use quorate_table::{SlotSet, Table};

pub const HASH_SEED: [u64; 2] = [1, 2];
const CLIENT: ClientId = 1;
const START_MS: u64 = 1_800_000_000_000;

/// One key for each type of value, with the requests that build its value.
pub const KEYS: [(&str, &str); 6] = [
    ("k", "SET k 10 PX 50\nAPPEND k 1\n"),
    ("l", "RPUSH l a 1 b\nLINSERT l AFTER a c\nLSET l 0 d\nLPOP l\n"),
    ("h", "HSET h a 1 1 2 b 3\nHDEL h b\n"),
    ("s", "SADD s a 1 2\nSREM s 2\n"),
    ("z", "ZADD z 1 a 2.5 1 3 b\nZREM z b\n"),
    ("x", "XADD x 1 a b\nXADD x 2 a c\nXGROUP CREATE x 1 0\nXREADGROUP GROUP 1 c STREAMS x >\nXDEL x 2\n"),
];

/// Requests that change a session.
pub const SESSIONS: [&str; 3] = [
    "HELLO 3 SETNAME n\nSELECT 1\nWATCH k\nMULTI\nINCR k\n",
    "SUBSCRIBE c\nPSUBSCRIBE [a-c]*\nSSUBSCRIBE s\n",
    "CLIENT SETINFO LIB-NAME n\nXREAD BLOCK 1 STREAMS x $\n",
];

/// An environment whose stopwatch advances each time it is read, so that even an endless script runs out of
/// time.
struct Host(Cell<u64>);

impl Environment for Host {
    fn stopwatch_us(&self) -> u64 {
        self.0.replace(self.0.get() + 5)
    }

    fn interpreter(&self) -> Option<Box<dyn Interpreter>> {
        Some(Box::new(Lua::default()))
    }
}

/// The leader of a cache, with one client session, on which the fuzzer executes Redis commands.
pub struct Leader {
    engine: Engine,
    conditions: Conditions,
    log: Vec<u8>,
    pub session: Vec<u8>,
}

impl Default for Leader {
    fn default() -> Self {
        let session = new_session(Origin { is_operator: true, ..Origin::default() });
        Leader::with_session(&session).expect("a new session is valid")
    }
}

impl Leader {
    pub fn with_session(session: &[u8]) -> Option<Self> {
        let mut engine = Engine::new(Table::new(HASH_SEED), Box::new(Host(Cell::new(0))), Random::new(1));
        engine.lead(1, 0);
        engine.attach(CLIENT, Bytes::copy_from_slice(session), 0).ok()?;
        let conditions =
            Conditions { memory_limit: 1 << 20, has_field_expiry: true, ..Conditions::default() };
        Some(Leader { engine, conditions, log: Vec::new(), session: session.into() })
    }

    /// Executes requests until one has no answer, or closes the connection.
    pub fn receive(&mut self, data: &[u8]) {
        let requests = super::resp::frame(data, usize::MAX);
        let mut rest = &requests[..];
        let mut words = Vec::new();
        while let Some(after) = split_request(rest, &mut words)
            && self.call(&words).is_some()
        {
            rest = after;
        }
    }

    pub fn call(&mut self, words: &[&[u8]]) -> Option<Vec<Frame>> {
        let mut request = Vec::new();
        encode_request(words, &mut request);
        self.conditions.monotonic_ms += 1;
        let now_ms = START_MS + self.conditions.monotonic_ms;
        self.conditions.time = UnixTime { now_us: now_ms * 1000, expiry_ms: now_ms };
        _ = self.engine.run(CLIENT, &request, 0, self.conditions);
        self.engine.tick(self.conditions);
        let table = self.engine.table_mut();
        self.log.extend_from_slice(&table.take_log());
        table.commit(table.position());
        let answer = self.engine.responses().find_map(|outgoing| match outgoing.response {
            Response::Answer(answer) if !answer.closes => Some(answer),
            _ => None,
        })?;
        match answer.session {
            SessionUpdate::Keep => {}
            SessionUpdate::Append(bytes) => self.session.extend_from_slice(&bytes),
            SessionUpdate::Replace(bytes) => self.session = bytes.into(),
        }
        let mut replies = Vec::new();
        let mut rest = &answer.replies[..];
        while !rest.is_empty() {
            let (reply, len) = Frame::parse(rest).expect("a reply is RESP").expect("a reply is complete");
            replies.push(reply);
            rest = &rest[len..];
        }
        Some(replies)
    }

    /// Checks that a follower could take over this leader's table and session. Returns the encoded mutations
    /// that the leader has logged.
    pub fn finish(self) -> Vec<u8> {
        let mut follower = Table::new(HASH_SEED);
        follower.replay(&self.log).expect("the leader's mutations can be replayed");
        assert!(follower.digest() == self.engine.table().digest(), "the follower differs from the leader");
        assert!(Leader::with_session(&self.session).is_some(), "the next leader accepts the session");
        self.log
    }
}

pub fn run(data: &[u8]) {
    _ = ShardReply::parse(data);
    let mut leader = Leader::default();
    KEYS.iter().for_each(|(_, requests)| leader.receive(requests.as_bytes()));
    leader.receive(data);
    leader.finish();
}

pub fn seeds() -> Vec<Vec<u8>> {
    let each_command = quorate_commands::commands().map(|command| {
        let numbers = " 1".repeat(command.arity.unsigned_abs().saturating_sub(2).into());
        match command.arity {
            1 => format!("{}\n", command.name),
            _ => KEYS.map(|(key, _)| format!("{} {key}{numbers}\n", command.name)).concat(),
        }
    });
    let with_options = [
        "CONFIG SET timeout 1 latency-tracking-info-percentiles '1 99.9'\nINFO all\nLATENCY HISTOGRAM\n",
        "COMMANDLOG GET 1 slow\nEVAL 'cjson.encode_sparse_array(true, 1) return cjson.new().encode(0.1)' 0\n",
        "EVAL \"return redis.call('incr', KEYS[1])\" 1 k\n",
        "ZUNIONSTORE d 2 z s WEIGHTS 1 2\nZRANGESTORE d z 0 9 BYSCORE LIMIT 1 1\nLMPOP 1 l LEFT COUNT 2\n",
        "XAUTOCLAIM x 1 d 0 0 COUNT 1\nXTRIM x MAXLEN ~ 1 LIMIT 1\nXINFO STREAM x FULL COUNT 1\n",
        "HSETEX h FNX PX 1 FIELDS 1 c 1\nHEXPIRE h 9 LT FIELDS 2 a c\nHGETEX h PERSIST FIELDS 1 a\nDUMP h\n",
        "MSETEX 1 k 1 XX EX 1\nSET k 2 IFEQ 1\nGEOSEARCH z BYPOLYGON 3 0 0 9 0 0 9\nHSCAN h 0 NOVALUES\n",
        "SRANDMEMBER s -2\nHRANDFIELD h -2 WITHVALUES\nSCAN 0 MATCH * COUNT 1\nLPOS l a RANK -1\n",
    ];
    let sessions = SESSIONS.map(|requests| format!("{requests}EXEC\n"));
    each_command
        .chain(sessions)
        .chain(with_options.map(String::from))
        .map(Vec::from)
        .chain(shard_seeds())
        .collect()
}

/// Returns the steps of an export and of an import, and the reply to a step.
fn shard_seeds() -> [Vec<u8>; 2] {
    let piece = Piece { bytes: "\x01\0\x01k\x01v\0".into(), is_last: true, ..Piece::default() };
    let changes = vec![(("users".into(), "ann".into()), Some("on".into()))];
    let update = Update { base: (1, 0), changes, ..Update::default() };
    let mut reply = Reply::new(false);
    reply.bulk(&Writer::whole(&ShardReply::Update(update.clone())));
    let steps = [
        ShardStep::Assign { version: 2, slots: SlotSet::all() },
        ShardStep::BeginExport { version: 3, slots: SlotSet::all(), piece_bytes: 999 },
        ShardStep::Pull { version: 3 },
        ShardStep::Assign { version: 4, slots: SlotSet::default() },
        ShardStep::Compare(Inventory::default()),
        ShardStep::Adopt(update),
        ShardStep::BeginImport { version: 5, slots: SlotSet::all() },
        ShardStep::Push { version: 5, piece },
    ];
    [steps.map(|step| step.request()).concat(), reply.into_bytes()]
}
