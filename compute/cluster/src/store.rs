//! Gives the processes of a compute cluster access to Quorate's key-value store: the connection, leases, and
//! local copies of key ranges. A watch keeps each copy up to date.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use etcd_client::{
    BalancedChannelBuilder, Certificate, Client, ConnectOptions, EventType, GetOptions, Identity, KeyValue,
    TlsOptions, WatchOptions,
};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::error::Error;
use crate::secret::Secret;

/// The TTL of a process's lease. A process that does not renew its lease for this long counts as dead.
pub const LEASE_SECONDS: i64 = 5;

/// The interval of keep-alive pings. Etcd closes a connection that pings more often than every 5 s, or that
/// pings while no request is open.
const PING_INTERVAL: Duration = Duration::from_secs(6);

/// The pause between two attempts to reach the store.
const RETRY: Duration = Duration::from_millis(500);

/// How to reach the store. Its flags and environment variables are named as in `etcdctl`.
#[derive(Args, Clone, Debug)]
pub struct Access {
    /// The addresses of the Quorate store
    #[arg(
        long,
        global = true,
        env = "ETCDCTL_ENDPOINTS",
        value_name = "URL,…",
        value_delimiter = ',',
        default_value = "http://127.0.0.1:2379"
    )]
    pub endpoints: Vec<String>,
    /// The CA certificates with which the store's certificate is verified
    #[arg(long, global = true, env = "ETCDCTL_CACERT", value_name = "FILE")]
    pub cacert: Option<PathBuf>,
    /// The client certificate to present to the store
    #[arg(long, global = true, env = "ETCDCTL_CERT", value_name = "FILE", requires = "key")]
    pub cert: Option<PathBuf>,
    /// The private key of --cert
    #[arg(long, global = true, env = "ETCDCTL_KEY", value_name = "FILE")]
    pub key: Option<PathBuf>,
    /// The user to log in to the store as, written NAME:PASSWORD, or NAME with ETCDCTL_PASSWORD
    #[arg(long, global = true, env = "ETCDCTL_USER", value_name = "USER", hide_env_values = true)]
    pub user: Option<String>,
    /// A file with the compute cluster's shared secret. All schedulers, executors and clients must use the
    /// same secret [default: quorate/compute-secret in $XDG_STATE_HOME or ~/.local/state, which is created]
    #[arg(long, global = true, env = "QUORATE_COMPUTE_SECRET_FILE", value_name = "FILE")]
    pub secret_file: Option<PathBuf>,
    /// Use no secret, so that every user of this machine can run jobs and read their data
    #[arg(long, global = true, env = "QUORATE_COMPUTE_NO_SECRET", conflicts_with = "secret_file")]
    pub no_secret: bool,
}

impl Access {
    pub fn secret(&self) -> Result<Secret, Error> {
        match &self.secret_file {
            Some(path) => Secret::read(path),
            None if self.no_secret => Ok(Secret::default()),
            None => Secret::of_user(),
        }
    }

    /// Returns the name and the password of the user, if there are both.
    fn login(&self) -> Option<(&str, String)> {
        let user = self.user.as_deref()?;
        match user.split_once(':') {
            Some((name, password)) => Some((name, password.to_owned())),
            None => Some((user, std::env::var("ETCDCTL_PASSWORD").ok()?)),
        }
    }

    fn options(&self) -> Result<ConnectOptions, Error> {
        // `quorate` follows this variable, so ignoring it would read and write the wrong keys.
        if std::env::var_os("QUORATE_KEYSPACE").is_some() {
            return Err(Error::new(
                "QUORATE_KEYSPACE is set, but this program reaches a keyspace only by its address: unset the \
                 variable, and give the keyspace's port or host name in --endpoints",
            ));
        }
        let read = |path: &PathBuf| {
            std::fs::read(path).map_err(|error| Error::new(format!("{}: {error}", path.display())))
        };
        let mut options = ConnectOptions::new()
            .with_connect_timeout(Duration::from_secs(2))
            .with_keep_alive(PING_INTERVAL, Duration::from_secs(2))
            .with_keep_alive_while_idle(false);
        if let Some((name, password)) = self.login() {
            options = options.with_user(name, password).with_auto_token_refresh(true);
        }
        if let Some(cacert) = &self.cacert {
            let mut tls = TlsOptions::new().ca_certificate(Certificate::from_pem(read(cacert)?));
            if let Some((cert, key)) = self.cert.as_ref().zip(self.key.as_ref()) {
                tls = tls.identity(Identity::from_pem(read(cert)?, read(key)?));
            }
            options = options.with_tls(tls);
        }
        Ok(options)
    }

