//! The messages of the consumer protocol (KIP-848), and the one by which a share consumer is refused.
//! [`structs`] explains the notation.

use crate::wire::structs;

pub mod consumer_group_heartbeat {
    use crate::wire::Nullable;

    super::structs! {
        Request {
            group: String,
            member_id: String,
            member_epoch: i32,
            instance_id: Option<String>,
            rack_id: Option<String>,
            rebalance_timeout_ms: i32 = -1,
            subscribed_topic_names: Option<Vec<String>>,
            subscribed_topic_regex [1..]: Option<String>,
            server_assignor: Option<String>,
            topic_partitions: Option<Vec<TopicPartitions>>,
        }
        TopicPartitions {
            topic_id: u128,
            partitions: Vec<i32>,
        }
        Response {
            throttle_ms: i32,
            error: Code,
            message: Option<String>,
            member_id: Option<String>,
            member_epoch: i32,
            heartbeat_interval_ms: i32,
            assignment: Nullable<ResponseAssignment>,
        }
        ResponseAssignment {
            topic_partitions: Vec<TopicPartitions>,
        }
    }
}

pub mod consumer_group_describe {
    super::structs! {
        Request {
            groups: Vec<String>,
            include_authorized_operations: bool,
        }
        Response {
            throttle_ms: i32,
            groups: Vec<ResponseGroup>,
        }
        ResponseGroup {
            error: Code,
            message: Option<String>,
            group: String,
            group_state: String,
            group_epoch: i32,
            assignment_epoch: i32,
            assignor_name: String,
            members: Vec<ResponseMember>,
            authorized_operations: i32 = i32::MIN,
        }
        ResponseMember {
            member_id: String,
            instance_id: Option<String>,
            rack_id: Option<String>,
            member_epoch: i32,
            client_id: String,
            client_host: String,
            subscribed_topic_names: Vec<String>,
            subscribed_topic_regex: Option<String>,
            assignment: ResponseAssignment,
            target_assignment: ResponseAssignment,
            member_type [1..]: i8 = -1,
        }
        ResponseAssignment {
            topic_partitions: Vec<ResponseTopic>,
        }
        ResponseTopic {
            topic_id: u128,
            name: String,
            partitions: Vec<i32>,
        }
    }
}

pub mod share_group_heartbeat {
    pub use super::consumer_group_heartbeat::Response;

    super::structs! {
        Request {
            group: String,
            member_id: String,
            member_epoch: i32,
            rack_id: Option<String>,
            subscribed_topic_names: Option<Vec<String>>,
        }
    }
}
