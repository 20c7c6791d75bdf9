//! Tests of valid and invalid command lines and environments.

use quorate_server::config::{Allowed, TlsVersion};

use super::*;

fn words(line: &str) -> Vec<String> {
    line.split_ascii_whitespace().map(String::from).collect()
}

fn environment(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
    pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

fn serve(line: &str, pairs: &[(&str, &str)]) -> Result<Serve, FlagError> {
    match parse(&words(line), environment(pairs))? {
        Parsed::Values(values) => values.resolve(),
        other => panic!("{line}: {other:?}"),
    }
}

#[test]
fn nothing_said_is_etcds_default_member() {
    let serve = serve("", &[]).expect("defaults");
    // The variable of the admin token is read from this process's own environment.
    let admin_token_file = admin_token_file();
    assert_eq!(serve.config, quorate_server::config::Config { admin_token_file, ..Default::default() });
    assert_eq!(serve.log, [LogTarget::Stderr]);
    assert_eq!(serve.warnings, [] as [String; 0]);
}

#[test]
fn one_dash_or_two_inline_or_next_and_the_last_wins() {
    let one = "-name=a --heartbeat-interval 50 --election-timeout=900 -unsafe-no-fsync --name a2 -name n1";
    let config = serve(one, &[]).expect("flags").config;
    assert_eq!((config.name.as_str(), config.heartbeat_interval_ms), ("n1", 50));
    assert_eq!((config.election_timeout_ms, config.unsafe_no_fsync), (900, true));
    assert_eq!(config.data_dir.to_str(), Some("n1.etcd"));
    assert_eq!(config.initial_cluster[0].0, "n1");
    let config = serve("--quota-backend-bytes -1 --initial-cluster-token a=b", &[]).expect("flags").config;
    assert_eq!((config.quota_bytes(), config.initial_cluster_token.as_str()), (None, "a=b"));
}

#[test]
fn booleans_are_gos() {
    for (text, expected) in [
        ("--unsafe-no-fsync", true),
        ("--unsafe-no-fsync=T", true),
        ("--unsafe-no-fsync=1", true),
        ("--unsafe-no-fsync=false", false),
        ("--unsafe-no-fsync --unsafe-no-fsync=F", false),
    ] {
        assert_eq!(serve(text, &[]).expect(text).config.unsafe_no_fsync, expected, "{text}");
    }
    let error = serve("--unsafe-no-fsync false", &[]).expect_err("a word");
    assert_eq!(error, FlagError::Positional("false".into()));
    let error = serve("--unsafe-no-fsync=yes", &[]).expect_err("not Go's");
    assert!(matches!(error, FlagError::Value { .. }));
}

#[test]
fn a_whole_cluster() {
    let line = "--name n2 --data-dir /d --listen-client-urls http://127.0.0.1:1,http://10.0.0.2:1 \
                --advertise-client-urls http://n2:1 --listen-peer-urls http://10.0.0.2:2 --private-peer-network \
                --initial-advertise-peer-urls http://n2:2 --initial-cluster n1=http://n1:2,n2=http://n2:2 \
                --initial-cluster-state existing --snapshot-count 7 --auto-compaction-mode revision \
                --auto-compaction-retention 1000 --max-txn-ops 9 --max-request-bytes 1000 \
                --watch-progress-notify-interval 5s --log-level fatal --log-format console --log-outputs stdout";
    let serve = serve(line, &[]).expect(line);
    let config = &serve.config;
    assert_eq!((config.listen_client_urls.len(), config.initial_cluster.len()), (2, 2));
    assert_eq!(config.initial_cluster_state, quorate_server::config::ClusterState::Existing);
    assert_eq!((config.snapshot_count, config.max_txn_ops, config.max_request_bytes), (7, 9, 1000));
    assert_eq!(config.auto_compaction, quorate_server::config::AutoCompaction::Revision(1000));
    assert_eq!(config.watch_progress_notify_interval.as_secs(), 5);
    assert_eq!(config.log.level, quorate_server::config::LogLevel::Error);
    assert_eq!(serve.log, [LogTarget::Stdout]);
}

#[test]
fn flags_beat_the_environment_and_empty_is_unset() {
    let pairs = [("ETCD_NAME", "e"), ("ETCD_SNAPSHOT_COUNT", "5"), ("ETCD_DATA_DIR", ""), ("HOME", "/")];
    let serve1 = serve("--name f", &pairs).expect("both");
    assert_eq!((serve1.config.name.as_str(), serve1.config.snapshot_count), ("f", 5));
    assert_eq!(serve1.config.data_dir.to_str(), Some("f.etcd"));
    assert!(serve1.warnings.iter().any(|w| w.contains("ETCD_NAME is ignored")), "{:?}", serve1.warnings);
    let serve2 = serve("", &pairs).expect("environment");
    assert_eq!(serve2.config.name, "e");
    // A flag that is set by its environment variable counts as explicitly set.
    let error = serve("", &[("ETCD_LISTEN_CLIENT_URLS", "http://127.0.0.1:1")]).expect_err("no advertise");
    assert!(error.to_string().contains("--advertise-client-urls is required"), "{error}");
    let error = serve("", &[("ETCD_HEARTBEAT_INTERVAL", "x")]).expect_err("not a number");
    assert!(error.to_string().contains("ETCD_HEARTBEAT_INTERVAL"), "{error}");
    let error = serve("", &[("ETCD_DISCOVERY_SRV", "a.b")]).expect_err("not supported");
    assert_eq!(error.exit_code(), 1);
}

#[test]
fn unknown_variables_only_warn() {
    let serve = serve("", &[("ETCD_VERSION", "v3.5"), ("ETCD_FOO", "1")]).expect("warnings");
    assert_eq!(serve.warnings.len(), 2, "{:?}", serve.warnings);
}

/// etcd 3.5 accepts each of these values.
#[test]
fn values_are_written_as_for_etcd() {
    let line = "--snapshot-count=0 --experimental-watch-progress-notify-interval=0 --quota-backend-bytes=0x40000000 \
                --max-request-bytes=104857600 --listen-client-urls=HTTP://127.0.0.1:2379 --heartbeat-interval=0x64 \
                --advertise-client-urls http://0.0.0.0:0 --listen-peer-urls=http://127.0.0.1:0";
    let resolved = serve(line, &[]).expect("etcd takes it");
    let (config, default) = (resolved.config, quorate_server::config::Config::default());
    assert_eq!((config.snapshot_count, config.heartbeat_interval_ms), (default.snapshot_count, 100));
    assert_eq!(config.watch_progress_notify_interval, default.watch_progress_notify_interval);
    assert_eq!(
        (config.quota_bytes(), config.listen_client_urls[0].to_string().as_str()),
        (Some(1 << 30), "http://127.0.0.1:2379")
    );
    assert!((60 << 20..64 << 20).contains(&config.max_request_bytes), "{}", config.max_request_bytes);
    assert!(resolved.warnings.join(" ").contains("--max-request-bytes"), "{:?}", resolved.warnings);
    let config = serve("--quota-backend-bytes=8_589_934_592 --watch-progress-notify-interval=1ms", &[]);
    let config = config.expect("etcd takes it").config;
    assert_eq!(
        (config.quota_bytes(), config.watch_progress_notify_interval.as_millis()),
        (Some(8 << 30), 100)
    );
}

#[test]
fn a_member_that_listens_everywhere_advertises_the_machine() {
    let peers = |line: &str| serve(line, &[]).expect(line).config.initial_advertise_peer_urls[0].to_string();
    let open = "--name a --listen-peer-urls http://0.0.0.0:1234 --private-peer-network";
    match host::default_address() {
        Some(address) => {
            assert!(!address.is_loopback() && !address.is_unspecified(), "{address}");
            assert_eq!(peers(open), quorate_server::config::Url::http(address.to_string(), 1234).to_string());
        }
        None => assert_eq!(peers(open), "http://localhost:2380"),
    }
    // An explicitly given peer URL takes precedence over the machine's default address.
    for said in
        ["--initial-advertise-peer-urls http://localhost:2380", "--initial-cluster a=http://localhost:2380"]
    {
        assert_eq!(peers(&format!("{open} {said}")), "http://localhost:2380", "{said}");
    }
    assert_eq!(peers("--listen-peer-urls http://127.0.0.1:1234"), "http://localhost:2380");
}

/// Refused command lines, each with its exit code and a text that the error must contain.
const REFUSALS: &[(&str, u8, &str)] = &[
    ("--foo", 2, "not defined: --foo"),
    ("--foo=1", 2, "not defined: --foo"),
    ("--experimental-name=1", 2, "not defined: --experimental-name"),
    ("-", 2, "\"-\" is not a flag"),
    ("--", 2, "\"--\" is not a flag"),
    ("---name=a", 2, "bad flag syntax"),
    ("--=a", 2, "bad flag syntax"),
    ("gateway", 2, "etcd's command \"gateway\" does not exist here"),
    ("grpc-proxy", 2, "etcd's command \"grpc-proxy\" does not exist here"),
    ("--name", 2, "needs an argument: --name"),
    ("--heartbeat-interval=1s", 2, "invalid value \"1s\" for --heartbeat-interval"),
    ("--heartbeat-interval=-1", 2, "--heartbeat-interval"),
    ("--heartbeat-interval=", 2, "--heartbeat-interval"),
    ("--heartbeat-interval=99999999999999999999", 2, "--heartbeat-interval"),
    ("--quota-backend-bytes=1G", 2, "--quota-backend-bytes"),
    ("--watch-progress-notify-interval=5", 2, "--watch-progress-notify-interval"),
    ("--listen-client-urls=localhost:2379", 2, "must start with http://"),
    ("--listen-peer-urls=http://127.0.0.1", 2, "--listen-peer-urls"),
    ("--initial-cluster-state=old", 2, "one of new, existing"),
    ("--log-format=xml", 2, "one of json, console"),
    ("--logger=capnslog", 2, "one of zap"),
    ("--log-outputs=stderr,,", 2, "an output is empty"),
    ("--enable-log-rotation", 2, "needs a file"),
    ("--enable-log-rotation --log-outputs=a --log-rotation-config-json={x", 2, "--log-rotation-config-json"),
    ("--feature-gates=AllAlpha", 2, "Name=true"),
    ("--feature-gates=Foo=true", 1, "no gate \"Foo\""),
    ("--feature-gates=LeaseCheckpointPersist=true", 1, "needs LeaseCheckpoint=true"),
    ("--heartbeat-interval=300", 1, "--election-timeout 1000 ms is shorter"),
    ("--election-timeout=60000", 1, "at most 50000 ms"),
    ("--election-timeout=0", 1, "--election-timeout is 0"),
    ("--auto-compaction-mode=weekly", 1, "--auto-compaction-mode \"weekly\""),
    ("--auto-compaction-retention=x", 1, "--auto-compaction-retention \"x\""),
    ("--initial-cluster=a=http://a:1", 1, "--name \"default\" is not in --initial-cluster"),
    ("--initial-cluster=nonsense", 1, "--initial-cluster has \"nonsense\""),
    ("--listen-client-urls=http://127.0.0.1:1", 1, "--advertise-client-urls is required"),
    ("--listen-peer-urls=https://127.0.0.1:1", 1, "no certificate for it"),
    ("--cert-file=a", 1, "--key-file"),
    ("--client-cert-auth", 1, "--trusted-ca-file"),
    ("--peer-cert-allowed-cn=a --peer-cert-allowed-hostname=b", 2, "either common names or host names"),
    ("--tls-min-version=TLS1.0", 2, "TLS1.2"),
    ("--tls-min-version=TLS1.3 --tls-max-version=TLS1.2", 1, "above the greatest"),
    ("--cipher-suites=TLS_FOO", 1, "\"TLS_FOO\""),
    ("--auth-token=jwt,pub-key=a", 1, "--auth-token"),
    ("--cors=a.example.org", 2, "write each origin as http://host"),
    (
        "--listen-metrics-urls=https://127.0.0.1:1",
        1,
        "--listen-metrics-urls has https://127.0.0.1:1, but there is no cert",
    ),
    ("--listen-client-http-urls=http://a.example.org:1", 1, "--listen-client-http-urls"),
    (
        "--listen-metrics-urls=http://127.0.0.1:2379",
        1,
        "--listen-metrics-urls has http://127.0.0.1:2379, which",
    ),
    ("--listen-s3-urls=http://127.0.0.1:2379", 1, "--listen-s3-urls has http://127.0.0.1:2379, which"),
    ("--listen-s3-urls=http://127.0.0.1:1,http://localhost:1", 1, "has http://localhost:1, which this node"),
    ("--listen-s3-urls=https://127.0.0.1:1", 1, "has https://127.0.0.1:1, but there is no cert"),
    ("--listen-s3-urls=http://a.example.org:1", 1, "listening takes an IP address"),
    ("--listen-s3-urls=unix://s3", 1, "over TCP only"),
    ("--s3-domains=s3.example.org:9000", 1, "without scheme, port"),
    ("--s3-domains=10.0.0.1", 1, "which is not a domain"),
    ("--s3-domains=example.org,s3.example.org", 1, "could mean two buckets"),
    ("--listen-kafka-urls=http://127.0.0.1:2379", 1, "--listen-kafka-urls has http://127.0.0.1:2379, which"),
    ("--listen-kafka-urls=http://127.0.0.1:1,http://localhost:1", 1, "has http://localhost:1, which this"),
    ("--listen-kafka-urls=https://127.0.0.1:1", 1, "has https://127.0.0.1:1, but there is no cert"),
    ("--listen-kafka-urls=http://127.0.0.1:0", 1, "where Kafka's clients cannot connect"),
    ("--listen-kafka-urls=unix://kafka", 1, "where Kafka's clients cannot connect"),
    ("--advertise-kafka-urls=http://a:1", 1, "has 0 URLs, but --advertise-kafka-urls has 1"),
    (
        "--listen-kafka-urls=http://127.0.0.1:1 --advertise-kafka-urls=http://0.0.0.0:1",
        1,
        "--advertise-kafka-urls has http://0.0.0.0:1, where",
    ),
    ("--kafka-password-urls=https://127.0.0.1:1", 1, "not one of the https URLs of --listen-kafka-urls"),
    ("--kafka-auto-create=maybe", 2, "--kafka-auto-create"),
    ("--files-dir=/a,/b --files-dir=/b/", 1, "--files-dir names /b twice"),
    ("--data-dir=/d --files-dir=/d/", 1, "--files-dir is the same as --data-dir"),
    ("--config-file=/nonexistent/a.yaml", 1, "--config-file=/nonexistent/a.yaml"),
    ("--discovery-srv=a.b", 1, "list the members in --initial-cluster"),
];

#[test]
fn refusals_with_their_exit_codes() {
    for (line, code, word) in REFUSALS {
        let error = serve(line, &[]).err().unwrap_or_else(|| panic!("{line} was accepted"));
        assert_eq!(error.exit_code(), *code, "{line}: {error}");
        assert!(error.to_string().contains(word), "{line}: {error}");
    }
}

#[test]
fn a_default_promises_nothing_new() {
    let line = "--client-cert-auth=false --auto-tls=F --cors=* --host-whitelist * --listen-metrics-urls= --auth-token simple \
                --tls-min-version TLS1.2 --force-new-cluster=0 --pre-vote --grpc-keepalive-interval=120m";
    assert_eq!(serve(line, &[]).expect(line).warnings, [] as [String; 0]);
}

#[test]
fn harmless_flags_and_old_names_warn() {
    let line = "--pre-vote=false --max-wals 3 --experimental-enable-lease-checkpoint=true --enable-pprof \
                --experimental-watch-progress-notify-interval=5s";
    let serve = serve(line, &[]).expect(line);
    assert_eq!(serve.config.watch_progress_notify_interval.as_secs(), 5);
    let text = serve.warnings.join("\n");
    for word in [
        "--pre-vote=false is accepted",
        "--max-wals=3",
        "--experimental-enable-lease-checkpoint=true",
        "--enable-pprof=true",
        "old name: write --watch-progress-notify-interval",
    ] {
        assert!(text.contains(word), "{text} lacks {word}");
    }
}

#[test]
fn help_and_version_win_over_what_follows() {
    assert!(matches!(parse(&words("--name a -h --foo"), []), Ok(Parsed::Help)));
    assert!(matches!(parse(&words("--version"), []), Ok(Parsed::Version)));
    assert!(matches!(parse(&words("--foo --help"), []), Err(FlagError::Unknown(_))));
}

#[test]
fn the_table_is_sound() {
    let mut names = std::collections::BTreeSet::new();
    let text = help();
    for flag in &*FLAGS {
        assert!(names.insert(flag.name), "{} is there twice", flag.name);
        assert!(flag.default.is_empty() || flag.kind.check(flag.default).is_ok(), "{}", flag.name);
        assert_eq!(flag.help.is_empty(), flag.effect != Effect::Honoured, "{}", flag.name);
        assert!(text.contains(&format!("--{}", flag.name)), "help lacks {}", flag.name);
    }
    for alias in ALIASES {
        assert!(find(alias).is_some(), "{alias} is an old name of nothing");
    }
}

#[test]
fn tls_for_clients_and_peers() {
    let line = "--listen-peer-urls https://localhost:2380 \
                --cert-file c --key-file k --client-cert-auth --trusted-ca-file ca --client-crl-file crl \
                --client-cert-allowed-hostname a,b --peer-cert-file pc --peer-key-file pk --peer-trusted-ca-file pca \
                --peer-cert-allowed-cn x, --experimental-peer-skip-client-san-verification --tls-min-version TLS1.2 \
                --tls-max-version TLS1.2 --cipher-suites TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256 \
                --listen-client-urls https://127.0.0.1:1 --advertise-client-urls https://a:1";
    let config = serve(line, &[]).expect(line).config;
    let path = |text: &str| Some(std::path::PathBuf::from(text));
    let (client, peer) = (config.client_tls, config.peer_tls);
    assert_eq!(
        (client.cert_file, client.key_file, client.trusted_ca_file),
        (path("c"), path("k"), path("ca"))
    );
    assert_eq!((client.crl_file, client.client_cert_auth, client.auto), (path("crl"), true, false));
    assert_eq!(client.allowed, Allowed::HostNames(vec!["a".into(), "b".into()]));
    assert_eq!((peer.cert_file, peer.key_file, peer.trusted_ca_file), (path("pc"), path("pk"), path("pca")));
    assert_eq!((peer.allowed, peer.skips_address_check), (Allowed::CommonNames(vec!["x".into()]), true));
    assert_eq!((config.tls_policy.max, config.tls_policy.cipher_suites.len()), (TlsVersion::Tls12, 1));
}

#[test]
fn the_log_goes_to_several_places() {
    let line = "--log-outputs default,/var/log/etcd.log,stdout,stderr";
    let resolved = serve(line, &[]).expect(line);
    let file = LogTarget::File("/var/log/etcd.log".into(), None);
    assert_eq!(resolved.log, [LogTarget::Stderr, file, LogTarget::Stdout]);
    let rotated = serve("--enable-log-rotation=true --log-outputs etcd.log", &[]).expect("a file");
    assert!(matches!(rotated.log.as_slice(), [LogTarget::File(_, Some(_))]), "{:?}", rotated.log);
    let journal = serve("--log-outputs systemd/journal", &[]).expect("the journal");
    assert_eq!((journal.log.as_slice(), journal.warnings.len()), ([LogTarget::Stderr].as_slice(), 1));
}

#[test]
fn settings_of_the_object_store() {
    let line =
        "--listen-s3-urls http://127.0.0.1:1 --s3-domains S3.example.org.,my-s3.example.org --files-dir /f";
    let config = serve(line, &[]).expect(line).config;
    assert_eq!((config.files.listen_s3_urls.len(), config.files_directory()), (1, "/f".into()));
    assert_eq!(config.files.s3_domains, words("s3.example.org my-s3.example.org"));
    let config = serve("--data-dir /d", &[]).expect("the defaults").config;
    assert_eq!((config.files.listen_s3_urls.len(), config.files_directory()), (0, "/d/files".into()));
}

#[test]
fn settings_of_topics() {
    let advertised = |line: &str| {
        let urls = serve(line, &[]).expect(line).config.advertised_kafka_urls();
        Vec::from_iter(urls.iter().map(|url| url.authority()))
    };
    assert_eq!(advertised(""), words(""));
    let listen =
        "--advertise-client-urls http://n1:9 --listen-kafka-urls http://127.0.0.1:2,http://0.0.0.0:1";
    assert_eq!(advertised(listen), words("127.0.0.1:2 n1:1"));
    // Listen URLs and advertised URLs are matched by position, so neither list may be sorted.
    assert_eq!(
        advertised(&format!("{listen} --advertise-kafka-urls http://b:4,http://a:3")),
        words("b:4 a:3")
    );
    let creates_topics = |line| serve(line, &[]).expect(line).config.kafka.creates_topics;
    assert!(creates_topics("") && !creates_topics("--kafka-auto-create=false"));
}

#[test]
fn ports_for_http_and_metrics() {
    let line = "--listen-client-http-urls http://127.0.0.1:1 --listen-metrics-urls http://127.0.0.1:2,http://10.0.0.1:2 \
                --cors https://a.example.org:443,http://c --host-whitelist a,127.0.0.1";
    let resolved = serve(line, &[]).expect(line);
    let config = resolved.config;
    assert_eq!(resolved.warnings, [] as [String; 0]);
    assert_eq!((config.listen_client_http_urls.len(), config.listen_metrics_urls.len()), (1, 2));
    assert_eq!(
        (config.cors, config.host_whitelist),
        (words("https://a.example.org:443 http://c"), words("a 127.0.0.1"))
    );
    let open = serve("--cors= --host-whitelist a,*", &[]).expect("no restrictions").config;
    assert!(open.cors.is_empty() && open.host_whitelist.is_empty());
}

#[test]
fn members_that_differ_are_looked_for() {
    let flags = |line| {
        let serve = serve(line, &[]).expect(line);
        assert!(!serve.warnings.iter().any(|warning| warning.contains("no effect")), "{:?}", serve.warnings);
        (serve.config.corrupt_check_time.as_secs(), serve.config.has_initial_corrupt_check)
    };
    assert_eq!(flags(""), (3600, true));
    assert_eq!(flags("--corrupt-check-time 0s --experimental-initial-corrupt-check=false"), (0, false));
    assert_eq!(
        flags("--experimental-corrupt-check-time 5m --experimental-initial-corrupt-check"),
        (300, true)
    );
    assert_eq!(flags("--feature-gates=InitialCorruptCheck=true"), (3600, true));
}

/// Tests that the flags with which kubeadm starts etcd are accepted. The flags for certificates are left out
/// here.
#[test]
fn kubeadms_flags_without_tls() {
    let line = "--advertise-client-urls=http://10.0.0.2:2379 --data-dir=/var/lib/etcd \
                --experimental-initial-corrupt-check=true --experimental-watch-progress-notify-interval=5s \
                --feature-gates=InitialCorruptCheck=true --initial-advertise-peer-urls=http://10.0.0.2:2380 \
                --initial-cluster=cp=http://10.0.0.2:2380 --listen-client-urls=http://127.0.0.1:2379,http://10.0.0.2:2379 \
                --listen-peer-urls=http://10.0.0.2:2380 --name=cp --snapshot-count=10000 --private-peer-network";
    serve(line, &[]).expect(line);
}

#[test]
fn members_leases_and_priorities() {
    let line = "--max-learners 2 --strict-reconfig-check=false --election-priority 7 --read-lease-drift-percent 5 \
                --snapshot-rate-bytes 0 --replace-lost-disk --force-new-cluster";
    let resolved = serve(line, &[]).expect("flags");
    let config = resolved.config;
    assert_eq!(resolved.warnings, [] as [String; 0]);
    assert_eq!((config.max_learners, config.strict_reconfig_check, config.election_priority), (2, false, 7));
    assert_eq!((config.read_lease_drift_percent, config.snapshot_rate_bytes), (Some(5), 0));
    assert!(config.replace_lost_disk && config.force_new_cluster);
    let error = serve("--read-lease-drift-percent 80", &[]).expect_err("no clock is that bad");
    assert!(error.to_string().contains("--read-lease-drift-percent 80"), "{error}");
    let error = serve("--election-priority 256", &[]).expect_err("one byte");
    assert!(matches!(error, FlagError::Value { .. }), "{error}");
}

#[path = "../../../../fuzz/src/options.rs"]
mod fuzzing;

#[test]
fn what_the_fuzzer_starts_from_and_has_found_does_no_harm() {
    fuzzing::seeds().iter().for_each(|seed| fuzzing::run(seed));
    let found = concat!(env!("CARGO_MANIFEST_DIR"), "/../../fuzz/found/options");
    for input in std::fs::read_dir(found).into_iter().flatten() {
        fuzzing::run(&std::fs::read(input.expect("an input").path()).expect("its bytes"));
    }
}
