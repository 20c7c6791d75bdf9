//! The end of a router that its member gives up. Like a [`Connection`](quorate_cache::Connection), it winds
//! down if a reply is [owed](Pops), and is abandoned otherwise.

use alloc::vec::Vec;

use bytes::Bytes;
use quorate_commands::{Pops, has_pop};
use quorate_resp::{Framer, split_request};

use super::Router;
use crate::output::Output;
use crate::round::Shape;

impl Router {
    /// Drops the input and the output, and begins to close. Calls that pop are cancelled, and their outcome
    /// is awaited. The host polls on until [`Status::Closed`](super::Status::Closed), and then takes the
    /// pops.
    pub fn abandon(&mut self) {
        self.lanes.iter_mut().for_each(|lane| lane.connection.abandon());
        self.framer = Framer::default();
        self.requests = Bytes::new();
        self.output = Output::default();
        self.round.cut = Some(0);
        self.is_closing = true;
        self.is_abandoned = true;
    }

    /// Returns true if a reply that is owed has not been written, or a call in progress may bring one.
    pub fn owes_reply(&self) -> bool {
        !self.is_abandoned && self.pops.is_owed() || self.must_finish_round()
    }

    pub(super) fn must_finish_round(&self) -> bool {
        !self.is_abandoned
            && (self.round.is_owed || self.lanes.iter().any(|lane| lane.connection.owes_reply()))
    }

    /// Starts no further call, and closes after the replies of those in progress.
    pub fn wind_down(&mut self) {
        self.framer = Framer::default();
        self.requests = Bytes::new();
        self.transaction = None;
        self.is_closing = true;
        self.is_winding_down = true;
    }

    /// Returns true if the buffers have only what the router must keep.
    pub fn is_pinned(&self) -> bool {
        self.is_winding_down && self.owes_reply()
    }

    /// See [`Connection::set_congested`](quorate_cache::Connection::set_congested).
    pub fn set_congested(&mut self, is_congested: bool) {
        self.is_congested = is_congested;
    }

    /// Returns true if a pop has been executed, or may be, whose reply has not been written.
    pub fn has_pops(&self) -> bool {
        !self.pops.is_empty() || self.round.parts.iter().any(|part| has_pop(&part.request))
    }

    /// Includes the pops whose replies have waited for their turn.
    pub fn take_pops(&mut self) -> Pops {
        for part in 0..self.round.parts.len() {
            self.note_pop(part);
            self.round.take_reply(part);
        }
        core::mem::take(&mut self.pops)
    }

    /// Notes a part whose reply is the next output.
    pub(super) fn note_pop(&mut self, part: usize) {
        let part = &self.round.parts[part];
        let is_plain = matches!(part.shape, Shape::Single | Shape::Prefixed) && !self.round.has_expiring_pop;
        if !is_plain || self.round.jobs[part.job].is_muted {
            return;
        }
        let mut args = Vec::new();
        let mut rest = &part.request[..];
        while let Some(later) = split_request(rest, &mut args) {
            if later.is_empty() {
                return self.pops.note(0, &args, &part.reply, self.output.bytes);
            }
            rest = later;
        }
    }
}
