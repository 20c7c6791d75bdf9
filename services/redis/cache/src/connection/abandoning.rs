//! The end of a connection whose client gets no further replies. What it has popped must not be lost.

use quorate_commands::{Pops, has_pop};
use quorate_resp::Framer;

use super::Connection;

impl Connection {
    /// Drops the input and the output, and begins to close. A call that pops is cancelled, and its outcome is
    /// awaited. The host polls on until [`Step::Close`](super::Step::Close), and then takes the pops.
    pub fn abandon(&mut self) {
        self.is_closed = !self.awaits_pop();
        self.is_abandoned = true;
        self.framer = Framer::default();
        self.output.clear();
        self.output_bytes = 0;
        self.written_bytes = 0;
        self.pushed_bytes = 0;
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
