//! Sends the bytes of a large pushed message once, however many clients behind a link receive it.
//!
//! Each lane that waits for such a *payload* uses its turns to send the next part. Once the payload is
//! complete, the lanes only refer to it, and the last of them releases it.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_commands::Response;
use quorate_protocol::codec::{Encode, Writer};

use super::message::Message;
use crate::pushes::{Identity, MIN_SHARED_BYTES, identity};
use crate::transit::{Charge, Transit};

struct Payload {
    id: u64,
    unsent: Bytes,
    receivers: usize,
    _charge: Option<Charge>,
}

#[derive(Default)]
pub struct Payloads {
    queued: BTreeMap<Identity, Payload>,
    last_id: u64,
}

pub fn payload_of(message: &Message) -> Option<&Bytes> {
    let Message::Response { response: Response::Push(bytes), .. } = message else { return None };
    (bytes.len() >= MIN_SHARED_BYTES).then_some(bytes)
}

impl Payloads {
    pub fn add_receiver(&mut self, bytes: &Bytes, transit: Option<Transit<'_>>) {
        let payload = self.queued.entry(identity(bytes)).or_insert_with(|| {
            self.last_id += 1;
            let charge = transit.map(|it| it.charge(bytes.len()));
            Payload { id: self.last_id, unsent: bytes.clone(), receivers: 0, _charge: charge }
        });
        payload.receivers += 1;
    }

    pub fn remove_receiver(&mut self, message: &Message, frame: &mut Writer) {
        let Some(key) = payload_of(message).map(identity) else { return };
        let Some(payload) = self.queued.get_mut(&key) else { return };
        payload.receivers -= 1;
        if payload.receivers == 0 {
            Message::Release { payload: payload.id }.encode(frame);
            self.queued.remove(&key);
        }
    }

    /// Writes `message` to `frame` and returns true. If its shared payload is not fully sent yet, writes up
    /// to `part_bytes` of that instead, and returns false.
    pub fn write(&mut self, message: &Message, part_bytes: usize, frame: &mut Writer) -> bool {
        let payload = payload_of(message).and_then(|bytes| self.queued.get_mut(&identity(bytes)));
        match (payload, message) {
            (Some(Payload { id, unsent, .. }), _) if !unsent.is_empty() => {
                let bytes = unsent.split_to(unsent.len().min(part_bytes));
                Message::Payload { payload: *id, bytes }.encode(frame);
                return false;
            }
            (Some(payload), &Message::Response { group, client, attachment, .. }) => {
                Message::Push { group, client, attachment, payload: payload.id }.encode(frame);
                self.remove_receiver(message, frame);
            }
            _ => message.encode(frame),
        }
        true
    }
}
