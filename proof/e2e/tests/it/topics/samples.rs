//! A sample request for each Kafka call. Each sample is valid in all versions, and can be sent repeatedly.

use std::fmt::Debug;

use quorate_harness::{TIMEOUT, wait_until};
use quorate_kafka::Code;
use quorate_kafka::messages::{self as m, APIS, Api, Request};
use quorate_kafka::wire::Writer;

use super::client::{
    Connection, LATEST, RETRIABLE, batch, commitment, creation, fetching, listing, production,
};

pub const TOPIC: &str = "sample";
pub const GROUP: &str = "samplers";

/// The code for "topic" in Kafka's `ResourceType` fields.
const TOPIC_RESOURCE: i8 = 2;

/// The rights that a call requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    Nothing,
    Login,
    Root,
    DescribeGroup,
    DescribeTransaction,
    Describe,
    Consume,
    Produce,
    Create,
    Manage,
    Group,
    GroupAndDescribe,
    GroupAndConsume,
    Transaction,
    TransactionAndProduce,
    TransactionAndGroup,
    TransactionAndGroupAndConsume,
}

type Exchange = dyn Fn(&mut Connection, i16) -> String;

pub struct Sample {
    pub api: &'static Api,
    pub need: Need,
    /// The error code that [`Sample::ask`] is expected to return for a caller with all rights.
    pub code: Code,
    /// The request, encoded in its latest API version, without the length prefix.
    pub encoded: Vec<u8>,
    /// Sends the request in a given API version, and returns the `Debug` text of the response.
    send: Box<Exchange>,
}

impl Sample {
    fn new<R: Request<Response: Debug> + 'static>(need: Need, request: R) -> Sample {
        let encoded = Writer::request(*R::API.versions.end(), 1, "tests", &request).pieces[1..].concat();
        let send = move |connection: &mut Connection, version| match connection.call(version, &request) {
            Ok(response) => format!("{response:?}"),
            Err(error) => panic!("{} in version {version}: {error}", R::API.name),
        };
        Sample { api: R::API, need, code: Code::NONE, encoded, send: Box::new(send) }
    }

    fn failing(self, code: Code) -> Sample {
        Sample { code, ..self }
    }

    /// Sends the request, and repeats it after retriable errors. Returns the first error code in the answer,
    /// however deeply it is nested, or `Code::NONE`.
    pub fn ask(&self, connection: &mut Connection, version: i16) -> Code {
        let mut first_error = || {
            let response = (self.send)(connection, version);
            let numbers = response.split("Code(").skip(1).filter_map(|it| it.split_once(')')?.0.parse().ok());
            numbers.map(Code).find(|code| *code != Code::NONE).unwrap_or_default()
        };
        let mut code = None;
        wait_until!(!RETRIABLE.contains(code.insert(first_error())), TIMEOUT, "{}: {code:?}", self.api.name);
        code.expect("an answer")
    }
}

/// Builds a struct from some of its fields. The others have their defaults.
macro_rules! with {
    ($($path:ident)::+ { $($field:ident: $value:expr),* }) => {{
        #[allow(clippy::needless_update)]
        let value = m::$($path)::+ { $($field: $value.into(),)* ..Default::default() };
        value
    }};
}

/// Returns a sample request of each Kafka call for the topic [`TOPIC`], which has this id and at most two
/// partitions.
pub fn all(topic_id: u128) -> Vec<Sample> {
    let mut all = of_records(topic_id);
    all.extend(of_topics().into_iter().chain(of_groups(topic_id)).chain(of_cluster()));
    all.extend(of_transactions(topic_id));
    all.extend(of_consumers());
    all.extend(of_security());
    all.extend(of_replicas().into_iter().chain(of_controllers()));
    all.sort_by_key(|sample| sample.api.key);
    assert_eq!(Vec::from_iter(all.iter().map(|sample| sample.api)), APIS, "each call needs a sample");
    all
}

