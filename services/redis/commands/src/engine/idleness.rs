//! The setting `timeout`. The leader does not see reads at followers, or calls on their way. So it only tells
//! the connections that look idle, and each closes if it really is.

use super::Engine;
use crate::contract::{Outgoing, Response};

const CHECK_INTERVAL_MS: u64 = 1_000;

impl Engine {
    pub(super) fn next_idle_check_ms(&self) -> Option<u64> {
        let is_needed = self.settings.idle_timeout_ms > 0 && !self.clients.is_empty();
        is_needed.then_some(self.idle_check_ms + CHECK_INTERVAL_MS)
    }

    pub(super) fn notify_idle_clients(&mut self, now_ms: u64) {
        if self.next_idle_check_ms().is_none_or(|due_ms| now_ms < due_ms) {
            return;
        }
        self.idle_check_ms = now_ms;
        let timeout_ms = self.settings.idle_timeout_ms;
        for client in self.clients.values().flatten().filter(|it| it.active_ms + timeout_ms < now_ms) {
            if client.wait.is_none() && !client.is_subscribed() && !client.profile.origin.is_internal() {
                let response = Response::Idle { timeout_ms };
                self.responses.push(Outgoing { client: client.id, needs: 0, has_written: false, response });
            }
        }
    }
}
