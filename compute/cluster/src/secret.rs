//! The secret that the processes and clients of a cluster share.
//!
//! | what | is protected by |
//! |---|---|
//! | connections to schedulers and executors | TLS with certificates on both sides. Each process derives the certificates from the secret |
//! | the records of jobs and executors in the Quorate store | a signature (HMAC) in the first field of each record's JSON |
//!
//! By default the processes of one user share a secret in a private file. With `--no-secret`, nothing is
//! signed or checked.

use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use ballista_core::extension::{EndpointOverrideFn, SessionConfigExt};
use ballista_core::utils::{
    GrpcClientConfig, GrpcServerConfig, create_grpc_client_endpoint, create_grpc_server,
};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use quorate_dataset::datafusion::prelude::SessionConfig;
use quorate_filesystem::unique_name;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use ring::hmac;
use ring::rand::{self, SystemRandom};
use serde::Serialize;
use tonic::transport::{Certificate, ClientTlsConfig, Endpoint, Identity, Server, ServerTlsConfig};

use crate::error::Error;
use crate::identity;
use crate::store::Access;

/// The minimum length of a secret. Anyone who reads a signature could brute-force a short secret offline.
const LEAST_BYTES: usize = 16;

/// The host name in all certificates. It is a constant, because a certificate only proves knowledge of the
/// secret, and does not identify a host.
const NAME: &str = "compute.quorate.invalid";

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

const SIGNATURE: &[u8] = br#"{"signature":""#;

/// The command-line flag that gives the secret's file, for use in error messages.
pub const FLAG: &str = "--secret-file";

#[derive(Clone, Default)]
pub struct Secret {
    keys: Option<Arc<Keys>>,
    /// The [identity] of the store in which signatures are valid.
    store: Vec<u8>,
}

struct Keys {
    signing: hmac::Key,
    fingerprint: String,
    authority: Certificate,
    identity: Identity,
}

impl Secret {
    /// Reads the secret from a file, ignoring spaces and line breaks around it.
    pub fn read(path: &Path) -> Result<Self, Error> {
        let failed =
            |cause: &dyn std::fmt::Display| Error::new(format!("{FLAG} {}: {cause}", path.display()));
        let bytes = fs::read(path).map_err(|error| failed(&error))?;
        if bytes.trim_ascii().len() < LEAST_BYTES {
            return Err(failed(&format!(
                "a secret has at least {LEAST_BYTES} bytes; `openssl rand -hex 32` makes one"
            )));
        }
        Self::new(bytes.trim_ascii()).map_err(|error| failed(&error))
    }

    /// Reads the secret of this process's user, and creates it if there is none.
    pub fn of_user() -> Result<Self, Error> {
        let folder = std::env::var_os("XDG_STATE_HOME").map(PathBuf::from).filter(|it| it.is_absolute());
        let folder = folder.or_else(|| Some(std::env::home_dir()?.join(".local/state")));
        let folder = folder.ok_or_else(|| Error::new(format!("the user has no home folder: give {FLAG}")))?;
        let path = folder.join("quorate/compute-secret");
        if !path.exists() {
            create(&path).map_err(|error| {
                Error::new(format!("cannot create {} ({error}): give {FLAG}", path.display()))
            })?;
        }
        Self::read(&path)
    }

