//! An operator's settings, and their validation before anything is changed.
//!
//! A [`Config`] is a plain value, filled from flags or by a test. [`Config::validate`] checks it without
//! reading a file or a clock. It resolves host names only if this member's advertised peer URLs and its URLs
//! in `initial_cluster` have different hosts. Only [`Config::has_run`] reads the disk. The flags, and the
//! reasons for refusing their values, follow etcd (`docs/etcd/reference.md`, Flags).
//!
//! Invariants of a valid configuration:
//!
//! 1. Every listening URL has a [`Url::bind_address`] or, for clients, a [`Url::socket_path`]. No two
//!    listeners share an address. As an exception, client URLs given in the same flag may share one, even if
//!    their schemes differ.
//! 2. Every listening URL with TLS has a certificate, or permission to generate one.
//! 3. `name` has exactly one entry in `initial_cluster`. That entry's URLs equal
//!    `initial_advertise_peer_urls`, or resolve to the same addresses.
//! 4. No name and no peer URL appears twice in `initial_cluster`, so member ids differ.
//! 5. Five heartbeats fit into an election timeout. No setting that serves as a divisor or an interval is
//!    zero.
//! 6. The log record of the largest request fits into one segment of the log.
//! 7. Every URL for S3 has an address of its own, and no domain for S3 is a subdomain of another.
//!
//! Caveat: in `initial_cluster`, two spellings of one address (`localhost`, `127.0.0.1`) count as different
//! addresses, because member ids are hashed from the text of the URLs.
#![forbid(unsafe_code)]

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::LazyLock;
use std::time::Duration;

mod auth_token;
mod authority;
mod error;
mod files;
mod kafka;
mod listeners;
mod parse;
mod protocol;
#[cfg(test)]
mod tests;
mod tls;
mod url;
mod validate;

pub use auth_token::{AuthToken, JwtOptions, SignMethod};
pub use authority::AuthoritySettings;
pub use error::ConfigError;
pub use files::{FileSettings, RequestLimits};
pub use kafka::KafkaSettings;
pub use parse::{parse_cluster, parse_compaction};
pub use protocol::Protocol;
pub use quorate_budget::MemoryLimit;
pub use quorate_tls::authority::Folder as AuthorityFolder;
pub use quorate_tls::{Allowed, Policy as TlsPolicy, Version as TlsVersion};
pub use tls::Tls;
pub use url::{Scheme, Url, UrlError, lead_to_same_places, same_urls};

/// The longest election timeout that etcd accepts.
pub const MAX_ELECTION_MS: u64 = 50_000;

/// The quota when `--quota-backend-bytes` is 0, as in etcd.
pub const DEFAULT_QUOTA_BYTES: u64 = 2 << 30;

/// The default of `--max-request-bytes`, as in etcd.
pub const DEFAULT_MAX_REQUEST_BYTES: usize = 1_572_864;

/// The highest clock drift that read leases may allow for. With more, a lease would be too short
/// to be useful.
pub const MAX_DRIFT_PERCENT: u8 = 50;

/// The maximum number of bytes that framing adds to a request in the log.
const RECORD_OVERHEAD_BYTES: u64 = 64 << 10;