fn of_records(topic_id: u128) -> Vec<Sample> {
    let mut produce = production(TOPIC, 0, batch(&["value"], 0, None));
    produce.topics[0].topic_id = topic_id;
    let mut fetch = fetching(TOPIC, 0, 0);
    fetch.topics[0].topic_id = topic_id;
    let partitions = vec![Default::default()];
    let epochs = m::offset_for_leader_epoch::RequestTopic { name: TOPIC.into(), partitions };
    let trimmed =
        m::delete_records::RequestTopic { name: TOPIC.into(), partitions: vec![Default::default()] };
    vec![
        Sample::new(Need::Produce, produce),
        Sample::new(Need::Consume, fetch),
        Sample::new(Need::Describe, listing(TOPIC, 0, LATEST)),
        Sample::new(Need::Describe, with!(offset_for_leader_epoch::Request { topics: [epochs] })),
        Sample::new(Need::Manage, with!(delete_records::Request { topics: [trimmed] })),
        Sample::new(Need::Login, m::init_producer_id::Request::default()),
    ]
}

fn of_topics() -> Vec<Sample> {
    let asked = with!(metadata::RequestTopic { name: TOPIC.to_owned() });
    let missing = with!(delete_topics::RequestTopic { name: "missing".to_owned() });
    let delete = with!(delete_topics::Request { topics: [missing], topic_names: ["missing".into()] });
    let grown = with!(create_partitions::RequestTopic { name: TOPIC, count: 3 });
    let described =
        with!(describe_configs::RequestResource { resource_type: TOPIC_RESOURCE, resource_name: TOPIC });
    let altered =
        with!(alter_configs::RequestResource { resource_type: TOPIC_RESOURCE, resource_name: TOPIC });
    let edited = with!(incremental_alter_configs::RequestResource {
        resource_type: TOPIC_RESOURCE,
        resource_name: TOPIC
    });
    vec![
        Sample::new(Need::Describe, with!(metadata::Request { topics: vec![asked] })),
        Sample::new(Need::Create, creation(TOPIC, 1, &[])).failing(Code::TOPIC_ALREADY_EXISTS),
        Sample::new(Need::Manage, delete).failing(Code::UNKNOWN_TOPIC_OR_PARTITION),
        Sample::new(Need::Manage, with!(create_partitions::Request { topics: [grown], validate_only: true })),
        Sample::new(Need::Describe, with!(describe_configs::Request { resources: [described] })),
        Sample::new(Need::Manage, with!(alter_configs::Request { resources: [altered] })),
        Sample::new(Need::Manage, with!(incremental_alter_configs::Request { resources: [edited] })),
    ]
}

fn of_replicas() -> Vec<Sample> {
    let described = with!(describe_topic_partitions::RequestTopic { name: TOPIC });
    let elected = with!(elect_leaders::RequestTopic { name: TOPIC, indexes: [0] });
    let partitions = vec![Default::default()];
    let cancelled = m::alter_partition_reassignments::RequestTopic { name: TOPIC.into(), partitions };
    let moved = with!(alter_replica_log_dirs::RequestTopic { name: TOPIC, indexes: [0] });
    let dir = with!(alter_replica_log_dirs::RequestDir { path: "/missing", topics: [moved] });
    let aborted = with!(write_txn_markers::RequestTopic { name: TOPIC, indexes: [0] });
    let marker = with!(write_txn_markers::RequestMarker { topics: [aborted] });
    vec![
        Sample::new(Need::Describe, with!(describe_topic_partitions::Request { topics: [described] })),
        Sample::new(Need::Manage, with!(elect_leaders::Request { topics: vec![elected] }))
            .failing(Code::ELECTION_NOT_NEEDED),
        Sample::new(Need::Manage, with!(alter_partition_reassignments::Request { topics: [cancelled] }))
            .failing(Code::NO_REASSIGNMENT_IN_PROGRESS),
        Sample::new(Need::Login, m::list_partition_reassignments::Request::default()),
        Sample::new(Need::Manage, with!(alter_replica_log_dirs::Request { dirs: [dir] }))
            .failing(Code::LOG_DIR_NOT_FOUND),
        Sample::new(Need::Manage, with!(write_txn_markers::Request { markers: [marker] })),
    ]
}

