//! The rights that a caller needs for each RPC while authentication is on.
//!
//! [`admission`](super::admission) checks them before a service sees the request. Each request type needs a
//! row in the table below, or its handler does not compile. The rights are the same as in etcd 3.7.

use quorate_api::ApiError;
use quorate_api::proto::{self, etcdserverpb as pb};
use quorate_kv::{Auth, Principal};
use tonic::Streaming;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    Nothing,
    /// The caller needs rights to the keys of the request. The state machine checks these rights when it
    /// executes the request.
    Keys,
    /// The caller may be any authenticated user. If the answer contains keys, the rights to them are checked
    /// as for [`Need::Keys`].
    User,
    /// The caller needs the role `root`, or is an application that administers the keyspace.
    Owner,
    /// The caller needs the role `root`.
    Root,
}

impl Need {
    /// Checks that the caller meets this need. `Need::Keys` always passes here, since keys are checked later.
    ///
    /// # Errors
    /// Fails if the caller lacks the required right, or if a user is required and the credentials are
    /// invalid.
    pub fn check(self, caller: &Result<Principal, ApiError>, auth: &Auth) -> Result<(), ApiError> {
        match self {
            Need::Nothing | Need::Keys => Ok(()),
            Need::User => Ok(auth.check_known(caller.as_ref().map_err(|error| *error)?)?),
            Need::Owner => Ok(auth.check_owner(caller.as_ref().map_err(|error| *error)?)?),
            Need::Root => Ok(auth.check_root(caller.as_ref().map_err(|error| *error)?)?),
        }
    }
}

pub trait Protected: 'static {
    fn need(&self) -> Need;
}

macro_rules! needs {
    ($($need:ident: $package:ident { $($request:ident),* })*) => {
        $($(impl Protected for proto::$package::$request {
            fn need(&self) -> Need {
                Need::$need
            }
        })*)*
    };
}

needs! {
    Nothing: etcdserverpb { AuthenticateRequest, AuthStatusRequest }
    Nothing: quorate { LogOutRequest }
    Keys: etcdserverpb { RangeRequest, PutRequest, DeleteRangeRequest, TxnRequest }
    Keys: v3lockpb { LockRequest, UnlockRequest }
    Keys: v3electionpb { CampaignRequest, ProclaimRequest, ResignRequest, LeaderRequest }
    User: etcdserverpb {
        LeaseGrantRequest, LeaseRevokeRequest, LeaseTimeToLiveRequest, LeaseLeasesRequest, MemberListRequest,
        StatusRequest, AuthUserGetRequest, AuthRoleGetRequest
    }
    Root: etcdserverpb {
        MemberAddRequest, MemberRemoveRequest, MemberUpdateRequest, MemberPromoteRequest,
        DefragmentRequest, HashRequest, HashKvRequest, SnapshotRequest, MoveLeaderRequest, DowngradeRequest,
        AuthEnableRequest, AuthDisableRequest, AuthUserAddRequest, AuthUserListRequest, AuthUserDeleteRequest,
        AuthUserChangePasswordRequest, AuthUserGrantRoleRequest, AuthUserRevokeRoleRequest, AuthRoleAddRequest,
        AuthRoleListRequest, AuthRoleDeleteRequest, AuthRoleGrantPermissionRequest, AuthRoleRevokePermissionRequest
    }
    Owner: etcdserverpb { CompactionRequest }
    Root: quorate {
        KeyspaceCreateRequest, KeyspaceListRequest, KeyspaceSetRequest, KeyspaceDeleteRequest,
        KeyspaceMoveRequest, NodeListRequest, NodeSetRequest, ClusterStatusRequest, ReplicasSetRequest,
        KeyspaceAccessGetRequest, KeyspaceAccessSetRequest, RecoverRequest
    }
}

impl Protected for pb::AlarmRequest {
    /// Any user may list alarms, but raising or clearing one needs the role `root`.
    fn need(&self) -> Need {
        match self.action == pb::alarm_request::AlarmAction::Get as i32 {
            true => Need::User,
            false => Need::Root,
        }
    }
}

/// Users and roles can change while a stream is open. So admission requires nothing, and each message is
/// checked when it is executed.
impl<T: 'static> Protected for Streaming<T> {
    fn need(&self) -> Need {
        Need::Keys
    }
}
