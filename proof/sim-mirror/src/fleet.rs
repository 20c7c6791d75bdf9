//! All nodes and the origin, and the transfers between them.
//!
//! Datagrams travel through the simulator's network. Pieces move in steps of fixed length, in each of which
//! the running transfers share the links. A transfer stands still while its link is cut or one end is paused.

use quorate_mirror::{Event, Failure, TransferId};
use quorate_protocol::Caps;
use quorate_sim_base::base::env::Env;
use quorate_sim_base::base::{Base, SimNode};
use quorate_sim_base::faults::FaultClass;
use quorate_sim_base::settings::options::Options;
use quorate_sim_base::settings::swarm::Swarm;
use quorate_sim_base::story::trace::Trace;

use crate::bandwidth::{Flow, share};
use crate::count;
use crate::history::History;
use crate::host::Host;
use crate::node::{Node, Source, Stage, Transfer, Upload, address, label};
use crate::origin::Origin;

/// The factor by which a slow uploader is slower than the others.
const SLOWDOWN: u64 = 20;

/// The factor by which a slow connection to the origin is slower than a link.
const FETCH_SLOWDOWN: u64 = 300;

/// The shortest time between two reports of a transfer's progress.
const PROGRESS_US: u64 = 50_000;

pub struct Fleet {
    pub base: Base<Node>,
    pub origin: Origin,
    pub history: History,
    /// The bytes that each node has uploaded, followed by those of the origin.
    pub uploaded: Vec<u64>,
}

impl Fleet {
    pub fn new(options: &Options, swarm: Swarm, is_recording: bool) -> Self {
        let trace = Trace::new(is_recording, label);
        let env = Env::new(options.random(), swarm, options, Caps { sparse_log: false }, trace);
        let nodes = (0..env.node_count).map(|place| Node::new(place, &env)).collect();
        let uploaded = vec![0; env.node_count + 1];
        Fleet { base: Base { env, nodes }, origin: Origin::default(), history: History::default(), uploaded }
    }

