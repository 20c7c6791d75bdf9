//! The messages about the committed offsets of consumer groups. [`structs`] explains the notation.

use crate::wire::structs;

pub mod offset_commit {
    super::structs! {
        Request {
            group: String,
            generation: i32 = -1,
            member_id: String,
            instance_id [7..]: Option<String>,
            retention_time_ms [0..=4]: i64 = -1,
            topics: Vec<RequestTopic>,
        }
        RequestTopic {
            name [0..=9]: String,
            topic_id [10..]: u128,
            partitions: Vec<RequestPartition>,
        }
        RequestPartition {
            index: i32,
            committed_offset: i64,
            committed_leader_epoch [6..]: i32 = -1,
            committed_metadata: Option<String>,
        }
        Response {
            throttle_ms [3..]: i32,
            topics: Vec<ResponseTopic>,
        }
        ResponseTopic {
            name [0..=9]: String,
            topic_id [10..]: u128,
            partitions: Vec<ResponsePartition>,
        }
        ResponsePartition {
            index: i32,
            error: Code,
        }
    }
}

pub mod offset_fetch {
    super::structs! {
        Request {
            group [0..=7]: String,
            topics [0..=7]: Option<Vec<RequestTopic>>,
            groups [8..]: Vec<RequestGroup>,
            require_stable [7..]: bool,
        }
        RequestTopic {
            name: String,
            indexes: Vec<i32>,
        }
        RequestGroup {
            group: String,
            member_id [9..]: Option<String>,
            member_epoch [9..]: i32 = -1,
            topics: Option<Vec<RequestGroupTopic>>,
        }
        RequestGroupTopic {
            name [0..=9]: String,
            topic_id [10..]: u128,
            indexes: Vec<i32>,
        }
        Response {
            throttle_ms [3..]: i32,
            topics [0..=7]: Vec<ResponseTopic>,
            error [2..=7]: Code,
            groups [8..]: Vec<ResponseGroup>,
        }
        ResponseTopic {
            name: String,
            partitions: Vec<ResponsePartition>,
        }
        ResponsePartition {
            index: i32,
            committed_offset: i64,
            committed_leader_epoch [5..]: i32 = -1,
            metadata: Option<String>,
            error: Code,
        }
        ResponseGroup {
            group: String,
            topics: Vec<ResponseGroupTopic>,
            error: Code,
        }
        ResponseGroupTopic {
            name [0..=9]: String,
            topic_id [10..]: u128,
            partitions: Vec<ResponseGroupTopicPartition>,
        }
        ResponseGroupTopicPartition {
            index: i32,
            committed_offset: i64,
            committed_leader_epoch: i32 = -1,
            metadata: Option<String>,
            error: Code,
        }
    }
}

pub mod offset_delete {
    super::structs! {
        Request {
            group: String,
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
