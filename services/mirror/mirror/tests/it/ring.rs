//! A ring in memory, with a host for each node. A datagram takes a millisecond.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use quorate_mirror::*;
use quorate_protocol::Random;
use quorate_protocol::codec::Writer;

pub struct Host {
    pub mirror: Mirror,
    pub pieces: BTreeSet<Piece>,
    pub records: BTreeMap<Name, Record>,
    /// The node's side of a network partition; `None` if it is dead. Only nodes on the same side reach each
    /// other.
    pub side: Option<u8>,
    pub upload_ms: u64,
}

#[derive(Default)]
pub struct Ring {
    pub hosts: Vec<Host>,
    pub now: u64,
    pub fetch_ms: u64,
    /// How long a transfer reports no progress at first.
    pub silent_ms: u64,
    /// The probability that a datagram is lost, and also the probability that it is delivered again later.
    pub fault_percent: u64,
    pub has_wrong_digest: bool,
    pub pull_failure: Option<Failure>,
    pub fetch_failures: BTreeMap<RequestId, Failure>,
    /// The requests whose fetches take another time than `fetch_ms`.
    pub fetch_times: BTreeMap<RequestId, u64>,
    pub cancelled: u32,
    pub stalled: BTreeSet<RequestId>,
    pub fetches: u32,
    pub pulls: u32,
    pub resumed: u32,
    /// How often a node has told a holder that it uploads slowly.
    pub slow_reports: u32,
    pub records_sent: usize,
    pub delivered: BTreeMap<RequestId, Vec<u32>>,
    outcomes: BTreeMap<RequestId, Outcome>,
    found: BTreeMap<RequestId, Record>,
    queue: BTreeMap<(u64, u64), (usize, Event)>,
    serial: u64,
}

fn address(node: usize) -> SocketAddr {
    ([127, 0, 0, 1], node as u16 + 1).into()
}

pub fn name(number: u64) -> Name {
    Name(File::identified_by(&[], number).id.0)
}

impl Ring {
    pub fn new(nodes: usize, max_bytes: u64) -> Ring {
        Ring::with_seed(nodes, max_bytes, 1)
    }

    pub fn with_seed(nodes: usize, max_bytes: u64, seed: u64) -> Ring {
        let mut random = Random::new(seed);
        let config =
            |node| Config { own: Peer { id: Id(random.next_u64()), node: address(node) }, max_bytes };
        Ring::of((0..nodes).map(config).collect(), random)
    }

    /// Creates a ring with a node for each cache size in `limits`. A node's position follows from its
    /// address.
    pub fn placed(limits: &[u64], seed: u64) -> Ring {
        let mut random = Random::new(seed);
        let config = |node| Config::at(address(node), random.next_u64() as u32, limits[node]);
        Ring::of((0..limits.len()).map(config).collect(), random)
    }

    fn of(configs: Vec<Config>, mut random: Random) -> Ring {
        let nodes = configs.len();
        let mut sorted: Vec<_> = configs.iter().map(|config| config.own).collect();
        sorted.sort();
        let mut ring = Ring { fetch_ms: 1, ..Ring::default() };
        for (node, config) in configs.into_iter().enumerate() {
            let mirror = Mirror::among(config, &sorted, random.next_u64());
            ring.hosts.push(Host {
                mirror,
                pieces: [].into(),
                records: [].into(),
                side: Some(0),
                upload_ms: 1,
            });
            ring.after(0, node, Event::Seeds((0..nodes.min(2)).map(address).collect()));
            ring.after(TICK_MS, node, Event::Tick);
        }
        ring
    }

    /// Simulates a restart: each node finds the small values on its disk that it had in the ring `before`.
    /// Smaller values count as less recently used.
    pub fn recover(&mut self, before: Ring) {
        for (node, host) in before.hosts.into_iter().enumerate() {
            let mut pieces = Vec::from_iter(host.pieces.iter().copied());
            let sizes: BTreeMap<_, _> = host.records.values().map(|it| (it.file().id, it.size)).collect();
            pieces.sort_by_key(|piece| sizes.get(&piece.file));
            pieces
                .into_iter()
                .for_each(|piece| self.after(0, node, Event::RecoveredPiece { piece, bytes: 1 }));
            host.records.values().for_each(|record| self.after(0, node, Event::RecoveredRecord(*record)));
            self.hosts[node].pieces = host.pieces;
            self.hosts[node].records = host.records;
        }
        self.run(2000);
    }

    pub fn after(&mut self, ms: u64, node: usize, event: Event) {
        self.serial += 1;
        self.queue.insert((self.now + ms, self.serial), (node, event));
    }

    pub fn run(&mut self, ms: u64) {
        let end = self.now + ms;
        while let Some(entry) = self.queue.first_entry().filter(|entry| entry.key().0 <= end) {
            self.now = entry.key().0;
            let (node, event) = entry.remove();
            if self.hosts[node].side.is_none() {
                continue;
            }
            if matches!(event, Event::Tick) {
                self.after(TICK_MS, node, Event::Tick);
            }
            let mut effects = Vec::new();
            self.hosts[node].mirror.step(self.now, event, &mut effects);
            effects.into_iter().for_each(|effect| self.apply(node, effect));
            let host = &self.hosts[node];
            if host.records.len() < 10 && self.serial.is_multiple_of(8) {
                host.mirror.check().unwrap();
            }
        }
        self.now = end;
    }

