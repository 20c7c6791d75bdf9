//! The messages about topics and their settings. [`structs`] explains the notation.

use crate::wire::structs;

pub mod create_topics {
    super::structs! {
        Request {
            topics: Vec<RequestTopic>,
            timeout_ms: i32 = 60000,
            validate_only: bool,
        }
        RequestTopic {
            name: String,
            num_partitions: i32,
            replication_factor: i16,
            assignments: Vec<RequestAssignment>,
            configs: Vec<RequestConfig>,
        }
        RequestAssignment {
            index: i32,
            broker_ids: Vec<i32>,
        }
        RequestConfig {
            name: String,
            value: Option<String>,
        }
        Response {
            throttle_ms: i32,
            topics: Vec<ResponseTopic>,
        }
        ResponseTopic {
            name: String,
            topic_id [7..]: u128,
            error: Code,
            message: Option<String>,
            num_partitions [5..]: i32 = -1,
            replication_factor [5..]: i16 = -1,
            configs [5..]: Option<Vec<ResponseConfig>>,
        }
        ResponseConfig {
            name: String,
            value: Option<String>,
            read_only: bool,
            config_source: i8 = -1,
            is_sensitive: bool,
        }
    }
}

pub mod delete_topics {
    super::structs! {
        Request {
            topics [6..]: Vec<RequestTopic>,
            topic_names [0..=5]: Vec<String>,
            timeout_ms: i32,
        }
        RequestTopic {
            name: Option<String>,
            topic_id: u128,
        }
        Response {
            throttle_ms: i32,
            topics: Vec<ResponseTopic>,
        }
        ResponseTopic {
            name: Option<String>,
            topic_id [6..]: u128,
            error: Code,
            message [5..]: Option<String>,
        }
    }
}

pub mod create_partitions {
    super::structs! {
        Request {
            topics: Vec<RequestTopic>,
            timeout_ms: i32,
            validate_only: bool,
        }
        RequestTopic {
            name: String,
            count: i32,
            assignments: Option<Vec<RequestAssignment>>,
        }
        RequestAssignment {
            broker_ids: Vec<i32>,
        }
        Response {
            throttle_ms: i32,
            results: Vec<ResponseResult>,
        }
        ResponseResult {
            name: String,
            error: Code,
            message: Option<String>,
        }
    }
}

pub mod describe_configs {
    super::structs! {
        Request {
            resources: Vec<RequestResource>,
            include_synonyms: bool,
            include_documentation [3..]: bool,
        }
        RequestResource {
            resource_type: i8,
            resource_name: String,
            configuration_keys: Option<Vec<String>>,
        }
        Response {
            throttle_ms: i32,
            results: Vec<ResponseResult>,
        }
        ResponseResult {
            error: Code,
            message: Option<String>,
            resource_type: i8,
            resource_name: String,
            configs: Vec<ResponseConfig>,
        }
        ResponseConfig {
            name: String,
            value: Option<String>,
            read_only: bool,
            config_source: i8 = -1,
            is_sensitive: bool,
            synonyms: Vec<ResponseSynonym>,
            config_type [3..]: i8,
            documentation [3..]: Option<String>,
        }
        ResponseSynonym {
            name: String,
            value: Option<String>,
            source: i8,
        }
    }
}

pub mod alter_configs {
    super::structs! {
        Request {
            resources: Vec<RequestResource>,
            validate_only: bool,
        }
        RequestResource {
            resource_type: i8,
            resource_name: String,
            configs: Vec<RequestConfig>,
        }
        RequestConfig {
            name: String,
            value: Option<String>,
        }
        Response {
            throttle_ms: i32,
            results: Vec<ResponseResult>,
        }
        ResponseResult {
            error: Code,
            message: Option<String>,
            resource_type: i8,
            resource_name: String,
        }
    }
}

pub mod incremental_alter_configs {
    super::structs! {
        Request {
            resources: Vec<RequestResource>,
            validate_only: bool,
        }
        RequestResource {
            resource_type: i8,
            resource_name: String,
            configs: Vec<RequestConfig>,
        }
        RequestConfig {
            name: String,
            config_operation: i8,
            value: Option<String>,
        }
        Response {
            throttle_ms: i32,
            results: Vec<ResponseResult>,
        }
        ResponseResult {
            error: Code,
            message: Option<String>,
            resource_type: i8,
            resource_name: String,
        }
    }
}
