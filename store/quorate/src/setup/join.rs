//! `quorate join`: a further member of a cluster.
//!
//! The command first fetches the authority's certificate without verifying the server, and compares it with
//! the fingerprint in the token. It shows the token only on a second connection, which that authority has
//! verified.

use std::io::{ErrorKind, IsTerminal};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use quorate_api::ApiError;
use quorate_api::duration::parse_duration;
use quorate_api::proto::quorate as pb;
use quorate_client::{Client, ClientError, Endpoint};
use quorate_operations::token::JoinToken;
use quorate_server::identity::unix_seconds;
use quorate_tls::authority::{Authorities, ClusterAuthority};
use quorate_tls::issue::write;
use tonic::Code;

use super::Result;
use super::machine::{CLIENT_PORT, Machine, check_ports};

const CALL_TIMEOUT: Duration = Duration::from_secs(20);
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// The lifetime of a token that the command makes itself. It allows for clocks that differ.
const OWN_TOKEN_SECONDS: u64 = 3600;
const TOKEN_IN_ARGUMENTS: &str = "other users of this machine can read a token among the arguments: revoke \
                                  it, and pass a new one as in `echo TOKEN | quorate join`, or in --token-file";

/// Make this machine a member of a cluster of `quorate init`
///
/// It reads the token of `quorate init` or `quorate token` from standard input, writes a configuration, and
/// then serves. Run again, it only serves.
#[derive(Debug, clap::Args)]
pub struct Join {
    /// With --authority-key, the addresses of members, separated by commas. No token is needed then
    #[arg(conflicts_with = "token_file")]
    members: Option<String>,
    /// Read the token from this file
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
    #[command(flatten)]
    machine: Machine,
    /// Take the place of the member at this address, whose data is lost
    #[arg(long)]
    replace_lost_disk: bool,
    /// How long to wait for the cluster to answer, and for --token-file to appear
    #[arg(long, default_value = "1m", value_name = "TIME", value_parser = duration)]
    wait: Duration,
    /// The first line of standard input, once it has been read.
    #[arg(skip)]
    input: OnceLock<String>,
}

fn duration(text: &str) -> Result<Duration, &'static str> {
    parse_duration(text).ok_or("write a duration such as 30s")
}

/// Without any input, the token is empty, and is refused as such.
fn read_token() -> String {
    let input = std::io::stdin();
    if input.is_terminal() {
        eprint!("Token: ");
    }
    input.lines().next().and_then(|line| line.ok()).unwrap_or_default()
}

