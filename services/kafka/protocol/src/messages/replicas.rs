//! The messages about the replicas of partitions. [`structs`] explains the notation.

use crate::wire::structs;

pub mod describe_topic_partitions {
    use crate::wire::Nullable;

    super::structs! {
        Request {
            topics: Vec<RequestTopic>,
            response_partition_limit: i32 = 2000,
            cursor: Nullable<Cursor>,
        }
        RequestTopic {
            name: String,
        }
        Cursor {
            name: String,
            index: i32,
        }
        Response {
            throttle_ms: i32,
            topics: Vec<ResponseTopic>,
            next_cursor: Nullable<Cursor>,
        }
        ResponseTopic {
            error: Code,
            name: Option<String>,
            topic_id: u128,
            is_internal: bool,
            partitions: Vec<ResponsePartition>,
            topic_authorized_operations: i32 = i32::MIN,
        }
        ResponsePartition {
            error: Code,
            index: i32,
            leader_id: i32,
            leader_epoch: i32 = -1,
            replica_nodes: Vec<i32>,
            isr_nodes: Vec<i32>,
            eligible_leader_replicas: Option<Vec<i32>>,
            last_known_elr: Option<Vec<i32>>,
            offline_replicas: Vec<i32>,
        }
    }
}

pub mod elect_leaders {
    super::structs! {
        Request {
            election_type [1..]: i8,
            topics: Option<Vec<RequestTopic>>,
            timeout_ms: i32,
        }
        RequestTopic {
            name: String,
            indexes: Vec<i32>,
        }
        Response {
            throttle_ms: i32,
            error [1..]: Code,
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
        }
    }
}

pub mod alter_partition_reassignments {
    super::structs! {
        Request {
            timeout_ms: i32,
            allow_replication_factor_change [1..]: bool = true,
            topics: Vec<RequestTopic>,
        }
        RequestTopic {
            name: String,
            partitions: Vec<RequestPartition>,
        }
        RequestPartition {
            index: i32,
            replicas: Option<Vec<i32>>,
        }
        Response {
            throttle_ms: i32,
            allow_replication_factor_change [1..]: bool = true,
            error: Code,
            message: Option<String>,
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
        }
    }
}

pub mod list_partition_reassignments {
    super::structs! {
        Request {
            timeout_ms: i32,
            topics: Option<Vec<RequestTopic>>,
        }
        RequestTopic {
            name: String,
            indexes: Vec<i32>,
        }
        Response {
            throttle_ms: i32,
            error: Code,
            message: Option<String>,
            topics: Vec<ResponseTopic>,
        }
        ResponseTopic {
            name: String,
            partitions: Vec<ResponsePartition>,
        }
        ResponsePartition {
            index: i32,
            replicas: Vec<i32>,
            adding_replicas: Vec<i32>,
            removing_replicas: Vec<i32>,
        }
    }
}

pub mod alter_replica_log_dirs {
    super::structs! {
        Request {
            dirs: Vec<RequestDir>,
        }
        RequestDir {
            path: String,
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
        }
    }
}
