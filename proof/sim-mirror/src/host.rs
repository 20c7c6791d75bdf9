//! Carries out the effects of one node, and checks that they keep to the contract with a host.

use std::fmt::Display;

use quorate_mirror::{Effect, Event, Failure, Outcome, Piece, RequestId, TransferId};
use quorate_sim_base::base::env::Env;
use quorate_sim_base::faults::Fault;
use quorate_sim_base::plant::{Plant, is_planted};
use quorate_sim_base::story::trace::log;

use crate::disk::Content;
use crate::history::History;
use crate::node::{Node, Source, Stage, Transfer, place_of};
use crate::origin::Origin;
use crate::request::{Client, Kind, Next, Request};
use crate::{SECOND_US, count};

/// The longest time that a request may wait for a running node while the origin answers.
const MAX_WAIT_US: u64 = 45 * SECOND_US;

/// A simulated node, with the parts of the world that are needed to carry out its effects.
pub struct Host<'a> {
    pub node: &'a mut Node,
    pub env: &'a mut Env,
    pub origin: &'a mut Origin,
    pub history: &'a mut History,
}

impl Host<'_> {
    /// Gives an event to the node, and queues the effects.
    pub fn tell(&mut self, event: Event) {
        self.node.step(event, self.env);
    }

    pub fn fail(&mut self, property: &str, detail: impl Display) {
        self.env.checks.fail(property, format!("node {}: {detail}", self.node.place + 1));
    }

    /// Carries out the queued effects, and all that follow from them.
    pub fn settle(&mut self) {
        if self.node.process.effects.is_empty() {
            return;
        }
        while let Some(effect) = self.node.process.effects.pop_front() {
            log!(self.env, "node {} does {effect:?}", self.node.place + 1);
            self.perform(effect);
        }
        let process = &self.node.process;
        let pieces = process.transfers.values().map(|transfer| u64::from(transfer.bytes));
        let values = process.requests.values().map(|request| match request.kind {
            Kind::Put(put) => put.received,
            _ => 0,
        });
        let used = self.node.disk.bytes() + pieces.chain(values).sum::<u64>();
        if used > self.node.max_bytes {
            self.fail("CacheBounded", format!("{used} bytes are used of {}", self.node.max_bytes));
        }
    }

    fn perform(&mut self, effect: Effect) {
        let process = &mut self.node.process;
        match effect {
            Effect::Send { .. } => unreachable!("datagrams are sent at once"),
            Effect::Fetch { transfer, request, piece, bytes } => match process.requests.get(&request) {
                Some(Request { kind: Kind::Read(read), .. }) if read.grant.file.id == piece.file => {
                    let source = Source::Origin(request, read.grant);
                    self.begin_transfer(transfer, source, piece, bytes, 0);
                }
                Some(_) => self.fail("OriginDecides", "a fetch uses a request for another file"),
                // The request was closed while this effect was queued.
                None => self.tell(Event::Finished { transfer, result: Err(Failure::Broken) }),
            },
            Effect::Pull { transfer, from, piece, bytes, resumes } => {
                let earlier = resumes.and_then(|earlier| process.transfers.remove(&earlier));
                let received =
                    earlier.inspect(|_| count("pulls resumed", self.env)).map_or(0, |it| it.received);
                self.begin_transfer(transfer, Source::Peer(place_of(from)), piece, bytes, received);
            }
            Effect::Cancel(transfer) => _ = process.transfers.remove(&transfer),
            Effect::Keep { transfer, piece } => match process.transfers.remove(&transfer) {
                Some(Transfer { stage: Stage::Finished(content), .. }) => {
                    self.node.disk.write(piece, content)
                }
                _ => self.fail("HostContract", format!("{transfer:?} is kept, but has not finished")),
            },
            Effect::Delete(piece) => self.delete(piece),
            Effect::Deliver { request, piece } => self.deliver(request, piece),
            Effect::Verify { request, piece } => self.verify(request, piece),
            Effect::End { request, outcome } => self.end(request, outcome),
            Effect::Reserved(request) => self.reserved(request),
            Effect::KeepValue { request, file } => self.keep_value(request, file),
            Effect::Found { request, record } => self.found(request, record),
            Effect::SaveRecord(record) => self.save_record(record),
            Effect::DeleteRecord(name) => _ = self.node.disk.records.remove(&name),
            // Only purges need them, and this simulator has none.
            Effect::SaveNeighbours(_) => {}
        }
    }

    fn delete(&mut self, piece: Piece) {
        let is_sound = self.node.disk.pieces().get(&piece).is_some_and(|content| !content.is_damaged);
        if is_sound && self.node.process.requests.values().any(|request| request.is_sending(piece)) {
            self.fail("PieceKept", format!("{piece:?} is deleted while it is sent to a client"));
        }
        count("pieces deleted", self.env);
        self.node.disk.delete(piece);
    }

    fn begin_transfer(&mut self, id: TransferId, source: Source, piece: Piece, bytes: u32, received: u32) {
        let transfer =
            Transfer { source, stage: Stage::Connecting, piece, bytes, received, reported_at: self.env.now };
        self.node.process.transfers.insert(id, transfer);
    }

    /// Reads a piece that the node has promised to a request. Returns `None` if it is damaged.
    pub fn read_piece(&mut self, request: RequestId, piece: Piece) -> Option<Content> {
        match self.node.disk.pieces().get(&piece) {
            Some(content) if !content.is_damaged || is_planted(Plant::PieceUnchecked) => {
                return Some(*content);
            }
            Some(_) => {
                count("damaged pieces found", self.env);
                self.tell(Event::Damaged { piece, request: Some(request) });
            }
            None => self.fail("PieceKept", format!("{request:?} needs {piece:?}, which is not on the disk")),
        }
        None
    }

    pub fn open(&mut self, client: Client, kind: Kind) -> RequestId {
        self.env.stats.operations += 1;
        let id = RequestId(self.env.stats.operations);
        self.node
            .process
            .requests
            .insert(id, Request { kind, client, next: None, advanced_at: self.env.now });
        id
    }

    /// Ends a request that has got an answer, and counts it under the name `outcome`.
    pub fn answer(&mut self, id: RequestId, outcome: &'static str) {
        count(outcome, self.env);
        self.env.stats.answered += 1;
        self.close(id);
    }

    fn close(&mut self, id: RequestId) {
        self.node.process.requests.remove(&id);
        self.tell(Event::Close(id));
    }

    fn end(&mut self, id: RequestId, outcome: Outcome) {
        let Some(request) = self.node.process.requests.get(&id) else { return };
        match (&request.kind, outcome) {
            (Kind::Read(_), _) => self.end_read(id, outcome),
            (Kind::Put(put), _) => self.end_put(id, *put, outcome),
            (Kind::Get { .. }, Outcome::Missing) => self.end_get(id, None),
            (Kind::Get { .. }, Outcome::NoRoom) if self.history.may_lose_values => self.end_get(id, None),
            (Kind::Get { .. }, _) => self.fail("HostContract", format!("a get ends with {outcome:?}")),
        }
    }

    /// Advances each of the node's client requests whose next step is due.
    pub fn advance_requests(&mut self) {
        let now = self.env.now;
        let is_running = self.node.is_running(now);
        let ids: Vec<RequestId> = self.node.process.requests.keys().copied().collect();
        for id in ids {
            let Some(request) = self.node.process.requests.get_mut(&id) else { continue };
            if !is_running || request.next.is_some() || now < self.origin.throttles_until {
                request.advanced_at = now;
            }
            if !is_running {
                continue;
            }
            if now - request.advanced_at > MAX_WAIT_US {
                self.fail("ReadAdvances", format!("{id:?} has waited for {} s", MAX_WAIT_US / SECOND_US));
            } else if request.client.vanishes_at.is_some_and(|at| at <= now) {
                self.env.stats.count(Fault::Vanish);
                self.close(id);
            } else if let Some((_, next)) = request.next.take_if(|(at, _)| *at <= now) {
                match next {
                    Next::ReportDelivery => self.tell(Event::Delivered(id)),
                    Next::ReportDigest { matches } => self.tell(Event::Verified { request: id, matches }),
                    Next::RelayPiece => self.relay_piece(id),
                    Next::ReceiveValue => self.receive_value(id),
                    Next::SendValue(record) => self.end_get(id, Some(record)),
                }
            }
            self.settle();
        }
    }
}
