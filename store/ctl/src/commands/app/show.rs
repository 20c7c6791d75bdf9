//! `quorate app list` and `quorate app show`.

use quorate_api::proto::quorate as pb;
use quorate_cli::output::with_commas;
use quorate_cli::{Context, escaped, format_quota, incomplete};
use quorate_client::ClientError;
use quorate_client::memory::format_memory;
use serde_json::{Value, json};

const COLUMNS: [&str; 7] = ["NAME", "STATE", "BYTES", "PARTITIONS", "BUCKETS", "CONNECTIONS", "RATE"];

fn number(count: u32) -> String {
    if count == 0 { "-".into() } else { count.to_string() }
}

fn state(application: &pb::Application) -> String {
    format!("{}{}", application.state, if application.full { " (full)" } else { "" })
}

/// Returns the quotas in the order of `COLUMNS`.
fn limits(application: &pb::Application) -> Vec<String> {
    let pb::ApplicationQuota { bytes, partitions, buckets, connections, rate } =
        application.quota.unwrap_or_default();
    let bytes = if bytes == 0 { "-".into() } else { format_quota(bytes) };
    vec![bytes, number(partitions), number(buckets), number(connections), number(rate)]
}

pub(super) async fn list(context: &Context) -> Result<(), ClientError> {
    let all = context.client.read(&pb::ApplicationListRequest {}).await?.applications;
    let rows = Vec::from_iter(all.iter().map(|it| [vec![it.name.clone(), state(it)], limits(it)].concat()));
    let json = json!({ "applications": Vec::from_iter(all.iter().map(in_json)) });
    context.output.show_rows(&json, &COLUMNS, &rows, with_commas)
}

pub(super) async fn application(context: &Context, name: String) -> Result<(), ClientError> {
    let pb::ApplicationGetResponse { application, resources } =
        context.client.read(&pb::ApplicationGetRequest { name }).await?;
    let application = &application.ok_or_else(|| incomplete("application"))?;
    // A cache has its own limit of memory, and does not count towards the quota of bytes.
    let bytes =
        resources.iter().filter(|it| it.kind != "cache").map(|it| it.bytes).fold(0, u64::saturating_add);
    let partitions = resources.iter().map(|it| it.partitions).fold(0, u32::saturating_add);
    let buckets = resources.iter().filter(|it| it.kind == "bucket").count();
    let used = [format_memory(bytes), partitions.to_string(), buckets.to_string(), "-".into(), "-".into()];
    let quotas = COLUMNS[2..].iter().zip(used).zip(limits(application));
    let quotas = quotas.map(|((name, used), limit)| vec![name.to_lowercase(), used, limit]);
    let grant =
        |it: &pb::ResourceGrant| vec![format!("{}/{}", it.kind, escaped(&it.name)), it.privilege.clone()];
    let summary = vec![application.name.clone(), state(application), application.logins.join(",")];
    let tables: [(&[&str], Vec<Vec<String>>); 4] = [
        (&["NAME", "STATE", "LOGINS"], vec![summary]),
        (&["QUOTA", "USED", "LIMIT"], quotas.collect()),
        (&["RESOURCE", "SIZE", "PARTITIONS"], resources.iter().map(resource_row).collect()),
        (&["GRANT", "PRIVILEGE"], application.grants.iter().map(grant).collect()),
    ];
    let tables = tables.iter().filter(|(_, rows)| !rows.is_empty());
    let texts = Vec::from_iter(tables.map(|(columns, rows)| context.output.rows(columns, rows, with_commas)));
    let mut json = in_json(application);
    json["usage"] = json!({ "bytes": bytes, "partitions": partitions, "buckets": buckets });
    json["resources"] = resources.iter().map(resource_in_json).collect();
    context.output.show(&json, texts.join("\n"))
}

fn resource_row(resource: &pb::ResourceUsage) -> Vec<String> {
    vec![
        format!(
            "{}/{}{}",
            resource.kind,
            resource.name,
            if resource.trashed { " (in the trash)" } else { "" }
        ),
        if resource.measured { format_memory(resource.bytes) } else { "no answer".into() },
        number(resource.partitions),
    ]
}

fn resource_in_json(resource: &pb::ResourceUsage) -> Value {
    json!({
        "kind": resource.kind,
        "name": resource.name,
        "bytes": resource.measured.then_some(resource.bytes),
        "partitions": resource.partitions,
        "trashed": resource.trashed,
    })
}

fn in_json(application: &pb::Application) -> Value {
    let quota = application.quota.unwrap_or_default();
    let grant =
        |it: &pb::ResourceGrant| json!({ "kind": it.kind, "name": it.name, "privilege": it.privilege });
    json!({
        "name": application.name,
        "state": application.state,
        "full": application.full,
        "logins": application.logins,
        "grants": Vec::from_iter(application.grants.iter().map(grant)),
        "quota": {
            "bytes": quota.bytes,
            "partitions": quota.partitions,
            "buckets": quota.buckets,
            "connections": quota.connections,
            "rate": quota.rate,
        },
    })
}
