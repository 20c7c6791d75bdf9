//! Converts applications to and from their messages.

use quorate_api::proto::quorate as pb;
use quorate_kv::Secret;
use quorate_kv::application::{Application, Credential, Grant, Phase, Privilege, Quota, Resource};
use tonic::Status;

fn choose<T: Copy>(all: &[T], name_of: fn(T) -> &'static str, name: &str) -> Result<T, Status> {
    all.iter().copied().find(|it| name_of(*it) == name).ok_or_else(|| {
        let names = Vec::from_iter(all.iter().copied().map(name_of)).join(", ");
        Status::invalid_argument(format!("quorate: `{name:.40}` is none of {names}"))
    })
}

pub fn resource(kind: &str) -> Result<Resource, Status> {
    choose(&Resource::ALL, Resource::noun, kind)
}

pub fn grant(message: pb::ResourceGrant) -> Result<Grant, Status> {
    let resource = resource(&message.kind)?;
    let privilege = choose(&Privilege::ALL, Privilege::name, &message.privilege)?;
    if privilege == Privilege::Read && matches!(resource, Resource::Group | Resource::Transaction) {
        return Err(Status::invalid_argument(format!(
            "quorate: every use of a {} needs `write`",
            message.kind
        )));
    }
    Ok(Grant { resource, pattern: message.name, privilege })
}

pub fn quota(message: Option<pb::ApplicationQuota>) -> Quota {
    let pb::ApplicationQuota { bytes, partitions, buckets, connections, rate } = message.unwrap_or_default();
    Quota { bytes, partitions, buckets, connections, rate }
}

pub fn describe(application: &Application) -> pb::Application {
    let Quota { bytes, partitions, buckets, connections, rate } = application.quota;
    let state = match application.phase {
        Phase::Creating | Phase::Ready if application.is_reserved() => "restoring",
        Phase::Creating => "creating",
        Phase::Ready => "ready",
        Phase::Changing => "changing",
        Phase::Deleting(_) | Phase::Trashed(_) => "deleting",
        Phase::Restoring => "restoring",
    };
    let grant = |it: &Grant| pb::ResourceGrant {
        kind: it.resource.noun().into(),
        name: it.pattern.clone(),
        privilege: it.privilege.name().into(),
    };
    pb::Application {
        name: application.name.clone(),
        state: state.into(),
        logins: application.credentials.iter().map(|it| it.login.clone()).collect(),
        grants: application.grants.iter().map(grant).collect(),
        quota: Some(pb::ApplicationQuota { bytes, partitions, buckets, connections, rate }),
        full: application.is_full,
        id: application.id,
    }
}

pub fn save(application: &Application, predecessors: Vec<u64>) -> pb::SavedApplication {
    let secrets = application.credentials.iter().map(|it| String::from_utf8_lossy(&it.secret.0).into_owned());
    pb::SavedApplication {
        application: Some(describe(application)),
        secrets: secrets.collect(),
        predecessors,
    }
}

pub fn restore(saved: pb::SavedApplication, id: u64) -> Result<Application, Status> {
    let message = saved.application.unwrap_or_default();
    let credential = |(login, secret): (String, String)| Credential { login, secret: Secret(secret.into()) };
    Ok(Application {
        id,
        name: message.name,
        credentials: message.logins.into_iter().zip(saved.secrets).map(credential).collect(),
        grants: message.grants.into_iter().map(grant).collect::<Result<_, _>>()?,
        quota: quota(message.quota),
        ..Application::default()
    })
}
