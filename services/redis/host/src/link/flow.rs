//! Flow control, which keeps the backlog of a link in its sender's lanes, where small messages overtake.
//!
//! Without it, the buffers of the sockets and of a TLS tunnel take tens of megabytes, in order. Both ends
//! count the payloads of all frames, and the receiver acknowledges its count.

use quorate_kv::levels;

const WINDOW_BYTES: u64 = 1 << 20;
const ACKNOWLEDGE_BYTES: u64 = WINDOW_BYTES / 4;

#[derive(Default)]
pub struct SendWindow {
    sent_bytes: u64,
    /// The value of `sent_bytes` after the last frame in which the lanes could send.
    lanes_end: u64,
    /// `None` until the receiver has shown that it acknowledges.
    pub acknowledged_bytes: Option<u64>,
    pub is_disabled: bool,
}

impl SendWindow {
    /// Returns true if the lanes may send. Small messages alone can fill the window, so the lanes may always
    /// have one frame in flight.
    pub fn is_open(&self) -> bool {
        let has_room = |bytes| bytes >= self.lanes_end || self.sent_bytes - bytes < WINDOW_BYTES;
        self.is_disabled || self.acknowledged_bytes.is_none_or(has_room)
    }

    pub fn on_frame(&mut self, bytes: usize) {
        if self.is_open() {
            self.lanes_end = self.sent_bytes + bytes as u64;
        }
        self.sent_bytes += bytes as u64;
    }
}

#[derive(Default)]
pub struct ReceiveWindow {
    received_bytes: u64,
    acknowledged_bytes: Option<u64>,
}

impl ReceiveWindow {
    /// Counts a frame. Returns the total to acknowledge, if that is due.
    pub fn on_frame(&mut self, bytes: usize, level: u32) -> Option<u64> {
        self.received_bytes += bytes as u64;
        let is_due = match self.acknowledged_bytes {
            Some(bytes) => self.received_bytes - bytes >= ACKNOWLEDGE_BYTES,
            None => level >= levels::CACHE_FLOW_CONTROL,
        };
        is_due.then(|| *self.acknowledged_bytes.insert(self.received_bytes))
    }
}
