//! The routes of the administration that spans all services.

use std::sync::Arc;

use quorate_admin::{Api, Need, Reach, Route, detail};
use quorate_api::proto::quorate as pb;

use crate::activity::Activity;
use crate::applications::Applications;
use crate::backup::Backups;
use crate::balancing::Balancing;
use crate::enrollment::{Enrollment, tokens};
use crate::events::Events;
use crate::revocation;
use crate::transactions::Transactions;
use crate::trash::Trash;
use crate::voters::Voters;

pub const APIS: &[Api] = &[
    Api {
        name: pb::transactions_server::NAME,
        dispatch: Some(|service, call| {
            pb::transactions_server::dispatch(Arc::new(Transactions(service)), call)
        }),
        routes: TRANSACTIONS,
    },
    Api {
        name: pb::activity_server::NAME,
        dispatch: Some(|service, call| pb::activity_server::dispatch(Arc::new(Activity(service)), call)),
        routes: ACTIVITY,
    },
    Api {
        name: pb::backups_server::NAME,
        dispatch: Some(|service, call| pb::backups_server::dispatch(Arc::new(Backups(service)), call)),
        routes: BACKUPS,
    },
    Api {
        name: pb::balancing_server::NAME,
        dispatch: Some(|service, call| pb::balancing_server::dispatch(Arc::new(Balancing(service)), call)),
        routes: BALANCING,
    },
    Api {
        name: pb::events_server::NAME,
        dispatch: Some(|service, call| pb::events_server::dispatch(Arc::new(Events(service)), call)),
        routes: EVENTS,
    },
    Api {
        name: pb::enrollment_server::NAME,
        dispatch: Some(|service, call| pb::enrollment_server::dispatch(Arc::new(Enrollment(service)), call)),
        routes: ENROLLMENT,
    },
    Api {
        name: pb::trash_server::NAME,
        dispatch: Some(|service, call| pb::trash_server::dispatch(Arc::new(Trash(service)), call)),
        routes: TRASH,
    },
    Api {
        name: pb::voters_server::NAME,
        dispatch: Some(|service, call| pb::voters_server::dispatch(Arc::new(Voters(service)), call)),
        routes: VOTERS,
    },
    Api {
        name: pb::applications_server::NAME,
        dispatch: Some(|service, call| {
            pb::applications_server::dispatch(Arc::new(Applications(service)), call)
        }),
        routes: APPLICATIONS,
    },
];

const TRANSACTIONS: &[Route] = &[
    Route::new("TransactionCommit", "transaction/commit").need(Need::User).reach(Reach::Named).write(),
    Route::new("TransactionList", "transaction/list").open(),
];

const ACTIVITY: &[Route] = &[Route::new("ActivityList", "node/activity").open().for_learners()];

const BACKUPS: &[Route] = &[
    Route::new("BackupPlan", "").open(),
    Route::new("SettingsRestore", "").event("restore settings", detail!()),
    Route::new("BackupRecord", "").open().event("backup", detail!(|it: pb::BackupRecordRequest| run(it))),
    Route::new("KeyspaceSave", "").reach(Reach::Named),
    Route::new("KeyspaceRestore", "").late_outcome().event("restore keyspace", detail!()),
    Route::new("BucketHold", ""),
    Route::new("BucketSave", ""),
    Route::new("BlobSave", ""),
    Route::new("BucketRestore", "").reach(Reach::Logins).event(
        "restore bucket",
        detail!(|it: pb::BucketRestoreRequest| (it.step() == BUCKET_BEGINS).then(|| it.bucket.clone())),
    ),
    Route::new("BlobsMissing", ""),
    Route::new("BlobRestore", "").reach(Reach::Logins),
    Route::new("BucketLosses", ""),
    Route::new("TopicsPlan", "").open(),
    Route::new("OffsetsSave", "").open(),
    Route::new("RangeSave", "").open(),
    Route::new("SegmentSave", "").open(),
    Route::new("TopicRestore", "")
        .open()
        .event("restore topic", detail!(|it: pb::TopicRestoreRequest| restored_topic(it))),
    Route::new("RangeRestore", "").open(),
];

const BALANCING: &[Route] = &[
    Route::new("BalancingGet", "balance/get").open(),
    Route::new("BalancingSwitch", "balance/switch").event(
        "balance",
        detail!(|it: pb::BalancingSwitchRequest| String::from(if it.off { "off" } else { "on" })),
    ),
    Route::new("BalancingLimit", "balance/limit")
        .event("balance", detail!(|it: pb::BalancingLimitRequest| format!("rate={}", it.rate_bytes))),
];

const EVENTS: &[Route] = &[Route::new("EventList", "events/list").reach(Reach::Named).for_learners()];

