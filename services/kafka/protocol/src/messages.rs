//! The calls that are served, with their versions, and the layouts of their messages.
//!
//! The versions are those of Kafka 4.4, so a client sends both systems the same bytes. Tagged fields are left
//! out, except for the features in `ApiVersions`.

mod cluster;
mod consumers;
mod groups;
mod offsets;
mod quorum;
mod records;
mod replicas;
mod security;
mod tokens;
mod topics;
mod transactions;

use std::ops::RangeInclusive;

use crate::wire::Field;

/// Describes one request type of Kafka's protocol, such as `Produce` or `Fetch`.
#[derive(Debug, PartialEq, Eq)]
pub struct Api {
    pub key: i16,
    pub name: &'static str,
    pub versions: RangeInclusive<i16>,
    /// The first version with compact lengths and tagged fields (KIP-482).
    pub first_flexible: i16,
}

/// The body of a Kafka request. `API` identifies its type.
pub trait Request: Field {
    const API: &'static Api;

    type Response: Field;
}

/// A function that is generic over the type of a request. See [`visit_all`].
pub trait Visitor {
    fn visit<R: Request + Default>(&mut self);
}

macro_rules! apis {
    ($($key:literal $name:ident $file:ident::$module:ident $versions:expr, flexible $flexible:expr;)*) => {
        $(
            pub use $file::$module;

            impl Request for $module::Request {
                const API: &'static Api =
                    &Api { key: $key, name: stringify!($name), versions: $versions, first_flexible: $flexible };

                type Response = $module::Response;
            }
        )*

        /// All request types that are served, ordered by their API key.
        pub const APIS: &[&Api] = &[$(<$module::Request as Request>::API),*];

        /// Calls `visitor` for each request type, in the order of [`APIS`].
        pub fn visit_all(visitor: &mut impl Visitor) {
            $(visitor.visit::<$module::Request>();)*
        }
    };
}

apis! {
    0 Produce records::produce 3..=13, flexible 9;
    1 Fetch records::fetch 4..=18, flexible 12;
    2 ListOffsets records::list_offsets 1..=11, flexible 6;
    3 Metadata cluster::metadata 0..=13, flexible 9;
    8 OffsetCommit offsets::offset_commit 2..=10, flexible 8;
    9 OffsetFetch offsets::offset_fetch 1..=10, flexible 6;
    10 FindCoordinator groups::find_coordinator 0..=6, flexible 3;
    11 JoinGroup groups::join_group 0..=9, flexible 6;
    12 Heartbeat groups::heartbeat 0..=4, flexible 4;
    13 LeaveGroup groups::leave_group 0..=5, flexible 4;
    14 SyncGroup groups::sync_group 0..=5, flexible 4;
    15 DescribeGroups groups::describe_groups 0..=6, flexible 5;
    16 ListGroups groups::list_groups 0..=5, flexible 3;
    17 SaslHandshake cluster::sasl_handshake 0..=1, flexible i16::MAX;
    18 ApiVersions cluster::api_versions 0..=5, flexible 3;
    19 CreateTopics topics::create_topics 2..=7, flexible 5;
    20 DeleteTopics topics::delete_topics 1..=6, flexible 4;
    21 DeleteRecords records::delete_records 0..=2, flexible 2;
    22 InitProducerId cluster::init_producer_id 0..=5, flexible 2;
    23 OffsetForLeaderEpoch records::offset_for_leader_epoch 2..=4, flexible 4;
    24 AddPartitionsToTxn transactions::add_partitions_to_txn 0..=3, flexible 3;
    25 AddOffsetsToTxn transactions::add_offsets_to_txn 0..=4, flexible 3;
    26 EndTxn transactions::end_txn 0..=5, flexible 3;
    27 WriteTxnMarkers transactions::write_txn_markers 1..=2, flexible 1;
    28 TxnOffsetCommit transactions::txn_offset_commit 0..=6, flexible 3;
    29 DescribeAcls cluster::describe_acls 1..=3, flexible 2;
    30 CreateAcls security::create_acls 1..=3, flexible 2;
    31 DeleteAcls security::delete_acls 1..=3, flexible 2;
    32 DescribeConfigs topics::describe_configs 1..=4, flexible 4;
    33 AlterConfigs topics::alter_configs 0..=2, flexible 2;
    34 AlterReplicaLogDirs replicas::alter_replica_log_dirs 1..=2, flexible 2;
    35 DescribeLogDirs cluster::describe_log_dirs 1..=5, flexible 2;
    36 SaslAuthenticate cluster::sasl_authenticate 0..=2, flexible 2;
    37 CreatePartitions topics::create_partitions 0..=3, flexible 2;
    38 CreateDelegationToken tokens::create_delegation_token 1..=3, flexible 2;
    39 RenewDelegationToken tokens::renew_delegation_token 1..=2, flexible 2;
    40 ExpireDelegationToken tokens::expire_delegation_token 1..=2, flexible 2;
    41 DescribeDelegationToken tokens::describe_delegation_token 1..=3, flexible 2;
    42 DeleteGroups groups::delete_groups 0..=3, flexible 2;
    43 ElectLeaders replicas::elect_leaders 0..=2, flexible 2;
    44 IncrementalAlterConfigs topics::incremental_alter_configs 0..=1, flexible 1;
    45 AlterPartitionReassignments replicas::alter_partition_reassignments 0..=1, flexible 0;
    46 ListPartitionReassignments replicas::list_partition_reassignments 0..=0, flexible 0;
    47 OffsetDelete offsets::offset_delete 0..=0, flexible i16::MAX;
    48 DescribeClientQuotas security::describe_client_quotas 0..=1, flexible 1;
    49 AlterClientQuotas security::alter_client_quotas 0..=1, flexible 1;
    50 DescribeUserScramCredentials security::describe_user_scram_credentials 0..=0, flexible 0;
    51 AlterUserScramCredentials security::alter_user_scram_credentials 0..=0, flexible 0;
    55 DescribeQuorum quorum::describe_quorum 0..=2, flexible 0;
    57 UpdateFeatures quorum::update_features 0..=2, flexible 0;
    60 DescribeCluster cluster::describe_cluster 0..=2, flexible 0;
    61 DescribeProducers transactions::describe_producers 0..=0, flexible 0;
    64 UnregisterBroker quorum::unregister_broker 0..=0, flexible 0;
    65 DescribeTransactions transactions::describe_transactions 0..=0, flexible 0;
    66 ListTransactions transactions::list_transactions 0..=2, flexible 0;
    68 ConsumerGroupHeartbeat consumers::consumer_group_heartbeat 0..=1, flexible 0;
    69 ConsumerGroupDescribe consumers::consumer_group_describe 0..=1, flexible 0;
    74 ListConfigResources quorum::list_config_resources 0..=1, flexible 0;
    75 DescribeTopicPartitions replicas::describe_topic_partitions 0..=0, flexible 0;
    76 ShareGroupHeartbeat consumers::share_group_heartbeat 1..=1, flexible 0;
    80 AddRaftVoter quorum::add_raft_voter 0..=1, flexible 0;
    81 RemoveRaftVoter quorum::remove_raft_voter 0..=0, flexible 0;
    94 UnregisterController quorum::unregister_controller 0..=0, flexible 0;
}
