//! The messages about consumer groups. [`structs`] explains the notation.

use crate::wire::structs;

pub mod find_coordinator {
    super::structs! {
        Request {
            key [0..=3]: String,
            key_type [1..]: i8,
            coordinator_keys [4..]: Vec<String>,
        }
        Response {
            throttle_ms [1..]: i32,
            error [0..=3]: Code,
            message [1..=3]: Option<String>,
            node_id [0..=3]: i32,
            host [0..=3]: String,
            port [0..=3]: i32,
            coordinators [4..]: Vec<ResponseCoordinator>,
        }
        ResponseCoordinator {
            key: String,
            node_id: i32,
            host: String,
            port: i32,
            error: Code,
            message: Option<String>,
        }
    }
}

pub mod join_group {
    super::structs! {
        Request {
            group: String,
            session_timeout_ms: i32,
            rebalance_timeout_ms [1..]: i32 = -1,
            member_id: String,
            instance_id [5..]: Option<String>,
            protocol_type: String,
            protocols: Vec<RequestProtocol>,
            reason [8..]: Option<String>,
        }
        RequestProtocol {
            name: String,
            metadata: Bytes,
        }
        Response {
            throttle_ms [2..]: i32,
            error: Code,
            generation: i32 = -1,
            protocol_type [7..]: Option<String>,
            protocol_name: Option<String>,
            leader: String,
            skip_assignment [9..]: bool,
            member_id: String,
            members: Vec<ResponseMember>,
        }
        ResponseMember {
            member_id: String,
            instance_id [5..]: Option<String>,
            metadata: Bytes,
        }
    }
}

pub mod sync_group {
    super::structs! {
        Request {
            group: String,
            generation: i32,
            member_id: String,
            instance_id [3..]: Option<String>,
            protocol_type [5..]: Option<String>,
            protocol_name [5..]: Option<String>,
            assignments: Vec<RequestAssignment>,
        }
        RequestAssignment {
            member_id: String,
            assignment: Bytes,
        }
        Response {
            throttle_ms [1..]: i32,
            error: Code,
            protocol_type [5..]: Option<String>,
            protocol_name [5..]: Option<String>,
            assignment: Bytes,
        }
    }
}

pub mod heartbeat {
    super::structs! {
        Request {
            group: String,
            generation: i32,
            member_id: String,
            instance_id [3..]: Option<String>,
        }
        Response {
            throttle_ms [1..]: i32,
            error: Code,
        }
    }
}

pub mod leave_group {
    super::structs! {
        Request {
            group: String,
            member_id [0..=2]: String,
            members [3..]: Vec<RequestMember>,
        }
        RequestMember {
            member_id: String,
            instance_id: Option<String>,
            reason [5..]: Option<String>,
        }
        Response {
            throttle_ms [1..]: i32,
            error: Code,
            members [3..]: Vec<ResponseMember>,
        }
        ResponseMember {
            member_id: String,
            instance_id: Option<String>,
            error: Code,
        }
    }
}

pub mod describe_groups {
    super::structs! {
        Request {
            groups: Vec<String>,
            include_authorized_operations [3..]: bool,
        }
        Response {
            throttle_ms [1..]: i32,
            groups: Vec<ResponseGroup>,
        }
        ResponseGroup {
            error: Code,
            message [6..]: Option<String>,
            group: String,
            group_state: String,
            protocol_type: String,
            protocol_data: String,
            members: Vec<ResponseMember>,
            authorized_operations [3..]: i32 = i32::MIN,
        }
        ResponseMember {
            member_id: String,
            instance_id [4..]: Option<String>,
            client_id: String,
            client_host: String,
            member_metadata: Bytes,
            member_assignment: Bytes,
        }
    }
}

pub mod list_groups {
    super::structs! {
        Request {
            states_filter [4..]: Vec<String>,
            types_filter [5..]: Vec<String>,
        }
        Response {
            throttle_ms [1..]: i32,
            error: Code,
            groups: Vec<ResponseGroup>,
        }
        ResponseGroup {
            group: String,
            protocol_type: String,
            group_state [4..]: String,
            group_type [5..]: String,
        }
    }
}

pub mod delete_groups {
    super::structs! {
        Request {
            groups: Vec<String>,
        }
        Response {
            throttle_ms: i32,
            results: Vec<ResponseResult>,
        }
        ResponseResult {
            group: String,
            error: Code,
            message [3..]: Option<String>,
        }
    }
}