    /// Returns a client that makes its calls over a channel of `builder`.
    pub(crate) async fn client_over(
        &self,
        builder: impl BalancedChannelBuilder<Error = tonic::transport::Error>,
    ) -> Result<Client, Error> {
        Ok(Client::connect_with_balanced_channel(&self.endpoints, Some(self.options()?), builder).await?)
    }

    pub(crate) fn no_answer(&self) -> Error {
        Error::new(format!("no store answers at {}", self.endpoints.join(", ")))
    }

    pub async fn connect(&self) -> Result<Client, Error> {
        let mut client = Client::connect(&self.endpoints, Some(self.options()?)).await?;
        // The client connects lazily, so make one call to find out whether the store answers.
        match timeout(Duration::from_secs(5), client.get("/compute", None)).await {
            Ok(Err(etcd_client::Error::GRpcStatus(status))) if status.code() != tonic::Code::Unavailable => {
                return Err(etcd_client::Error::GRpcStatus(status).into());
            }
            Ok(Ok(_)) => {}
            _ => return Err(self.no_answer()),
        }
        Ok(client)
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct Entry {
    pub value: Vec<u8>,
    pub created: i64,
    pub modified: i64,
    pub version: i64,
}

impl From<&KeyValue> for Entry {
    fn from(kv: &KeyValue) -> Self {
        Entry {
            value: kv.value().to_vec(),
            created: kv.create_revision(),
            modified: kv.mod_revision(),
            version: kv.version(),
        }
    }
}

/// The key-value store's entries under a prefix, by key. The prefix is stripped from the keys.
pub type Keys = BTreeMap<String, Entry>;

/// Copies the keys that have this prefix, and keeps the copy up to date for as long as the receiver exists. A
/// slow reader misses intermediate states, but never the last one.
pub async fn follow(client: &Client, prefix: &'static str) -> Result<watch::Receiver<Keys>, Error> {
    let mut client = client.clone();
    let (keys, revision) = read(&mut client, prefix).await?;
    let (sender, receiver) = watch::channel(keys);
    tokio::spawn(async move {
        let mut revision = revision;
        loop {
            tokio::select! {
                () = sender.closed() => return,
                ended = watch_from(&mut client, prefix, revision, &sender) => {
                    // Do not warn if the receiver is gone: the process is then exiting, and has closed the
                    // connection itself.
                    if sender.is_closed() {
                        return;
                    }
                    if let Err(error) = ended {
                        log::warn!("{error}");
                    }
                }
            }
            sleep(RETRY).await;
            // The watch has ended, so changes may have been missed. Read all keys again.
            if let Ok((keys, at)) = read(&mut client, prefix).await {
                revision = at;
                sender.send_replace(keys);
            }
        }
    });
    Ok(receiver)
}

async fn read(client: &mut Client, prefix: &str) -> Result<(Keys, i64), Error> {
    let answer = client.get(prefix, Some(GetOptions::new().with_prefix())).await?;
    let keys = answer.kvs().iter().map(|kv| entry(prefix, kv)).collect();
    Ok((keys, answer.header().map_or(0, |header| header.revision())))
}

fn entry(prefix: &str, kv: &KeyValue) -> (String, Entry) {
    let name = String::from_utf8_lossy(&kv.key()[prefix.len()..]).into_owned();
    (name, kv.into())
}

async fn watch_from(
    client: &mut Client,
    prefix: &str,
    revision: i64,
    sender: &watch::Sender<Keys>,
) -> Result<(), Error> {
    let options = WatchOptions::new().with_prefix().with_start_revision(revision + 1);
    let mut stream = client.watch(prefix, Some(options)).await?;
    while let Some(answer) = stream.message().await? {
        if answer.canceled() {
            break;
        }
        if answer.events().is_empty() {
            continue;
        }
        sender.send_modify(|keys| {
            for event in answer.events() {
                let Some(kv) = event.kv() else { continue };
                let (name, entry) = entry(prefix, kv);
                match event.event_type() {
                    EventType::Put => drop(keys.insert(name, entry)),
                    EventType::Delete => drop(keys.remove(&name)),
                }
            }
        });
    }
    Ok(())
}

/// A lease that is renewed in the background until this value is dropped.
pub struct Lease {
    pub id: i64,
    lost: watch::Receiver<bool>,
    client: Client,
}

impl Lease {
    pub async fn grant(client: &Client, access: &Access) -> Result<Self, Error> {
        let mut client = client.clone();
        let id = client.lease_grant(LEASE_SECONDS, None).await?.id();
        let (sender, lost) = watch::channel(false);
        let (renewing, access) = (client.clone(), access.clone());
        tokio::spawn(async move {
            tokio::select! {
                () = sender.closed() => {}
                () = renew(renewing, &access, id) => drop(sender.send(true)),
            }
        });
        Ok(Lease { id, lost, client })
    }

    /// Waits until the lease has expired, or has gone unrenewed for so long that it may have expired.
    pub async fn lost(&self) {
        // If the sender is gone, nothing renews the lease.
        let _ = self.lost.clone().wait_for(|is_lost| *is_lost).await;
    }

    /// Revokes the lease, so that other processes need not wait for it to expire.
    pub async fn revoke(mut self) {
        let revoked = timeout(Duration::from_secs(1), self.client.lease_revoke(self.id)).await;
        if !matches!(revoked, Ok(Ok(_))) {
            log::warn!("the lease could not be ended, it expires in {LEASE_SECONDS} s");
        }
    }
}

/// Returns a client of the first endpoint that answers. A client of all endpoints would pick an endpoint at
/// random for each call, and might keep picking a dead endpoint until the lease has expired.
async fn first_to_answer(access: &Access) -> Option<Client> {
    let mut attempts = JoinSet::new();
    for endpoint in &access.endpoints {
        let one = Access { endpoints: vec![endpoint.clone()], ..access.clone() };
        attempts.spawn(async move { one.connect().await.ok() });
    }
    loop {
        if let Ok(Some(client)) = attempts.join_next().await? {
            return Some(client);
        }
    }
}

/// Keeps renewing a lease. Returns only when the lease may have expired.
async fn renew(mut client: Client, access: &Access, id: i64) {
    let limit = Duration::from_secs(LEASE_SECONDS as u64);
    let mut renewed = Instant::now();
    while renewed.elapsed() < limit {
        let left = (limit / 4).min(limit.saturating_sub(renewed.elapsed()));
        if let Ok(Ok((mut keeper, mut answers))) = timeout(left, client.lease_keep_alive(id)).await {
            loop {
                let sent = Instant::now();
                let renewal = async {
                    keeper.keep_alive().await?;
                    answers.message().await
                };
                match timeout(limit / 4, renewal).await {
                    Ok(Ok(Some(answer))) if answer.ttl() > 0 => renewed = sent,
                    Ok(Ok(Some(_))) => return,
                    _ => break,
                }
                sleep(limit / 4).await;
            }
        }
        // A dead machine does not close its connections, and keep-alive pings would notice only after the
        // lease has expired. So reconnect to whichever endpoint answers first.
        match timeout_at(renewed + limit, first_to_answer(access)).await {
            Ok(Some(connected)) => client = connected,
            Ok(None) => sleep(RETRY).await,
            Err(_) => return,
        }
    }
}
