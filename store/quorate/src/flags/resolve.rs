//! Converts flags to a member's configuration.

use std::path::PathBuf;
use std::time::Duration;

use quorate_api::duration::parse_duration;
use quorate_server::REGISTRY;
use quorate_server::config::{
    AuthorityFolder, AuthoritySettings, ClusterState, Config, ConfigError, FileSettings, KafkaSettings,
    LogFormat, LogLevel, LogSettings, MAX_REQUEST_BYTES, MemoryLimit, RequestLimits, Url, parse_cluster,
    parse_compaction,
};

use super::table::boolean;
use super::{FlagError, Rotation, Values, host};

/// Shorter intervals between progress notifications are raised to this, as in etcd.
const LEAST_PROGRESS_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum LogTarget {
    Stderr,
    Stdout,
    File(PathBuf, Option<Rotation>),
}

#[derive(Debug)]
pub(crate) struct Serve {
    /// The validated configuration.
    pub(crate) config: Config,
    pub(crate) log: Vec<LogTarget>,
    /// Warnings, logged once logging is set up.
    pub(crate) warnings: Vec<String>,
}

/// The only feature gate that has an effect.
const INITIAL_CORRUPT_CHECK: &str = "InitialCorruptCheck";

/// Feature gates of etcd's releases.
const GATES: [&str; 11] = [
    "StopGRPCServiceOnDefrag",
    "TxnModeWriteWithSharedBuffer",
    INITIAL_CORRUPT_CHECK,
    "CompactHashCheck",
    "LeaseCheckpoint",
    "LeaseCheckpointPersist",
    "SetMemberLocalAddr",
    "FastLeaseKeepAlive",
    "PriorityRequest",
    "AllAlpha",
    "AllBeta",
];

impl Values {
    /// Builds the configuration, and validates it.
    pub(crate) fn resolve(mut self) -> Result<Serve, FlagError> {
        self.check_gates()?;
        let mut config = self.config()?;
        for port in REGISTRY.ports() {
            let urls = self.optional_urls(port.flag)?;
            if !urls.is_empty() {
                *config.listen_urls_mut(port.flag) = urls;
            }
        }
        for flag in REGISTRY.flags().filter(|flag| self.get(flag.name) != flag.default) {
            (flag.check)(self.get(flag.name)).map_err(|why| self.value_error(flag.name, why))?;
            config.other_flags.insert(flag.name, self.get(flag.name).into());
        }
        if let Some(folder) = self.path("authority-dir").map(AuthorityFolder) {
            let lifetime = self.duration("certificate-lifetime")?;
            config.use_authority(AuthoritySettings {
                folder,
                lifetime,
                hosts: self.list("certificate-hosts"),
            })?;
        }
        if self.number::<u64>("max-request-bytes")? > MAX_REQUEST_BYTES as u64 {
            self.warnings.push(format!(
                "--max-request-bytes: members exchange messages of 64 MiB, so requests have at most {MAX_REQUEST_BYTES} bytes"
            ));
        }
        match config.has_run() {
            true => config.validate_again()?,
            false => config.validate()?,
        }
        let log = self.log_targets()?;
        Ok(Serve { config, log, warnings: self.warnings })
    }

