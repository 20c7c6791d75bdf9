//! Renews a member's certificates, and reports when those in use expire.
//!
//! A member signs its certificates itself, so renewing needs no other member, and one that was off beyond
//! their expiry just starts. A certificate is renewed when a third of its lifetime has passed. It gets a new
//! key when the old one is revoked, and when another authority signs: certificates are public, so a copy of
//! the disk would otherwise have the key to the new ones.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use prometheus_client::metrics::MetricType;
use quorate_config::{AuthoritySettings, Config, Url};
use quorate_kv::ROOT;
use quorate_kv::trust::{Fingerprint, Trust};
use quorate_node::Cluster;
use quorate_node::identity::unix_seconds;
use quorate_node::metrics::family::{Family, Value};
use quorate_node::workers::report_failure;
use quorate_tls::authority::{Authorities, MEMBER_NAME, issuing_member, read_certificate, replace_key};
use quorate_tls::certificate::{key_fingerprint, validity};
use quorate_tls::issue::Subject;
use quorate_tls::{KeyPair, TlsError};

/// The longest lifetime of a certificate that names no member.
const PROVISIONAL_LIFETIME: Duration = Duration::from_secs(3600);
const MAX_CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// The status warns of a certificate that expires within this time.
const WARNING_TIME: Duration = Duration::from_secs(14 * 24 * 3600);

pub struct Issuer {
    authorities: RwLock<Authorities>,
    /// Held while files are written.
    writing: Mutex<()>,
    pub settings: AuthoritySettings,
    hosts: Vec<String>,
}

impl Issuer {
    /// Reads the authority, and writes a certificate for the time in which the member does not know its id.
    pub fn open(config: &Config, settings: &AuthoritySettings) -> Result<Issuer, TlsError> {
        let folder = &settings.folder;
        let urls = [
            &config.advertise_client_urls[..],
            &config.initial_advertise_peer_urls,
            &config.advertised_kafka_urls(),
        ]
        .concat();
        let advertised =
            urls.iter().filter(|url| url.socket_path().is_none()).map(Url::host).map(String::from);
        let mut hosts = Vec::from_iter(advertised.chain(settings.hosts.clone()));
        hosts.sort_unstable();
        hosts.dedup();
        let issuer = Issuer {
            authorities: RwLock::new(Authorities::open(folder)?),
            writing: Mutex::default(),
            settings: settings.clone(),
            hosts,
        };
        let subject = issuer.member_subject().lasting(settings.lifetime.min(PROVISIONAL_LIFETIME));
        match issuer.issue(&subject, 0, &folder.member()) {
            Err(error @ TlsError::Write { .. }) if folder.member().cert_file.exists() => {
                tracing::warn!("the member starts with its old certificate: {error}")
            }
            issued => issued?,
        }
        Ok(issuer)
    }

    fn member_subject(&self) -> Subject {
        Subject::new(MEMBER_NAME, &Vec::from_iter(self.hosts.iter().map(String::as_str)))
    }

    pub fn authorities(&self) -> Authorities {
        self.authorities.read().clone()
    }

    /// Makes `authorities` the member's. Its certificates follow at the next renewal.
    pub fn adopt(&self, authorities: Authorities) -> Result<(), TlsError> {
        let _writing = self.writing.lock();
        authorities.save(&self.settings.folder)?;
        *self.authorities.write() = authorities;
        Ok(())
    }

    /// Writes a certificate. It keeps its key only if the same authority has signed the last one.
    fn issue(&self, subject: &Subject, member: u64, pair: &KeyPair) -> Result<(), TlsError> {
        let signer = Arc::clone(self.authorities().signer());
        if !read_certificate(&pair.cert_file).is_ok_and(|last| signer.has_signed(&last)) {
            replace_key(pair)?;
        }
        signer.issue(subject, member, pair)
    }

    /// Writes the certificates that are due.
    pub fn try_renew(&self, member: u64, trust: &Trust) -> Result<(), TlsError> {
        let _writing = self.writing.lock();
        let AuthoritySettings { folder, lifetime, .. } = &self.settings;
        let renew = |subject: Subject, pair: KeyPair, is_revoked: bool| {
            if is_revoked {
                replace_key(&pair)?;
            } else if self.is_fresh(&pair, member) {
                return Ok(());
            }
            self.issue(&subject.lasting(*lifetime), member, &pair)
        };
        let is_revoked = key_of(&folder.admin()).is_some_and(|key| trust.revoked.contains_key(&key));
        let own = renew(self.member_subject(), folder.member(), false);
        own.and(renew(Subject::new(ROOT, &[]), folder.admin(), is_revoked))
    }

