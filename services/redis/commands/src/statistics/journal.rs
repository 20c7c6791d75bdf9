//! The figures of a leader's journal, which `INFO` reports as those of Redis's append-only file.

#[derive(Default)]
pub(crate) struct JournalStatistics {
    pub bytes: u64,
    /// The size after the last rewrite, or at the beginning of the epoch.
    pub base_bytes: Option<u64>,
    pub rewrites: u64,
    pub rewriting_since_ms: Option<u64>,
    pub last_rewrite_ms: Option<u64>,
}

impl JournalStatistics {
    pub fn observe(&mut self, bytes: u64, is_rewriting: bool, now_ms: u64) {
        self.bytes = bytes;
        self.base_bytes.get_or_insert(bytes);
        if is_rewriting {
            self.rewriting_since_ms.get_or_insert(now_ms);
        } else if let Some(since_ms) = self.rewriting_since_ms.take() {
            self.base_bytes = Some(bytes);
            self.rewrites += 1;
            self.last_rewrite_ms = Some(now_ms.saturating_sub(since_ms));
        }
    }
}
