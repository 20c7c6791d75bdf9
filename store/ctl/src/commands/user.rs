//! `quorate user`: users, their passwords and their roles.

use quorate_api::proto::authpb::UserAddOptions;
use quorate_api::proto::etcdserverpb as pb;
use quorate_client::ClientError;
use quorate_client::password::{self, Secret};

use super::answer::Plain;
use super::{Context, fields, json, role};

/// Add, change and delete users
#[derive(Debug, Clone, clap::Args)]
pub struct User {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Clone, clap::Subcommand)]
enum Action {
    /// Add a user; the password is prompted for, or read from standard input
    Add {
        /// User name, or NAME:PASSWORD; other processes can read a password given on the command line
        #[arg(value_name = "NAME")]
        who: Secret,
        /// The new user's password; other processes can read it on the command line
        #[arg(long, value_name = "PASSWORD")]
        new_user_password: Option<Secret>,
        /// Add a user without a password, who can log in only with a client certificate
        #[arg(long, conflicts_with = "new_user_password")]
        no_password: bool,
        #[command(flatten)]
        asking: Asking,
    },
    /// Change the password of a user
    Passwd {
        name: String,
        #[command(flatten)]
        asking: Asking,
    },
    /// Delete a user
    Delete { name: String },
    /// Show the roles of a user
    Get {
        name: String,
        /// Also show what these roles permit
        #[arg(long)]
        detail: bool,
    },
    /// List the users
    List,
    /// Grant a role to a user
    GrantRole { name: String, role: String },
    /// Revoke a role from a user
    RevokeRole { name: String, role: String },
}

#[derive(Debug, Clone, Copy, clap::Args)]
struct Asking {
    /// Prompt for the password on a terminal; false reads it from standard input
    #[arg(
        long,
        value_name = "BOOL",
        action = clap::ArgAction::Set,
        default_value_t = true,
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true"
    )]
    interactive: bool,
}

impl User {
    pub(super) async fn run(self, context: &Context) -> Result<(), ClientError> {
        let client = &context.client;
        let (header, text) = match self.action {
            Action::Add { who, new_user_password, no_password, asking } => {
                let request = added(who, new_user_password, no_password, asking)?;
                let text = format!("User {} created\n", request.name);
                (client.write(&request).await?.header, text)
            }
            Action::Passwd { name, asking } => {
                let password = password::choose(&name, asking.interactive)?.0;
                let request =
                    pb::AuthUserChangePasswordRequest { name, password, hashed_password: String::new() };
                let answer = client.write(&request).await?;
                (answer.header, "Password updated\n".to_owned())
            }
            Action::Delete { name } => {
                let text = format!("User {name} deleted\n");
                (client.write(&pb::AuthUserDeleteRequest { name }).await?.header, text)
            }
            Action::GrantRole { name: user, role } => {
                let text = format!("Role {role} is granted to user {user}\n");
                let request = pb::AuthUserGrantRoleRequest { user, role };
                (client.write(&request).await?.header, text)
            }
            Action::RevokeRole { name, role } => {
                let text = format!("Role {role} is revoked from user {name}\n");
                let request = pb::AuthUserRevokeRoleRequest { name, role };
                (client.write(&request).await?.header, text)
            }
            Action::Get { name, detail } => return get(context, name, detail).await,
            Action::List => {
                let answer = client.read(&pb::AuthUserListRequest {}).await?;
                let text: String = answer.users.iter().map(|name| format!("{name}\n")).collect();
                let fields = [("users", answer.users.as_slice().into())];
                return context.output.show(&(&answer, json::with(answer.header.as_ref(), fields)), text);
            }
        };
        context.output.show(&Plain(header), text)
    }
}

fn added(
    who: Secret,
    password: Option<Secret>,
    no_password: bool,
    asking: Asking,
) -> Result<pb::AuthUserAddRequest, ClientError> {
    let (name, inline) = match who.0.split_once(':') {
        Some((name, inline)) if password.is_none() && !no_password => {
            (name.to_owned(), Some(Secret(inline.to_owned())))
        }
        _ => (who.0, None),
    };
    let password = match inline.or(password) {
        Some(password) => password,
        None if no_password => Secret(String::new()),
        None => password::choose(&name, asking.interactive)?,
    };
    let options = Some(UserAddOptions { no_password });
    Ok(pb::AuthUserAddRequest { name, password: password.0, options, hashed_password: String::new() })
}

async fn get(context: &Context, name: String, detail: bool) -> Result<(), ClientError> {
    let request = pb::AuthUserGetRequest { name: name.clone() };
    let answer = context.client.read(&request).await?;
    let mut text = format!("User: {name}\n");
    let mut fields = [("roles", answer.roles.as_slice().into()), ("permissions", serde_json::Value::Null)];
    let mut lines = fields::header(answer.header) + &fields::names("Roles", &answer.roles);
    if detail {
        let mut permissions = serde_json::Map::new();
        for role in answer.roles.clone() {
            let answer = role::get(&context.client, &role).await?;
            text.push('\n');
            text.push_str(&role::text(&role, &answer));
            lines.push_str(&fields::permissions(&answer.perm));
            permissions.insert(role, json::permissions(&answer)["perm"].take());
        }
        fields[1].1 = permissions.into();
    } else {
        text.push_str(&format!("Roles: {}\n", answer.roles.join(" ")));
    }
    let json = json::with(answer.header.as_ref(), fields);
    context.output.show(&(answer, json, lines), text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_belongs_to_the_name_or_is_apart() {
        let secret = |text: &str| Secret(text.to_owned());
        let asking = Asking { interactive: false };
        let add = |who: &str, password: Option<&str>, none| {
            let request = added(secret(who), password.map(secret), none, asking).expect(who);
            (request.name, request.password, request.options.is_some_and(|options| options.no_password))
        };
        assert_eq!(add("a:b:c", None, false), ("a".into(), "b:c".into(), false));
        assert_eq!(add("a:b", Some("c"), false), ("a:b".into(), "c".into(), false));
        assert_eq!(add("a", None, true), ("a".into(), String::new(), true));
    }
}