    pub fn renew(&self, cluster: &Cluster) {
        if let Err(error) = self.try_renew(cluster.member(), cluster.directory().trust()) {
            report_failure(format_args!("a certificate cannot be renewed: {error}"));
        }
    }

    fn is_fresh(&self, pair: &KeyPair, member: u64) -> bool {
        let now = unix_seconds() as i64;
        let least = (self.settings.lifetime.as_secs() / 3 * 2) as i64;
        let own = read_certificate(&pair.cert_file).ok().filter(|it| issuing_member(it) == Some(member));
        let own = own.filter(|it| self.authorities().signer().has_signed(it));
        own.and_then(|it| validity(&it)).is_some_and(|(from, until)| from <= now && until - now > least)
    }

    pub async fn run(self: Arc<Self>, cluster: Arc<Cluster>) {
        loop {
            tokio::time::sleep(MAX_CHECK_INTERVAL.min(self.settings.lifetime / 10)).await;
            tokio::task::block_in_place(|| self.renew(&cluster));
        }
    }
}

fn key_of(pair: &KeyPair) -> Option<Fingerprint> {
    key_fingerprint(&read_certificate(&pair.cert_file).ok()?)
}

/// Returns the flag of each certificate in use, and when that expires, in seconds since the Unix epoch.
fn expiries(config: &Config) -> impl Iterator<Item = (&'static str, i64)> {
    let files = [
        ("cert-file", &config.client_tls.cert_file),
        ("trusted-ca-file", &config.client_tls.trusted_ca_file),
        ("peer-cert-file", &config.peer_tls.cert_file),
        ("peer-trusted-ca-file", &config.peer_tls.trusted_ca_file),
    ];
    files
        .into_iter()
        .filter_map(|(flag, path)| Some((flag, validity(&read_certificate(path.as_ref()?).ok()?)?.1)))
}

pub fn metric(config: &Config) -> Option<Family> {
    let samples = Vec::from_iter(
        expiries(config).map(|(flag, until)| (vec![("file", flag.into())], Value::Number(until))),
    );
    (!samples.is_empty()).then_some(Family {
        name: "quorate_certificate_expiry_timestamp_seconds",
        help: "When the first certificate in a file expires",
        kind: MetricType::Gauge,
        samples,
    })
}

pub fn warnings(config: &Config) -> Vec<String> {
    let least = config.authority.as_ref().map_or(WARNING_TIME, |it| WARNING_TIME.min(it.lifetime / 3));
    let left = expiries(config).map(|(flag, until)| (flag, until - unix_seconds() as i64));
    let warn = |(flag, seconds): (&str, i64)| {
        let when =
            if seconds < 0 { "has expired".into() } else { format!("expires in {} h", seconds / 3600) };
        format!("The certificate in the {flag} of member {} {when}.", config.name)
    };
    left.filter(|(_, seconds)| *seconds < least.as_secs() as i64).map(warn).collect()
}

#[cfg(test)]
mod tests {
    use quorate_tls::authority::{ClusterAuthority, Folder};

    use super::*;

    #[test]
    fn keys_last_as_long_as_the_authority_also_if_a_restart_interrupts_its_replacement() {
        let directory = tempfile::tempdir().expect("a directory");
        let folder = Folder(directory.path().into());
        let lifetime = Duration::from_secs(86_400);
        let settings = AuthoritySettings { folder: folder.clone(), lifetime, hosts: Vec::new() };
        let start = |authorities: &Authorities| {
            authorities.save(&folder).expect("saved");
            let issuer = Issuer::open(&Config::default(), &settings).expect("it opens");
            issuer.try_renew(1, &Trust::default()).expect("renewed");
            [folder.member(), folder.admin()].map(|pair| key_of(&pair).expect("a key"))
        };
        let [old, new] = [(); 2].map(|()| ClusterAuthority::generate().expect("an authority"));
        let old = Authorities::from(old);
        let both = old.trusting(new);
        let before = start(&old);
        assert_eq!(start(&both), before);
        let after = start(&both.switched());
        assert!(after.iter().all(|key| !before.contains(key)));
        assert_eq!(start(&both.retired()), after);
    }
}
