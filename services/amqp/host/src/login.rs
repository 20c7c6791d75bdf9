//! Who a client is, and its privilege on a virtual host.
//!
//! Applications have what they own and what they are granted. Users with the role `root` may do everything,
//! and other users nothing. While authentication is off, every login succeeds with all rights.

use quorate_kv::application::{Privilege, Resource};
use quorate_kv::{Auth, Principal};
use quorate_node::Cluster;
use quorate_protocol::layout;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Login {
    pub user: String,
    pub(crate) proof: Proof,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Proof {
    /// Authentication was off, so the login ends when that is turned on.
    None,
    /// The login ends when the user gets another password.
    Password {
        revision: u64,
    },
    Certificate,
}

layout!(struct Login { user, proof });
layout!(enum Proof "AMQP: proof of a login" { 0 => None, 1 => Password { revision }, 2 => Certificate });

#[derive(Debug)]
pub enum Refusal {
    Wrong,
    /// The member stops, or too many passwords are being checked.
    Busy,
}

/// Returns what a principal may do with the virtual host of this name in the directory.
pub fn privilege_of(auth: &Auth, principal: &Principal, name: &str) -> Option<Privilege> {
    match auth.application_of(principal) {
        Some(application) => application.privilege(Resource::VirtualHost, name),
        None => auth.check_root(principal).ok().map(|()| Privilege::Admin),
    }
}

impl Login {
    /// Checks a password. `None` stands for a certificate that names the user.
    ///
    /// # Errors
    /// Fails if the password is wrong, or cannot be checked now.
    pub async fn check(cluster: &Cluster, user: &str, password: Option<&[u8]>) -> Result<Login, Refusal> {
        let auth = cluster.users().ok_or(Refusal::Busy)?;
        let proof = match password {
            None if !auth.is_enabled() || auth.user(user).is_some() => Proof::Certificate,
            None => return Err(Refusal::Wrong),
            Some(_) if !auth.is_enabled() => Proof::None,
            Some(password) => {
                let password = str::from_utf8(password).map_err(|_| Refusal::Wrong)?;
                let is_right = cluster.is_password(&auth, user, password).await.ok_or(Refusal::Busy)?;
                let known = auth.user(user).filter(|_| is_right).ok_or(Refusal::Wrong)?;
                Proof::Password { revision: known.password_revision }
            }
        };
        Ok(Login { user: user.into(), proof })
    }

    pub fn privilege(&self, auth: &Auth, name: &str) -> Option<Privilege> {
        privilege_of(auth, &self.principal(auth), name)
    }

    /// Returns the anonymous principal if the login is no longer valid.
    pub fn principal(&self, auth: &Auth) -> Principal {
        let is_valid = auth.user(&self.user).is_some_and(|user| match self.proof {
            Proof::None => false,
            Proof::Password { revision } => revision == user.password_revision,
            Proof::Certificate => true,
        });
        match is_valid {
            true => Principal::User { name: self.user.clone().into(), revision: auth.revision() },
            false => Principal::Anonymous,
        }
    }
}
