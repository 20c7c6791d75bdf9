//! Shares a link fairly among clients. The messages of each client stay in order.
//!
//! Small messages go straight into the next frame. Large ones are cut into pieces, and wait in a *lane* of
//! their client, as do all messages while the link is congested. The lanes take turns.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use quorate_cache::Request;
use quorate_commands::{ClientId, Response};
use quorate_protocol::codec::{Encode, Malformed, Reader, Writer};

use super::Message;
use super::flow::SendWindow;
use super::payloads::{Payloads, payload_of};
use crate::transit::{Charge, Transit};

const PIECE_BYTES: usize = 64 << 10;

/// A frame holds about this many bytes of small messages, and as many again from the per-client queues
/// (lanes).
const SHARE_BYTES: usize = 128 << 10;

/// A client's queue (lane) refuses pushed messages beyond this size. Other messages are exempt, since they
/// come one at a time.
const MAX_LANE_BYTES: usize = 32 << 20;

const MAX_MESSAGE_BYTES: usize = 2 << 30;

const TOO_LARGE: Malformed = Malformed("message of a cache's link: too large");
const NO_PAYLOAD: Malformed = Malformed("message of a cache's link: unknown payload");

#[derive(Default)]
struct Lane {
    /// A response is charged in full until its last piece has left, to bound the peer's [`Assembly`].
    messages: VecDeque<(Message, Option<Charge>)>,
    bytes: usize,
}

#[derive(Default)]
pub struct Outbox {
    /// Only the lanes wait for the window.
    pub window: SendWindow,
    frame: Writer,
    payloads: Payloads,
    lanes: BTreeMap<ClientId, Lane>,
    /// The round-robin position: the lowest client id whose lane has not been served in this pass.
    turn: ClientId,
}

impl Outbox {
    pub fn is_empty(&self) -> bool {
        self.frame.is_empty() && self.lanes.is_empty()
    }

    /// Queues a message. Returns false if its client has too much queued; all of that is then dropped.
    pub fn push(&mut self, message: Message, transit: Option<Transit<'_>>) -> bool {
        let size = message.size();
        let must_wait =
            size > PIECE_BYTES || self.frame.len() > SHARE_BYTES || payload_of(&message).is_some();
        let Some(client) = message.client().filter(|client| must_wait || self.lanes.contains_key(client))
        else {
            message.encode(&mut self.frame);
            return true;
        };
        let lane = self.lanes.entry(client).or_default();
        let is_pushed = matches!(message, Message::Response { response: Response::Push(_), .. });
        if is_pushed && lane.bytes > MAX_LANE_BYTES
            || transit.is_some_and(|it| !it.admits(lane.bytes + size, is_pushed))
        {
            for (dropped, _) in &lane.messages {
                self.payloads.remove_receiver(dropped, &mut self.frame);
            }
            self.lanes.remove(&client);
            return false;
        }
        if let Some(bytes) = payload_of(&message) {
            self.payloads.add_receiver(bytes, transit);
            lane.bytes += size;
            lane.messages.push_back((message, transit.map(|it| it.charge(size_of::<Message>()))));
            return true;
        }
        if matches!(message, Message::Request { request: Request::Detach, .. }) {
            // Drop the pieces of a large call: no session is charged for it or awaits its answer any more.
            lane.messages.retain(|(message, _)| !matches!(message, Message::Piece { .. }));
            lane.bytes = lane.messages.iter().map(|(message, _)| message.size()).sum();
        }
        let mut add = |message: Message| {
            let is_last = !matches!(message, Message::Piece { is_last: false, .. });
            lane.bytes += message.size();
            lane.messages.push_back((message, transit.filter(|_| is_last).map(|it| it.charge(size))));
        };
        match size > PIECE_BYTES {
            true => cut(client, &message, &mut add),
            false => add(message),
        }
        true
    }

    /// Dequeues the messages for the next frame, and returns them encoded.
    pub fn next_frame(&mut self) -> Writer {
        let mut frame = std::mem::take(&mut self.frame);
        let full = frame.len() + SHARE_BYTES;
        while frame.len() < full && !self.lanes.is_empty() && self.window.is_open() {
            let Some((&client, lane)) = self.lanes.range_mut(self.turn..).next() else {
                self.turn = 0;
                continue;
            };
            self.turn = client.wrapping_add(1);
            let turn_end = frame.len() + PIECE_BYTES;
            while let Some((message, _)) = lane.messages.front().filter(|_| frame.len() < turn_end) {
                if self.payloads.write(message, PIECE_BYTES, &mut frame) {
                    lane.bytes -= message.size();
                    lane.messages.pop_front();
                }
            }
            if lane.messages.is_empty() {
                self.lanes.remove(&client);
            }
        }
        self.window.on_frame(frame.len());
        frame
    }
}

