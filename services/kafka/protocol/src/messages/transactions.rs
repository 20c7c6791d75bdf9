//! The messages about transactions. [`structs`] explains the notation.

use crate::wire::structs;

pub mod add_partitions_to_txn {
    super::structs! {
        Request {
            transactional_id: String,
            producer_id: i64,
            producer_epoch: i16,
            topics: Vec<RequestTopic>,
        }
        RequestTopic {
            name: String,
            partitions: Vec<i32>,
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
            error: Code,
        }
    }
}

pub mod add_offsets_to_txn {
    super::structs! {
        Request {
            transactional_id: String,
            producer_id: i64,
            producer_epoch: i16,
            group: String,
        }
        Response {
            throttle_ms: i32,
            error: Code,
        }
    }
}

pub mod end_txn {
    super::structs! {
        Request {
            transactional_id: String,
            producer_id: i64,
            producer_epoch: i16,
            committed: bool,
        }
        Response {
            throttle_ms: i32,
            error: Code,
            producer_id [5..]: i64 = -1,
            producer_epoch [5..]: i16 = -1,
        }
    }
}

pub mod txn_offset_commit {
    super::structs! {
        Request {
            transactional_id: String,
            group: String,
            producer_id: i64,
            producer_epoch: i16,
            generation [3..]: i32 = -1,
            member_id [3..]: String,
            instance_id [3..]: Option<String>,
            topics: Vec<RequestTopic>,
        }
        RequestTopic {
            name [0..=5]: String,
            topic_id [6..]: u128,
            partitions: Vec<RequestPartition>,
        }
        RequestPartition {
            index: i32,
            committed_offset: i64,
            committed_leader_epoch [2..]: i32 = -1,
            committed_metadata: Option<String>,
        }
        Response {
            throttle_ms: i32,
            topics: Vec<ResponseTopic>,
        }
        ResponseTopic {
            name [0..=5]: String,
            topic_id [6..]: u128,
            partitions: Vec<ResponsePartition>,
        }
        ResponsePartition {
            index: i32,
            error: Code,
        }
    }
}

pub mod describe_producers {
    super::structs! {
        Request {
            topics: Vec<RequestTopic>,
        }
        RequestTopic {
            name: String,
            indexes: Vec<i32>,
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
            error: Code,
            message: Option<String>,
            active_producers: Vec<ResponseActiveProducer>,
        }
        ResponseActiveProducer {
            producer_id: i64,
            producer_epoch: i32,
            last_sequence: i32 = -1,
            last_timestamp: i64 = -1,
            coordinator_epoch: i32,
            current_txn_start_offset: i64 = -1,
        }
    }
}

pub mod describe_transactions {
    super::structs! {
        Request {
            transactional_ids: Vec<String>,
        }
        Response {
            throttle_ms: i32,
            transaction_states: Vec<ResponseTransactionState>,
        }
        ResponseTransactionState {
            error: Code,
            transactional_id: String,
            transaction_state: String,
            transaction_timeout_ms: i32,
            transaction_start_time_ms: i64,
            producer_id: i64,
            producer_epoch: i16,
            topics: Vec<ResponseTopic>,
        }
        ResponseTopic {
            name: String,
            partitions: Vec<i32>,
        }
    }
}

pub mod list_transactions {
    super::structs! {
        Request {
            state_filters: Vec<String>,
            producer_id_filters: Vec<i64>,
            duration_filter [1..]: i64 = -1,
            transactional_id_pattern [2..]: Option<String>,
        }
        Response {
            throttle_ms: i32,
            error: Code,
            unknown_state_filters: Vec<String>,
            transaction_states: Vec<ResponseTransactionState>,
        }
        ResponseTransactionState {
            transactional_id: String,
            producer_id: i64,
            transaction_state: String,
        }
    }
}

pub mod write_txn_markers {
    super::structs! {
        Request {
            markers: Vec<RequestMarker>,
        }
        RequestMarker {
            producer_id: i64,
            producer_epoch: i16,
            committed: bool,
            topics: Vec<RequestTopic>,
            coordinator_epoch: i32,
            transaction_version [2..]: i8,
        }
        RequestTopic {
            name: String,
            indexes: Vec<i32>,
        }
        Response {
            markers: Vec<ResponseMarker>,
        }
        ResponseMarker {
            producer_id: i64,
            topics: Vec<ResponseTopic>,
        }
        ResponseTopic {
            name: String,
            partitions: Vec<ResponsePartition>,
        }
        ResponsePartition {
            index: i32,
            error: Code,
        }
    }
}
