//! The messages about records and their offsets. [`structs`] explains the notation.

use crate::wire::structs;

pub mod produce {
    super::structs! {
        Request {
            transactional_id: Option<String>,
            acks: i16,
            timeout_ms: i32,
            topics: Vec<RequestTopic>,
        }
        RequestTopic {
            name [0..=12]: String,
            topic_id [13..]: u128,
            partitions: Vec<RequestPartition>,
        }
        RequestPartition {
            index: i32,
            records: Records,
        }
        Response {
            topics: Vec<ResponseTopic>,
            throttle_ms: i32,
        }
        ResponseTopic {
            name [0..=12]: String,
            topic_id [13..]: u128,
            partitions: Vec<ResponsePartition>,
        }
        ResponsePartition {
            index: i32,
            error: Code,
            base_offset: i64,
            log_append_time_ms: i64 = -1,
            log_start_offset [5..]: i64 = -1,
            record_errors [8..]: Vec<ResponseRecordError>,
            message [8..]: Option<String>,
        }
        ResponseRecordError {
            batch_index: i32,
            message: Option<String>,
        }
    }
}

pub mod fetch {
    super::structs! {
        Request {
            replica_id [0..=14]: i32 = -1,
            max_wait_ms: i32,
            min_bytes: i32,
            max_bytes: i32 = i32::MAX,
            isolation_level: i8,
            session_id [7..]: i32,
            session_epoch [7..]: i32 = -1,
            topics: Vec<RequestTopic>,
            forgotten_topics [7..]: Vec<RequestForgottenTopic>,
            rack_id [11..]: String,
        }
        RequestTopic {
            name [0..=12]: String,
            topic_id [13..]: u128,
            partitions: Vec<RequestPartition>,
        }
        RequestPartition {
            index: i32,
            current_leader_epoch [9..]: i32 = -1,
            fetch_offset: i64,
            last_fetched_epoch [12..]: i32 = -1,
            log_start_offset [5..]: i64 = -1,
            partition_max_bytes: i32,
        }
        RequestForgottenTopic {
            name [0..=12]: String,
            topic_id [13..]: u128,
            partitions: Vec<i32>,
        }
        Response {
            throttle_ms: i32,
            error [7..]: Code,
            session_id [7..]: i32,
            topics: Vec<ResponseTopic>,
        }
        ResponseTopic {
            name [0..=12]: String,
            topic_id [13..]: u128,
            partitions: Vec<ResponsePartition>,
        }
        ResponsePartition {
            index: i32,
            error: Code,
            high_watermark: i64,
            last_stable_offset: i64 = -1,
            log_start_offset [5..]: i64 = -1,
            aborted_transactions: Option<Vec<ResponseAbortedTransaction>>,
            preferred_read_replica [11..]: i32 = -1,
            records: Records,
        }
        ResponseAbortedTransaction {
            producer_id: i64,
            first_offset: i64,
        }
    }
}

pub mod list_offsets {
    super::structs! {
        Request {
            replica_id: i32,
            isolation_level [2..]: i8,
            topics: Vec<RequestTopic>,
            timeout_ms [10..]: i32,
        }
        RequestTopic {
            name: String,
            partitions: Vec<RequestPartition>,
        }
        RequestPartition {
            index: i32,
            current_leader_epoch [4..]: i32 = -1,
            timestamp: i64,
        }
        Response {
            throttle_ms [2..]: i32,
            topics: Vec<ResponseTopic>,
        }
        ResponseTopic {
            name: String,
            partitions: Vec<ResponsePartition>,
        }
        ResponsePartition {
            index: i32,
            error: Code,
            timestamp: i64 = -1,
            offset: i64 = -1,
            leader_epoch [4..]: i32 = -1,
        }
    }
}

pub mod offset_for_leader_epoch {
    super::structs! {
        Request {
            replica_id [3..]: i32 = -2,
            topics: Vec<RequestTopic>,
        }
        RequestTopic {
            name: String,
            partitions: Vec<RequestPartition>,
        }
        RequestPartition {
            index: i32,
            current_leader_epoch: i32 = -1,
            leader_epoch: i32,
        }
        Response {
            throttle_ms: i32,
            topics: Vec<ResponseTopic>,
        }
        ResponseTopic {
            name: String,
            partitions: Vec<ResponsePartition>,
        }
        ResponsePartition {
            error: Code,
            index: i32,
            leader_epoch: i32 = -1,
            end_offset: i64 = -1,
        }
    }
}

pub mod delete_records {
    super::structs! {
        Request {
            topics: Vec<RequestTopic>,
            timeout_ms: i32,
        }
        RequestTopic {
            name: String,
            partitions: Vec<RequestPartition>,
        }
        RequestPartition {
            index: i32,
            offset: i64,
        }
        Response {
            throttle_ms: i32,
            topics: Vec<ResponseTopic>,
        }
        ResponseTopic {
            name: String,
            partitions: Vec<ResponsePartition>,
        }
        ResponsePartition {
            index: i32,
            low_watermark: i64,
            error: Code,
        }
    }
}
