//! The pages that every port serves about the mirror itself, and the client for one of them.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use http::{HeaderMap, Method, StatusCode};
use quorate_mirror::Peer;
use serde_json::{Value, json};

use super::reply::{Refusal, Reply};
use crate::counters::Counter;
use crate::net::within;
use crate::node::Node;
use crate::origin::{Origins, Question};
use crate::settings::listen_address;
use crate::web::bypass::Bypass;
use crate::web::url::Url;

const FETCH_TIMEOUT: Duration = Duration::from_secs(5);
pub(super) const MAX_PAGE_BYTES: u64 = 1 << 20;

pub(super) async fn serve(node: &Node, page: &str, reply: &mut Reply) -> Result<(), Refusal> {
    let (content_type, text) = match page {
        // A node outside a ring is healthy too, since it reads from the origin.
        "health" => ("text/plain", "ok\n".into()),
        "status" => ("application/json", format!("{}\n", status(node))),
        "metrics" => ("text/plain; version=0.0.4", metrics(node)),
        _ => return Err(Refusal::new(StatusCode::NOT_FOUND, "the pages are health, status and metrics")),
    };
    reply.send_text(content_type, text).await;
    Ok(())
}

fn status(node: &Node) -> Value {
    let status = node.status();
    let counters = &node.counters;
    let peer = |peer: &Peer| json!({"id": format!("{:016x}", peer.id.0), "address": peer.node.to_string()});
    let mut ring = peer(&status.own);
    ring["member"] = status.is_member.into();
    ring["predecessor"] = status.predecessor.as_ref().map(peer).into();
    ring["successors"] = status.successors.iter().map(peer).collect();
    ring["seeds"] = node.seeds.lock().iter().map(ToString::to_string).collect();
    ring["refused_datagrams"] = counters.refused_datagrams.get().into();
    ring["failed_pulls"] = counters.failed_pulls.get().into();
    json!({
        "ring": ring,
        "cache": {
            "bytes": status.cached_bytes,
            "max_bytes": node.config.max_bytes,
            "pieces": status.cached_pieces,
            "records": status.records,
            "uncopied_values": status.uncopied_values,
            "failed_writes": node.disk.failures.get(),
        },
        "bytes": {
            "from_origin": counters.from_origin.get(),
            "from_peers": counters.from_peers.get(),
            "from_disk": counters.from_disk.get(),
            "to_peers": counters.to_peers.get(),
            "to_clients": counters.to_clients.get(),
        },
        "requests": status.requests,
    })
}

fn metrics(node: &Node) -> String {
    let status = node.status();
    let counted = &node.counters;
    let mut text = String::new();
    for (name, value, help) in [
        ("bytes_from_origin_total", counted.from_origin.get(), "Bytes received from origins"),
        ("bytes_from_peers_total", counted.from_peers.get(), "Bytes received from peers"),
        ("bytes_from_disk_total", counted.from_disk.get(), "Bytes that were cached before their request"),
        ("bytes_to_peers_total", counted.to_peers.get(), "Bytes sent to peers"),
        ("bytes_to_clients_total", counted.to_clients.get(), "Bytes sent to clients"),
        ("requests_total", counted.requests.get(), "Requests for files and values"),
        (
            "relayed_total",
            counted.relayed.iter().map(Counter::get).sum(),
            "Files that were passed on without the cache",
        ),
        ("wrong_digests_total", counted.wrong_digests.get(), "Downloads that did not match their digest"),
        ("damaged_pieces_total", counted.damaged_pieces.get(), "Cached pieces that could not be used"),
        ("failed_writes_total", node.disk.failures.get(), "Writes to the cache that have failed"),
        ("failed_pulls_total", counted.failed_pulls.get(), "Connections to peers that have failed"),
        ("failed_transfers_total", counted.failed_transfers.get(), "Failed attempts to get a piece"),
        (
            "refused_datagrams_total",
            counted.refused_datagrams.get(),
            "Datagrams of another secret or version",
        ),
        ("store_hits_total", counted.store_hits.get(), "Reads that have found a value"),
        ("store_misses_total", counted.store_misses.get(), "Reads that have found no value"),
        ("store_no_room_total", counted.store_no_room.get(), "Reads of a value that had no room here"),
        ("store_uncopied_values", status.uncopied_values as u64, "Values put here without another copy"),
        ("store_puts_total", counted.store_puts.get(), "Values that were stored"),
        ("ring_member", status.is_member.into(), "Whether the node is in a ring"),
        ("ring_successors", status.successors.len() as u64, "Successors that the node knows"),
        ("cache_bytes", status.cached_bytes, "Bytes in the cache"),
        ("cache_max_bytes", node.config.max_bytes, "The limit of the cache"),
        ("cache_pieces", status.cached_pieces as u64, "Pieces in the cache"),
        ("cache_records", status.records as u64, "Records of the store on this node"),
        ("active_requests", status.requests as u64, "Requests that are using the cache"),
    ] {
        let kind = if name.ends_with("_total") { "counter" } else { "gauge" };
        let name = format!("quorate_mirror_{name}");
        text += &format!("# HELP {name} {help}.\n# TYPE {name} {kind}\n{name} {value}\n");
    }
    let name = "quorate_mirror_relay_reasons_total";
    text += &format!("# HELP {name} Relayed files, by their reason.\n# TYPE {name} counter\n");
    for (reason, label, _) in Bypass::ALL {
        text += &format!("{name}{{reason=\"{label}\"}} {}\n", counted.relayed[reason as usize].get());
    }
    text
}

/// Asks the mirror at `[http://][HOST:]PORT` for its status.
///
/// # Errors
/// Fails if no mirror answers there within five seconds.
pub async fn fetch_status(address: &str) -> Result<Value, String> {
    let url = page_url(address, "status")?;
    let host = url.server.authority();
    let fetch = async {
        let question = Question::new(url.clone(), HeaderMap::new());
        let mut answer = Arc::new(Origins::new(Arc::default())).ask(&url, Method::GET, question).await?;
        let status = String::from_utf8_lossy(&answer.collect(MAX_PAGE_BYTES).await?).parse::<Value>().ok();
        status.filter(|status| status["ring"].is_object()).ok_or_else(|| {
            io::Error::other(format!("the answer ({}) is not a mirror's status", answer.status))
        })
    };
    within(FETCH_TIMEOUT, fetch).await.map_err(|error| format!("cannot get the status of {host}: {error}"))
}

pub(super) fn page_url(address: &str, page: &str) -> Result<Url, String> {
    let host = address.trim_start_matches("http://").trim_end_matches('/');
    let host = listen_address(host).map_or(host.into(), |address| address.to_string());
    Url::parse(&format!("http://{host}/.quorate/{page}"))
        .ok_or_else(|| format!("`{address}` is not [HOST:]PORT"))
}