fn cut(client: ClientId, message: &Message, add: &mut dyn FnMut(Message)) {
    let mut encoded = Writer::new();
    message.encode(&mut encoded);
    let mut left = encoded.len();
    for mut segment in encoded.into_segments() {
        while !segment.is_empty() {
            let bytes = segment.split_to(segment.len().min(PIECE_BYTES));
            left -= bytes.len();
            add(Message::Piece { client, bytes, is_last: left == 0 });
        }
    }
}

/// Reassembles what arrives on a link in parts: each client's large message, and the payloads that pushes
/// share.
#[derive(Default)]
pub struct Assembly {
    pieces: BTreeMap<ClientId, Vec<u8>>,
    arriving: BTreeMap<u64, Vec<u8>>,
    payloads: BTreeMap<u64, Bytes>,
}

impl Assembly {
    /// Takes a received message. Returns it if it is whole, or else the message that it completes, if any.
    pub fn add(&mut self, message: Message) -> Result<Option<Message>, Malformed> {
        let mut begun = message.client().and_then(|client| self.pieces.remove(&client)).unwrap_or_default();
        let Message::Piece { client, bytes, is_last } = message else { return self.resolve(message) };
        if begun.len() > MAX_MESSAGE_BYTES {
            return Err(TOO_LARGE);
        }
        begun.extend_from_slice(&bytes);
        if is_last {
            return Reader::whole(begun.into()).map(Some);
        }
        self.pieces.insert(client, begun);
        Ok(None)
    }

