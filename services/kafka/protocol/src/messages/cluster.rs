//! The messages about brokers, producers and authentication. [`structs`] explains the notation.

use crate::wire::structs;

pub mod api_versions {
    super::structs! {
        Request {
            client_software_name [3..]: String,
            client_software_version [3..]: String,
            cluster_id [5..]: Option<String>,
            node_id [5..]: i32 = -1,
        }
        Response {
            error: Code,
            api_keys: Vec<ResponseApiKey>,
            throttle_ms [1..]: i32,
            #0 supported_features: Vec<ResponseSupportedFeature>,
            #1 finalized_features_epoch: i64 = -1,
            #2 finalized_features: Vec<ResponseFinalizedFeature>,
        }
        ResponseSupportedFeature {
            name: String,
            min_version: i16,
            max_version: i16,
        }
        ResponseFinalizedFeature {
            name: String,
            max_level: i16,
            min_level: i16,
        }
        ResponseApiKey {
            api_key: i16,
            min_version: i16,
            max_version: i16,
        }
    }
}

pub mod metadata {
    super::structs! {
        Request {
            topics: Option<Vec<RequestTopic>>,
            allow_auto_topic_creation [4..]: bool = true,
            include_cluster_authorized_operations [8..=10]: bool,
            include_topic_authorized_operations [8..]: bool,
        }
        RequestTopic {
            topic_id [10..]: u128,
            name: Option<String>,
        }
        Response {
            throttle_ms [3..]: i32,
            brokers: Vec<ResponseBroker>,
            cluster_id [2..]: Option<String>,
            controller_id [1..]: i32 = -1,
            topics: Vec<ResponseTopic>,
            cluster_authorized_operations [8..=10]: i32 = i32::MIN,
            error [13..]: Code,
        }
        ResponseBroker {
            node_id: i32,
            host: String,
            port: i32,
            rack [1..]: Option<String>,
        }
        ResponseTopic {
            error: Code,
            name: Option<String>,
            topic_id [10..]: u128,
            is_internal [1..]: bool,
            partitions: Vec<ResponsePartition>,
            topic_authorized_operations [8..]: i32 = i32::MIN,
        }
        ResponsePartition {
            error: Code,
            index: i32,
            leader_id: i32,
            leader_epoch [7..]: i32 = -1,
            replica_nodes: Vec<i32>,
            isr_nodes: Vec<i32>,
            offline_replicas [5..]: Vec<i32>,
        }
    }
}

pub mod describe_cluster {
    super::structs! {
        Request {
            include_cluster_authorized_operations: bool,
            endpoint_type [1..]: i8 = 1,
            include_fenced_brokers [2..]: bool,
        }
        Response {
            throttle_ms: i32,
            error: Code,
            message: Option<String>,
            endpoint_type [1..]: i8 = 1,
            cluster_id: String,
            controller_id: i32 = -1,
            brokers: Vec<ResponseBroker>,
            cluster_authorized_operations: i32 = i32::MIN,
        }
        ResponseBroker {
            broker_id: i32,
            host: String,
            port: i32,
            rack: Option<String>,
            is_fenced [2..]: bool,
        }
    }
}

pub mod describe_log_dirs {
    super::structs! {
        Request {
            topics: Option<Vec<RequestTopic>>,
        }
        RequestTopic {
            name: String,
            partitions: Vec<i32>,
        }
        Response {
            throttle_ms: i32,
            error [3..]: Code,
            results: Vec<ResponseResult>,
        }
        ResponseResult {
            error: Code,
            log_dir: String,
            topics: Vec<ResponseTopic>,
            total_bytes [4..]: i64 = -1,
            usable_bytes [4..]: i64 = -1,
            is_cordoned [5..]: bool,
        }
        ResponseTopic {
            name: String,
            partitions: Vec<ResponsePartition>,
        }
        ResponsePartition {
            index: i32,
            partition_size: i64,
            offset_lag: i64,
            is_future_key: bool,
        }
    }
}

pub mod init_producer_id {
    super::structs! {
        Request {
            transactional_id: Option<String>,
            transaction_timeout_ms: i32,
            producer_id [3..]: i64 = -1,
            producer_epoch [3..]: i16 = -1,
        }
        Response {
            throttle_ms: i32,
            error: Code,
            producer_id: i64 = -1,
            producer_epoch: i16,
        }
    }
}

pub mod sasl_handshake {
    super::structs! {
        Request {
            mechanism: String,
        }
        Response {
            error: Code,
            mechanisms: Vec<String>,
        }
    }
}

pub mod sasl_authenticate {
    super::structs! {
        Request {
            auth_bytes: Bytes,
        }
        Response {
            error: Code,
            message: Option<String>,
            auth_bytes: Bytes,
            session_lifetime_ms [1..]: i64,
        }
    }
}

pub mod describe_acls {
    super::structs! {
        Request {
            resource_type_filter: i8,
            resource_name_filter: Option<String>,
            pattern_type_filter: i8 = 3,
            principal_filter: Option<String>,
            host_filter: Option<String>,
            operation: i8,
            permission_type: i8,
        }
        Response {
            throttle_ms: i32,
            error: Code,
            message: Option<String>,
            resources: Vec<ResponseResource>,
        }
        ResponseResource {
            resource_type: i8,
            resource_name: String,
            pattern_type: i8 = 3,
            acls: Vec<ResponseAcl>,
        }
        ResponseAcl {
            principal: String,
            host: String,
            operation: i8,
            permission_type: i8,
        }
    }
}
