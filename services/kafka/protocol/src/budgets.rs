//! The parts of a member's memory for requests that are set aside for Kafka's clients: half of it in all.
//!
//! Each purpose has its own part, so that neither S3 nor consumers can make a producer wait.

use quorate_budget::{Budget, Memory};

/// A response of at most this size takes nothing of a budget. A connection has only one at a time.
pub(crate) const SMALL_RESPONSE_BYTES: usize = 64 << 10;

/// A request of at most this size never waits for a budget, unless it is read ahead.
pub(crate) const SMALL_REQUEST_BYTES: usize = 16 << 10;

pub(crate) struct Budgets {
    /// All requests but `Fetch`.
    pub requests: Budget,
    /// Their responses, until the client has read them.
    pub responses: Budget,
    /// `Fetch` requests, which may wait for long. Fetch sessions take what is spare of it.
    pub fetch_requests: Budget,
    pub fetch_responses: Budget,
    /// The decompression of producers' batches of the usual sizes.
    pub validation: Budget,
    /// Rare work that needs much memory for a moment, such as the decompression of a batch of any size.
    pub bulk: Budget,
    /// The records of fetches while they are read. It is never held while waiting for a client.
    pub reads: Budget,
}

impl Budgets {
    /// A member without a Kafka port sets nothing aside.
    pub fn new(Memory { bodies, blocks }: &Memory, is_listening: bool) -> Self {
        let all_bytes = bodies.usage().limit + blocks.usage().limit;
        let part = |whole: &Budget, name, shares: usize| match is_listening {
            true => whole.set_aside(name, all_bytes / 32 * shares),
            false => whole.clone(),
        };
        Budgets {
            requests: part(bodies, "kafka_request_bytes", 2),
            responses: part(bodies, "kafka_response_bytes", 1),
            fetch_requests: part(bodies, "kafka_fetch_request_bytes", 1),
            fetch_responses: part(blocks, "kafka_fetch_response_bytes", 7),
            validation: part(blocks, "kafka_validation_bytes", 1),
            bulk: part(blocks, "kafka_bulk_bytes", 2),
            reads: part(blocks, "kafka_read_bytes", 2),
        }
    }

    /// Returns the maximum size of the batches in a fetch's response, unless it has a single batch. It falls
    /// as unread responses add up, so that there is room for many more.
    pub fn fetch_bytes(&self) -> usize {
        let usage = self.fetch_responses.usage();
        match usage.used {
            used if used <= usage.limit / 4 => 8 << 20,
            used if used <= usage.limit / 2 => 1 << 20,
            _ => SMALL_RESPONSE_BYTES / 4 * 3,
        }
    }
}
