//! The reasons for refusing a configuration. A configuration is validated before anything is changed on disk.

use super::Protocol;
use super::{MAX_DRIFT_PERCENT, MAX_ELECTION_MS, Url, UrlError};

/// An invalid configuration. Each message names the flag and the remedy.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    #[error("--name is empty: give this member the name it has in --initial-cluster")]
    NoName,
    #[error("--data-dir is empty: name a directory for this member alone")]
    NoDataDir,
    #[error("--{flag} is 0 and must be positive; the usual value is {usual}")]
    Zero { flag: &'static str, usual: u64 },
    #[error("--{flag} is 0 and must be positive; the usual value is {usual}")]
    ZeroDuration { flag: &'static str, usual: &'static str },
    #[error(
        "--election-timeout {election_ms} ms is shorter than 5 x --heartbeat-interval {heartbeat_ms} ms: \
         raise it to at least {} ms, or lower the heartbeat interval",
        heartbeat_ms.saturating_mul(5)
    )]
    ElectionTooShort { election_ms: u64, heartbeat_ms: u64 },
    #[error("--election-timeout {election_ms} ms is too long: use at most {MAX_ELECTION_MS} ms")]
    ElectionTooLong { election_ms: u64 },
    #[error(
        "--read-lease-drift-percent {percent} is out of range: give the most that two members' clocks run apart, in \
         percent, from 1 to {MAX_DRIFT_PERCENT} (5 is generous), or 0 to read without leases"
    )]
    Drift { percent: u8 },
    #[error(
        "--write-quorum does not go with --protocol {protocol}, whose quorums are majorities: leave it out, or found the \
         cluster with --protocol {}",
        flexible()
    )]
    OnlyMajorities { protocol: Protocol },
    #[error(
        "--write-quorum {write} is out of range: give how many of the {voters} founding voters must hold a \
         write, from 1 to {voters}, or leave it out for a majority"
    )]
    WriteQuorum { write: u32, voters: u32 },
    #[error(
        "--write-quorum {write} and --election-quorum {election} need not intersect among {voters} voters: a leader could be \
         elected by members none of which holds what was written; their sum must exceed {voters}, so elect with {needed}, \
         which is what follows when --election-quorum is left out"
    )]
    QuorumsApart { write: u32, election: u32, voters: u32, needed: u32 },
    #[error(
        "--election-quorum {election} is more than it takes: with --write-quorum {write}, {needed} of {voters} voters elect; \
         write that, or leave it out"
    )]
    ElectionQuorum { write: u32, election: u32, voters: u32, needed: u32 },
    #[error("--election-quorum follows from --write-quorum: give that one, or leave out both for majorities")]
    ElectionQuorumAlone,
    #[error("--{flag} names no URL: write it as http://host:port")]
    NoUrl { flag: &'static str },
    #[error("--{flag}: {error}")]
    Url { flag: &'static str, error: UrlError },
    #[error(
        "--{flag} has {url}, but there is no certificate for it: give --{prefix}cert-file and --{prefix}key-file, or \
         --{prefix}auto-tls to have one made"
    )]
    NoCertificate { flag: &'static str, url: Url, prefix: &'static str },
    #[error("--{flag}: {why}")]
    Tls { flag: String, why: String },
    #[error("--cipher-suites, --tls-min-version and --tls-max-version: {0}")]
    TlsPolicy(String),
    #[error(
        "--{flag} has {url}, but listening takes an IP address or localhost, not a name: \
         write the address of the interface (names are for the advertise flags)"
    )]
    ListenName { flag: &'static str, url: Url },
    #[error("--{flag} has {url}, which this node already listens on: give every listener its own port")]
    ListenTwice { flag: &'static str, url: Url },
    #[error("--listen-s3-urls has {url}, but S3 is served over TCP only: write http://host:port")]
    S3Socket { url: Url },
    #[error("--{flag} has {url}, where Kafka's clients cannot connect: write http://host:port")]
    KafkaAddress { flag: &'static str, url: Url },
    #[error(
        "--listen-kafka-urls has {listened} URLs, but --advertise-kafka-urls has {advertised}: they are matched by \
         position"
    )]
    KafkaCounts { listened: usize, advertised: usize },
    #[error("--kafka-password-urls has {url}, which is not one of the https URLs of --listen-kafka-urls")]
    KafkaPasswordUrl { url: Url },
    #[error(
        "--s3-domains has \"{domain}\", which is not a domain: write a name such as s3.example.org, without scheme, port \
         or wildcard"
    )]
    S3Domain { domain: String },
    #[error(
        "--s3-domains has \"{first}\" and \"{second}\", so that a host name could mean two buckets: keep one of them"
    )]
    S3DomainsOverlap { first: String, second: String },
    #[error("--files-dir names {path} twice: name one directory on each disk")]
    FilesDirRepeated { path: String },
    #[error("--files-dir is the same as --{flag}: name a directory for the blocks alone, or leave it out")]
    FilesDirShared { flag: &'static str },
    #[error(
        "--advertise-client-urls is required when --listen-client-urls is set explicitly: \
         name the URLs by which clients reach this member"
    )]
    NoAdvertise,
    #[error("--{flag} has {url}, which nobody can dial: write a host and a port other than 0")]
    AdvertiseNowhere { flag: &'static str, url: Url },
    #[error("--initial-cluster has \"{item}\", which is not name=http://host:port: {why}")]
    ClusterItem { item: String, why: String },
    #[error("--initial-cluster names \"{name}\" in two entries: members need names of their own")]
    NameTwice { name: String },
    #[error("--initial-cluster has {url} twice: members need peer URLs of their own")]
    PeerTwice { url: Url },
    #[error(
        "--name \"{name}\" is not in --initial-cluster (it has {}): \
         add an entry {name}=<its peer URL>, or correct the name",
        quoted(names)
    )]
    NotInCluster { name: String, names: Vec<String> },
    #[error(
        "--initial-cluster has {name}={} but --initial-advertise-peer-urls has {}: make them equal",
        joined(listed),
        joined(advertised)
    )]
    AdvertiseMismatch { name: String, advertised: Vec<Url>, listed: Vec<Url> },
    #[error("--initial-cluster-state \"{0}\" is not known: use new or existing")]
    ClusterState(String),
    #[error("--auth-token: {why}")]
    AuthToken { why: String },
    #[error("--auto-compaction-mode \"{0}\" is not known: use periodic or revision")]
    CompactionMode(String),
    #[error(
        "--auto-compaction-retention \"{text}\" does not fit --auto-compaction-mode {mode}: periodic takes hours \
         or a duration such as 5m, revision takes a number of revisions, and 0 turns compaction off"
    )]
    Retention { mode: String, text: String },
    #[error(
        "--wal-segment-bytes {segment_bytes} is too small for --max-request-bytes: use at least {needed}, \
         or lower the size of requests"
    )]
    SegmentTooSmall { segment_bytes: u64, needed: u64 },
}

/// Returns the names of the protocols that support flexible quorums, for an error message.
fn flexible() -> String {
    let names = Protocol::ALL.iter().filter(|protocol| protocol.has_flexible_quorums());
    names.map(|protocol| protocol.name()).collect::<Vec<_>>().join(" or ")
}

fn joined(urls: &[Url]) -> String {
    urls.iter().map(Url::to_string).collect::<Vec<_>>().join(",")
}

fn quoted(names: &[String]) -> String {
    if names.is_empty() {
        return "no entries".into();
    }
    names.iter().map(|name| format!("\"{name}\"")).collect::<Vec<_>>().join(", ")
}