const ENROLLMENT: &[Route] = &[
    Route::new("AuthorityGet", "cluster/authority").need(Need::Nothing),
    Route::new("JoinTokenCreate", "cluster/token")
        .event("token", detail!(|it: pb::JoinTokenCreateRequest| format!("valid for {}s", it.ttl_seconds))),
    Route::new("Join", "").need(Need::Nothing),
    Route::new("JoinTokenList", "cluster/token/list"),
    Route::new("JoinTokenRevoke", "cluster/token/revoke")
        .event("token revoke", detail!(|it: pb::JoinTokenRevokeRequest| tokens::describe(it))),
    Route::new("CertificateList", "certificate/list"),
    Route::new("CertificateRevoke", "certificate/revoke")
        .withdraws_rights()
        .write()
        .event("certificate revoke", detail!(|it: pb::CertificateRevokeRequest| revocation::describe(it))),
    Route::new("CertificateReinstate", "certificate/reinstate")
        .event("certificate reinstate", detail!(|it: pb::CertificateReinstateRequest| it.key.clone())),
    Route::new("AuthorityStatus", "authority/status"),
    Route::new("AuthorityRotate", "authority/rotate").write().event(
        "authority rotate",
        detail!(|it: pb::AuthorityRotateRequest| format!("begin={} finish={}", it.begin, it.finish)),
    ),
    Route::new("AuthorityErased", "authority/erased").event("authority erased", detail!()),
];

const VOTERS: &[Route] = &[
    Route::new("VotersGet", "voters/get").open().for_learners(),
    Route::new("VotersSet", "voters/set")
        .event("voters", detail!(|it: pb::VotersSetRequest| it.policy.clone())),
];

const TRASH: &[Route] = &[
    Route::new("TrashList", "trash/list").open(),
    Route::new("TrashRestore", "trash/restore").withdraws_groups().event(
        "trash restore",
        detail!(|it: pb::TrashRestoreRequest| format!("{}/{} replace={}", it.kind, it.name, it.replace)),
    ),
    Route::new("TrashPurge", "trash/purge")
        .event("trash empty", detail!(|it: pb::TrashPurgeRequest| format!("{}/{}", it.kind, it.name))),
    Route::new("TrashSet", "trash/set").event(
        crate::defaults::RETENTION_EVENT,
        detail!(|it: pb::TrashSetRequest| format!("{}s", it.retention_ms / 1000)),
    ),
];

const APPLICATIONS: &[Route] = &[
    Route::new("ApplicationCreate", "app/create")
        .write()
        .event("app create", detail!(|it: pb::ApplicationCreateRequest| it.name.clone())),
    Route::new("ApplicationList", "app/list").open(),
    Route::new("ApplicationGet", "app/get"),
    Route::new("ApplicationEnvironment", "app/environment")
        .event("app env", detail!(|it: pb::ApplicationEnvironmentRequest| it.name.clone())),
    Route::new("ApplicationSet", "app/set")
        .event("app set", detail!(|it: pb::ApplicationSetRequest| quota(it))),
    Route::new("ApplicationGrant", "app/grant")
        .withdraws_rights()
        .write()
        .event("app grant", detail!(|it: pb::ApplicationGrantRequest| grant(&it.name, it.grant.as_ref()))),
    Route::new("ApplicationRevoke", "app/revoke")
        .withdraws_rights()
        .write()
        .event("app revoke", detail!(|it: pb::ApplicationRevokeRequest| grant(&it.name, it.grant.as_ref()))),
    Route::new("ApplicationRotate", "app/rotate").withdraws_rights().event(
        "app rotate",
        detail!(|it: pb::ApplicationRotateRequest| format!("{} finish={}", it.name, it.finish)),
    ),
    Route::new("ApplicationDelete", "app/delete")
        .withdraws_rights()
        .event("app delete", detail!(|it: pb::ApplicationDeleteRequest, cluster| deleted(&it.name, cluster))),
    Route::new("ApplicationSave", ""),
    Route::new("ApplicationRestore", "")
        .write()
        .event("restore app", detail!(|it: pb::ApplicationRestoreRequest| restored(it))),
];

const BUCKET_BEGINS: pb::bucket_restore_request::Step = pb::bucket_restore_request::Step::Begin;

fn restored_topic(request: &pb::TopicRestoreRequest) -> Option<String> {
    match request.step() {
        pb::topic_restore_request::Step::Begin => Some(request.topic.clone()),
        pb::topic_restore_request::Step::BrokerSettings => Some("broker settings".into()),
        _ => None,
    }
}

fn run(request: &pb::BackupRecordRequest) -> String {
    let extent = if request.complete { "the whole cluster" } else { "a part of the cluster" };
    format!("{} in {}: {extent}", request.run, request.destination)
}

fn deleted(name: &str, cluster: &quorate_node::Cluster) -> String {
    let auth = cluster.users().unwrap_or_default();
    let applications = auth.applications();
    let is_repeated = applications.named(name).is_none() && applications.all().any(|it| it.name == name);
    if is_repeated { format!("{name}, which is in the trash already") } else { name.into() }
}

fn quota(request: &pb::ApplicationSetRequest) -> String {
    let pb::ApplicationQuota { bytes, partitions, buckets, connections, rate } =
        request.quota.unwrap_or_default();
    let name = &request.name;
    format!(
        "{name} bytes={bytes} partitions={partitions} buckets={buckets} connections={connections} rate={rate}"
    )
}

fn grant(application: &str, grant: Option<&pb::ResourceGrant>) -> Option<String> {
    grant.map(|it| format!("{application} {}/{} {}", it.kind, it.name, it.privilege).trim_end().into())
}

fn restored(request: &pb::ApplicationRestoreRequest) -> Option<String> {
    Some(
        request
            .saved
            .as_ref()
            .filter(|_| !request.dry_run && !request.reserve)?
            .application
            .as_ref()?
            .name
            .clone(),
    )
}