    fn config(&self) -> Result<Config, FlagError> {
        let name = self.get("name").to_owned();
        let listed = match self.get("initial-cluster") {
            "" => None,
            text => Some(parse_cluster(text)?),
        };
        let initial_advertise_peer_urls = self.advertise_peer_urls(listed.as_deref())?;
        let initial_cluster =
            listed.unwrap_or_else(|| vec![(name.clone(), initial_advertise_peer_urls.clone())]);
        Ok(Config {
            data_dir: self.path("data-dir").unwrap_or_else(|| format!("{name}.etcd").into()),
            wal_dir: self.path("wal-dir"),
            listen_client_urls: self.urls("listen-client-urls")?,
            advertise_client_urls: self.advertise_client_urls()?,
            listen_peer_urls: self.urls("listen-peer-urls")?,
            initial_advertise_peer_urls,
            initial_cluster,
            initial_cluster_state: self.cluster_state()?,
            initial_cluster_token: self.get("initial-cluster-token").into(),
            protocol: self.number("protocol")?,
            write_quorum: self.optional("write-quorum")?,
            election_quorum: self.optional("election-quorum")?,
            heartbeat_interval_ms: self.number("heartbeat-interval")?,
            election_timeout_ms: self.number("election-timeout")?,
            snapshot_count: match self.number("snapshot-count")? {
                0 => Config::default().snapshot_count,
                count => count,
            },
            quota_backend_bytes: self.number("quota-backend-bytes")?,
            auto_compaction: parse_compaction(
                self.get("auto-compaction-mode"),
                self.get("auto-compaction-retention"),
            )?,
            max_txn_ops: self.number("max-txn-ops")?,
            max_request_bytes: MAX_REQUEST_BYTES.min(self.number("max-request-bytes")?),
            max_connections: self.number("max-connections")?,
            max_concurrent_streams: self.number("max-concurrent-streams")?,
            watch_progress_notify_interval: self.progress_interval()?,
            wal_segment_bytes: self.number("wal-segment-bytes")?,
            log: LogSettings { level: self.log_level(), format: self.log_format() },
            files: self.files()?,
            kafka: self.kafka()?,
            memory_limit: self.memory_limit()?,
            cache_memory: self.memory("cache-memory")?,
            index_memory: self.memory("index-memory")?,
            unsafe_no_fsync: self.truth("unsafe-no-fsync"),
            client_tls: self.client_tls(),
            peer_tls: self.peer_tls()?,
            tls_policy: self.tls_policy()?,
            self_signed_cert_validity: self.number("self-signed-cert-validity")?,
            auth_token: self.get("auth-token").parse()?,
            auth_token_ttl: Duration::from_secs(self.number("auth-token-ttl")?),
            bcrypt_cost: self.number("bcrypt-cost")?,
            name,
            ..self.membership()?
        })
    }

    /// Returns the configuration of [`http`](Self::http), extended by the settings for corruption checks,
    /// membership changes, elections, read leases, snapshot transfers and recovery.
    fn membership(&self) -> Result<Config, FlagError> {
        Ok(Config {
            corrupt_check_time: self.duration("corrupt-check-time")?,
            has_initial_corrupt_check: self.truth("experimental-initial-corrupt-check"),
            strict_reconfig_check: self.truth("strict-reconfig-check"),
            max_learners: self.number("max-learners")?,
            zone: self.get("zone").to_owned(),
            election_priority: self.number("election-priority")?,
            read_lease_drift_percent: Some(self.number("read-lease-drift-percent")?)
                .filter(|&percent| percent > 0),
            snapshot_rate_bytes: self.number("snapshot-rate-bytes")?,
            replace_lost_disk: self.truth("replace-lost-disk"),
            force_new_cluster: self.truth("force-new-cluster"),
            surviving_members: self.surviving_members()?,
            ..self.http()?
        })
    }

    fn surviving_members(&self) -> Result<Vec<String>, FlagError> {
        let names = self.get("surviving-members").split(',').map(str::trim);
        let names: Vec<String> = names.filter(|name| !name.is_empty()).map(str::to_owned).collect();
        match names.is_empty() || self.truth("force-new-cluster") {
            true => Ok(names),
            false => Err(self.value_error("surviving-members", "it needs --force-new-cluster")),
        }
    }

    /// Reads the flags for HTTP and metrics into a `Config` whose other fields have their defaults.
    fn http(&self) -> Result<Config, FlagError> {
        Ok(Config {
            listen_client_http_urls: self.optional_urls("listen-client-http-urls")?,
            listen_metrics_urls: self.optional_urls("listen-metrics-urls")?,
            has_extensive_metrics: self.get("metrics") == "extensive",
            warning_apply_duration: self.duration("warning-apply-duration")?,
            cors: self.origins()?,
            admin_token_file: self.path("admin-token-file").or_else(super::admin_token_file),
            protects_metrics: self.truth("protect-metrics"),
            has_private_peer_network: self.truth("private-peer-network"),
            enable_grpc_gateway: self.truth("enable-grpc-gateway"),
            enable_console: self.truth("enable-console"),
            host_whitelist: self.whitelist("host-whitelist"),
            keyspace_domain: self.get("keyspace-domain").trim_matches('.').into(),
            first_client_port: self.optional("first-client-port")?,
            ..Config::default()
        })
    }

    fn kafka(&self) -> Result<KafkaSettings, FlagError> {
        Ok(KafkaSettings {
            listen_urls: Vec::new(),
            advertise_urls: self.optional_urls("advertise-kafka-urls")?,
            password_urls: self.optional_urls("kafka-password-urls")?,
            creates_topics: self.truth("kafka-auto-create"),
        })
    }

