//! `quorate role`: manages roles, and the keys and topics that each role may use.

use std::fmt::Write;

use bytes::Bytes;
use quorate_api::proto::authpb::Permission;
use quorate_api::proto::authpb::permission::Type;
use quorate_api::proto::etcdserverpb as pb;
use quorate_client::{Client, ClientError};

use super::answer::Plain;
use super::{Context, Keys, end_of_prefix, fields, json};

/// Add, change and delete roles
#[derive(Debug, Clone, clap::Args)]
pub struct Role {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Clone, clap::Subcommand)]
enum Action {
    /// Add a role
    Add { name: String },
    /// Delete a role, and revoke it from all users
    Delete { name: String },
    /// Show what a role permits
    Get { name: String },
    /// List the roles
    List,
    /// Permit a role to read or write a key or a range of keys
    GrantPermission {
        name: String,
        #[arg(value_enum, ignore_case = true)]
        permission: Kind,
        #[command(flatten)]
        keys: Keys,
    },
    /// Revoke a permission from a role; give exactly the key or range that was granted
    RevokePermission {
        name: String,
        #[command(flatten)]
        keys: Keys,
    },
    /// Give a role a right to Kafka's topics, consumer groups or transactional ids
    GrantAcl {
        name: String,
        #[arg(value_enum, ignore_case = true)]
        permission: Kind,
        /// topic/NAME, admin/NAME, group/NAME or transaction/NAME. A final * makes the name a prefix
        #[arg(value_parser = parse_acl)]
        resource: (Bytes, Bytes),
    },
    /// Revoke a right that grant-acl has given; give exactly the same resource
    RevokeAcl {
        name: String,
        #[arg(value_parser = parse_acl)]
        resource: (Bytes, Bytes),
    },
}

/// In the API, an ACL is a permission whose key begins with this folder, and whose range has one of these
/// ends.
const ACL_FOLDER: &str = "kafka/";
const LITERAL: &str = "acl:literal";
const PREFIXED: &str = "acl:prefixed";

fn parse_acl(text: &str) -> Result<(Bytes, Bytes), &'static str> {
    match text.split_once('/') {
        Some(("topic" | "admin" | "group" | "transaction", name)) if !name.is_empty() => {
            let (key, end) = text.strip_suffix('*').map_or((text, LITERAL), |prefix| (prefix, PREFIXED));
            Ok((format!("{ACL_FOLDER}{key}").into(), end.into()))
        }
        _ => Err("write topic/NAME, admin/NAME, group/NAME or transaction/NAME"),
    }
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum Kind {
    Read,
    Write,
    Readwrite,
}

impl Kind {
    fn on(self, key: Bytes, range_end: Bytes) -> Permission {
        let kind = match self {
            Kind::Read => Type::Read,
            Kind::Write => Type::Write,
            Kind::Readwrite => Type::Readwrite,
        };
        Permission { perm_type: kind as i32, key, range_end }
    }
}

impl Role {
    pub(super) async fn run(self, context: &Context) -> Result<(), ClientError> {
        let client = &context.client;
        let (header, text) = match self.action {
            Action::Add { name } => {
                let text = format!("Role {name} created\n");
                (client.write(&pb::AuthRoleAddRequest { name }).await?.header, text)
            }
            Action::Delete { name: role } => {
                let text = format!("Role {role} deleted\n");
                (client.write(&pb::AuthRoleDeleteRequest { role }).await?.header, text)
            }
            Action::GrantPermission { name, permission, keys } => {
                let (key, range_end) = keys.interval();
                let text = format!("Role {name} updated\n");
                let request =
                    pb::AuthRoleGrantPermissionRequest { name, perm: Some(permission.on(key, range_end)) };
                (client.write(&request).await?.header, text)
            }
            Action::GrantAcl { name, permission, resource: (key, end) } => {
                let text = format!("Role {name} updated\n");
                let request =
                    pb::AuthRoleGrantPermissionRequest { name, perm: Some(permission.on(key, end)) };
                (client.write(&request).await?.header, text)
            }
            Action::RevokeAcl { name: role, resource: (key, range_end) } => {
                let text = format!("Role {role} updated\n");
                (
                    client.write(&pb::AuthRoleRevokePermissionRequest { role, key, range_end }).await?.header,
                    text,
                )
            }
            Action::RevokePermission { name: role, keys } => {
                let (key, range_end) = keys.interval();
                let permission = Permission { perm_type: 0, key: key.clone(), range_end: range_end.clone() };
                let what = if range_end.is_empty() { "key" } else { "range" };
                let text =
                    format!("Permission of {what} {} is revoked from role {role}\n", range(&permission));
                let request = pb::AuthRoleRevokePermissionRequest { role, key, range_end };
                (client.write(&request).await?.header, text)
            }
            Action::Get { name } => {
                let answer = get(client, &name).await?;
                let (text, json) = (text(&name, &answer), json::permissions(&answer));
                let lines = fields::header(answer.header) + &fields::permissions(&answer.perm);
                return context.output.show(&(answer, json, lines), text);
            }
            Action::List => {
                let answer = client.read(&pb::AuthRoleListRequest {}).await?;
                let text: String = answer.roles.iter().map(|name| format!("{name}\n")).collect();
                let fields = [("roles", answer.roles.as_slice().into())];
                let json = json::with(answer.header.as_ref(), fields);
                let lines = fields::header(answer.header) + &fields::names("Roles", &answer.roles);
                return context.output.show(&(answer, json, lines), text);
            }
        };
        context.output.show(&Plain(header), text)
    }
}