fn of_controllers() -> Vec<Sample> {
    let partitions = vec![Default::default()];
    let log = m::describe_quorum::RequestTopic { name: "__cluster_metadata".into(), partitions };
    let of_tokens = [
        Sample::new(Need::Nothing, m::create_delegation_token::Request::default()),
        Sample::new(Need::Nothing, m::renew_delegation_token::Request::default()),
        Sample::new(Need::Nothing, m::expire_delegation_token::Request::default()),
        Sample::new(Need::Nothing, m::describe_delegation_token::Request::default()),
    ];
    let mut all = vec![
        Sample::new(Need::Login, m::describe_quorum::Request { topics: vec![log] }),
        Sample::new(Need::Login, m::list_config_resources::Request::default()),
        Sample::new(Need::Root, m::update_features::Request::default()),
        Sample::new(Need::Root, m::add_raft_voter::Request::default()).failing(Code::UNSUPPORTED_VERSION),
        Sample::new(Need::Root, m::remove_raft_voter::Request::default()).failing(Code::UNSUPPORTED_VERSION),
        Sample::new(Need::Root, m::unregister_broker::Request { broker_id: 1 })
            .failing(Code::POLICY_VIOLATION),
        Sample::new(Need::Root, m::unregister_controller::Request::default())
            .failing(Code::CONTROLLER_ID_NOT_REGISTERED),
    ];
    all.extend(of_tokens.map(|sample| sample.failing(Code::DELEGATION_TOKEN_AUTH_DISABLED)));
    all
}

fn of_groups(topic_id: u128) -> Vec<Sample> {
    let mut commit = commitment(GROUP, TOPIC, 0, 1);
    commit.topics[0].topic_id = topic_id;
    let old_topic = m::offset_fetch::RequestTopic { name: TOPIC.into(), indexes: vec![0] };
    let topic = m::offset_fetch::RequestGroupTopic { name: TOPIC.into(), topic_id, indexes: vec![0] };
    let group = with!(offset_fetch::RequestGroup { group: GROUP, topics: vec![topic] });
    let offsets = with!(offset_fetch::Request { group: GROUP, topics: vec![old_topic], groups: [group] });
    let deleted = m::offset_delete::RequestTopic { name: TOPIC.into(), partitions: vec![Default::default()] };
    let find = with!(find_coordinator::Request { key: GROUP, coordinator_keys: [GROUP.into()] });
    let join = with!(join_group::Request {
        group: GROUP,
        session_timeout_ms: 10_000,
        member_id: "stranger",
        protocol_type: "consumer",
        protocols: [with!(join_group::RequestProtocol { name: "range" })]
    });
    let sync = with!(sync_group::Request {
        group: GROUP,
        member_id: "stranger",
        protocol_type: "consumer".to_owned(),
        protocol_name: "range".to_owned()
    });
    let leaving = with!(leave_group::RequestMember { member_id: "stranger" });
    let leave = with!(leave_group::Request { group: GROUP, member_id: "stranger", members: [leaving] });
    let of_stranger = [
        Sample::new(Need::Group, join),
        Sample::new(Need::Group, sync),
        Sample::new(Need::Group, with!(heartbeat::Request { group: GROUP, member_id: "stranger" })),
        Sample::new(Need::Group, leave),
    ];
    let mut all = vec![
        Sample::new(Need::GroupAndConsume, commit),
        Sample::new(Need::GroupAndDescribe, offsets),
        Sample::new(
            Need::GroupAndConsume,
            m::offset_delete::Request { group: GROUP.into(), topics: vec![deleted] },
        ),
        Sample::new(Need::DescribeGroup, find),
        Sample::new(Need::DescribeGroup, with!(describe_groups::Request { groups: [GROUP.into()] })),
        Sample::new(Need::Nothing, m::list_groups::Request::default()),
        Sample::new(Need::Group, m::delete_groups::Request { groups: vec!["missing".into()] })
            .failing(Code::GROUP_ID_NOT_FOUND),
    ];
    all.extend(of_stranger.map(|sample| sample.failing(Code::UNKNOWN_MEMBER_ID)));
    all
}

