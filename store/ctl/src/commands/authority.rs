//! `quorate authority`: shows and replaces the authority of a cluster of `quorate init`.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use quorate_api::proto::quorate as pb;
use quorate_cli::counted;
use quorate_client::ClientError;
use serde_json::json;

use super::{Context, run_repeatable};

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// After this time without progress, the command says for whom it waits.
const NOTICE_DELAY: Duration = Duration::from_secs(5);
/// The end of a rotation ends logins, and members may restart. This many failed polls in a row are tolerated.
const MAX_FAILURES: u32 = 10;
const HINT_TIMEOUT: Duration = Duration::from_secs(2);

/// Show or replace the cluster's certificate authority
#[derive(Debug, Clone, clap::Args)]
pub struct Authority {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Clone, clap::Subcommand)]
enum Action {
    /// Show the authority, and how far its replacement is
    Status,
    /// Print what clients should trust: the content of ca.pem
    Bundle,
    /// Replace the authority. Both are trusted until --finish, so that clients can get the new ca.pem
    Rotate(Rotate),
    /// Record that the disks of all removed members are erased, which ends the warning about them
    Erased,
}

#[derive(Debug, Clone, clap::Args)]
struct Rotate {
    /// Sign with the new authority, and stop trusting the old one. Clients with an old ca.pem fail then
    #[arg(long, conflicts_with_all = ["now", "authority_cert"])]
    finish: bool,
    /// Begin and finish at once, as after a theft
    #[arg(long)]
    now: bool,
    /// The certificate of a new authority of your own, followed by its chain
    #[arg(long, value_name = "FILE")]
    authority_cert: Option<PathBuf>,
    /// Its key [default: in the file of --authority-cert]
    #[arg(long, value_name = "FILE", requires = "authority_cert")]
    authority_key: Option<PathBuf>,
}

/// Adds the remedy if the server lacks a call of release 0.6.
pub(super) fn explain_level(error: ClientError) -> ClientError {
    let remedy = "this needs members of release 0.6 or later (see `quorate upgrade`)";
    if error.is_unimplemented() { ClientError::Explained(Box::new(error), remedy.into()) } else { error }
}

pub(super) fn read_file(path: &Path) -> Result<String, ClientError> {
    let text = std::fs::read_to_string(path);
    let text = text.map_err(|error| ClientError::Io { what: path.display().to_string(), error })?;
    if text.is_empty() { Err(ClientError::Input(format!("{} is empty", path.display()))) } else { Ok(text) }
}

/// Returns true if the cluster is known to have an authority of its own.
pub(super) async fn is_own(context: &Context) -> bool {
    context.client.with_timeout(HINT_TIMEOUT).read(&pb::AuthorityGetRequest {}).await.is_ok()
}

impl Authority {
    pub(super) async fn run(self, context: &Context) -> Result<(), ClientError> {
        self.action.run(context).await.map_err(explain_level)
    }
}

impl Action {
    async fn run(self, context: &Context) -> Result<(), ClientError> {
        match self {
            Action::Status => {}
            Action::Bundle => {
                let bundle = context.client.read(&pb::AuthorityGetRequest {}).await?.certificate;
                return context.output.show(&json!({ "certificate": bundle }), &bundle);
            }
            Action::Rotate(rotate) => return rotate.run(context).await,
            Action::Erased => {
                context.client.write(&pb::AuthorityErasedRequest {}).await?;
                if !is_own(context).await {
                    return context.output.show(&json!({ "exposed_disks": 0 }), "Recorded\n");
                }
            }
        }
        show(context, &context.client.read(&pb::AuthorityStatusRequest {}).await?)
    }
}

impl Rotate {
    async fn run(self, context: &Context) -> Result<(), ClientError> {
        let files = self.authority_cert.iter().chain(&self.authority_key).map(|path| read_file(path));
        let authority = files.collect::<Result<Vec<_>, _>>()?.join("\n");
        let finish = self.finish || self.now;
        let request = pb::AuthorityRotateRequest { begin: !self.finish, finish, authority };
        let mut next = String::new();
        run_repeatable(context, async |context| {
            next = context.client.write(&request).await.map_err(explain_level)?.next;
            Ok(())
        })
        .await?;
        let status = context.until_moved(await_members(&context.without_end(), &next)).await?;
        match status.next.is_empty() {
            true => eprintln!(
                "Keep a copy of the new tls/ca-key.pem and tls/ca.pem. Clients need only that ca.pem.\n\
                 `quorate status` names the secrets that a removed member's disk still has. If a disk was \
                 copied,\nreplace all secrets: of applications, access keys, passwords and the master key."
            ),
            false => eprintln!("Give every client the new ca.pem, which `quorate authority bundle` prints."),
        }
        show(context, &status)
    }
}

/// Waits until the members have done all that they can without the operator.
async fn await_members(context: &Context, next: &str) -> Result<pb::AuthorityStatusResponse, ClientError> {
    let mut failures = 0;
    let mut awaited = Vec::new();
    let mut notice_at = None;
    loop {
        match context.client.read(&pb::AuthorityStatusRequest {}).await {
            Ok(status) if status.next.is_empty() && status.authority == next => return Ok(status),
            Ok(status) if status.next != next => {
                return Err(ClientError::Input(
                    "another command has begun a replacement in place of this".into(),
                ));
            }
            Ok(status) if status.awaited.is_empty() && !status.finishing => return Ok(status),
            Ok(status) => {
                failures = 0;
                if status.awaited != awaited {
                    awaited = status.awaited;
                    notice_at = (!awaited.is_empty()).then(|| Instant::now() + NOTICE_DELAY);
                }
                if notice_at.take_if(|at| *at <= Instant::now()).is_some() {
                    eprintln!(
                        "Waiting for {}. Start a member that is down, or remove it.",
                        awaited.join(", ")
                    );
                }
            }
            Err(error) if failures == MAX_FAILURES => {
                let remedy = "the members go on: see `quorate authority status`, on a member's machine";
                return Err(ClientError::Explained(Box::new(error), remedy.into()));
            }
            Err(_) => {
                failures += 1;
                context.client.start_over();
            }
        }
        tokio::time::sleep(POLL_INTERVAL * (1 + failures)).await;
    }
}

fn show(context: &Context, status: &pb::AuthorityStatusResponse) -> Result<(), ClientError> {
    let pb::AuthorityStatusResponse { authority, next, stage, finishing, awaited, exposed_disks } = status;
    let mut text = format!("Authority: {authority}\n");
    if !next.is_empty() {
        let waiting = match (awaited.is_empty(), finishing) {
            (false, _) => format!(", waiting for {}", awaited.join(", ")),
            (true, false) => ", waiting for `quorate authority rotate --finish`".into(),
            (true, true) => String::new(),
        };
        text += &format!("Next: {next}\nStage: {stage}{waiting}\n");
    }
    if *exposed_disks > 0 {
        text += &format!("A trusted key is on the disks of {}.\n", counted(*exposed_disks, "removed member"));
    }
    let json = json!({
        "authority": authority,
        "next": next,
        "stage": stage,
        "finishing": finishing,
        "awaited": awaited,
        "exposed_disks": exposed_disks,
    });
    context.output.show(&json, text)
}
