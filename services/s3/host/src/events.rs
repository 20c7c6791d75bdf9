//! Turns the requests that change a bucket as a whole into events.

use quorate_node::NodeContext;
use quorate_node::events::Actor;
use quorate_s3::Served;

pub fn record(node: &NodeContext, served: &Served) {
    let is_setting =
        |name: &str| name.starts_with("Put") || name.starts_with("Delete") && name != "DeleteObjects";
    let (action, detail) = match served.operation {
        _ if !served.key.is_empty() => return,
        "CreateBucket" => ("bucket create", served.bucket.clone()),
        "DeleteBucket" => ("bucket delete", served.bucket.clone()),
        name if is_setting(name) => ("bucket set", format!("{} {name}", served.bucket)),
        _ => return,
    };
    let is_uncertain = served.status >= 499
        && served.access_key.is_some()
        && served.code.as_deref().is_none_or(|code| code != "NotImplemented" && code != "SlowDown");
    if served.status < 300 || is_uncertain {
        node.events.record(
            &Actor::client(served.access_key.as_deref(), served.source),
            action,
            &detail,
            is_uncertain,
        );
    }
}