fn of_consumers() -> Vec<Sample> {
    let heartbeat =
        with!(consumer_group_heartbeat::Request { group: GROUP, member_id: "stranger", member_epoch: 1 });
    let describe = with!(consumer_group_describe::Request { groups: [GROUP.into()] });
    vec![
        Sample::new(Need::Group, heartbeat).failing(Code::UNKNOWN_MEMBER_ID),
        Sample::new(Need::DescribeGroup, describe).failing(Code::GROUP_ID_NOT_FOUND),
        Sample::new(Need::Nothing, m::share_group_heartbeat::Request::default())
            .failing(Code::UNSUPPORTED_VERSION),
    ]
}

/// Returns sample requests for Kafka's transaction calls. They use an unknown transactional id, so any call
/// that reaches the transaction coordinator fails there.
fn of_transactions(topic_id: u128) -> Vec<Sample> {
    const ID: &str = "unknown";
    let added = m::add_partitions_to_txn::RequestTopic { name: TOPIC.into(), partitions: vec![0] };
    let partitions = vec![Default::default()];
    let offsets = m::txn_offset_commit::RequestTopic { name: TOPIC.into(), topic_id, partitions };
    let described = m::describe_producers::RequestTopic { name: TOPIC.into(), indexes: vec![0] };
    let of_stranger = [
        Sample::new(
            Need::TransactionAndProduce,
            with!(add_partitions_to_txn::Request { transactional_id: ID, topics: [added] }),
        ),
        Sample::new(
            Need::TransactionAndGroup,
            with!(add_offsets_to_txn::Request { transactional_id: ID, group: GROUP }),
        ),
        Sample::new(
            Need::TransactionAndGroupAndConsume,
            with!(txn_offset_commit::Request { transactional_id: ID, group: GROUP, topics: [offsets] }),
        ),
        Sample::new(Need::Transaction, with!(end_txn::Request { transactional_id: ID })),
    ];
    let mut all = vec![
        Sample::new(Need::Consume, with!(describe_producers::Request { topics: [described] })),
        Sample::new(
            Need::DescribeTransaction,
            with!(describe_transactions::Request { transactional_ids: [ID.into()] }),
        )
        .failing(Code::TRANSACTIONAL_ID_NOT_FOUND),
        Sample::new(Need::Nothing, m::list_transactions::Request::default()),
    ];
    all.extend(of_stranger.map(|sample| sample.failing(Code::INVALID_PRODUCER_ID_MAPPING)));
    all
}

/// The expected codes are those of a cluster without authentication.
fn of_security() -> Vec<Sample> {
    let disabled = [
        Sample::new(Need::Root, m::describe_acls::Request::default()),
        Sample::new(Need::Root, m::create_acls::Request { creations: vec![Default::default()] }),
        Sample::new(Need::Root, m::delete_acls::Request { filters: vec![Default::default()] }),
        Sample::new(
            Need::Root,
            m::alter_client_quotas::Request { entries: vec![Default::default()], validate_only: false },
        ),
        Sample::new(
            Need::Root,
            m::alter_user_scram_credentials::Request {
                deletions: vec![Default::default()],
                upsertions: vec![],
            },
        ),
    ];
    let mut all = vec![
        Sample::new(Need::Root, m::describe_client_quotas::Request::default()),
        Sample::new(Need::Root, m::describe_user_scram_credentials::Request::default()),
    ];
    all.extend(disabled.map(|sample| sample.failing(Code::SECURITY_DISABLED)));
    all
}

fn of_cluster() -> Vec<Sample> {
    let versions =
        with!(api_versions::Request { client_software_name: "tests", client_software_version: "1" });
    vec![
        Sample::new(Need::Nothing, versions),
        Sample::new(Need::Nothing, m::describe_cluster::Request::default()),
        Sample::new(Need::Login, m::describe_log_dirs::Request::default()),
        Sample::new(Need::Nothing, m::sasl_handshake::Request { mechanism: "GSSAPI".into() })
            .failing(Code::UNSUPPORTED_SASL_MECHANISM),
        Sample::new(Need::Nothing, m::sasl_authenticate::Request::default())
            .failing(Code::ILLEGAL_SASL_STATE),
    ]
}
