//! Sorts the errors of both clusters by whether they pass without an operator. Each step of a follower can
//! be repeated, whatever it has changed.

use std::fmt::Display;

use quorate_client::ClientError;
use quorate_kafka::Code;
pub use quorate_kafka_client::Failure;

pub(crate) type Result<T> = std::result::Result<T, Failure>;

/// Classifies a refusal of this cluster.
pub(crate) fn of_status(code: tonic::Code, message: impl Display) -> Failure {
    use tonic::Code::{DataLoss, FailedPrecondition, InvalidArgument, PermissionDenied, Unimplemented};
    let is_permanent =
        [DataLoss, FailedPrecondition, InvalidArgument, PermissionDenied, Unimplemented].contains(&code);
    Failure { is_permanent, message: message.to_string() }
}

/// Classifies an error of a call to this cluster.
pub fn of_call(error: ClientError) -> Failure {
    // A failure is printed as one line, but a remedy has a line of its own.
    let message = Vec::from_iter(error.to_string().lines().map(str::trim)).join("; ");
    match error {
        _ if error.is_unimplemented() => {
            Failure::permanent("this needs members of release 0.5 or later (see `quorate upgrade`)")
        }
        ClientError::Refused { code, .. } => of_status(code, message),
        _ => Failure::transient(message),
    }
}

/// Checks an error code of the source.
pub(crate) fn check(code: Code) -> Result<()> {
    let meaning = match code {
        Code::NONE => return Ok(()),
        Code::TOPIC_AUTHORIZATION_FAILED => {
            return Err(Failure::permanent("the source's user needs Read and DescribeConfigs on the topic"));
        }
        Code::GROUP_AUTHORIZATION_FAILED | Code::CLUSTER_AUTHORIZATION_FAILED => {
            return Err(Failure::permanent("the source's user needs Describe on the cluster and the groups"));
        }
        Code::OFFSET_OUT_OF_RANGE => "no longer has the next offset",
        Code::UNKNOWN_TOPIC_OR_PARTITION | Code::UNKNOWN_TOPIC_ID => "does not know the topic",
        // FENCED_LEADER_EPOCH, UNKNOWN_LEADER_EPOCH and OFFSET_NOT_AVAILABLE have the numbers.
        Code::LEADER_NOT_AVAILABLE | Code::NOT_LEADER_OR_FOLLOWER | Code(74 | 75 | 78) => {
            "is changing leaders"
        }
        Code::COORDINATOR_LOAD_IN_PROGRESS | Code::COORDINATOR_NOT_AVAILABLE | Code::NOT_COORDINATOR => {
            "is changing coordinators"
        }
        Code::UNSTABLE_OFFSET_COMMIT => "has an offset in an open transaction",
        _ => "has refused a request",
    };
    Err(Failure::transient(format!("the source {meaning} (Kafka's error {})", code.0)))
}
