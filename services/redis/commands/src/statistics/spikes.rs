//! The history of one event of the latency monitor.

use alloc::collections::VecDeque;

const MAX_SAMPLES: usize = 160;

#[derive(Default)]
pub(crate) struct Spikes {
    /// A second of Unix time and its longest spike in milliseconds. The oldest comes first.
    pub samples: VecDeque<[u64; 2]>,
    pub max_ms: u64,
}

impl Spikes {
    pub fn add(&mut self, unix_seconds: u64, duration_ms: u64) {
        let earlier_ms = self.samples.pop_back_if(|last| last[0] == unix_seconds).map_or(0, |last| last[1]);
        if self.samples.len() == MAX_SAMPLES {
            self.samples.pop_front();
        }
        self.samples.push_back([unix_seconds, duration_ms.max(earlier_ms)]);
        self.max_ms = self.max_ms.max(duration_ms);
    }
}
