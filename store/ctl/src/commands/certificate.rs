//! `quorate certificate`: revokes the certificates of clients and of former members.

use std::path::PathBuf;

use quorate_api::proto::quorate as pb;
use quorate_cli::{escaped, timestamp};
use quorate_client::ClientError;
use serde_json::{Value, json};

use super::app::environment::certificates;
use super::authority::{explain_level, read_file};
use super::output::with_commas;
use super::{Context, run_repeatable};

/// Revoke the certificates of clients
#[derive(Debug, Clone, clap::Args)]
pub struct Certificate {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Clone, clap::Subcommand)]
enum Action {
    /// Refuse a certificate, and every other with its key, on all ports, and close their connections
    Revoke {
        /// The certificate, in PEM
        file: PathBuf,
    },
    /// List the revoked keys
    List,
    /// Undo a revocation
    Reinstate {
        /// The key that `quorate certificate list` shows
        #[arg(value_name = "KEY")]
        fingerprint: String,
    },
}

impl Certificate {
    pub(super) async fn run(self, context: &Context) -> Result<(), ClientError> {
        run_repeatable(context, async |context| self.action.run(context).await.map_err(explain_level)).await
    }
}

impl Action {
    async fn run(self, context: &Context) -> Result<(), ClientError> {
        match self {
            Action::Revoke { file } => {
                let certificate = certificates(&read_file(&file)?);
                let request = pb::CertificateRevokeRequest { certificate, restored: Vec::new() };
                let answer = match context.client.write(&request).await {
                    // The certificate may be this command's own, which its member has just replaced.
                    Err(ClientError::Unknown(_)) => {
                        context.client.start_over();
                        context.client.write(&request).await?
                    }
                    answer => answer?,
                };
                let line =
                    |it: &pb::RevokedCertificate| format!("Revoked the key {} of {}\n", it.key, name(it));
                context
                    .output
                    .show(&in_json(&answer.revoked), String::from_iter(answer.revoked.iter().map(line)))
            }
            Action::List => {
                let answer = context.client.read(&pb::CertificateListRequest {}).await?;
                let rows = Vec::from_iter(answer.revoked.iter().map(|it| {
                    vec![it.key.clone(), name(it), timestamp(it.revoked_seconds.saturating_mul(1000))]
                }));
                let printable = (&answer, in_json(&answer.revoked));
                context.output.show_rows(&printable, &["KEY", "NAME", "REVOKED"], &rows, with_commas)
            }
            Action::Reinstate { fingerprint: key } => {
                context.client.write(&pb::CertificateReinstateRequest { key: key.clone() }).await?;
                context.output.show(&json!({ "key": key }), format!("Reinstated the key {key}\n"))
            }
        }
    }
}

fn name(revoked: &pb::RevokedCertificate) -> String {
    escaped(&revoked.name)
}

fn in_json(revoked: &[pb::RevokedCertificate]) -> Value {
    let entry = |it: &pb::RevokedCertificate| json!({ "key": it.key, "name": it.name, "revoked_seconds": it.revoked_seconds });
    json!({ "revoked": Vec::from_iter(revoked.iter().map(entry)) })
}
