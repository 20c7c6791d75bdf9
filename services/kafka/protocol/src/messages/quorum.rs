//! The messages that Kafka's controllers serve. [`structs`] explains the notation.

use crate::wire::structs;

pub mod describe_quorum {
    super::structs! {
        Request {
            topics: Vec<RequestTopic>,
        }
        RequestTopic {
            name: String,
            partitions: Vec<RequestPartition>,
        }
        RequestPartition {
            index: i32,
        }
        Response {
            error: Code,
            message [2..]: Option<String>,
            topics: Vec<ResponseTopic>,
            nodes [2..]: Vec<ResponseNode>,
        }
        ResponseTopic {
            name: String,
            partitions: Vec<ResponsePartition>,
        }
        ResponsePartition {
            index: i32,
            error: Code,
            message [2..]: Option<String>,
            leader_id: i32,
            leader_epoch: i32,
            high_watermark: i64,
            current_voters: Vec<ResponseReplica>,
            observers: Vec<ResponseReplica>,
        }
        ResponseReplica {
            replica_id: i32,
            directory_id [2..]: u128,
            log_end_offset: i64,
            last_fetch_timestamp [1..]: i64 = -1,
            last_caught_up_timestamp [1..]: i64 = -1,
        }
        ResponseNode {
            node_id: i32,
            listeners: Vec<ResponseListener>,
        }
        ResponseListener {
            name: String,
            host: String,
            port: u16,
        }
    }
}

pub mod add_raft_voter {
    super::structs! {
        Request {
            cluster_id: Option<String>,
            timeout_ms: i32,
            voter_id: i32,
            directory_id: u128,
            listeners: Vec<RequestListener>,
            ack_when_committed [1..]: bool = true,
        }
        RequestListener {
            name: String,
            host: String,
            port: u16,
        }
        Response {
            throttle_ms: i32,
            error: Code,
            message: Option<String>,
        }
    }
}

pub mod remove_raft_voter {
    super::structs! {
        Request {
            cluster_id: Option<String>,
            voter_id: i32,
            directory_id: u128,
        }
        Response {
            throttle_ms: i32,
            error: Code,
            message: Option<String>,
        }
    }
}

pub mod unregister_broker {
    super::structs! {
        Request {
            broker_id: i32,
        }
        Response {
            throttle_ms: i32,
            error: Code,
            message: Option<String>,
        }
    }
}

pub mod unregister_controller {
    super::structs! {
        Request {
            controller_id: i32,
        }
        Response {
            throttle_ms: i32,
            error: Code,
            message: Option<String>,
        }
    }
}

pub mod update_features {
    super::structs! {
        Request {
            timeout_ms: i32,
            updates: Vec<RequestUpdate>,
            validate_only [1..]: bool,
        }
        RequestUpdate {
            feature: String,
            level: i16,
            allow_downgrade [0]: bool,
            upgrade_type [1..]: i8 = 1,
        }
        Response {
            throttle_ms: i32,
            error: Code,
            message: Option<String>,
            results [0..=1]: Vec<ResponseResult>,
        }
        ResponseResult {
            feature: String,
            error: Code,
            message: Option<String>,
        }
    }
}

pub mod list_config_resources {
    super::structs! {
        Request {
            resource_types [1..]: Vec<i8>,
        }
        Response {
            throttle_ms: i32,
            error: Code,
            resources: Vec<ResponseResource>,
        }
        ResponseResource {
            resource_name: String,
            resource_type [1..]: i8 = 16,
        }
    }
}
