//! The checks of a [`Config`]. They run in the same order as in etcd. The crate's documentation lists the
//! invariants that they establish.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use super::{
    AutoCompaction, Config, ConfigError, MAX_DRIFT_PERCENT, MAX_ELECTION_MS, RECORD_OVERHEAD_BYTES, Url,
    lead_to_same_places, tls,
};

impl Config {
    /// Checks all settings.
    ///
    /// # Errors
    /// Returns an error for the first invalid setting. As in etcd, timing is checked first, then URLs, then
    /// limits, and finally the initial cluster.
    pub fn validate(&self) -> Result<(), ConfigError> {
        self.validate_again()?;
        self.validate_cluster()
    }

    /// Like [`Config::validate`], but skips the checks of the initial cluster. This is for a member that has
    /// run before, which ignores those settings.
    pub fn validate_again(&self) -> Result<(), ConfigError> {
        if self.name.is_empty() {
            return Err(ConfigError::NoName);
        }
        if self.data_dir.as_os_str().is_empty() {
            return Err(ConfigError::NoDataDir);
        }
        self.validate_timing()?;
        self.validate_urls()?;
        self.validate_files()?;
        self.validate_kafka()?;
        self.validate_limits()?;
        self.validate_protocol()
    }

    fn validate_timing(&self) -> Result<(), ConfigError> {
        let (heartbeat_ms, election_ms) = (self.heartbeat_interval_ms, self.election_timeout_ms);
        if heartbeat_ms == 0 {
            return Err(ConfigError::Zero { flag: "heartbeat-interval", usual: 100 });
        }
        if election_ms == 0 {
            return Err(ConfigError::Zero { flag: "election-timeout", usual: 1000 });
        }
        if heartbeat_ms.saturating_mul(5) > election_ms {
            return Err(ConfigError::ElectionTooShort { election_ms, heartbeat_ms });
        }
        if election_ms > MAX_ELECTION_MS {
            return Err(ConfigError::ElectionTooLong { election_ms });
        }
        Ok(())
    }

    fn validate_urls(&self) -> Result<(), ConfigError> {
        if self.advertise_client_urls.is_empty() {
            return Err(ConfigError::NoAdvertise);
        }
        let mut bound = BTreeSet::new();
        check_given("listen-peer-urls", &self.listen_peer_urls)?;
        for url in &self.listen_peer_urls {
            let address = bind_address("listen-peer-urls", url)?;
            if address.port() != 0 && !bound.insert(address) {
                return Err(ConfigError::ListenTwice { flag: "listen-peer-urls", url: url.clone() });
            }
        }
        check_given("listen-client-urls", &self.listen_client_urls)?;
        for (flag, urls) in self.listeners() {
            let mut own = BTreeSet::new();
            for url in urls.iter().filter(|url| url.socket_path().is_none()) {
                let address = bind_address(flag, url)?;
                if bound.contains(&address) {
                    return Err(ConfigError::ListenTwice { flag, url: url.clone() });
                }
                own.extend(Some(address).filter(|address| address.port() != 0));
            }
            bound.append(&mut own);
        }
        // Port 0 is allowed for the only member of a cluster, because no peer dials it.
        let least_port = u16::from(self.initial_cluster.len() > 1);
        check_dialled("initial-advertise-peer-urls", &self.initial_advertise_peer_urls, least_port)?;
        let (sockets, addresses): (Vec<Url>, Vec<Url>) =
            self.advertise_client_urls.iter().cloned().partition(|url| url.socket_path().is_some());
        if sockets.is_empty() || !addresses.is_empty() {
            check_dialled("advertise-client-urls", &addresses, 0)?;
        }
        self.validate_tls()
    }

    fn validate_tls(&self) -> Result<(), ConfigError> {
        self.client_tls.validate(&tls::Prefix(""), &self.listeners())?;
        self.peer_tls.validate(&tls::Prefix("peer-"), &[("listen-peer-urls", &self.listen_peer_urls)])?;
        if (self.client_tls.auto || self.peer_tls.auto) && self.self_signed_cert_validity == 0 {
            return Err(ConfigError::Zero { flag: "self-signed-cert-validity", usual: 1 });
        }
        self.tls_policy.validate().map_err(|error| ConfigError::TlsPolicy(error.to_string()))?;
        self.validate_protection()?;
        self.validate_peer_access()
    }

    /// Returns true if certificates or the network keep strangers from the peer port. A process that the port
    /// admits can write into the log, past all logins.
    pub fn has_closed_peer_port(&self) -> bool {
        self.peer_tls.trusted_ca_file.is_some() || self.has_private_peer_network
    }

