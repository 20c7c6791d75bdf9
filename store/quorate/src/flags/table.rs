//! The table of flags: name, kind of value, default, and effect.

use std::sync::LazyLock;

use quorate_server::{Protocol, REGISTRY};

pub(super) use super::kind::{Kind, boolean};

/// The effect of setting a flag.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Effect {
    Honoured,
    /// No effect, which is harmless: a warning is logged.
    None,
    /// The member refuses to start. The string is the reason that it gives.
    Refused(&'static str),
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Flag {
    pub(super) name: &'static str,
    pub(super) kind: Kind,
    pub(super) default: &'static str,
    pub(super) effect: Effect,
    /// The help text. Only honoured flags have one; the help lists the others by name.
    pub(super) help: &'static str,
}

const fn honoured(name: &'static str, kind: Kind, default: &'static str, help: &'static str) -> Flag {
    Flag { name, kind, default, effect: Effect::Honoured, help }
}

const fn none(name: &'static str, kind: Kind, default: &'static str) -> Flag {
    Flag { name, kind, default, effect: Effect::None, help: "" }
}

const fn refused(name: &'static str, kind: Kind, default: &'static str, why: &'static str) -> Flag {
    Flag { name, kind, default, effect: Effect::Refused(why), help: "" }
}

const DISCOVERY: &str = "list the members in --initial-cluster";

use Kind::{Bool, Duration, Number, OneOf, Signed, Text, Urls};

/// All flags: those of the table, and those of the services and their ports.
pub(super) static FLAGS: LazyLock<Vec<Flag>> = LazyLock::new(|| {
    let ports = REGISTRY.ports().map(|port| honoured(port.flag, Urls, "", port.help));
    let others = REGISTRY.flags().map(|flag| honoured(flag.name, Text, flag.default, flag.help));
    TABLE.iter().copied().chain(ports).chain(others).collect()
});

/// The honoured flags come first, and each category is in etcd's order.
const TABLE: &[Flag] = &[
    honoured("name", Text, "default", "name of this member, as in --initial-cluster"),
    honoured(
        "config-file",
        Text,
        "",
        "YAML with settings by these names; all flags and variables are ignored then",
    ),
    honoured("data-dir", Text, "", "directory of this member alone [default: <name>.etcd]"),
    honoured(
        "wal-dir",
        Text,
        "",
        "directory for the log, to have it on another disk [default: in --data-dir]",
    ),
    honoured("listen-client-urls", Urls, "http://localhost:2379", "where clients are served"),
    honoured("advertise-client-urls", Urls, "http://localhost:2379", "what clients are told to dial"),
    honoured(
        "listen-metrics-urls",
        Urls,
        "",
        "where metrics and health are served, too; with http:// without certificates",
    ),
    honoured(
        "metrics",
        OneOf(&["basic", "extensive"]),
        "basic",
        "extensive: with the time that each kind of call takes",
    ),
    honoured("warning-apply-duration", Duration, "100ms", "applying entries for longer than this is logged"),
    honoured(
        "listen-client-http-urls",
        Urls,
        "",
        "where HTTP without gRPC is served [default: --listen-client-urls]",
    ),
    honoured(
        "advertise-kafka-urls",
        Urls,
        "",
        "the address that Kafka's clients are told, for each listener",
    ),
    honoured("kafka-password-urls", Urls, "", "those of --listen-kafka-urls that need no client certificate"),
    honoured("kafka-auto-create", Bool, "true", "create a topic when a Kafka client first asks for it"),
    honoured(
        "memory-limit",
        Text,
        "",
        "memory that the services share, such as 6GiB [default: three quarters of the machine's or cgroup's]",
    ),
    honoured("max-connections", Number, "0", "connections of each protocol; 0 follows --memory-limit"),
    honoured(
        "index-memory",
        Text,
        "",
        "memory for the names of all keys and objects, such as 4GB [default: a third of --memory-limit]",
    ),
    honoured(
        "cache-memory",
        Text,
        "",
        "memory for all caches, such as 4GB; 0 for none [default: a third of --memory-limit]",
    ),
    honoured(
        "first-client-port",
        Text,
        "",
        "for members on one host: ports of keyspaces and caches are raised by the client port minus this",
    ),
    honoured("s3-domains", Text, "", "an S3 client that asks for the host BUCKET.DOMAIN means that bucket"),
    honoured(
        "s3-master-key-file",
        Text,
        "",
        "the keys with which objects are encrypted; the same on all members",
    ),
    honoured(
        "s3-trusted-proxies",
        Text,
        "",
        "networks whose X-Forwarded-For and X-Forwarded-Proto are believed",
    ),
    honoured(
        "s3-access-log",
        Text,
        "",
        "a file that gets a line of JSON for each S3 request; - for standard output",
    ),
    honoured(
        "s3-stop-timeout",
        Duration,
        "30s",
        "how long S3 transfers may go on when the member is stopped",
    ),
    honoured(
        "s3-stall-timeout",
        Duration,
        "1m",
        "an S3 transfer that stalls or trickles for so long is ended",
    ),
    honoured(
        "request-memory-bytes",
        Number,
        "0",
        "memory for the bodies and blocks of all requests of S3 and Kafka (0: a share of --memory-limit)",
    ),
    honoured(
        "files-dir",
        Kind::Paths,
        "",
        "directory for blocks; repeat it for each disk [default: files in --data-dir]",
    ),
    honoured("listen-peer-urls", Urls, "http://localhost:2380", "where peers are served"),
    honoured("initial-advertise-peer-urls", Urls, "http://localhost:2380", "what peers are told to dial"),
    honoured("initial-cluster", Text, "", "founding members: name=url,name=url,... [default: this member]"),
    honoured("initial-cluster-state", OneOf(&["new", "existing"]), "new", "new or existing"),
    honoured("initial-cluster-token", Text, "etcd-cluster", "tells clusters with equal URLs apart"),
    honoured(
        "protocol",
        OneOf(&Protocol::NAMES),
        Protocol::NAMES[0],
        "consensus protocol, the same on all members for good",
    ),
    honoured(
        "write-quorum",
        Number,
        "",
        "in a new cluster, the voters that must store a write; an election needs all the others and one more \
         [default: a majority of both]",
    ),
    honoured("election-quorum", Number, "", "a check of what follows from --write-quorum"),
    honoured("heartbeat-interval", Number, "100", "milliseconds between heartbeats"),
    honoured("election-timeout", Number, "1000", "milliseconds of silence before an election"),
    honoured("snapshot-count", Number, "10000", "applied entries kept for followers that fall behind"),
    honoured(
        "quota-backend-bytes",
        Signed,
        "0",
        "size at which writes are refused (0: 2 GiB, negative: none)",
    ),
    honoured("auto-compaction-mode", Text, "periodic", "periodic or revision"),
    honoured("auto-compaction-retention", Text, "0", "hours, a duration, or revisions (0: off)"),
    honoured("enable-grpc-gateway", Bool, "true", "serve the API as JSON under /v3/"),
    honoured(
        "enable-console",
        Bool,
        "true",
        "serve a page for operators under /console/, which needs the API as JSON (not a flag of etcd)",
    ),
    honoured("strict-reconfig-check", Bool, "true", "refuse changes of members that could cost the quorum"),
    honoured("max-learners", Number, "1", "learners at a time, at most"),
    honoured(
        "election-priority",
        Number,
        "0",
        "0 to 255: the healthy member with the highest priority leads",
    ),
    honoured("zone", Text, "", "the rack or building of this member; replicas are spread over zones"),
    honoured(
        "read-lease-drift-percent",
        Number,
        "0",
        "read by lease, if members' clocks run apart by no more than this; the same on all (0: no leases)",
    ),
    honoured("snapshot-rate-bytes", Number, "67108864", "bytes a second of state sent to followers (0: any)"),
    honoured(
        "replace-lost-disk",
        Bool,
        "false",
        "once, with an empty or damaged --data-dir: come back in this member's place as a new one",
    ),
    honoured(
        "replace-lost-files",
        Bool,
        "false",
        "once, when the blocks in --files-dir are lost: begin with none, and fetch them again",
    ),
    honoured(
        "adopt-files-dir",
        Bool,
        "false",
        "once: use a --files-dir that is refused, and delete its blocks that no bucket lists",
    ),
    honoured(
        "force-new-cluster",
        Bool,
        "false",
        "once, when most members are lost for good: be the only member; what only others had is lost",
    ),
    honoured(
        "surviving-members",
        Text,
        "",
        "with --force-new-cluster: the names of the members that are left, which stay with their data",
    ),
    honoured("max-txn-ops", Number, "128", "operations in a transaction, at most"),
    honoured("max-request-bytes", Number, "1572864", "bytes of a client's request, at most"),
    honoured("max-concurrent-streams", Number, "4294967295", "calls at a time on one connection, at most"),
    honoured("watch-progress-notify-interval", Duration, "10m", "between progress answers of an idle watch"),
    honoured(
        "auth-token",
        Text,
        "simple",
        "simple, or jwt,sign-method=RS256,priv-key=FILE,pub-key=FILE,ttl=10m",
    ),
    honoured("auth-token-ttl", Number, "300", "seconds after its last use that a simple token is valid"),
    honoured("bcrypt-cost", Number, "10", "work to hash a password: 4 to 31, each step takes twice the time"),
    honoured("logger", OneOf(&["zap"]), "zap", "only zap is known"),
    honoured("log-outputs", Text, "default", "default (stderr), stderr, stdout, and files, with commas"),
    honoured("enable-log-rotation", Bool, "false", "begin another file when one in --log-outputs is full"),
    honoured(
        "log-rotation-config-json",
        Text,
        "",
        "{\"maxsize\": megabytes, \"maxage\": days, \"maxbackups\": files} [default: 100 MB, and all are kept]",
    ),
    honoured(
        "log-level",
        OneOf(&["debug", "info", "warn", "error", "panic", "fatal"]),
        "info",
        "debug, info, warn or error",
    ),
    honoured("log-format", OneOf(&["json", "console"]), "json", "json or console"),
    // TLS for clients.
    honoured("cert-file", Text, "", "certificate for client URLs with https, and its chain, in PEM"),
    honoured("key-file", Text, "", "its key, in PEM"),
    honoured(
        "client-cert-auth",
        Bool,
        "false",
        "a client without a token is the user that its certificate names; needs --trusted-ca-file",
    ),
    honoured(
        "trusted-ca-file",
        Text,
        "",
        "authorities of clients' certificates; every client must then show one",
    ),
    honoured("client-crl-file", Text, "", "revocation list: clients whose certificates are refused"),
    honoured("client-cert-allowed-hostname", Text, "", "names one of which a client's certificate must have"),
    honoured("auto-tls", Bool, "false", "make a certificate for clients, which they cannot verify"),
    // TLS between members.
    honoured("peer-cert-file", Text, "", "certificate for peer URLs with https, also shown to peers, in PEM"),
    honoured("peer-key-file", Text, "", "its key, in PEM"),
    honoured(
        "peer-client-cert-file",
        Text,
        "",
        "another certificate to show to peers [default: --peer-cert-file]",
    ),
    honoured("peer-client-key-file", Text, "", "its key, in PEM"),
    honoured("peer-client-cert-auth", Bool, "false", "ask peers for a certificate of --peer-trusted-ca-file"),
    honoured("peer-trusted-ca-file", Text, "", "authorities of peers; turns --peer-client-cert-auth on"),
    honoured("peer-crl-file", Text, "", "revocation list: peers whose certificates are refused"),
    honoured("peer-cert-allowed-cn", Text, "", "common names one of which a peer's certificate must have"),
    honoured("peer-cert-allowed-hostname", Text, "", "names one of which a peer's certificate must have"),
    honoured(
        "private-peer-network",
        Bool,
        "false",
        "only members reach the peer ports: admit everybody there, past all logins",
    ),
    honoured("peer-auto-tls", Bool, "false", "make a certificate for peers, which they cannot verify"),
    honoured(
        "peer-skip-client-san-verification",
        Bool,
        "false",
        "peers' certificates need not fit the address that they dial from",
    ),
    // TLS settings that apply to both clients and peers.
    honoured("authority-dir", Text, "", "folder of the cluster's own authority, as quorate init writes it"),
    honoured("certificate-lifetime", Duration, "2160h", "how long certificates of --authority-dir are valid"),
    honoured("certificate-hosts", Text, "", "further names in those certificates, such as a load balancer's"),
    honoured("self-signed-cert-validity", Number, "1", "years that certificates of --auto-tls are valid"),
    honoured(
        "cipher-suites",
        Text,
        "",
        "for TLS 1.2, by their IANA names, with commas [default: all strong ones]",
    ),
    honoured("tls-min-version", OneOf(&["", "TLS1.2", "TLS1.3"]), "TLS1.2", "TLS1.2 or TLS1.3"),
    honoured("tls-max-version", OneOf(&["", "TLS1.2", "TLS1.3"]), "", "TLS1.2 or TLS1.3 [default: TLS1.3]"),
    honoured(
        "cors",
        Text,
        "*",
        "origins of other web pages that may call the member, such as https://a.example.org; * names none",
    ),
    honoured(
        "admin-token-file",
        Text,
        "",
        "the admin token; created if missing [default: $QUORATE_ADMIN_TOKEN_FILE, or admin.token in --data-dir]",
    ),
    honoured(
        "protect-metrics",
        Bool,
        "false",
        "refuse /metrics on the client ports to all but root, also the series without names",
    ),
    honoured("host-whitelist", Text, "*", "host names by which HTTP without TLS may be asked for"),
    honoured(
        "keyspace-domain",
        Text,
        "",
        "clients that ask for the host NAME.DOMAIN mean the keyspace NAME (not a flag of etcd)",
    ),
    honoured("wal-segment-bytes", Number, "67108864", "size of one file of the log (not a flag of etcd)"),
    honoured("unsafe-no-fsync", Bool, "false", "acknowledge what is not on disk: loses data, for tests"),
    honoured(
        "corrupt-check-time",
        Duration,
        "1h",
        "how often replicas of keyspaces and buckets are compared; a keyspace that differs gets the alarm CORRUPT",
    ),
    honoured(
        "experimental-initial-corrupt-check",
        Bool,
        "true",
        "compare this member's data with the others' before it serves clients; false starts one that is known to be right",
    ),
    honoured("feature-gates", Text, "", "Name=true,...; etcd's names are known, and have no effect"),
    // Flags that are safe to ignore: they tune parts of etcd that Quorate lacks, or enable optional features.
    none("snapshot-catchup-entries", Number, "5000"),
    none("initial-election-tick-advance", Bool, "true"),
    none("max-snapshots", Number, "5"),
    none("max-wals", Number, "5"),
    none("backend-bbolt-freelist-type", Text, "map"),
    none("backend-batch-interval", Text, ""),
    none("backend-batch-limit", Number, "0"),
    none("grpc-keepalive-min-time", Duration, "5s"),
    none("grpc-keepalive-interval", Duration, "2h"),
    none("grpc-keepalive-timeout", Duration, "20s"),
    none("socket-reuse-port", Bool, "false"),
    none("socket-reuse-address", Bool, "false"),
    none("raft-read-timeout", Duration, "5s"),
    none("raft-write-timeout", Duration, "5s"),
    none("memory-mlock", Bool, "false"),
    none("compaction-batch-limit", Number, "1000"),
    none("compaction-sleep-interval", Duration, "10ms"),
    none("bootstrap-defrag-threshold-megabytes", Number, "0"),
    none("compact-hash-check-time", Duration, "1m"),
    none("downgrade-check-time", Duration, "5s"),
    none("warning-unary-request-duration", Duration, "300ms"),
    none("pre-vote", Bool, "true"),
    none("disable-log-sampling", Bool, "false"),
    none("refuse-other-origins", Bool, "true"),
    none("enable-pprof", Bool, "false"),
    // The next two flags are for etcd's connections to itself. Quorate makes no such connections.
    none("client-cert-file", Text, ""),
    none("client-key-file", Text, ""),
    none("enable-distributed-tracing", Bool, "false"),
    none("distributed-tracing-address", Text, "localhost:4317"),
    none("distributed-tracing-service-name", Text, "etcd"),
    none("distributed-tracing-instance-id", Text, ""),
    none("distributed-tracing-sampling-rate", Number, "0"),
    // Flags of older etcd releases, for features that are always on now, or that no longer exist.
    none("experimental-compact-hash-check-enabled", Bool, "false"),
    none("experimental-stop-grpc-service-on-defrag", Bool, "false"),
    none("experimental-txn-mode-write-with-shared-buffer", Bool, "true"),
    none("experimental-enable-lease-checkpoint", Bool, "false"),
    none("experimental-enable-lease-checkpoint-persist", Bool, "false"),
    none("v2-deprecation", Text, "not-yet"),
    none("enable-v2", Bool, "false"),
    none("experimental-enable-v2v3", Text, ""),
    none("debug", Bool, "false"),
    none("log-package-levels", Text, ""),
    none("log-output", Text, "default"),
    none("proxy", OneOf(&["off"]), "off"),
    none("proxy-failure-wait", Number, "5000"),
    none("proxy-refresh-interval", Number, "30000"),
    none("proxy-dial-timeout", Number, "1000"),
    none("proxy-write-timeout", Number, "5000"),
    none("proxy-read-timeout", Number, "0"),
    none("discovery-proxy", Text, ""),
    none("discovery-fallback", Text, "proxy"),
    // Flags that are unsafe to ignore: this server does not implement etcd's cluster discovery.
    refused("discovery", Text, "", DISCOVERY),
    refused("discovery-srv", Text, "", DISCOVERY),
    refused("discovery-srv-name", Text, "", DISCOVERY),
    refused("discovery-token", Text, "", DISCOVERY),
    refused("discovery-endpoints", Text, "", DISCOVERY),
    refused("discovery-dial-timeout", Duration, "2s", DISCOVERY),
    refused("discovery-request-timeout", Duration, "5s", DISCOVERY),
    refused("discovery-keepalive-time", Duration, "2s", DISCOVERY),
    refused("discovery-keepalive-timeout", Duration, "6s", DISCOVERY),
    refused("discovery-insecure-transport", Bool, "true", DISCOVERY),
    refused("discovery-insecure-skip-tls-verify", Bool, "false", DISCOVERY),
    refused("discovery-cert", Text, "", DISCOVERY),
    refused("discovery-key", Text, "", DISCOVERY),
    refused("discovery-cacert", Text, "", DISCOVERY),
    refused("discovery-user", Text, "", DISCOVERY),
    refused("discovery-password", Text, "", DISCOVERY),
];

/// Flags that older etcd releases had with the prefix `experimental-`.
pub(super) const ALIASES: &[&str] = &[
    "compact-hash-check-time",
    "corrupt-check-time",
    "compaction-batch-limit",
    "watch-progress-notify-interval",
    "warning-apply-duration",
    "warning-unary-request-duration",
    "bootstrap-defrag-threshold-megabytes",
    "max-learners",
    "memory-mlock",
    "snapshot-catchup-entries",
    "compaction-sleep-interval",
    "downgrade-check-time",
    "peer-skip-client-san-verification",
    "enable-distributed-tracing",
    "distributed-tracing-address",
    "distributed-tracing-service-name",
    "distributed-tracing-instance-id",
    "distributed-tracing-sampling-rate",
    "backend-bbolt-freelist-type",
];
