//! The calls that the client makes, with the types of their messages.

use std::marker::PhantomData;

use quorate_api::proto::{etcdserverpb, quorate};

/// A call that takes a `Q` and returns an `A`, or a stream of them.
pub(crate) struct Method<Q, A> {
    pub(super) path: &'static str,
    types: PhantomData<fn(Q) -> A>,
}

const fn at<Q, A>(path: &'static str) -> Method<Q, A> {
    Method { path, types: PhantomData }
}

macro_rules! methods {
    ($package:ident $prefix:literal: $($name:ident $path:literal $request:ident $response:ident)*) => {
        $(pub(crate) const $name: Method<$package::$request, $package::$response> = at(concat!($prefix, $path));)*
    };
}

methods! {
    quorate "/quorate.v1.":
    KEYSPACE_CREATE "Keyspaces/KeyspaceCreate" KeyspaceCreateRequest KeyspaceCreateResponse
    KEYSPACE_LIST "Keyspaces/KeyspaceList" KeyspaceListRequest KeyspaceListResponse
    KEYSPACE_SET "Keyspaces/KeyspaceSet" KeyspaceSetRequest KeyspaceSetResponse
    KEYSPACE_DELETE "Keyspaces/KeyspaceDelete" KeyspaceDeleteRequest KeyspaceDeleteResponse
    KEYSPACE_MOVE "Keyspaces/KeyspaceMove" KeyspaceMoveRequest KeyspaceMoveResponse
    KEYSPACE_LOAD "Keyspaces/KeyspaceLoad" KeyspaceLoadRequest KeyspaceLoadResponse
    NODE_LIST "Keyspaces/NodeList" NodeListRequest NodeListResponse
    NODE_SET "Keyspaces/NodeSet" NodeSetRequest NodeSetResponse

    TRANSACTION_COMMIT "Transactions/TransactionCommit" TransactionCommitRequest TransactionCommitResponse
    TRANSACTION_LIST "Transactions/TransactionList" TransactionListRequest TransactionListResponse
}

methods! {
    etcdserverpb "/etcdserverpb.":
    RANGE "KV/Range" RangeRequest RangeResponse
    PUT "KV/Put" PutRequest PutResponse
    DELETE_RANGE "KV/DeleteRange" DeleteRangeRequest DeleteRangeResponse
    TXN "KV/Txn" TxnRequest TxnResponse
    COMPACT "KV/Compact" CompactionRequest CompactionResponse

    WATCH "Watch/Watch" WatchRequest WatchResponse

    LEASE_GRANT "Lease/LeaseGrant" LeaseGrantRequest LeaseGrantResponse
    LEASE_REVOKE "Lease/LeaseRevoke" LeaseRevokeRequest LeaseRevokeResponse
    LEASE_KEEP_ALIVE "Lease/LeaseKeepAlive" LeaseKeepAliveRequest LeaseKeepAliveResponse
    LEASE_TIME_TO_LIVE "Lease/LeaseTimeToLive" LeaseTimeToLiveRequest LeaseTimeToLiveResponse
    LEASE_LEASES "Lease/LeaseLeases" LeaseLeasesRequest LeaseLeasesResponse

    MEMBER_ADD "Cluster/MemberAdd" MemberAddRequest MemberAddResponse
    MEMBER_REMOVE "Cluster/MemberRemove" MemberRemoveRequest MemberRemoveResponse
    MEMBER_UPDATE "Cluster/MemberUpdate" MemberUpdateRequest MemberUpdateResponse
    MEMBER_PROMOTE "Cluster/MemberPromote" MemberPromoteRequest MemberPromoteResponse
    MEMBER_LIST "Cluster/MemberList" MemberListRequest MemberListResponse

    ALARM "Maintenance/Alarm" AlarmRequest AlarmResponse
    STATUS "Maintenance/Status" StatusRequest StatusResponse
    DEFRAGMENT "Maintenance/Defragment" DefragmentRequest DefragmentResponse
    HASH_KV "Maintenance/HashKV" HashKvRequest HashKvResponse
    SNAPSHOT "Maintenance/Snapshot" SnapshotRequest SnapshotResponse
    MOVE_LEADER "Maintenance/MoveLeader" MoveLeaderRequest MoveLeaderResponse
    DOWNGRADE "Maintenance/Downgrade" DowngradeRequest DowngradeResponse

    AUTH_ENABLE "Auth/AuthEnable" AuthEnableRequest AuthEnableResponse
    AUTH_DISABLE "Auth/AuthDisable" AuthDisableRequest AuthDisableResponse
    AUTH_STATUS "Auth/AuthStatus" AuthStatusRequest AuthStatusResponse
    AUTHENTICATE "Auth/Authenticate" AuthenticateRequest AuthenticateResponse
    USER_ADD "Auth/UserAdd" AuthUserAddRequest AuthUserAddResponse
    USER_GET "Auth/UserGet" AuthUserGetRequest AuthUserGetResponse
    USER_LIST "Auth/UserList" AuthUserListRequest AuthUserListResponse
    USER_DELETE "Auth/UserDelete" AuthUserDeleteRequest AuthUserDeleteResponse
    USER_CHANGE_PASSWORD "Auth/UserChangePassword" AuthUserChangePasswordRequest AuthUserChangePasswordResponse
    USER_GRANT_ROLE "Auth/UserGrantRole" AuthUserGrantRoleRequest AuthUserGrantRoleResponse
    USER_REVOKE_ROLE "Auth/UserRevokeRole" AuthUserRevokeRoleRequest AuthUserRevokeRoleResponse
    ROLE_ADD "Auth/RoleAdd" AuthRoleAddRequest AuthRoleAddResponse
    ROLE_GET "Auth/RoleGet" AuthRoleGetRequest AuthRoleGetResponse
    ROLE_LIST "Auth/RoleList" AuthRoleListRequest AuthRoleListResponse
    ROLE_DELETE "Auth/RoleDelete" AuthRoleDeleteRequest AuthRoleDeleteResponse
    ROLE_GRANT "Auth/RoleGrantPermission" AuthRoleGrantPermissionRequest AuthRoleGrantPermissionResponse
    ROLE_REVOKE "Auth/RoleRevokePermission" AuthRoleRevokePermissionRequest AuthRoleRevokePermissionResponse
}