    fn validate_peer_access(&self) -> Result<(), ConfigError> {
        let public = self.listen_peer_urls.iter().find(is_public);
        let Some(url) = public.filter(|_| !self.has_closed_peer_port()) else { return Ok(()) };
        let why = format!(
            "everybody who reaches {url} could act as a member, and read and change all data. Use `quorate init`, \
             or https with --peer-trusted-ca-file. If only members reach that port, add --private-peer-network"
        );
        Err(ConfigError::Tls { flag: "listen-peer-urls".into(), why })
    }

    /// Refuses the flags for TLS that would not protect what they promise.
    fn validate_protection(&self) -> Result<(), ConfigError> {
        let refuse = |flag: &str, why: String| Err(ConfigError::Tls { flag: flag.into(), why });
        let ignored = |urls: &str| format!("it would be ignored: write https in {urls}, or remove the flag");
        let listeners = self.listeners();
        let secure = || listeners.iter().filter(|(_, urls)| urls.iter().any(Url::is_secure));
        let has_secure_peers = self.listen_peer_urls.iter().any(Url::is_secure);
        let has_authority = self.authority.is_some();
        let name = |prefix: &str, flag| {
            if has_authority { "authority-dir".into() } else { format!("{prefix}{flag}") }
        };
        if let Some(flag) = self.client_tls.protective_flag().filter(|_| secure().next().is_none()) {
            return refuse(&name("", flag), ignored("--listen-client-urls"));
        }
        if let Some(flag) = self.peer_tls.protective_flag().filter(|_| !has_secure_peers) {
            return refuse(&name("peer-", flag), ignored("--listen-peer-urls"));
        }
        if let Some(url) = self.listen_peer_urls.iter().find(|url| has_secure_peers && !url.is_secure()) {
            let why = format!("a member serves its peers with TLS or without: remove {url}, or write https");
            return refuse("listen-peer-urls", why);
        }
        if self.tls_policy != Default::default() && secure().next().is_none() && !has_secure_peers {
            let flag = if self.tls_policy.cipher_suites.is_empty() {
                "tls-min-version or --tls-max-version"
            } else {
                "cipher-suites"
            };
            return refuse(flag, ignored("a URL to listen on"));
        }
        // Under the cluster's own authority, clients need no certificates.
        if self.client_tls.trusted_ca_file.is_none() || has_authority {
            return Ok(());
        }
        // S3's ports ask for no certificate, and those for metrics serve no data.
        if secure().all(|(flag, _)| ["listen-s3-urls", "listen-metrics-urls"].contains(flag)) {
            return refuse("trusted-ca-file", ignored("--listen-client-urls"));
        }
        let urls = self.listen_client_urls.iter().chain(&self.listen_client_http_urls);
        match urls.filter(|url| !url.is_secure()).find(is_public) {
            Some(url) => refuse(
                "trusted-ca-file",
                format!(
                    "{url} would serve every client without a certificate: write https, or a loopback address"
                ),
            ),
            None => Ok(()),
        }
    }

    fn validate_files(&self) -> Result<(), ConfigError> {
        let mut bound = BTreeSet::new();
        for url in &self.files.listen_s3_urls {
            let Some(address) = url.bind_address() else {
                return Err(ConfigError::S3Socket { url: url.clone() });
            };
            if address.port() != 0 && !bound.insert(address) {
                return Err(ConfigError::ListenTwice { flag: "listen-s3-urls", url: url.clone() });
            }
        }
        for (at, domain) in self.files.s3_domains.iter().enumerate() {
            if !is_domain(domain) {
                return Err(ConfigError::S3Domain { domain: domain.clone() });
            }
            let overlaps = |other: &&String| is_within(domain, other) || is_within(other, domain);
            if let Some(other) = self.files.s3_domains[..at].iter().find(overlaps) {
                return Err(ConfigError::S3DomainsOverlap { first: other.clone(), second: domain.clone() });
            }
        }
        let files = self.files_directories();
        if let Some(path) = files.iter().find(|path| files.iter().filter(|it| it == path).count() > 1) {
            return Err(ConfigError::FilesDirRepeated { path: path.display().to_string() });
        }
        let others = [("data-dir", Some(&self.data_dir)), ("wal-dir", self.wal_dir.as_ref())];
        match others.into_iter().find(|(_, other)| other.is_some_and(|other| files.contains(other))) {
            Some((flag, _)) => Err(ConfigError::FilesDirShared { flag }),
            None => Ok(()),
        }
    }

