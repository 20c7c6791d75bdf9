//! The end of a connection that its member gives up. What it has taken from the cache must not be lost.
//!
//! If a reply is [owed](Pops), the connection *winds down*: it executes nothing more, but keeps its output.
//! Otherwise, or if the client has gone, it is *abandoned*, and its pops are undone.

use bytes::Bytes;
use quorate_commands::{Pops, has_pop, may_take};
use quorate_resp::Framer;

use super::{Connection, Step};

impl Connection {
    /// Drops the input and the output, and begins to close. A call that pops is cancelled, and its outcome is
    /// awaited. The host polls on until [`Step::Close`], and then takes the pops.
    pub fn abandon(&mut self) {
        self.is_closed = !self.awaits_pop();
        self.is_abandoned = true;
        self.framer = Framer::default();
        self.output.clear();
        self.output_bytes = 0;
        self.written_bytes = 0;
        self.pushed_bytes = 0;
    }

    /// Returns true if the output has a reply that is owed, or the call in progress may bring one.
    pub fn owes_reply(&self) -> bool {
        !self.is_abandoned
            && (self.pops.is_owed() || self.is_calling && !self.is_closed && may_take(&self.requests))
    }

    pub fn wind_down(&mut self) {
        self.is_winding_down = true;
    }

    /// Returns true if the buffers have only what the connection must keep.
    pub fn is_pinned(&self) -> bool {
        self.is_winding_down && self.owes_reply()
    }

    /// In a congestion, a call has one request, and waits until all output is written. So no large read joins
    /// a reply that is owed, and what connections must keep stays bounded.
    pub fn set_congested(&mut self, is_congested: bool) {
        self.is_congested = is_congested;
    }

    /// Returns the cancellation of the call in progress, if that is due. Closes once that call has ended.
    pub(super) fn continue_ending(&mut self) -> Option<Step> {
        if self.is_winding_down {
            self.framer = Framer::default();
            if !self.is_calling {
                self.requests = Bytes::new();
            }
        }
        if (self.is_abandoned || self.is_winding_down)
            && !self.is_closed
            && let Some(step) = self.cancel_blocking()
        {
            return Some(step);
        }
        self.is_closed |= (self.is_cancelled || self.is_winding_down) && !self.is_calling;
        None
    }

    /// Returns true if the call in progress may pop.
    pub fn awaits_pop(&self) -> bool {
        self.is_calling && !self.is_closed && has_pop(&self.requests)
    }

    /// Returns true if a pop has been executed, or may be, whose reply has not been written.
    pub fn has_pops(&self) -> bool {
        !self.pops.is_empty() || self.awaits_pop()
    }

    pub fn take_pops(&mut self) -> Pops {
        core::mem::take(&mut self.pops)
    }
}
