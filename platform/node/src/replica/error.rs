//! Why a request to a replica has failed, whatever the kind of its group.

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    #[error("the replica stops")]
    Stopped,
    #[error("too many requests are in progress")]
    Overloaded,
    /// The client's own deadline has passed.
    #[error("the deadline has passed")]
    DeadlineExceeded,
    #[error("the request timed out")]
    Timeout,
    #[error("the request timed out, possibly because the connections to the other members are lost")]
    TimeoutConnectionLost,
    #[error("the request timed out, possibly because the leader has failed")]
    TimeoutLeaderFailure,
}
