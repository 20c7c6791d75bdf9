//! Kafka's ACLs, quotas and SCRAM credentials, as views of the cluster's users, roles and applications.
//!
//! Nothing is stored for them. Each function reads an [`Auth`], and adds its changes to a [`Plan`].

pub mod acls;
pub mod credentials;
pub mod quotas;

use quorate_kv::application::{Application, ApplicationChange, Edit, LOGIN_PREFIX};
use quorate_kv::{Auth, AuthChange};

use crate::code::{Code, Refusal};

/// The maximum length of the name of a resource or of a new user.
const MAX_NAME_BYTES: usize = 249;

#[derive(Default)]
pub struct Plan {
    /// The changes of users and roles, which are applied atomically.
    pub users: Vec<AuthChange>,
    /// A batch for each application. They are applied one by one.
    pub applications: Vec<ApplicationChange>,
    /// The action and the detail of each event.
    pub events: Vec<(&'static str, String)>,
}

impl Plan {
    fn edit(&mut self, application: &Application, edit: Edit) {
        for change in &mut self.applications {
            if let ApplicationChange::Batch { id, edits, .. } = change
                && *id == application.id
            {
                edits.push(edit);
                return;
            }
        }
        let Application { id, generation, quota, .. } = *application;
        self.applications.push(ApplicationChange::Batch { id, generation, quota, edits: vec![edit] });
    }
}

pub fn invalid(why: impl Into<String>) -> Refusal {
    Refusal::new(Code::INVALID_REQUEST, why)
}

/// Returns the user name that stands for an application. Unlike its login, it outlasts a rotation. If a user
/// has that name, the login must do.
fn name_of(auth: &Auth, application: &Application) -> String {
    let name = format!("{LOGIN_PREFIX}{}", application.name);
    let login = application.credentials.last().filter(|_| auth.user(&name).is_some());
    login.map_or(name, |it| it.login.clone())
}

/// Finds an application by the result of [`name_of`], or by a login.
fn application<'a>(auth: &'a Auth, name: &str) -> Option<&'a Application> {
    let found = match auth.user(name) {
        Some(_) => auth.applications().by_login(name),
        None => auth.applications().named(name.strip_prefix(LOGIN_PREFIX)?),
    };
    found.map(|it| &**it)
}

/// Replaces an application's login by the result of [`name_of`].
fn canonical_name(auth: &Auth, name: &str) -> String {
    application(auth, name).map_or_else(|| name.into(), |it| name_of(auth, it))
}