pub(super) async fn get(client: &Client, role: &str) -> Result<pb::AuthRoleGetResponse, ClientError> {
    client.read(&pb::AuthRoleGetRequest { role: role.to_owned() }).await
}

/// Formats a range as etcdctl does: a key, or [FROM, TO).
fn range(permission: &Permission) -> String {
    let key = String::from_utf8_lossy(&permission.key);
    match permission.range_end.as_ref() {
        [] => key.into_owned(),
        [0] => format!("[{key}, <open ended>"),
        end => format!("[{key}, {})", String::from_utf8_lossy(end)),
    }
}

/// Formats an ACL as `grant-acl` takes it. Returns `None` for a permission for keys.
fn acl(permission: &Permission) -> Option<String> {
    let resource = String::from_utf8_lossy(permission.key.strip_prefix(ACL_FOLDER.as_bytes())?);
    let suffix =
        [(LITERAL, ""), (PREFIXED, "*")].into_iter().find(|(end, _)| permission.range_end == *end)?.1;
    Some([&*resource, suffix].concat())
}

/// Formats the permissions of a role as etcdctl does, followed by its ACLs.
pub(super) fn text(name: &str, answer: &pb::AuthRoleGetResponse) -> String {
    let mut out = format!("Role {name}\n");
    let with = |kind: Type| {
        answer.perm.iter().filter(move |it| [kind as i32, Type::Readwrite as i32].contains(&it.perm_type))
    };
    for (heading, kind) in [("KV Read:", Type::Read), ("KV Write:", Type::Write)] {
        let _ = writeln!(out, "{heading}");
        for permission in with(kind).filter(|it| acl(it).is_none()) {
            let _ = write!(out, "\t{}", range(permission));
            if !permission.key.is_empty() && permission.range_end == end_of_prefix(&permission.key) {
                let _ = write!(out, " (prefix {})", String::from_utf8_lossy(&permission.key));
            }
            out.push('\n');
        }
    }
    for (heading, kind) in [("Kafka Read:", Type::Read), ("Kafka Write:", Type::Write)] {
        let acls = Vec::from_iter(with(kind).filter_map(acl));
        if !acls.is_empty() {
            let _ = writeln!(out, "{heading}\n\t{}", acls.join("\n\t"));
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected text is the output of etcdctl 3.5.1 for the same answer.
    #[test]
    fn permissions_are_listed_as_etcdctl_lists_them() {
        let perm = |perm_type, key: &'static str, range_end: &'static str| Permission {
            perm_type,
            key: key.into(),
            range_end: range_end.into(),
        };
        let perm = vec![perm(2, "a", "c"), perm(0, "p", "q"), perm(1, "q", "\0"), perm(1, "w", "")];
        let answer = pb::AuthRoleGetResponse { header: None, perm };
        assert_eq!(
            text("r", &answer),
            "Role r\nKV Read:\n\t[a, c)\n\t[p, q) (prefix p)\nKV Write:\n\t[a, c)\n\t[q, <open ended>\n\tw\n"
        );
    }
}
