//! Shares a cache's time between slow calls and quick ones.
//!
//! If slow calls ran back to back, each round trip of every other client would wait for one of them. So while
//! others make quick calls, a slow call is followed by a pause of its own length.

use quorate_commands::ClientId;

/// A shorter call causes no pause.
const MIN_PAUSE_MS: u64 = 20;
const MAX_PAUSE_MS: u64 = 250;

#[derive(Debug, Default)]
pub(super) struct Turns {
    /// When the last slow call began.
    pub slow_ms: u64,
    slow_client: ClientId,
    is_running: bool,
    pause_ends_ms: u64,
    /// Another client has made a quick call since the last slow one.
    is_contended: bool,
}

impl Turns {
    pub fn on_executed(&mut self, client: ClientId, is_slow: bool, began_ms: u64) {
        if is_slow {
            *self = Turns { slow_ms: began_ms, slow_client: client, is_running: true, ..Turns::default() };
        }
        self.is_contended |= client != self.slow_client;
    }

    /// The first step after a slow call shows how long that has taken.
    pub fn on_step(&mut self, now_ms: u64) {
        if core::mem::take(&mut self.is_running) && now_ms >= self.slow_ms + MIN_PAUSE_MS {
            self.pause_ends_ms = now_ms + MAX_PAUSE_MS.min(now_ms - self.slow_ms);
        }
    }

    /// Returns the time until which slow calls wait, if they do.
    pub fn paused_until_ms(&self, now_ms: u64) -> Option<u64> {
        (self.is_contended && now_ms < self.pause_ends_ms).then_some(self.pause_ends_ms)
    }
}