    fn resolve(&mut self, message: Message) -> Result<Option<Message>, Malformed> {
        match message {
            Message::Payload { payload, bytes } => match self.arriving.entry(payload).or_default() {
                begun if begun.len() > MAX_MESSAGE_BYTES => return Err(TOO_LARGE),
                begun => begun.extend_from_slice(&bytes),
            },
            Message::Push { group, client, attachment, payload } => {
                self.payloads.extend(self.arriving.remove(&payload).map(|bytes| (payload, bytes.into())));
                let response = Response::Push(self.payloads.get(&payload).ok_or(NO_PAYLOAD)?.clone());
                return Ok(Some(Message::Response { group, client, attachment, response }));
            }
            Message::Release { payload } => {
                self.arriving.remove(&payload);
                self.payloads.remove(&payload);
            }
            _ => return Ok(Some(message)),
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use quorate_protocol::codec::Decode;

    use super::*;
    use crate::link::flow::ReceiveWindow;

    fn pushed(client: ClientId, len: usize) -> Message {
        Message::Response { group: 1, client, attachment: 1, response: Response::Push(vec![7; len].into()) }
    }

    fn deliver(outbox: &mut Outbox, assembly: &mut Assembly, frames: usize) -> Vec<Message> {
        let mut messages = Vec::new();
        for _ in 0..frames {
            let mut frame = Reader::new(outbox.next_frame().into_bytes());
            while frame.remaining() > 0 {
                messages
                    .extend(Message::decode(&mut frame).and_then(|it| assembly.add(it)).expect("a message"));
            }
        }
        messages
    }

    #[test]
    fn a_large_message_delays_only_its_own_client() {
        let mut outbox = Outbox::default();
        let sent = [pushed(1, 1 << 20), pushed(1, 1), pushed(2, 200_000), pushed(3, 1)];
        assert!(sent.iter().all(|message| outbox.push(message.clone(), None)));
        assert!(
            deliver(&mut outbox, &mut Assembly::default(), 20) == [3, 2, 0, 1].map(|at| sent[at].clone())
        );
        assert!(outbox.is_empty());
    }

    /// Sends 8 MiB over a transport with unbounded buffers. Returns the most bytes that were in those.
    fn most_in_flight(level: u32) -> usize {
        let mut outbox = Outbox::default();
        let mut receiver = ReceiveWindow::default();
        let mut in_flight = VecDeque::from([0]);
        let mut most = 0;
        outbox.push(pushed(1, 8 << 20), None);
        while let Some(bytes) = in_flight.pop_front() {
            let window = &mut outbox.window;
            window.acknowledged_bytes = receiver.on_frame(bytes, level).or(window.acknowledged_bytes);
            in_flight.extend(std::iter::repeat_with(|| outbox.next_frame().len()).take_while(|it| *it > 0));
            most = most.max(in_flight.iter().sum());
        }
        assert!(outbox.is_empty());
        most
    }

    #[test]
    fn a_backlog_stays_in_its_lane_unless_the_receiver_is_too_old_to_acknowledge() {
        assert_eq!([7, 6].map(|level| most_in_flight(level) >> 20), [1, 8]);
    }

    #[test]
    fn small_messages_pass_a_closed_window_and_do_not_starve_the_lanes() {
        let mut outbox = Outbox::default();
        outbox.window.acknowledged_bytes = Some(0);
        (0..10).for_each(|_| outbox.window.on_frame(1 << 20));
        assert!(outbox.push(pushed(1, 100_000), None) && outbox.push(pushed(2, 1), None));
        assert!(deliver(&mut outbox, &mut Assembly::default(), 20) == [pushed(2, 1)]);
        outbox.window.acknowledged_bytes = Some(1 << 20);
        assert!(deliver(&mut outbox, &mut Assembly::default(), 20) == [pushed(1, 100_000)]);
    }

    #[test]
    fn a_full_lane_is_dropped_and_the_link_stays_usable() {
        let mut outbox = Outbox::default();
        let mut assembly = Assembly::default();
        assert!(outbox.push(pushed(1, MAX_LANE_BYTES + (1 << 20)), None));
        assert!(deliver(&mut outbox, &mut assembly, 1).is_empty());
        assert!(!outbox.push(pushed(1, 1), None));
        let sent = [pushed(1, 2), pushed(1, 200_000)];
        assert!(sent.iter().all(|message| outbox.push(message.clone(), None)));
        assert!(deliver(&mut outbox, &mut assembly, 3) == sent);
        assert!(assembly.arriving.is_empty());
    }

    #[test]
    fn each_cache_pays_for_its_own_responses_until_they_are_assembled() {
        let counters = [Default::default(), Default::default()];
        let [busy, quiet] = counters.each_ref().map(|bytes| Transit { bytes, limit: 1 << 20 });
        let mut outbox = Outbox::default();
        let mut assembly = Assembly::default();
        assert!(outbox.push(pushed(1, 1 << 20), Some(busy)));
        assert!(deliver(&mut outbox, &mut assembly, 5).is_empty());
        assert!(!outbox.push(pushed(2, 200_000), Some(busy)));
        assert!(outbox.push(pushed(3, 200_000), Some(quiet)));
        assert_eq!(deliver(&mut outbox, &mut assembly, 20).len(), 2);
        assert_eq!([busy.room(), quiet.room()], [1 << 19; 2]);
    }

    #[test]
    fn the_large_call_of_a_client_that_has_left_is_dropped() {
        let message = |request| Message::Request { group: 1, client: 1, attachment: 1, request };
        let call = quorate_cache::Call { session: None, requests: vec![0; 1 << 20].into(), waited_ms: 0 };
        let mut outbox = Outbox::default();
        let mut assembly = Assembly::default();
        outbox.push(message(Request::Call(call)), None);
        deliver(&mut outbox, &mut assembly, 1);
        outbox.push(message(Request::Detach), None);
        assert!(deliver(&mut outbox, &mut assembly, 1) == [message(Request::Detach)]);
        assert!(outbox.is_empty() && assembly.pieces.is_empty());
    }

    #[test]
    fn a_shared_push_is_sent_and_charged_once() {
        let transit = Transit { bytes: &Default::default(), limit: 2 << 20 };
        let push = Response::Push(vec![7; 1 << 20].into());
        let to = |client| Message::Response { group: 1, client, attachment: 1, response: push.clone() };
        let sent = Vec::from_iter((0..200).flat_map(|client| [to(client), pushed(client, 1)]));
        let mut outbox = Outbox::default();
        let mut assembly = Assembly::default();
        assert!(sent.iter().all(|message| outbox.push(message.clone(), Some(transit))));
        let mut received = deliver(&mut outbox, &mut assembly, 10);
        received.sort_by_key(Message::client);
        assert!(received == sent && assembly.payloads.is_empty());
        assert_eq!(transit.room(), 1 << 20);
    }

    #[test]
    fn a_large_call_is_assembled_from_its_pieces() {
        let call = quorate_cache::Call { session: None, requests: vec![7; 200_000].into(), waited_ms: 0 };
        let sent = Message::Request { group: 1, client: 1, attachment: 1, request: Request::Call(call) };
        let mut outbox = Outbox::default();
        outbox.push(sent.clone(), None);
        assert!(deliver(&mut outbox, &mut Assembly::default(), 3) == [sent]);
    }
}