    fn new(secret: &[u8]) -> Result<Self, rcgen::Error> {
        /// An Ed25519 key in PKCS #8 consists of this prefix and the key's seed (RFC 8410).
        const PKCS8: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";
        let derive =
            |purpose: &str| hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret), purpose.as_bytes());
        let mut authority = CertificateParams::default();
        authority.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        authority.distinguished_name.push(DnType::CommonName, "Quorate's computing cluster");
        let key = KeyPair::try_from([PKCS8, derive("quorate compute authority").as_ref()].concat())?;
        let (authority, key) = (CertifiedIssuer::self_signed(authority, key)?, KeyPair::generate()?);
        let certificate = CertificateParams::new([NAME.to_owned()])?.signed_by(&key, &authority)?;
        let keys = Keys {
            signing: hmac::Key::new(hmac::HMAC_SHA256, derive("quorate compute signatures").as_ref()),
            fingerprint: BASE64_STANDARD.encode(&derive("quorate compute fingerprint").as_ref()[..9]),
            authority: Certificate::from_pem(authority.pem()),
            identity: Identity::from_pem(certificate.pem(), key.serialize_pem()),
        };
        Ok(Secret { keys: Some(Arc::new(keys)), store: vec![] })
    }

    /// Returns the secret whose signatures are valid in this store only.
    pub async fn in_store(self, store: &Access) -> Result<Self, Error> {
        if !self.is_set() {
            return Ok(self);
        }
        Ok(Secret { store: identity::of_store(store).await?.as_bytes().to_vec(), ..self })
    }

    /// Fails if another store now answers at the address of the one in which signatures are valid.
    pub async fn check_store(&self, store: &Access) -> Result<(), Error> {
        let is_same = self.clone().in_store(store).await?.store == self.store;
        if is_same { Ok(()) } else { Err(Error::new("the store has been replaced by another one")) }
    }

    pub fn is_set(&self) -> bool {
        self.keys.is_some()
    }

    /// Returns a fingerprint that lets processes notice that their secrets differ, for an error message. It
    /// authenticates nothing.
    pub fn fingerprint(&self) -> Option<String> {
        self.keys.as_ref().map(|keys| keys.fingerprint.clone())
    }

    /// Returns an object as JSON, signed if a secret is set. The signature also covers `place`, which
    /// identifies where in the store the value will be written, so a copy elsewhere is not valid.
    pub fn sign(&self, place: &str, object: &impl Serialize) -> Result<Vec<u8>, Error> {
        let json = serde_json::to_vec(object)?;
        let Some(keys) = &self.keys else { return Ok(json) };
        let members = &json[1..];
        let signature =
            BASE64_STANDARD.encode(hmac::sign(&keys.signing, &message(&self.store, place, members)));
        Ok([SIGNATURE, signature.as_bytes(), b"\",", members].concat())
    }

    /// Returns true if `value` contains a signature. The signature is not verified.
    pub fn is_in(value: &[u8]) -> bool {
        value.starts_with(SIGNATURE)
    }

    /// Returns true if `value` was signed for `place` (its location in the store) with the secret, or if no
    /// secret is set.
    pub fn has_signed(&self, place: &str, value: &[u8]) -> bool {
        let Some(keys) = &self.keys else { return true };
        let parts = || {
            let rest = value.strip_prefix(SIGNATURE)?;
            let (signature, rest) = rest.split_at(rest.iter().position(|byte| *byte == b'"')?);
            Some((BASE64_STANDARD.decode(signature).ok()?, rest.strip_prefix(b"\",")?))
        };
        parts().is_some_and(|(signature, members)| {
            hmac::verify(&keys.signing, &message(&self.store, place, members), &signature).is_ok()
        })
    }

    /// Returns a gRPC server. If a secret is set, it accepts connections only from holders of that secret.
    pub fn server(&self) -> Result<Server, Error> {
        let server = create_grpc_server(&GrpcServerConfig::default());
        let Some(keys) = &self.keys else { return Ok(server) };
        // The libraries bring two providers, so rustls cannot choose. This fails if one is installed already.
        _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
        let tls =
            ServerTlsConfig::new().identity(keys.identity.clone()).client_ca_root(keys.authority.clone());
        server
            .tls_config(tls.timeout(HANDSHAKE_TIMEOUT))
            .map_err(|error| Error::new(format!("cannot use TLS: {error}")))
    }

    /// Returns a function that configures mutual TLS on an endpoint, if a secret is set.
    pub fn client(&self) -> EndpointOverrideFn {
        let keys = self.keys.clone();
        Arc::new(move |mut endpoint: Endpoint| {
            let Some(keys) = &keys else { return Ok(endpoint) };
            // Ballista's scheduler always builds `http` URLs. Change them to `https`, or TLS would not be
            // used.
            if let Some(address) = endpoint.uri().to_string().strip_prefix("http://") {
                endpoint = create_grpc_client_endpoint(
                    format!("https://{address}"),
                    Some(&GrpcClientConfig::default()),
                )?;
            }
            let tls = ClientTlsConfig::new().domain_name(NAME).ca_certificate(keys.authority.clone());
            Ok(endpoint.tls_config(tls.identity(keys.identity.clone()).timeout(HANDSHAKE_TIMEOUT))?)
        })
    }

    /// Configures a session so that its tasks make their connections with [`Self::client`].
    pub fn configure(&self, config: SessionConfig) -> SessionConfig {
        config
            .with_ballista_use_tls(self.is_set())
            .with_ballista_override_create_grpc_client_endpoint(self.client())
    }
}