    fn validate_limits(&self) -> Result<(), ConfigError> {
        let positive = [
            ("snapshot-count", self.snapshot_count, 10_000),
            ("max-txn-ops", self.max_txn_ops as u64, 128),
            ("max-request-bytes", self.max_request_bytes as u64, 1_572_864),
        ];
        for (flag, value, usual) in positive {
            if value == 0 {
                return Err(ConfigError::Zero { flag, usual });
            }
        }
        if let Some(percent) =
            self.read_lease_drift_percent.filter(|percent| !(1..=MAX_DRIFT_PERCENT).contains(percent))
        {
            return Err(ConfigError::Drift { percent });
        }
        if self.watch_progress_notify_interval.is_zero() {
            return Err(ConfigError::ZeroDuration { flag: "watch-progress-notify-interval", usual: "10m" });
        }
        let needed = (self.max_request_bytes as u64).saturating_add(RECORD_OVERHEAD_BYTES);
        if self.wal_segment_bytes < needed {
            return Err(ConfigError::SegmentTooSmall { segment_bytes: self.wal_segment_bytes, needed });
        }
        match self.auto_compaction {
            AutoCompaction::Revision(kept) if kept <= 0 => {
                Err(ConfigError::Retention { mode: "revision".into(), text: kept.to_string() })
            }
            AutoCompaction::Periodic(age) if age.is_zero() => {
                Err(ConfigError::Retention { mode: "periodic".into(), text: "0s".into() })
            }
            _ => Ok(()),
        }
    }

    fn validate_protocol(&self) -> Result<(), ConfigError> {
        let protocol = self.protocol;
        match (self.write_quorum, self.election_quorum) {
            (None, Some(_)) => Err(ConfigError::ElectionQuorumAlone),
            (Some(_), _) if !protocol.has_flexible_quorums() => Err(ConfigError::OnlyMajorities { protocol }),
            _ => Ok(()),
        }
    }

    /// Checks that every election quorum intersects every write quorum.
    fn validate_quorums(&self) -> Result<(), ConfigError> {
        let Some(write) = self.write_quorum else { return Ok(()) };
        let voters = self.initial_cluster.len() as u32;
        if write == 0 || write > voters {
            return Err(ConfigError::WriteQuorum { write, voters });
        }
        let needed = voters + 1 - write;
        match self.election_quorum {
            Some(election) if election < needed => {
                Err(ConfigError::QuorumsApart { write, election, voters, needed })
            }
            Some(election) if election > needed => {
                Err(ConfigError::ElectionQuorum { write, election, voters, needed })
            }
            _ => Ok(()),
        }
    }

    fn validate_cluster(&self) -> Result<(), ConfigError> {
        let mut names = BTreeSet::new();
        let mut taken = BTreeSet::new();
        let least_port = u16::from(self.initial_cluster.len() > 1);
        for (name, urls) in &self.initial_cluster {
            if !names.insert(name) {
                return Err(ConfigError::NameTwice { name: name.clone() });
            }
            check_dialled("initial-cluster", urls, least_port)?;
            for url in urls {
                if !taken.insert(url) {
                    return Err(ConfigError::PeerTwice { url: url.clone() });
                }
            }
        }
        let own = self.initial_cluster.iter().find(|(name, _)| *name == self.name);
        let Some((name, listed)) = own else {
            let names = self.initial_cluster.iter().map(|(name, _)| name.clone()).collect();
            return Err(ConfigError::NotInCluster { name: self.name.clone(), names });
        };
        if !lead_to_same_places(&self.initial_advertise_peer_urls, listed) {
            return Err(ConfigError::AdvertiseMismatch {
                name: name.clone(),
                advertised: self.initial_advertise_peer_urls.clone(),
                listed: listed.clone(),
            });
        }
        self.validate_quorums()
    }
}

fn is_domain(text: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    let is_label = |label: &str| !label.is_empty() && label.chars().all(is_allowed);
    text.split('.').all(is_label) && text.parse::<IpAddr>().is_err()
}

/// Returns true if `name` is `domain`, or a subdomain of it.
fn is_within(name: &str, domain: &str) -> bool {
    name.strip_suffix(domain).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
}

fn check_given(flag: &'static str, urls: &[Url]) -> Result<(), ConfigError> {
    if urls.is_empty() { Err(ConfigError::NoUrl { flag }) } else { Ok(()) }
}

fn bind_address(flag: &'static str, url: &Url) -> Result<SocketAddr, ConfigError> {
    url.bind_address().ok_or_else(|| ConfigError::ListenName { flag, url: url.clone() })
}

/// Checks that there is at least one URL, and that others can dial each of them. `least_port` is the lowest
/// port allowed. It is normally 1. As in etcd, it is 0 for a URL in which port 0 does no harm.
fn check_dialled(flag: &'static str, urls: &[Url], least_port: u16) -> Result<(), ConfigError> {
    check_given(flag, urls)?;
    let leads_nowhere =
        |url: &&Url| url.socket_path().is_some() || url.host().is_empty() || url.port() < least_port;
    match urls.iter().find(leads_nowhere) {
        Some(url) => Err(ConfigError::AdvertiseNowhere { flag, url: url.clone() }),
        None => Ok(()),
    }
}

/// Returns true if other machines can reach a listener at this URL.
fn is_public(url: &&Url) -> bool {
    url.bind_address().is_some_and(|address| !address.ip().is_loopback())
}