    fn files(&self) -> Result<FileSettings, FlagError> {
        let normal = |domain: &String| domain.trim_matches('.').to_ascii_lowercase();
        let mut directories = super::kind::paths(self.get("files-dir")).into_iter();
        Ok(FileSettings {
            listen_s3_urls: Vec::new(),
            s3_domains: self.list("s3-domains").iter().map(normal).collect(),
            directory: directories.next(),
            further_directories: directories.collect(),
            replace_lost: self.truth("replace-lost-files"),
            adopt: self.truth("adopt-files-dir"),
            s3_root_key: None,
            s3_master_key_file: self.path("s3-master-key-file"),
            s3_trusted_proxies: self.list("s3-trusted-proxies"),
            s3_access_log: self.path("s3-access-log"),
            limits: RequestLimits {
                s3_stop_timeout: self.duration("s3-stop-timeout")?,
                s3_stall_timeout: self.duration("s3-stall-timeout")?,
                request_memory_bytes: self.number("request-memory-bytes")?,
            },
        })
    }

    fn advertise_client_urls(&self) -> Result<Vec<Url>, FlagError> {
        // If the listen URLs are set but the advertised URLs are not, return an empty list, which validation
        // rejects. The default would advertise a URL on which the member may not listen.
        let is_missing = self.is_set("listen-client-urls") && !self.is_set("advertise-client-urls");
        if is_missing { Ok(Vec::new()) } else { self.urls("advertise-client-urls") }
    }

    /// Returns the peer URLs to advertise. If this member listens on all addresses, others cannot reach it at
    /// the default URL, so the machine's own address replaces that default. `listed` holds the members that
    /// `--initial-cluster` names.
    fn advertise_peer_urls(&self, listed: Option<&[(String, Vec<Url>)]>) -> Result<Vec<Url>, FlagError> {
        let urls = self.urls("initial-advertise-peer-urls")?;
        let listening = self.urls("listen-peer-urls")?;
        let is_listed = |urls: &Vec<Url>| listed.into_iter().flatten().any(|(_, listed)| listed == urls);
        let is_open = |url: &&Url| matches!(url.host(), "" | "0.0.0.0" | "::");
        let Some(first) = listening.first().filter(is_open) else { return Ok(urls) };
        if self.is_set("initial-advertise-peer-urls") || is_listed(&urls) {
            return Ok(urls);
        }
        Ok(host::default_address().map_or(urls, |address| vec![first.with_host(&address.to_string())]))
    }

    /// Returns the interval of progress notifications. As in etcd, 0 selects the default.
    fn progress_interval(&self) -> Result<Duration, FlagError> {
        let interval = self.duration("watch-progress-notify-interval")?;
        Ok(match interval.is_zero() {
            true => Config::default().watch_progress_notify_interval,
            false => interval.max(LEAST_PROGRESS_INTERVAL),
        })
    }

    pub(super) fn value_error(&self, name: &'static str, why: &str) -> FlagError {
        FlagError::Value { flag: format!("--{name}"), value: self.get(name).into(), why: why.into() }
    }

    fn number<T: std::str::FromStr>(&self, name: &'static str) -> Result<T, FlagError> {
        self.get(name).parse().map_err(|_| self.value_error(name, "a number of this size is not taken"))
    }

    /// Reads an optional number; an empty value counts as unset.
    fn optional<T: std::str::FromStr>(&self, name: &'static str) -> Result<Option<T>, FlagError> {
        if self.get(name).is_empty() { Ok(None) } else { self.number(name).map(Some) }
    }

    fn memory(&self, name: &'static str) -> Result<Option<u64>, FlagError> {
        let given = Some(self.get(name)).filter(|text| !text.is_empty());
        given
            .map(quorate_client::memory::parse_memory)
            .transpose()
            .map_err(|why| self.value_error(name, &why))
    }

    fn memory_limit(&self) -> Result<Option<u64>, FlagError> {
        match self.memory("memory-limit")? {
            Some(..MemoryLimit::MIN_BYTES) => {
                Err(self.value_error("memory-limit", "it must be at least 64MiB"))
            }
            limit => Ok(limit),
        }
    }

    pub(super) fn truth(&self, name: &'static str) -> bool {
        boolean(self.get(name)) == Some(true)
    }

    fn duration(&self, name: &'static str) -> Result<Duration, FlagError> {
        parse_duration(self.get(name)).ok_or_else(|| self.value_error(name, "not a duration"))
    }

    fn urls(&self, name: &'static str) -> Result<Vec<Url>, FlagError> {
        let urls = Url::parse_list(self.get(name));
        urls.map_err(|error| ConfigError::Url { flag: name, error }.into())
    }