    fn apply(&mut self, node: usize, effect: Effect) {
        let host = &mut self.hosts[node];
        match effect {
            Effect::Send { to, message } => self.send(node, usize::from(to.port() - 1), message),
            Effect::Fetch { transfer, request, .. } => {
                self.fetches += 1;
                let ms = *self.fetch_times.get(&request).unwrap_or(&self.fetch_ms);
                self.transfer(node, transfer, ms, self.fetch_failures.get(&request).copied());
            }
            Effect::Pull { transfer, from, piece, resumes, .. } => {
                self.pulls += 1;
                self.resumed += u32::from(resumes.is_some());
                self.pull(node, usize::from(from.port() - 1), transfer, piece);
            }
            Effect::Keep { piece, .. } => assert!(host.pieces.insert(piece)),
            Effect::KeepValue { file, .. } => host.pieces.extend(file.pieces()),
            Effect::Delete(piece) => assert!(host.pieces.remove(&piece)),
            Effect::SaveRecord(record) => _ = host.records.insert(record.name, record),
            Effect::DeleteRecord(name) => _ = host.records.remove(&name),
            Effect::Deliver { request, piece } => {
                assert!(host.pieces.contains(&piece));
                self.delivered.entry(request).or_default().push(piece.index);
                if !self.stalled.contains(&request) {
                    self.after(0, node, Event::Delivered(request));
                }
            }
            Effect::Verify { request, .. } => {
                self.after(0, node, Event::Verified { request, matches: !self.has_wrong_digest })
            }
            Effect::Found { request, record } => {
                if self.stalled.contains(&request) {
                    return;
                }
                assert!(record.file().pieces().all(|piece| host.pieces.contains(&piece)));
                self.found.insert(request, record);
                self.apply(node, Effect::End { request, outcome: Outcome::Complete });
            }
            Effect::End { request, outcome } => {
                assert_eq!(self.outcomes.insert(request, outcome), None);
                self.after(0, node, Event::Close(request));
            }
            Effect::Cancel(_) => self.cancelled += 1,
            Effect::Reserved(_) | Effect::SaveNeighbours(_) => {}
        }
    }

    fn send(&mut self, from: usize, to: usize, message: Message) {
        assert!(Writer::whole(&message).len() <= MAX_MESSAGE_BYTES);
        self.slow_reports += u32::from(matches!(message, Message::Slow));
        if let Message::Replicate { records, .. } = &message {
            self.records_sent += records.len();
        }
        self.serial += 1;
        let mut random = Random::new(self.serial);
        let event = Event::Receive { from: address(from), message };
        if self.hosts[from].side == self.hosts[to].side && !random.percent(self.fault_percent) {
            if random.percent(self.fault_percent) {
                self.after(random.below(200), to, event.clone());
            }
            self.after(1, to, event);
        }
    }

    fn pull(&mut self, node: usize, holder: usize, transfer: TransferId, piece: Piece) {
        if self.hosts[holder].side == self.hosts[node].side {
            let ms = self.hosts[holder].upload_ms;
            let absent = (!self.hosts[holder].pieces.contains(&piece)).then_some(Failure::Absent);
            self.after(0, holder, Event::UploadBegan { piece, to: address(node) });
            self.after(ms, holder, Event::UploadEnded { piece, to: address(node) });
            self.transfer(node, transfer, ms, absent.or(self.pull_failure));
        }
    }

    fn transfer(&mut self, node: usize, transfer: TransferId, ms: u64, failure: Option<Failure>) {
        for at in (self.silent_ms + 200..ms).step_by(200) {
            self.after(at, node, Event::Progress { transfer, bytes: (PIECE_BYTES * at / ms) as u32 });
        }
        self.after(ms, node, Event::Finished { transfer, result: failure.map_or(Ok(()), Err) });
    }

    pub fn request(&mut self, node: usize, event: &dyn Fn(RequestId) -> Event) -> RequestId {
        let request = RequestId(self.serial);
        self.after(0, node, event(request));
        request
    }

    #[track_caller]
    pub fn outcome(&mut self, request: RequestId) -> Outcome {
        let limit = self.now + 300_000;
        while !self.outcomes.contains_key(&request) {
            assert!(self.now < limit, "the request does not end");
            self.run(1);
        }
        self.outcomes[&request]
    }

    #[track_caller]
    pub fn complete(&mut self, requests: &[RequestId]) {
        for request in requests {
            assert_eq!(self.outcome(*request), Outcome::Complete);
        }
    }

    pub fn read(&mut self, nodes: std::ops::Range<usize>, file: File) -> Vec<RequestId> {
        let read = |request| Event::Read { request, file, pieces: 0..file.piece_count(), verify: true };
        nodes.map(|node| self.request(node, &read)).collect()
    }

    #[track_caller]
    pub fn download(&mut self, nodes: std::ops::Range<usize>, file: File) {
        for request in self.read(nodes, file) {
            self.complete(&[request]);
            assert_eq!(self.delivered[&request], Vec::from_iter(0..file.piece_count()));
        }
    }

    /// Puts a value. Values differ by their size.
    pub fn put(&mut self, node: usize, key: u64, size: u64, time_us: u64) -> Outcome {
        let name = name(key);
        let request = self.request(node, &|request| Event::Put {
            request,
            name,
            digest: Digest([0; 32]),
            size,
            time_us,
        });
        self.outcome(request)
    }

    /// Gets these names at the same time, and returns the sizes of the values that are found.
    pub fn get(&mut self, node: usize, keys: std::ops::Range<u64>) -> Vec<u64> {
        let requests: Vec<_> = keys
            .map(|key| {
                self.request(node, &|request| Event::Get { request, name: name(key), pieces: ALL_PIECES })
            })
            .collect();
        requests.iter().for_each(|request| _ = self.outcome(*request));
        requests.iter().filter_map(|request| Some(self.found.get(request)?.size)).collect()
    }
}