/// The largest request that fits into one message between members.
pub const MAX_REQUEST_BYTES: usize = quorate_wire::frame::MAX_PAYLOAD_BYTES - RECORD_OVERHEAD_BYTES as usize;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClusterState {
    /// `new`: the initial members create the cluster.
    New,
    /// `existing`: this member joins a running cluster.
    Existing,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AutoCompaction {
    Off,
    /// Compact history older than this.
    Periodic(Duration),
    /// Keep this many revisions.
    Revision(i64),
}

/// The lowest severity that is logged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogLevel {
    Debug,
    Info,
    Warn,
    /// Errors only. etcd's log levels `panic` and `fatal` also map to this one.
    Error,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogFormat {
    /// One JSON object per line.
    Json,
    Console,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogSettings {
    pub level: LogLevel,
    pub format: LogFormat,
}

/// The configuration of a member. The defaults are etcd's.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Config {
    /// The member's name, which must have an entry in `initial_cluster`.
    pub name: String,
    /// The data directory, created if it is missing.
    pub data_dir: PathBuf,
    /// A separate directory for the log, to put it on its own disk.
    pub wal_dir: Option<PathBuf>,
    pub files: FileSettings,
    pub kafka: KafkaSettings,
    /// The URLs of the registered ports that have no field of their own, by flag.
    pub other_listeners: BTreeMap<&'static str, Vec<Url>>,
    /// The values of the flags that services register, unless they are the defaults.
    pub other_flags: BTreeMap<&'static str, String>,
    /// The bytes of memory that the member divides among its services. `None` derives them from the machine.
    pub memory_limit: Option<u64>,
    /// The bytes of memory that all caches on this member may use together. `None` selects a third of the
    /// memory limit.
    pub cache_memory: Option<u64>,
    /// The same for the indexes of all groups. `None` selects a third of the memory limit.
    pub index_memory: Option<u64>,
    /// The most connections of each protocol. 0 derives the number from the memory limit.
    pub max_connections: usize,
    pub listen_client_urls: Vec<Url>,
    pub advertise_client_urls: Vec<Url>,
    /// Separate URLs for plain HTTP (not gRPC). If any are given, the client URLs serve only gRPC. Otherwise
    /// the client URLs serve both.
    pub listen_client_http_urls: Vec<Url>,
    /// Additional URLs that serve metrics and health.
    pub listen_metrics_urls: Vec<Url>,
    /// Measure how long each RPC takes.
    pub has_extensive_metrics: bool,
    /// A warning is logged if applying a batch of entries takes longer than this.
    pub warning_apply_duration: Duration,
    /// The origins from which web pages may call the member (CORS), besides its own.
    pub cors: Vec<String>,
    /// The file with the admin token. `None` selects `admin.token` in the data directory.
    pub admin_token_file: Option<PathBuf>,
    /// If true, `/metrics` on the client ports needs the role `root`.
    pub protects_metrics: bool,
    /// If true, only members reach the peer ports, so those need not ask for a certificate.
    pub has_private_peer_network: bool,
    /// See [`Config::use_authority`].
    pub authority: Option<AuthoritySettings>,
    /// The host names that HTTP requests without TLS may use. Empty allows all.
    pub host_whitelist: Vec<String>,
    pub listen_peer_urls: Vec<Url>,
    /// The URLs at which peers reach this member. They must match its entry in `initial_cluster`.
    pub initial_advertise_peer_urls: Vec<Url>,
    /// The initial members and their peer URLs.
    pub initial_cluster: Vec<(String, Vec<Url>)>,
    pub initial_cluster_state: ClusterState,
    /// The consensus protocol, the same on all members. It cannot be changed later.
    pub protocol: Protocol,
    /// The number of voters that must accept a write, for a new cluster. `None` for a majority.
    pub write_quorum: Option<u32>,
    /// The number of voters that are needed to elect a leader. It is derived from `write_quorum`; a value
    /// given here is only checked against the derived one.
    pub election_quorum: Option<u32>,
    /// A token that is hashed into all ids, so that two clusters with equal URLs do not mix.
    pub initial_cluster_token: String,
    pub heartbeat_interval_ms: u64,
    /// A follower campaigns when it has not heard from the leader for a random time between this timeout and
    /// twice this timeout.
    pub election_timeout_ms: u64,
    /// The maximum number of applied entries that are kept for followers that fall behind. Their total size
    /// is also limited, to 16 MiB.
    pub snapshot_count: u64,
    /// The storage quota in bytes. 0 means [`DEFAULT_QUOTA_BYTES`] and a negative value means none; see
    /// [`Config::quota_bytes`].
    pub quota_backend_bytes: i64,
    pub auto_compaction: AutoCompaction,
    /// The maximum number of operations in one transaction.
    pub max_txn_ops: usize,
    /// The maximum size of one client request.
    pub max_request_bytes: usize,
    /// How long a request may wait for consensus, in addition to two election timeouts.
    pub request_timeout: Duration,
    /// The maximum number of concurrent calls on one HTTP/2 connection; 0 for no limit.
    pub max_concurrent_streams: u32,
    /// The interval between two progress notifications of an idle watch.
    pub watch_progress_notify_interval: Duration,
    pub wal_segment_bytes: u64,
    /// The number of members that run in this process. They share its limit on open files.
    pub nodes_in_process: usize,
    pub log: LogSettings,
    /// The interval between two comparisons of the members' data. Zero disables them.
    pub corrupt_check_time: Duration,
    /// Compare this member's data with that of the other members before it serves clients.
    pub has_initial_corrupt_check: bool,
    /// Refuse a change of members that could leave the cluster without a quorum.
    pub strict_reconfig_check: bool,
    /// Serve etcd's gRPC API also as JSON over HTTP.
    pub enable_grpc_gateway: bool,
    /// Serve the web console. It needs `enable_grpc_gateway`.
    pub enable_console: bool,
    pub max_learners: u32,
    /// This member's priority in elections: the voter with the highest priority should lead. 0 means no
    /// preference.
    pub election_priority: u8,
    /// The zone that the member records at each start. If it is empty, the recorded zone stays.
    pub zone: String,
    /// Enables read leases, assuming that the clocks of two members drift apart by at most this percentage.
    /// Must be the same on all members.
    pub read_lease_drift_percent: Option<u8>,
    /// The maximum rate at which snapshots are sent, in bytes per second; 0 for no limit.
    pub snapshot_rate_bytes: u64,
    /// Declares that this member has lost its disk, so that it rejoins the cluster under a new id.
    pub replace_lost_disk: bool,
    /// Keep the data, and become the only member of the cluster.
    pub force_new_cluster: bool,
    /// With `force_new_cluster`: the names or ids of the members that are not lost. They stay in the cluster.
    pub surviving_members: Vec<String>,
    /// New peer URLs by member id, which replace the stored URLs. Use them if the members' addresses have
    /// changed while the whole cluster was stopped.
    pub moved_members: BTreeMap<u64, Vec<Url>>,
    pub client_tls: Tls,
    pub peer_tls: Tls,
    /// The TLS policy for both clients and peers.
    pub tls_policy: TlsPolicy,
    /// The validity of self-signed certificates, in years.
    pub self_signed_cert_validity: u32,
    /// The domain under which keyspaces have host names: a request to the host `NAME.DOMAIN` addresses the
    /// keyspace NAME. An empty string disables this.
    pub keyspace_domain: String,
    /// Lets several members on one host serve the same keyspace without a port conflict. A member serves each
    /// keyspace on the keyspace's configured port plus an offset. The offset is the member's own client port
    /// minus this value. With `None`, the offset is 0.
    pub first_client_port: Option<u16>,
    /// The highest [level](quorate_protocol::level) that this member supports. Tests lower it to simulate an
    /// earlier release.
    pub max_level: u32,
    /// Acknowledge writes before they are on disk. A power failure then loses data, so this is only for
    /// tests.
    pub unsafe_no_fsync: bool,
    pub auth_token: AuthToken,
    /// How long a token of the kind `AuthToken::Simple` stays valid after its last use.
    pub auth_token_ttl: Duration,
    /// The bcrypt cost, from 4 to 31: hashing a password takes 2^cost rounds.
    pub bcrypt_cost: u32,
}

fn local(port: u16) -> Vec<Url> {
    vec![Url::http("localhost", port)]
}

/// The default of every setting: a single member named `default` on etcd's ports.
static DEFAULTS: LazyLock<Config> = LazyLock::new(|| Config {
    name: "default".into(),
    data_dir: "default.etcd".into(),
    wal_dir: None,
    files: FileSettings::default(),
    kafka: KafkaSettings::default(),
    other_listeners: BTreeMap::new(),
    other_flags: BTreeMap::new(),
    memory_limit: None,
    cache_memory: None,
    index_memory: None,
    max_connections: 0,
    listen_client_urls: local(2379),
    advertise_client_urls: local(2379),
    listen_client_http_urls: Vec::new(),
    listen_metrics_urls: Vec::new(),
    has_extensive_metrics: false,
    warning_apply_duration: Duration::from_millis(100),
    cors: Vec::new(),
    admin_token_file: None,
    protects_metrics: false,
    has_private_peer_network: false,
    authority: None,
    host_whitelist: Vec::new(),
    listen_peer_urls: local(2380),
    initial_advertise_peer_urls: local(2380),
    initial_cluster: vec![("default".into(), local(2380))],
    initial_cluster_state: ClusterState::New,
    protocol: Protocol::default(),
    write_quorum: None,
    election_quorum: None,
    initial_cluster_token: "etcd-cluster".into(),
    heartbeat_interval_ms: 100,
    election_timeout_ms: 1000,
    snapshot_count: 10_000,
    quota_backend_bytes: 0,
    auto_compaction: AutoCompaction::Off,
    max_txn_ops: 128,
    max_request_bytes: DEFAULT_MAX_REQUEST_BYTES,
    request_timeout: Duration::from_secs(5),
    max_concurrent_streams: u32::MAX,
    watch_progress_notify_interval: Duration::from_secs(600),
    wal_segment_bytes: 64 << 20,
    nodes_in_process: 1,
    corrupt_check_time: Duration::from_hours(1),
    has_initial_corrupt_check: true,
    strict_reconfig_check: true,
    enable_grpc_gateway: true,
    enable_console: true,
    max_learners: 1,
    election_priority: 0,
    zone: String::new(),
    read_lease_drift_percent: None,
    snapshot_rate_bytes: 64 << 20,
    replace_lost_disk: false,
    force_new_cluster: false,
    surviving_members: Vec::new(),
    moved_members: BTreeMap::new(),
    client_tls: Tls::default(),
    peer_tls: Tls::default(),
    tls_policy: TlsPolicy::default(),
    self_signed_cert_validity: 1,
    keyspace_domain: String::new(),
    first_client_port: None,
    max_level: quorate_protocol::Levels::OWN.max,
    log: LogSettings { level: LogLevel::Info, format: LogFormat::Json },
    unsafe_no_fsync: false,
    auth_token: AuthToken::Simple,
    auth_token_ttl: Duration::from_secs(300),
    bcrypt_cost: 10,
});

impl Default for Config {
    fn default() -> Config {
        DEFAULTS.clone()
    }
}

impl Config {
    pub fn memory_limit(&self) -> MemoryLimit {
        self.memory_limit.map_or_else(MemoryLimit::of_system, MemoryLimit)
    }

    pub fn cache_memory_bytes(&self) -> u64 {
        self.cache_memory.unwrap_or_else(|| self.memory_limit().cache_bytes())
    }

    /// Returns the memory for the requests of S3 and Kafka.
    pub fn request_memory_bytes(&self) -> usize {
        match self.files.limits.request_memory_bytes {
            0 => self.memory_limit().request_bytes(!self.kafka.listen_urls.is_empty()),
            given => given,
        }
    }

    /// Returns the URL at which a member serves a keyspace. `client` is the member's client URL, and `port`
    /// is the keyspace's configured port.
    pub fn keyspace_url(&self, port: u16, client: &Url) -> Url {
        let distance = self.first_client_port.map_or(0, |first| client.port().wrapping_sub(first));
        client.with_port(port.wrapping_add(distance))
    }

    pub fn has_console(&self) -> bool {
        self.enable_console && self.enable_grpc_gateway
    }

    /// Returns the size at which writes to a keyspace are refused, or `None` for no limit. `own` is the
    /// keyspace's own quota; 0 selects the member's.
    pub fn keyspace_quota_bytes(&self, own: u64) -> Option<u64> {
        if own == 0 { self.quota_bytes() } else { Some(own) }
    }

    /// Returns the storage quota, the size of the data at which writes are refused, or `None` for no limit.
    pub fn quota_bytes(&self) -> Option<u64> {
        match self.quota_backend_bytes {
            0 => Some(DEFAULT_QUOTA_BYTES),
            bytes => u64::try_from(bytes).ok(),
        }
    }

    /// Returns the directory of the object store's blocks.
    pub fn files_directory(&self) -> PathBuf {
        self.files_directories().swap_remove(0)
    }

    pub fn files_directories(&self) -> Vec<PathBuf> {
        self.files.directories(&self.data_dir)
    }

    /// Returns true if the data directory has been used before, that is, if it contains `wal`.
    pub fn has_run(&self) -> bool {
        self.data_dir.join("wal").exists()
    }
}