    fn optional_urls(&self, name: &'static str) -> Result<Vec<Url>, FlagError> {
        if self.get(name).is_empty() { Ok(Vec::new()) } else { self.urls(name) }
    }

    fn origins(&self) -> Result<Vec<String>, FlagError> {
        let origins = self.whitelist("cors");
        let is_origin = |item: &String| {
            ["http://", "https://"].iter().any(|scheme| {
                item.strip_prefix(scheme).is_some_and(|host| !host.is_empty() && !host.contains('/'))
            })
        };
        match origins.iter().all(is_origin) {
            true => Ok(origins),
            false => Err(self.value_error("cors", "write each origin as http://host or https://host:port")),
        }
    }

    /// Reads an allow list. The result is empty if the list allows everything.
    fn whitelist(&self, name: &'static str) -> Vec<String> {
        let allowed = self.list(name);
        if allowed.iter().any(|item| item == "*") { Vec::new() } else { allowed }
    }

    fn cluster_state(&self) -> Result<ClusterState, FlagError> {
        match self.get("initial-cluster-state") {
            "new" => Ok(ClusterState::New),
            "existing" => Ok(ClusterState::Existing),
            other => Err(ConfigError::ClusterState(other.into()).into()),
        }
    }

    fn log_format(&self) -> LogFormat {
        if self.get("log-format") == "console" { LogFormat::Console } else { LogFormat::Json }
    }

    fn log_level(&self) -> LogLevel {
        match self.get("log-level") {
            "debug" => LogLevel::Debug,
            "info" => LogLevel::Info,
            "warn" => LogLevel::Warn,
            _ => LogLevel::Error,
        }
    }

    fn log_targets(&mut self) -> Result<Vec<LogTarget>, FlagError> {
        let mut targets = Vec::new();
        let rotation = self.log_rotation()?;
        let outputs = self.get("log-outputs").to_owned();
        for output in outputs.split(',').map(str::trim) {
            let target = match output {
                "" => return Err(self.value_error("log-outputs", "an output is empty")),
                "default" | "stderr" => LogTarget::Stderr,
                "stdout" => LogTarget::Stdout,
                "systemd/journal" => {
                    let why = "systemd/journal: the log goes to stderr, which systemd puts into the journal";
                    self.warnings.push(format!("--log-outputs={why}"));
                    LogTarget::Stderr
                }
                path => LogTarget::File(path.into(), rotation.clone()),
            };
            if !targets.contains(&target) {
                targets.push(target);
            }
        }
        if rotation.is_some() && !targets.iter().any(|target| matches!(target, LogTarget::File(..))) {
            return Err(self.value_error("log-outputs", "--enable-log-rotation needs a file here"));
        }
        Ok(targets)
    }

    fn log_rotation(&self) -> Result<Option<Rotation>, FlagError> {
        if !self.truth("enable-log-rotation") {
            return Ok(None);
        }
        let name = "log-rotation-config-json";
        let why = r#"write an object such as {"maxsize": 100, "maxage": 0, "maxbackups": 0}"#;
        Rotation::parse(self.get(name)).ok_or_else(|| self.value_error(name, why)).map(Some)
    }

    /// Checks feature gates as etcd does, so that spelling mistakes in a manifest are reported.
    fn check_gates(&mut self) -> Result<(), FlagError> {
        let text = self.get("feature-gates").to_owned();
        let mut on = Vec::new();
        for item in text.split(',').map(str::trim).filter(|item| !item.is_empty()) {
            let gate = item.split_once('=').and_then(|(name, value)| Some((name, boolean(value)?)));
            let Some((name, value)) = gate else {
                return Err(self.value_error("feature-gates", "write Name=true or Name=false, with commas"));
            };
            if !GATES.contains(&name) {
                let why =
                    format!("no gate \"{name}\" is known; remove it, or correct it to one of {GATES:?}");
                return Err(FlagError::Unsupported { flag: "--feature-gates".into(), why });
            }
            if value {
                on.push(name);
            }
            if value && name != INITIAL_CORRUPT_CHECK {
                self.warnings.push(format!("feature gate {name} is accepted and has no effect yet"));
            }
        }
        if on.contains(&"LeaseCheckpointPersist") && !on.contains(&"LeaseCheckpoint") {
            let why = "LeaseCheckpointPersist needs LeaseCheckpoint=true beside it".into();
            return Err(FlagError::Unsupported { flag: "--feature-gates".into(), why });
        }
        Ok(())
    }
}