    pub fn host(&mut self, place: usize) -> Host<'_> {
        let Fleet { base, origin, history, .. } = self;
        Host { node: &mut base.nodes[place], env: &mut base.env, origin, history }
    }

    pub fn tell(&mut self, place: usize, event: Event) {
        let mut host = self.host(place);
        host.tell(event);
        host.settle();
    }

    pub fn has_requests(&self) -> bool {
        self.base.nodes.iter().any(|node| !node.process.requests.is_empty())
    }

    /// Takes one step, in which each link carries up to `link_bytes` in each direction.
    pub fn step(&mut self, link_bytes: u64) {
        self.move_bytes(link_bytes);
        for place in 0..self.base.nodes.len() {
            self.end_uploads(place);
            self.host(place).advance_requests();
        }
    }

    fn move_bytes(&mut self, link_bytes: u64) {
        let now = self.base.env.now;
        let origin = self.base.nodes.len();
        let running = self.base.nodes.iter().filter(|node| node.is_running(now));
        let mut transfers: Vec<(usize, TransferId)> =
            running.flat_map(|node| node.process.transfers.keys().map(|id| (node.place, *id))).collect();
        let mut flows = Vec::new();
        transfers.retain(|&(place, id)| {
            let Some(transfer) = self.poll(place, id) else { return false };
            let from = if let Source::Peer(from) = transfer.source { from } else { origin };
            let mut wanted = u64::from(transfer.bytes - transfer.received);
            if from == origin && now < self.base.nodes[place].fetches_slowly_until {
                wanted = wanted.min(link_bytes / FETCH_SLOWDOWN);
            }
            flows.push(Flow { links: [from, origin + 1 + place], wanted, granted: 0 });
            true
        });
        if flows.is_empty() {
            return;
        }
        // The nodes' uplinks come first, then the origin's, then the nodes' downlinks.
        let mut capacities = vec![link_bytes; 2 * origin + 1];
        for node in self.base.nodes.iter().filter(|node| now < node.uploads_slowly_until) {
            capacities[node.place] /= SLOWDOWN;
        }
        share(capacities, &mut flows);
        for ((place, id), flow) in transfers.into_iter().zip(flows) {
            self.uploaded[flow.links[0]] += flow.granted;
            self.receive(place, id, flow.granted as u32);
        }
    }

    fn is_reachable(&self, peer: usize, from: usize) -> bool {
        let network = &self.base.env.network;
        !(network.is_cut(from, peer) || network.is_cut(peer, from) || self.base.nodes[peer].is_powered_off)
    }

    /// Connects a new transfer to its source, or fails a transfer whose connection has broken. Returns the
    /// transfer if it can receive bytes now.
    fn poll(&mut self, place: usize, id: TransferId) -> Option<Transfer> {
        let transfer = *self.base.nodes[place].process.transfers.get(&id)?;
        let nodes = &self.base.nodes;
        let stage = match (transfer.source, transfer.stage) {
            (_, Stage::Finished(_)) => return None,
            (_, Stage::Reset) => Err(Failure::Broken),
            (Source::Peer(from), _) if !self.is_reachable(from, place) => return None,
            (Source::Peer(from), _) if !nodes[from].is_up() => Err(Failure::Broken),
            (Source::Peer(from), Stage::Receiving { life, .. }) if life != nodes[from].life() => {
                Err(Failure::Broken)
            }
            (Source::Peer(from), _) if !nodes[from].is_running(self.base.env.now) => return None,
            (_, Stage::Receiving { .. }) => return Some(transfer),
            (Source::Peer(from), Stage::Connecting) => {
                let upload =
                    Upload { to: place, life: nodes[place].life(), transfer: id, piece: transfer.piece };
                self.begin_upload(from, upload)
            }
            (Source::Origin(request, grant), Stage::Connecting) => {
                let answer = self.origin.fetch(grant, transfer.piece.index, &mut self.base.env);
                if let Some(read) = self.host(place).read(request) {
                    read.was_denied |= matches!(answer, Err(Failure::Denied));
                }
                answer.map(|content| Stage::Receiving { content, life: 0 })
            }
        };
        match stage {
            Ok(stage) => self.base.nodes[place].process.transfers.get_mut(&id)?.stage = stage,
            Err(failure) => self.break_transfer(place, id, failure),
        }
        stage.is_ok().then_some(transfer)
    }

    fn break_transfer(&mut self, place: usize, transfer: TransferId, failure: Failure) {
        count("transfers failed", &mut self.base.env);
        self.base.nodes[place].process.transfers.remove(&transfer);
        self.tell(place, Event::Finished { transfer, result: Err(failure) });
    }

    fn begin_upload(&mut self, place: usize, upload: Upload) -> Result<Stage, Failure> {
        let piece = upload.piece;
        let node = &mut self.base.nodes[place];
        let content = *node.disk.pieces().get(&piece).ok_or(Failure::Absent)?;
        if content.is_damaged {
            self.tell(place, Event::Damaged { piece, request: None });
            return Err(Failure::Absent);
        }
        let life = node.life();
        node.process.uploads.push(upload);
        count("pieces from peers", &mut self.base.env);
        self.tell(place, Event::UploadBegan { piece, to: address(upload.to) });
        Ok(Stage::Receiving { content, life })
    }

    /// Ends the uploads whose receiver has closed the connection, if the sender can know that.
    fn end_uploads(&mut self, place: usize) {
        while self.base.nodes[place].is_running(self.base.env.now) {
            let has_ended = |upload: &Upload| {
                let receiver = &self.base.nodes[upload.to];
                let is_open = receiver.life() == upload.life
                    && receiver.process.transfers.contains_key(&upload.transfer);
                !is_open && self.is_reachable(upload.to, place)
            };
            let Some(at) = self.base.nodes[place].process.uploads.iter().position(has_ended) else { return };
            let Upload { piece, to, .. } = self.base.nodes[place].process.uploads.swap_remove(at);
            self.tell(place, Event::UploadEnded { piece, to: address(to) });
        }
    }

    fn receive(&mut self, place: usize, id: TransferId, bytes: u32) {
        let Base { env, nodes } = &mut self.base;
        let node = &mut nodes[place];
        let Some(transfer) = node.process.transfers.get_mut(&id) else { return };
        let Stage::Receiving { content, .. } = transfer.stage else { return };
        transfer.received += bytes;
        if env.now < node.disk.full_until {
            self.break_transfer(place, id, Failure::DiskFull);
        } else if transfer.received == transfer.bytes {
            let is_flipped = env.random.network.below(2_000) < env.swarm.faults.level(FaultClass::Corrupt);
            if is_flipped && matches!(transfer.source, Source::Peer(_)) {
                return self.break_transfer(place, id, Failure::Corrupt);
            }
            transfer.stage = Stage::Finished(content);
            self.tell(place, Event::Finished { transfer: id, result: Ok(()) });
        } else if env.now >= transfer.reported_at + PROGRESS_US {
            transfer.reported_at = env.now;
            let bytes = transfer.received;
            self.tell(place, Event::Progress { transfer: id, bytes });
        }
    }
}