fn is_temporary(error: &(dyn std::error::Error + 'static)) -> bool {
    match error.downcast_ref() {
        // A token can name a member that has just joined, and is still a learner.
        Some(refused @ ClientError::Refused { code, .. }) => {
            matches!(code, Code::Unavailable | Code::DeadlineExceeded)
                || refused.says(ApiError::NotSupportedForLearner.text())
        }
        Some(ClientError::Io { error, .. }) => error.kind() == ErrorKind::NotFound,
        Some(ClientError::Unreachable(_) | ClientError::Unknown(_)) => true,
        _ => false,
    }
}

fn is_temporary_refusal(error: &(dyn std::error::Error + 'static)) -> bool {
    is_temporary(error) && matches!(error.downcast_ref(), Some(ClientError::Refused { .. }))
}

impl Join {
    pub fn main(self) -> u8 {
        self.machine.run("join", self.replace_lost_disk, || self.set_up())
    }

    fn set_up(&self) -> Result<()> {
        if self.members.as_ref().is_some_and(|it| it.parse::<JoinToken>().is_ok()) {
            return Err(TOKEN_IN_ARGUMENTS.into());
        }
        let machine = &self.machine;
        let config = machine.settings(|_| {}).resolve()?;
        check_ports(&config)?;
        let [peer_url] = &config.initial_advertise_peer_urls[..] else {
            return Err("a member that joins has one peer URL".into());
        };
        let request = pb::JoinRequest {
            name: config.name.clone(),
            peer_url: peer_url.to_string(),
            replace_lost_disk: self.replace_lost_disk,
            ..Default::default()
        };
        let answer = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?
            .block_on(self.persist(request))?;
        self.authorities(&answer)?.save(&machine.folder())?;
        if !answer.master_keys.is_empty() {
            write(&machine.master_key_file(), &answer.master_keys, 0o600)?;
        }
        machine.finish(&machine.settings(|settings| {
            if answer.master_keys.is_empty() {
                settings.set("", "s3-master-key-file", "");
            }
            settings.set("As on the other members.", "protocol", &answer.protocol);
            settings.set("", "certificate-lifetime", format!("{}s", answer.certificate_lifetime_seconds));
            settings.set("These count only at the first start.", "initial-cluster-state", "existing");
            settings.set("", "initial-cluster", &answer.initial_cluster);
        }))
    }

    fn authorities(&self, answer: &pb::JoinResponse) -> Result<Authorities> {
        let origin = Path::new("the cluster's answer");
        if !answer.rotation.is_empty() {
            return Ok(Authorities::from_rotation(&answer.rotation, origin)?);
        }
        // Release 0.5 sends only the key of the authority that the token has pinned.
        let chain = match &*answer.authority_chain {
            "" => std::fs::read_to_string(self.machine.folder().authority().cert_file)?,
            chain => chain.into(),
        };
        Ok(ClusterAuthority::from_pem(&(chain + &answer.authority_key), origin)?.into())
    }

    async fn persist(&self, request: pb::JoinRequest) -> Result<pb::JoinResponse> {
        let begun = Instant::now();
        let mut attempt = 0;
        loop {
            match self.ask(request.clone(), attempt).await {
                Err(error) if is_temporary(&*error) && begun.elapsed() < self.wait => {
                    if attempt == 0 {
                        eprintln!("quorate join: waiting up to {:?} (--wait): {error}", self.wait);
                    }
                    attempt += 1;
                    tokio::time::sleep(RETRY_INTERVAL).await;
                }
                // However short the wait, a member's refusal does not speak for the others.
                Err(error)
                    if is_temporary_refusal(&*error) && attempt + 1 < self.token()?.endpoints.len() =>
                {
                    attempt += 1;
                }
                result => return result,
            }
        }
    }

    /// Each attempt begins at another member, because a learner may take long to catch up.
    async fn ask(&self, request: pb::JoinRequest, attempt: usize) -> Result<pb::JoinResponse> {
        let token = self.token()?;
        let endpoints = token.endpoints.iter().cycle().skip(attempt).take(token.endpoints.len());
        let endpoints = endpoints.map(|it| format!("https://{it}").parse());
        let endpoints: Vec<Endpoint> = endpoints.collect::<Result<_, String>>()?;
        let unverified = Client::for_endpoints(endpoints.clone(), None, CALL_TIMEOUT);
        let pb::AuthorityGetResponse { certificate, signer } =
            unverified.read(&pb::AuthorityGetRequest {}).await?;
        let chain = if signer.is_empty() { certificate } else { signer };
        if !token.pins(&chain) {
            return Err(format!(
                "the token is for another cluster than the one at {}, or is older than its authority",
                token.endpoints.join(", ")
            )
            .into());
        }
        let file = self.machine.folder().authority().cert_file;
        write(&file, &chain, 0o644)?;
        // The call can be repeated, so it is tried at one member after another, like a read.
        let verified = Client::for_endpoints(endpoints, Some(file), CALL_TIMEOUT);
        let proof_of_key =
            self.machine.own_authority()?.map(|it| token.proof_of_key(&it)).unwrap_or_default();
        Ok(verified
            .read(&pb::JoinRequest { token: token.to_string(), proof_of_key: proof_of_key.into(), ..request })
            .await?)
    }

    fn token(&self) -> Result<JoinToken> {
        let text = match &self.token_file {
            Some(path) => std::fs::read_to_string(path)
                .map_err(|error| ClientError::Io { what: path.display().to_string(), error })?,
            None => self.members.as_ref().unwrap_or_else(|| self.input.get_or_init(read_token)).clone(),
        };
        match (text.parse::<JoinToken>(), self.machine.own_authority()?) {
            (Err(_), Some(authority)) => {
                let has_port = |address: &str| address.contains(':') && !address.ends_with(']');
                let endpoints = text
                    .trim()
                    .split(',')
                    .map(|it| if has_port(it) { it.into() } else { format!("{it}:{CLIENT_PORT}") });
                Ok(JoinToken::new(&authority, endpoints.collect(), unix_seconds() + OWN_TOKEN_SECONDS))
            }
            (token, _) => Ok(token?),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_refusal_of_a_learner_is_retried_unlike_other_failed_preconditions() {
        let is_retried = |message: &str| {
            let code = Code::FailedPrecondition;
            is_temporary(&ClientError::Refused { endpoint: String::new(), code, message: message.into() })
        };
        assert!(is_retried("etcdserver: rpc not supported for learner"));
        assert!(!is_retried("etcdserver: Peer URLs already exists"));
    }
}
