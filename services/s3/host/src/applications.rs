//! The logins of applications as access keys.

use std::sync::Weak;
use std::time::Instant;

use quorate_budget::Client;
use quorate_kv::application::{LOGIN_PREFIX, Privilege, Resource};
use quorate_node::Cluster;
use quorate_s3::{Access, AccessKey, Applications, Grant};

pub struct ClusterApplications(pub Weak<Cluster>);

impl Applications for ClusterApplications {
    fn key(&self, id: &str) -> Option<AccessKey> {
        id.strip_prefix(LOGIN_PREFIX)?;
        let auth = self.0.upgrade()?.users()?;
        let application = auth.applications().by_login(id)?;
        let name = application.name.clone();
        let owned =
            ["", "-*", ".*"].map(|rest| Grant { bucket: format!("{name}{rest}"), access: Access::Admin });
        let granted =
            application.grants.iter().filter(|it| it.resource == Resource::Bucket).map(|it| Grant {
                bucket: it.pattern.clone(),
                access: match it.privilege {
                    Privilege::Read => Access::Read,
                    Privilege::Write => Access::Write,
                    Privilege::Admin => Access::Admin,
                },
            });
        let secret = String::from_utf8_lossy(&auth.applications().secret(id)?.0).into_owned();
        Some(AccessKey { id: id.into(), secret, name, created_ms: 0, grants: granted.chain(owned).collect() })
    }

    fn admit(&self, id: &str, client: &Client) -> Result<(), &'static str> {
        let Some(cluster) = id.strip_prefix(LOGIN_PREFIX).and_then(|_| self.0.upgrade()) else {
            return Ok(());
        };
        let Some(application) = cluster.users().and_then(|auth| auth.applications().by_login(id).cloned())
        else {
            return Ok(());
        };
        let tenant =
            client.join(&cluster.node.tenants, (application.id, "S3"), application.quota.connections);
        let is_within_rate = tenant.ok_or("connections")?.try_charge(application.quota.rate, Instant::now());
        is_within_rate.then_some(()).ok_or("requests per second")
    }
}
