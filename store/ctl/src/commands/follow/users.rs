//! Checks that the source and the target have the same users and roles. These are copied only with the
//! initial snapshot, because the API does not return passwords.

use std::collections::BTreeSet;

use bytes::Bytes;
use quorate_api::proto::authpb::permission::Type;
use quorate_api::proto::etcdserverpb as pb;
use quorate_client::{Client, ClientError};

use super::{RETRY_INTERVAL, ZERO};

/// This role allows everything, and a cluster of `quorate init` keeps this user. So neither is compared.
const ROOT: &str = "root";

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Fact {
    User { name: String, roles: BTreeSet<String> },
    Role(String),
    Permission { role: String, key: Bytes, end: Bytes, is_write: bool },
}

fn changed(how: &str) -> ClientError {
    ClientError::Input(format!(
        "users or roles have changed since the target was filled: {how}. Fill it again, and repeat this; the \
         clients are still at the source"
    ))
}

/// Compares all that the API tells. Equal revisions are not enough: etcd takes changes while it is a target,
/// and so does a former source before the way back.
pub(super) async fn check(source: &Client, target: &Client) -> Result<(), ClientError> {
    check_revisions(source, target).await?;
    match facts(source).await?.symmetric_difference(&facts(target).await?).next() {
        None => Ok(()),
        Some(Fact::User { name, .. }) => Err(changed(&format!("the user {name} differs"))),
        Some(Fact::Role(role) | Fact::Permission { role, .. }) => {
            Err(changed(&format!("the role {role} differs")))
        }
    }
}

/// Returns once the users differ. Other errors are expected while the source is being stopped.
pub(super) async fn until_different(source: &Client, target: &Client) -> ClientError {
    loop {
        tokio::time::sleep(RETRY_INTERVAL).await;
        if let Err(difference @ ClientError::Input(_)) = check(source, target).await {
            return difference;
        }
    }
}

async fn facts(client: &Client) -> Result<BTreeSet<Fact>, ClientError> {
    let mut facts = BTreeSet::new();
    for name in client.read(&pb::AuthUserListRequest {}).await?.users.into_iter().filter(|it| it != ROOT) {
        let roles = client.read(&pb::AuthUserGetRequest { name: name.clone() }).await?.roles;
        facts.insert(Fact::User { name, roles: BTreeSet::from_iter(roles) });
    }
    for role in client.read(&pb::AuthRoleListRequest {}).await?.roles.into_iter().filter(|it| it != ROOT) {
        for permission in client.read(&pb::AuthRoleGetRequest { role: role.clone() }).await?.perm {
            let kind = permission.perm_type();
            let (key, end) = (permission.key, permission.range_end);
            // Loading a snapshot drops ranges without keys, and merges the permissions for one range.
            let has_keys = if end.is_empty() { !key.is_empty() } else { end == ZERO || key < end };
            for (is_write, other) in [(false, Type::Write), (true, Type::Read)] {
                if has_keys && kind != other {
                    facts.insert(Fact::Permission {
                        role: role.clone(),
                        key: key.clone(),
                        end: end.clone(),
                        is_write,
                    });
                }
            }
        }
        facts.insert(Fact::Role(role));
    }
    Ok(facts)
}

/// Compares the numbers of changes, which count those of passwords, too.
pub(super) async fn check_revisions(source: &Client, target: &Client) -> Result<(), ClientError> {
    let mut found = Vec::new();
    for client in [source, target] {
        match client.read(&pb::AuthStatusRequest {}).await {
            Ok(status) => found.push((status.enabled && !status.cluster_users, status.auth_revision)),
            Err(error) if error.is_unimplemented() => return check_none([source, target]).await,
            Err(error) => return Err(error),
        }
    }
    match found[..] {
        [theirs, ours] if theirs != ours => Err(changed("`quorate auth status` tells another state there")),
        _ => Ok(()),
    }
}

/// etcd 3.4 has no auth status, so a password that was changed meanwhile could not be noticed.
async fn check_none(clients: [&Client; 2]) -> Result<(), ClientError> {
    for client in clients {
        if !client.read(&pb::AuthUserListRequest {}).await?.users.is_empty() {
            return Err(ClientError::Input(
                "etcd 3.4 does not tell whether its users have changed since the target was filled: upgrade \
                 it to 3.5, and repeat this; the clients are still at the source"
                    .into(),
            ));
        }
    }
    Ok(())
}
