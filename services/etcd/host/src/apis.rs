//! The routes of etcd's API, with the paths from the annotations in etcd's proto files, and those for
//! keyspaces and members. Their rights are in `services/etcd/host/src/grpc/needs.rs`.

use quorate_admin::{Api, Reach, Route, detail};
use quorate_api::proto::{etcdserverpb as etcd, quorate as pb, v3electionpb, v3lockpb};
use quorate_node::Cluster;

pub const APIS: &[Api] = &[
    Api { name: etcd::kv_server::NAME, dispatch: None, routes: KV },
    Api { name: etcd::watch_server::NAME, dispatch: None, routes: WATCH },
    Api { name: etcd::lease_server::NAME, dispatch: None, routes: LEASE },
    Api { name: etcd::cluster_server::NAME, dispatch: None, routes: CLUSTER },
    Api { name: etcd::maintenance_server::NAME, dispatch: None, routes: MAINTENANCE },
    Api { name: etcd::auth_server::NAME, dispatch: None, routes: AUTH },
    Api { name: v3lockpb::lock_server::NAME, dispatch: None, routes: LOCK },
    Api { name: v3electionpb::election_server::NAME, dispatch: None, routes: ELECTION },
    Api { name: pb::access_server::NAME, dispatch: None, routes: ACCESS },
    Api { name: pb::keyspaces_server::NAME, dispatch: None, routes: KEYSPACES },
    Api { name: pb::operations_server::NAME, dispatch: None, routes: OPERATIONS },
];

const KV: &[Route] = &[
    Route::new("Range", "kv/range").open(),
    Route::new("Put", "kv/put").open(),
    Route::new("DeleteRange", "kv/deleterange").open(),
    Route::new("Txn", "kv/txn").open(),
    Route::new("Compact", "kv/compaction").open(),
    Route::new("RangeStream", "").open(),
];

const WATCH: &[Route] = &[Route::new("Watch", "watch").open()];

const LEASE: &[Route] = &[
    Route::new("LeaseGrant", "lease/grant").open(),
    Route::new("LeaseRevoke", "lease/revoke").open(),
    Route::new("LeaseRevoke", "kv/lease/revoke").open(),
    Route::new("LeaseKeepAlive", "lease/keepalive").open(),
    Route::new("LeaseTimeToLive", "lease/timetolive").open(),
    Route::new("LeaseTimeToLive", "kv/lease/timetolive").open(),
    Route::new("LeaseLeases", "lease/leases").open(),
    Route::new("LeaseLeases", "kv/lease/leases").open(),
];

const CLUSTER: &[Route] = &[
    Route::new("MemberAdd", "cluster/member/add")
        .event("member add", detail!(|it: etcd::MemberAddRequest| it.peer_ur_ls.join(","))),
    Route::new("MemberRemove", "cluster/member/remove").event(
        "member remove",
        detail!(|it: etcd::MemberRemoveRequest, cluster| cluster.members().name_of(it.id)),
    ),
    Route::new("MemberUpdate", "cluster/member/update").event(
        "member update",
        detail!(|it: etcd::MemberUpdateRequest, cluster| format!(
            "{} {}",
            cluster.members().name_of(it.id),
            it.peer_ur_ls.join(",")
        )),
    ),
    Route::new("MemberList", "cluster/member/list").open(),
    Route::new("MemberPromote", "cluster/member/promote").event(
        "member promote",
        detail!(|it: etcd::MemberPromoteRequest, cluster| cluster.members().name_of(it.id)),
    ),
];

const MAINTENANCE: &[Route] = &[
    Route::new("Alarm", "maintenance/alarm")
        .open()
        .event("alarm", detail!(|it: etcd::AlarmRequest| alarm(it))),
    Route::new("Status", "maintenance/status").open(),
    Route::new("Defragment", "maintenance/defragment").open().event("defrag", detail!()),
    Route::new("Hash", "maintenance/hash").open(),
    Route::new("HashKV", "maintenance/hashkv").open(),
    Route::new("Snapshot", "maintenance/snapshot").open().event("snapshot save", detail!()),
    Route::new("MoveLeader", "maintenance/transfer-leadership").open().event(
        "move-leader",
        detail!(|it: etcd::MoveLeaderRequest, cluster| cluster.members().name_of(it.target_id)),
    ),
    Route::new("Downgrade", "maintenance/downgrade")
        .open()
        .event("downgrade", detail!(|it: etcd::DowngradeRequest| downgrade(it))),
];

const AUTH: &[Route] = &[
    Route::new("AuthEnable", "auth/enable").withdraws_rights().event("auth enable", detail!()),
    Route::new("AuthDisable", "auth/disable").event("auth disable", detail!()),
    Route::new("AuthStatus", "auth/status").open(),
    Route::new("Authenticate", "auth/authenticate").open(),
    Route::new("UserAdd", "auth/user/add")
        .event("user add", detail!(|it: etcd::AuthUserAddRequest| it.name.clone())),
    Route::new("UserGet", "auth/user/get").open(),
    Route::new("UserList", "auth/user/list").open(),
    Route::new("UserDelete", "auth/user/delete")
        .withdraws_rights()
        .event("user delete", detail!(|it: etcd::AuthUserDeleteRequest| it.name.clone())),
    Route::new("UserChangePassword", "auth/user/changepw")
        .withdraws_rights()
        .event("user passwd", detail!(|it: etcd::AuthUserChangePasswordRequest| it.name.clone())),
    Route::new("UserGrantRole", "auth/user/grant").event(
        "user grant-role",
        detail!(|it: etcd::AuthUserGrantRoleRequest| format!("{} {}", it.user, it.role)),
    ),
    Route::new("UserRevokeRole", "auth/user/revoke").withdraws_rights().event(
        "user revoke-role",
        detail!(|it: etcd::AuthUserRevokeRoleRequest| format!("{} {}", it.name, it.role)),
    ),
    Route::new("RoleAdd", "auth/role/add")
        .event("role add", detail!(|it: etcd::AuthRoleAddRequest| it.name.clone())),
    Route::new("RoleGet", "auth/role/get").open(),
    Route::new("RoleList", "auth/role/list").open(),
    Route::new("RoleDelete", "auth/role/delete")
        .withdraws_rights()
        .event("role delete", detail!(|it: etcd::AuthRoleDeleteRequest| it.role.clone())),
    Route::new("RoleGrantPermission", "auth/role/grant")
        .withdraws_rights()
        .event("role grant-permission", detail!(|it: etcd::AuthRoleGrantPermissionRequest| permission(it))),
    Route::new("RoleRevokePermission", "auth/role/revoke").withdraws_rights().event(
        "role revoke-permission",
        detail!(|it: etcd::AuthRoleRevokePermissionRequest| range(&it.role, &it.key, &it.range_end)),
    ),
];

