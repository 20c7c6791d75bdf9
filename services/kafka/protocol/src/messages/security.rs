//! The messages that change ACLs, and those about quotas and SCRAM credentials. [`structs`] explains the
//! notation.

use crate::wire::structs;

pub mod create_acls {
    super::structs! {
        Request {
            creations: Vec<RequestCreation>,
        }
        RequestCreation {
            resource_type: i8,
            resource_name: String,
            pattern_type: i8 = 3,
            principal: String,
            host: String,
            operation: i8,
            permission_type: i8,
        }
        Response {
            throttle_ms: i32,
            results: Vec<ResponseResult>,
        }
        ResponseResult {
            error: Code,
            message: Option<String>,
        }
    }
}

pub mod delete_acls {
    super::structs! {
        Request {
            filters: Vec<crate::messages::describe_acls::Request>,
        }
        Response {
            throttle_ms: i32,
            results: Vec<ResponseResult>,
        }
        ResponseResult {
            error: Code,
            message: Option<String>,
            acls: Vec<ResponseAcl>,
        }
        ResponseAcl {
            error: Code,
            message: Option<String>,
            resource_type: i8,
            resource_name: String,
            pattern_type: i8 = 3,
            principal: String,
            host: String,
            operation: i8,
            permission_type: i8,
        }
    }
}

pub mod describe_client_quotas {
    super::structs! {
        Request {
            components: Vec<RequestComponent>,
            strict: bool,
        }
        RequestComponent {
            entity_type: String,
            match_type: i8,
            name: Option<String>,
        }
        Response {
            throttle_ms: i32,
            error: Code,
            message: Option<String>,
            entries: Option<Vec<ResponseEntry>>,
        }
        ResponseEntry {
            entity: Vec<super::alter_client_quotas::Entity>,
            values: Vec<ResponseValue>,
        }
        ResponseValue {
            key: String,
            value: f64,
        }
    }
}

pub mod alter_client_quotas {
    super::structs! {
        Request {
            entries: Vec<RequestEntry>,
            validate_only: bool,
        }
        RequestEntry {
            entity: Vec<Entity>,
            ops: Vec<RequestOp>,
        }
        Entity {
            entity_type: String,
            name: Option<String>,
        }
        RequestOp {
            key: String,
            value: f64,
            remove: bool,
        }
        Response {
            throttle_ms: i32,
            entries: Vec<ResponseEntry>,
        }
        ResponseEntry {
            error: Code,
            message: Option<String>,
            entity: Vec<Entity>,
        }
    }
}

pub mod describe_user_scram_credentials {
    super::structs! {
        Request {
            users: Option<Vec<RequestUser>>,
        }
        RequestUser {
            name: String,
        }
        Response {
            throttle_ms: i32,
            error: Code,
            message: Option<String>,
            results: Vec<ResponseResult>,
        }
        ResponseResult {
            user: String,
            error: Code,
            message: Option<String>,
            credentials: Vec<ResponseCredential>,
        }
        ResponseCredential {
            mechanism: i8,
            iterations: i32,
        }
    }
}

pub mod alter_user_scram_credentials {
    super::structs! {
        Request {
            deletions: Vec<RequestDeletion>,
            upsertions: Vec<RequestUpsertion>,
        }
        RequestDeletion {
            name: String,
            mechanism: i8,
        }
        RequestUpsertion {
            name: String,
            mechanism: i8,
            iterations: i32,
            salt: Bytes,
            salted_password: Bytes,
        }
        Response {
            throttle_ms: i32,
            results: Vec<ResponseResult>,
        }
        ResponseResult {
            user: String,
            error: Code,
            message: Option<String>,
        }
    }
}
