//! `quorate auth`: turns authentication on and off. It can also close the keyspaces that have no users of
//! their own. Clients of these keyspaces must then log in as users of the cluster.

use quorate_api::proto::{etcdserverpb as pb, quorate};
use quorate_client::ClientError;

use super::answer::Plain;
use super::names::Names;
use super::{Context, json};

/// Turn authentication on or off
#[derive(Debug, Clone, clap::Args)]
pub struct Auth {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Clone, clap::Subcommand)]
enum Action {
    /// Turn authentication on, in all keyspaces. The user root must exist, and is granted the role root
    Enable {
        /// Also close the keyspaces if `quorate auth keyspaces open` has opened them
        #[arg(long)]
        all_keyspaces: bool,
    },
    /// Turn authentication off, so that clients have full access without a login
    Disable,
    /// Show whether authentication is on
    Status,
    /// Show or set who may use keyspaces that have no users of their own; applies while authentication is on
    Keyspaces { access: Option<Access> },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Access {
    /// Every client, without a login
    Open,
    /// Only users of the default keyspace, with the permissions of their roles
    Closed,
}

impl Auth {
    pub(super) async fn run(self, context: &Context) -> Result<(), ClientError> {
        let client = &context.client;
        match self.action {
            Action::Enable { all_keyspaces } => {
                // Close the keyspaces first: once authentication is on, that call would need a login.
                if all_keyspaces {
                    match set_access(context, Access::Closed).await {
                        // Stopping here would report success in part, with authentication still off.
                        Err(error) if error.says("the change is made") => {}
                        result => result?,
                    }
                }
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
            Action::Keyspaces { access } => keyspaces(context, access).await,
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

async fn set_access(context: &Context, access: Access) -> Result<(), ClientError> {
    let request = quorate::KeyspaceAccessSetRequest { closed: access == Access::Closed };
    let unconfirmed = context.client.write(&request).await?.unconfirmed;
    if !unconfirmed.is_empty() {
        eprintln!(
            "Not confirmed by {}. A member that is down learns of the setting before it serves again; one that \
             is cut off keeps the former setting until it reaches the others.",
            Names::read(context).await?.list(&unconfirmed)
        );
    }
    Ok(())
}

async fn keyspaces(context: &Context, access: Option<Access>) -> Result<(), ClientError> {
    if let Some(access) = access {
        set_access(context, access).await?;
    }
    let is_closed = context.client.read(&quorate::KeyspaceAccessGetRequest {}).await?.closed;
    if is_closed && !is_enabled(context).await? {
        eprintln!(
            "Authentication is off, so all keyspaces without users stay open until `quorate auth enable`."
        );
    }
    let access = if is_closed { "closed" } else { "open" };
    context.output.show(&serde_json::json!({ "keyspaces": access }), format!("{access}\n"))
}

pub(super) async fn is_enabled(context: &Context) -> Result<bool, ClientError> {
    Ok(context.client.read(&pb::AuthStatusRequest {}).await?.enabled)
}

/// Grants the role `root` to the user `root`. Creates the role if it does not exist.
async fn make_root(context: &Context) -> Result<(), ClientError> {
    let root = || "root".to_owned();
    match context.client.write(&pb::AuthRoleAddRequest { name: root() }).await {
        Err(error) if !error.says("role name already exists") => return Err(error),
        _ => {}
    }
    let grant = pb::AuthUserGrantRoleRequest { user: root(), role: root() };
    context.client.write(&grant).await.map(drop)
}
