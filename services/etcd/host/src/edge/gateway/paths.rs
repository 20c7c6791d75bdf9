//! The URL paths of the JSON gateway: those from the annotations in etcd's proto files, and Quorate's own.

use std::collections::HashMap;

use quorate_api::schema::{Method, Schema};

/// The prefixes of a path. `/v3beta` is for clients of etcd 3.3 and 3.4, `/v3alpha` for those of 3.2 and 3.3.
pub const PREFIXES: [&str; 3] = ["/v3/", "/v3beta/", "/v3alpha/"];

/// Each row has a path, and the service and method that it leads to. A method may have several paths. There
/// is no path for `KV.RangeStream`, nor for the methods of `Backups`, whose messages are opaque.
const PATHS: &[(&str, &str, &str)] = &[
    ("kv/range", "etcdserverpb.KV", "Range"),
    ("kv/put", "etcdserverpb.KV", "Put"),
    ("kv/deleterange", "etcdserverpb.KV", "DeleteRange"),
    ("kv/txn", "etcdserverpb.KV", "Txn"),
    ("kv/compaction", "etcdserverpb.KV", "Compact"),
    ("watch", "etcdserverpb.Watch", "Watch"),
    ("lease/grant", "etcdserverpb.Lease", "LeaseGrant"),
    ("lease/revoke", "etcdserverpb.Lease", "LeaseRevoke"),
    ("kv/lease/revoke", "etcdserverpb.Lease", "LeaseRevoke"),
    ("lease/keepalive", "etcdserverpb.Lease", "LeaseKeepAlive"),
    ("lease/timetolive", "etcdserverpb.Lease", "LeaseTimeToLive"),
    ("kv/lease/timetolive", "etcdserverpb.Lease", "LeaseTimeToLive"),
    ("lease/leases", "etcdserverpb.Lease", "LeaseLeases"),
    ("kv/lease/leases", "etcdserverpb.Lease", "LeaseLeases"),
    ("cluster/member/add", "etcdserverpb.Cluster", "MemberAdd"),
    ("cluster/member/remove", "etcdserverpb.Cluster", "MemberRemove"),
    ("cluster/member/update", "etcdserverpb.Cluster", "MemberUpdate"),
    ("cluster/member/list", "etcdserverpb.Cluster", "MemberList"),
    ("cluster/member/promote", "etcdserverpb.Cluster", "MemberPromote"),
    ("maintenance/alarm", "etcdserverpb.Maintenance", "Alarm"),
    ("maintenance/status", "etcdserverpb.Maintenance", "Status"),
    ("maintenance/defragment", "etcdserverpb.Maintenance", "Defragment"),
    ("maintenance/hash", "etcdserverpb.Maintenance", "Hash"),
    ("maintenance/hashkv", "etcdserverpb.Maintenance", "HashKV"),
    ("maintenance/snapshot", "etcdserverpb.Maintenance", "Snapshot"),
    ("maintenance/transfer-leadership", "etcdserverpb.Maintenance", "MoveLeader"),
    ("maintenance/downgrade", "etcdserverpb.Maintenance", "Downgrade"),
    ("auth/enable", "etcdserverpb.Auth", "AuthEnable"),
    ("auth/disable", "etcdserverpb.Auth", "AuthDisable"),
    ("auth/status", "etcdserverpb.Auth", "AuthStatus"),
    ("auth/authenticate", "etcdserverpb.Auth", "Authenticate"),
    ("auth/user/add", "etcdserverpb.Auth", "UserAdd"),
    ("auth/user/get", "etcdserverpb.Auth", "UserGet"),
    ("auth/user/list", "etcdserverpb.Auth", "UserList"),
    ("auth/user/delete", "etcdserverpb.Auth", "UserDelete"),
    ("auth/user/changepw", "etcdserverpb.Auth", "UserChangePassword"),
    ("auth/user/grant", "etcdserverpb.Auth", "UserGrantRole"),
    ("auth/user/revoke", "etcdserverpb.Auth", "UserRevokeRole"),
    ("auth/role/add", "etcdserverpb.Auth", "RoleAdd"),
    ("auth/role/get", "etcdserverpb.Auth", "RoleGet"),
    ("auth/role/list", "etcdserverpb.Auth", "RoleList"),
    ("auth/role/delete", "etcdserverpb.Auth", "RoleDelete"),
    ("auth/role/grant", "etcdserverpb.Auth", "RoleGrantPermission"),
    ("auth/role/revoke", "etcdserverpb.Auth", "RoleRevokePermission"),
    ("lock/lock", "v3lockpb.Lock", "Lock"),
    ("lock/unlock", "v3lockpb.Lock", "Unlock"),
    ("election/campaign", "v3electionpb.Election", "Campaign"),
    ("election/proclaim", "v3electionpb.Election", "Proclaim"),
    ("election/leader", "v3electionpb.Election", "Leader"),
    ("election/observe", "v3electionpb.Election", "Observe"),
    ("election/resign", "v3electionpb.Election", "Resign"),
    ("keyspace/create", "quorate.v1.Keyspaces", "KeyspaceCreate"),
    ("keyspace/list", "quorate.v1.Keyspaces", "KeyspaceList"),
    ("keyspace/set", "quorate.v1.Keyspaces", "KeyspaceSet"),
    ("keyspace/delete", "quorate.v1.Keyspaces", "KeyspaceDelete"),
    ("keyspace/move", "quorate.v1.Keyspaces", "KeyspaceMove"),
    ("keyspace/load", "quorate.v1.Keyspaces", "KeyspaceLoad"),
    ("node/activity", "quorate.v1.Activity", "ActivityList"),
    ("keyspace/access/get", "quorate.v1.Access", "KeyspaceAccessGet"),
    ("keyspace/access/set", "quorate.v1.Access", "KeyspaceAccessSet"),
    ("node/list", "quorate.v1.Keyspaces", "NodeList"),
    ("node/set", "quorate.v1.Keyspaces", "NodeSet"),
    ("cluster/status", "quorate.v1.Operations", "ClusterStatus"),
    ("cluster/replicas", "quorate.v1.Operations", "ReplicasSet"),
    ("cluster/recover", "quorate.v1.Operations", "Recover"),
    ("transaction/commit", "quorate.v1.Transactions", "TransactionCommit"),
    ("transaction/list", "quorate.v1.Transactions", "TransactionList"),
    ("files/key/create", "quorate.v1.Files", "AccessKeyCreate"),
    ("files/key/list", "quorate.v1.Files", "AccessKeyList"),
    ("files/key/delete", "quorate.v1.Files", "AccessKeyDelete"),
    ("files/bucket/create", "quorate.v1.Files", "BucketCreate"),
    ("files/bucket/list", "quorate.v1.Files", "BucketList"),
    ("files/bucket/set", "quorate.v1.Buckets", "BucketSet"),
    ("files/bucket/quota", "quorate.v1.Buckets", "BucketQuotaSet"),
    ("files/bucket/rewrap", "quorate.v1.Buckets", "BucketRewrap"),
    ("files/masterkey/rotate", "quorate.v1.Buckets", "MasterKeyRotate"),
    ("files/bucket/delete", "quorate.v1.Files", "BucketDelete"),
    ("files/object/list", "quorate.v1.Objects", "ObjectList"),
    ("files/object/read", "quorate.v1.Objects", "ObjectRead"),
    ("files/object/put", "quorate.v1.Objects", "ObjectPut"),
    ("files/object/delete", "quorate.v1.Objects", "ObjectDelete"),
    ("files/rename", "quorate.v1.Files", "FilesRename"),
    ("files/status", "quorate.v1.Files", "FilesStatus"),
    ("files/sweep", "quorate.v1.Files", "FilesSweep"),
    ("files/scrub", "quorate.v1.Files", "FilesScrub"),
    ("topic/create", "quorate.v1.Streams", "TopicCreate"),
    ("topic/list", "quorate.v1.Streams", "TopicList"),
    ("topic/get", "quorate.v1.Streams", "TopicGet"),
    ("topic/set", "quorate.v1.Streams", "TopicSet"),
    ("topic/trim", "quorate.v1.Streams", "TopicTrim"),
    ("topic/delete", "quorate.v1.Streams", "TopicDelete"),
    ("topic/read", "quorate.v1.Streams", "TopicRead"),
    ("topic/write", "quorate.v1.Streams", "TopicWrite"),
    ("topic/losses", "quorate.v1.Streams", "TopicLosses"),
    ("topic/groups", "quorate.v1.Streams", "ConsumerGroupList"),
    ("topic/groups/delete", "quorate.v1.Streams", "ConsumerGroupDelete"),
    ("topic/groups/reset", "quorate.v1.Streams", "ConsumerGroupReset"),
    ("topic/rewind", "quorate.v1.Streams", "OffsetsRewind"),
    ("topic/reset-lost", "quorate.v1.Streams", "ShardsReset"),
    ("cache/create", "quorate.v1.Caches", "CacheCreate"),
    ("cache/list", "quorate.v1.Caches", "CacheList"),
    ("cache/set", "quorate.v1.Caches", "CacheSet"),
    ("cache/delete", "quorate.v1.Caches", "CacheDelete"),
    ("cache/execute", "quorate.v1.Caches", "CacheExecute"),
    ("cache/save", "quorate.v1.Caches", "CacheSave"),
];

/// Returns the methods of this schema by path. The paths do not include a prefix such as `/v3/`.
pub fn methods(schema: &'static Schema) -> HashMap<&'static str, &'static Method> {
    let find = |service: &str, name: &str| {
        schema.methods().iter().find(|method| method.service == service && method.name == name)
    };
    PATHS.iter().filter_map(|(path, service, name)| Some((*path, find(service, name)?))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_method_has_a_path() {
        let has_path = |method: &&Method| {
            PATHS.iter().any(|(_, service, name)| *service == method.service && *name == method.name)
        };
        let methods = Schema::get().methods().iter().filter(|method| !method.service.starts_with("grpc."));
        let methods = methods.filter(|method| method.service != "quorate.v1.Backups");
        let without: Vec<&str> =
            methods.filter(|method| !has_path(method)).map(|method| &*method.name).collect();
        assert_eq!(without, ["RangeStream"]);
    }

    #[test]
    fn paths_are_unique() {
        let paths: std::collections::HashSet<&str> = PATHS.iter().map(|(path, _, _)| *path).collect();
        assert_eq!(paths.len(), PATHS.len());
    }
}
