//! The routes of the administration of virtual hosts and queues.

use std::sync::Arc;

use quorate_admin::{Api, Need, Route, detail};
use quorate_api::proto::quorate as pb;

use crate::handlers::QueuesAdmin;

pub const APIS: &[Api] = &[Api {
    name: pb::queues_server::NAME,
    dispatch: Some(|service, call| pb::queues_server::dispatch(Arc::new(QueuesAdmin(service)), call)),
    routes: QUEUES,
}];

const QUEUES: &[Route] = &[
    Route::new("VirtualHostCreate", "vhost/create").open().write().event(
        "vhost create",
        detail!(|it: pb::VirtualHostCreateRequest| with_settings(&it.name, it.settings)),
    ),
    Route::new("VirtualHostList", "vhost/list").need(Need::User),
    Route::new("VirtualHostSet", "vhost/set")
        .withdraws_groups()
        .open()
        .event("vhost set", detail!(|it: pb::VirtualHostSetRequest| with_settings(&it.name, it.settings))),
    Route::new("VirtualHostDelete", "vhost/delete")
        .withdraws_groups()
        .open()
        .event("vhost delete", detail!(|it: pb::VirtualHostDeleteRequest| it.name.clone())),
    Route::new("VirtualHostSave", "vhost/save").open(),
    Route::new("VirtualHostRestore", "").open().late_outcome().event("vhost restore", detail!()),
    Route::new("QueueList", "queue/list").need(Need::User),
    Route::new("QueueGet", "queue/get").need(Need::User),
    Route::new("QueuePublish", "queue/publish").need(Need::User).write(),
    Route::new("QueueMove", "queue/move").need(Need::User),
    Route::new("QueuePurge", "queue/purge")
        .need(Need::User)
        .event("queue purge", detail!(|it: pb::QueuePurgeRequest| queue(&it.virtual_host, &it.name))),
    Route::new("QueueDelete", "queue/delete")
        .need(Need::User)
        .event("queue delete", detail!(|it: pb::QueueDeleteRequest| queue(&it.virtual_host, &it.name))),
    Route::new("QueueDefaultsList", "queue/defaults").need(Need::User),
    Route::new("QueueDefine", "queue/define")
        .need(Need::User)
        .write()
        .event("queue define", detail!(|it: pb::QueueDefineRequest| definitions(it))),
];

/// Defaults can make queues drop messages, so the event names the first of them.
fn definitions(request: &pb::QueueDefineRequest) -> String {
    let pb::QueueDefineRequest { virtual_host, defaults, exchanges, queues, bindings } = request;
    let counts = [defaults.len(), exchanges.len(), queues.len(), bindings.len()];
    let names = ["defaults", "exchanges", "queues", "bindings"];
    let counts = names.iter().zip(counts).map(|(name, count)| format!(" {name}={count}"));
    let first = defaults.first().map(|it| {
        format!(" prefix={:?} {:.300}", it.prefix, if it.remove { "removed" } else { &it.arguments })
    });
    format!("vhost={virtual_host}{}", String::from_iter(counts.chain(first)))
}

fn with_settings(name: &str, settings: Option<pb::VirtualHostSettings>) -> String {
    let pb::VirtualHostSettings { quota_bytes, replicas } = settings.unwrap_or_default();
    format!("{name} quota={quota_bytes} replicas={replicas}")
}

fn queue(virtual_host: &str, name: &str) -> String {
    format!("{name} vhost={virtual_host}")
}