const LOCK: &[Route] = &[Route::new("Lock", "lock/lock").open(), Route::new("Unlock", "lock/unlock").open()];

const ELECTION: &[Route] = &[
    Route::new("Campaign", "election/campaign").open(),
    Route::new("Proclaim", "election/proclaim").open(),
    Route::new("Leader", "election/leader").open(),
    Route::new("Observe", "election/observe").open(),
    Route::new("Resign", "election/resign").open(),
];

const ACCESS: &[Route] = &[
    Route::new("LogOut", "auth/logout").open(),
    Route::new("KeyspaceAccessGet", "keyspace/access/get").open(),
    Route::new("KeyspaceAccessSet", "keyspace/access/set").withdraws_rights().event(
        "auth keyspaces",
        detail!(|it: pb::KeyspaceAccessSetRequest| String::from(if it.closed { "closed" } else { "open" })),
    ),
];

const KEYSPACES: &[Route] = &[
    Route::new("KeyspaceCreate", "keyspace/create")
        .open()
        .event("keyspace create", detail!(|it: pb::KeyspaceCreateRequest| keyspace(&it.name, it.settings))),
    Route::new("KeyspaceList", "keyspace/list").open(),
    Route::new("KeyspaceSet", "keyspace/set")
        .withdraws_groups()
        .reach(Reach::Named)
        .event("keyspace set", detail!(|it: pb::KeyspaceSetRequest| keyspace(&it.name, it.settings))),
    Route::new("KeyspaceDelete", "keyspace/delete")
        .withdraws_groups()
        .reach(Reach::Named)
        .event("keyspace delete", detail!(|it: pb::KeyspaceDeleteRequest| it.name.clone())),
    Route::new("KeyspaceMove", "keyspace/move").reach(Reach::Named).event(
        "keyspace move",
        detail!(|it: pb::KeyspaceMoveRequest, cluster| format!(
            "{} {}",
            it.name,
            names(cluster, &it.members)
        )),
    ),
    Route::new("KeyspaceLoad", "keyspace/load").late_outcome().event("keyspace load", detail!()),
    Route::new("NodeList", "node/list").open(),
    Route::new("NodeSet", "node/set")
        .event("node set", detail!(|it: pb::NodeSetRequest, cluster| node(cluster, it))),
];

const OPERATIONS: &[Route] = &[
    Route::new("ClusterStatus", "cluster/status").open(),
    Route::new("ReplicasSet", "cluster/replicas")
        .event("replicas", detail!(|it: pb::ReplicasSetRequest| it.replicas.to_string())),
    Route::new("Recover", "cluster/recover").event(
        "recover",
        detail!(|it: pb::RecoverRequest, cluster| it.apply.then(|| names(cluster, &it.lost))),
    ),
];

fn alarm(request: &etcd::AlarmRequest) -> Option<String> {
    let action = Some(request.action()).filter(|action| *action != etcd::alarm_request::AlarmAction::Get)?;
    Some(format!("{} {}", action.as_str_name(), request.alarm().as_str_name()))
}

fn downgrade(request: &etcd::DowngradeRequest) -> Option<String> {
    let is_change = request.action() != etcd::downgrade_request::DowngradeAction::Validate;
    is_change.then(|| format!("{} {}", request.action().as_str_name(), request.version))
}

fn permission(request: &etcd::AuthRoleGrantPermissionRequest) -> Option<String> {
    let permission = request.perm.as_ref()?;
    let subject = format!("{} {}", request.name, permission.perm_type().as_str_name());
    Some(range(&subject, &permission.key, &permission.range_end))
}

fn range(subject: &str, key: &[u8], end: &[u8]) -> String {
    format!("{subject} {} {}", key.escape_ascii(), end.escape_ascii()).trim_end().into()
}

fn keyspace(name: &str, settings: Option<pb::KeyspaceSettings>) -> String {
    let pb::KeyspaceSettings { port, quota_bytes, replicas, writes_per_second } =
        settings.unwrap_or_default();
    format!("{name} port={port} quota={quota_bytes} replicas={replicas} rate={writes_per_second}")
}

fn node(cluster: &Cluster, request: &pb::NodeSetRequest) -> String {
    let pb::NodeSettings { zone, drained } = request.settings.clone().unwrap_or_default();
    format!("{} zone={zone} drained={drained}", cluster.members().name_of(request.id))
}

fn names(cluster: &Cluster, ids: &[u64]) -> String {
    Vec::from_iter(ids.iter().map(|id| cluster.members().name_of(*id))).join(",")
}
