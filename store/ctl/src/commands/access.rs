//! `quorate auth`: turns authentication on and off.

use quorate_api::proto::etcdserverpb as pb;
use quorate_client::ClientError;

use super::answer::Plain;
use super::{Context, json};

/// Turn authentication on or off
#[derive(Debug, Clone, clap::Args)]
pub struct Auth {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Clone, clap::Subcommand)]
enum Action {
    /// From now on every request needs a user; the user root must exist, and gets the role root
    Enable,
    /// Let everybody do everything
    Disable,
    /// Show whether authentication is on
    Status,
}

impl Auth {
    pub(super) async fn run(self, context: &Context) -> Result<(), ClientError> {
        let client = &context.client;
        match self.action {
            Action::Enable => {
                let enable = pb::AuthEnableRequest {};
                let answer = match client.write(&enable).await {
                    Err(error) if error.says("root user does not have root role") => {
                        make_root(context).await?;
                        client.write(&enable).await
                    }
                    result => result,
                }?;
                context.output.show(&Plain(answer.header), "Authentication Enabled\n")
            }
            Action::Disable => {
                let answer = client.write(&pb::AuthDisableRequest {}).await?;
                context.output.show(&Plain(answer.header), "Authentication Disabled\n")
            }
            Action::Status => {
                let answer = client.read(&pb::AuthStatusRequest {}).await?;
                let (enabled, revision) = (answer.enabled, answer.auth_revision);
                let fields = [("enabled", enabled.into()), ("authRevision", revision.into())];
                let text = format!("Authentication Status: {enabled}\nAuthRevision: {revision}\n");
                context.output.show(&(&answer, json::with(answer.header.as_ref(), fields)), text)
            }
        }
    }
}

/// Gives the user root the role root, which is created if it does not exist.
async fn make_root(context: &Context) -> Result<(), ClientError> {
    let root = || "root".to_owned();
    match context.client.write(&pb::AuthRoleAddRequest { name: root() }).await {
        Err(error) if !error.says("role name already exists") => return Err(error),
        _ => {}
    }
    let grant = pb::AuthUserGrantRoleRequest { user: root(), role: root() };
    context.client.write(&grant).await.map(drop)
}