/// Creates a file with a random secret that only its owner can read, unless another process is faster.
fn create(path: &Path) -> io::Result<()> {
    let folder = path.parent().unwrap_or(path);
    DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
    let random = rand::generate::<[u8; 32]>(&SystemRandom::new());
    let random = random.map_err(|_| io::Error::other("the system gives no random numbers"))?;
    let partial = folder.join(format!(".partial-{}", unique_name()));
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&partial)?;
    let linked = writeln!(file, "{}", BASE64_STANDARD.encode(random.expose()))
        .and_then(|()| file.sync_all())
        .and_then(|()| fs::hard_link(&partial, path));
    fs::remove_file(partial)?;
    linked.or_else(|error| if error.kind() == ErrorKind::AlreadyExists { Ok(()) } else { Err(error) })
}

fn message(store: &[u8], place: &str, members: &[u8]) -> Vec<u8> {
    [&store.len().to_be_bytes()[..], store, &place.len().to_be_bytes(), place.as_bytes(), members].concat()
}

#[cfg(test)]
mod tests {
    use ballista_core::serde::protobuf::StopExecutorParams;
    use ballista_core::serde::protobuf::executor_grpc_client::ExecutorGrpcClient;
    use tonic::Code;
    use tonic::service::Routes;
    use tonic::transport::server::TcpIncoming;

    use super::*;

    /// The last two clients trust the server's certificate, so only the server can refuse the connection. One
    /// of them has no certificate, and the other has a certificate made from another secret.
    #[tokio::test]
    async fn a_server_wants_a_certificate_of_its_own_secret() {
        let [ours, same, other] = [b"ours", b"ours", b"else"].map(|secret| Secret::new(secret).unwrap());
        let incoming = TcpIncoming::bind(([127, 0, 0, 1], 0).into()).unwrap();
        let endpoint = Endpoint::new(format!("https://{}", incoming.local_addr().unwrap())).unwrap();
        tokio::spawn(ours.server().unwrap().add_routes(Routes::default()).serve_with_incoming(incoming));
        let is_answered = async |endpoint: Endpoint| {
            let answer = ExecutorGrpcClient::new(endpoint.connect_lazy())
                .stop_executor(StopExecutorParams::default())
                .await;
            answer.unwrap_err().code() == Code::Unimplemented
        };
        assert!(is_answered(same.client()(endpoint.clone()).unwrap()).await);
        assert!(!is_answered(other.client()(endpoint.clone()).unwrap()).await);
        let trusting =
            ClientTlsConfig::new().domain_name(NAME).ca_certificate(ours.keys.unwrap().authority.clone());
        for tls in [trusting.clone(), trusting.identity(other.keys.unwrap().identity.clone())] {
            assert!(!is_answered(endpoint.clone().tls_config(tls).unwrap()).await);
        }
    }

    #[test]
    fn a_signature_holds_for_one_secret_one_place_and_one_value() {
        let [ours, same, other] = [b"ours", b"ours", b"else"].map(|secret| Secret::new(secret).unwrap());
        let object = serde_json::json!({ "state": "queued" });
        let signed = ours.sign("a", &object).unwrap();
        assert!(same.has_signed("a", &signed));
        assert_eq!(serde_json::from_slice::<serde_json::Value>(&signed).unwrap()["state"], "queued");
        assert!(!other.has_signed("a", &signed) && !ours.has_signed("b", &signed));
        assert!(!Secret { store: vec![1], ..same }.has_signed("a", &signed));
        assert!(!ours.has_signed("a", &Secret::default().sign("a", &object).unwrap()));
        for at in 0..signed.len() {
            let mut changed = signed.clone();
            changed[at] ^= 1;
            assert!(!ours.has_signed("a", &changed) && !ours.has_signed("a", &signed[..at]), "{at}");
        }
    }
}
