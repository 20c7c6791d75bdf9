//! The messages about delegation tokens. [`structs`] explains the notation.

use crate::wire::structs;

pub mod create_delegation_token {
    super::structs! {
        Request {
            owner_type [3..]: Option<String>,
            owner_name [3..]: Option<String>,
            renewers: Vec<Principal>,
            max_lifetime_ms: i64,
        }
        Principal {
            principal_type: String,
            name: String,
        }
        Response {
            error: Code,
            owner_type: String,
            owner_name: String,
            requester_type [3..]: String,
            requester_name [3..]: String,
            issue_timestamp_ms: i64 = -1,
            expiry_timestamp_ms: i64 = -1,
            max_timestamp_ms: i64 = -1,
            token_id: String,
            hmac: Bytes,
            throttle_ms: i32,
        }
    }
}

pub mod renew_delegation_token {
    super::structs! {
        Request {
            hmac: Bytes,
            period_ms: i64,
        }
        Response {
            error: Code,
            expiry_timestamp_ms: i64 = -1,
            throttle_ms: i32,
        }
    }
}

pub mod expire_delegation_token {
    super::structs! {
        Request {
            hmac: Bytes,
            period_ms: i64,
        }
        Response {
            error: Code,
            expiry_timestamp_ms: i64 = -1,
            throttle_ms: i32,
        }
    }
}

pub mod describe_delegation_token {
    super::structs! {
        Request {
            owners: Option<Vec<Principal>>,
        }
        Principal {
            principal_type: String,
            name: String,
        }
        Response {
            error: Code,
            tokens: Vec<ResponseToken>,
            throttle_ms: i32,
        }
        ResponseToken {
            owner_type: String,
            owner_name: String,
            requester_type [3..]: String,
            requester_name [3..]: String,
            issue_timestamp_ms: i64 = -1,
            expiry_timestamp_ms: i64 = -1,
            max_timestamp_ms: i64 = -1,
            token_id: String,
            hmac: Bytes,
            renewers: Vec<Principal>,
        }
    }
}
