//! `POST /.quorate/purge`, whose body is the URL of a file to remove from the ring; and its client. The
//! query `gone=ADDRESS,…` names machines that will not return.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use http::{HeaderMap, HeaderName, Method, StatusCode};
use quorate_mirror::CONTENDED;
use serde_json::{Value, json};

use super::download::Downloads;
use super::probe;
use super::repeatable::{self, NO_FILE};
use super::reply::{Refusal, Reply};
use super::status::{MAX_PAGE_BYTES, fetch_status, page_url};
use crate::net::within;
use crate::origin::{Origins, Question};
use crate::web::url::Url;
use crate::web::{identity, target};

pub(super) async fn serve(
    ports: &[Arc<Downloads>],
    url: &str,
    query: Option<&str>,
    headers: &HeaderMap,
    reply: &mut Reply,
) -> Result<(), Refusal> {
    let gone = query.map_or(Some(Vec::new()), parse_gone);
    let gone = gone.ok_or_else(|| Refusal::new(StatusCode::BAD_REQUEST, "expected gone=ADDRESS:PORT,…"))?;
    let url = Url::parse(url).filter(|url| !target::climbs(url.path()));
    let url = url.ok_or_else(|| Refusal::new(StatusCode::BAD_REQUEST, "expected the URL of a file"))?;
    let mut why = "the URL is neither below an --origin of this mirror, nor on the port of one".to_owned();
    let mut machines = BTreeMap::new();
    for port in ports {
        let Some(target) = target_at(port, &url) else { continue };
        let asked = port.question(target, headers)?;
        let bare = Question::new(asked.url.clone(), HeaderMap::new());
        let last = repeatable::find(&port.node, &bare)
            .await
            .filter(|file| *file != NO_FILE && file.0 != CONTENDED.0);
        let current = within(probe::TIMEOUT, probe::current_file(&port.origins, &port.origin, &asked)).await;
        let current = current
            .inspect_err(|error| why = format!("the ring knows no file of this URL, and {error}"))
            .ok();
        for file in [current, last.filter(|_| last != current)].into_iter().flatten() {
            let hash = identity::short_hash(target.split('?').next().unwrap_or_default());
            tracing::info!("purging the path with hash {hash} on {}", port.address);
            let confirmations = port.node.purge(file, &gone).await;
            if confirmations.is_empty() {
                return Err(Refusal::new(StatusCode::SERVICE_UNAVAILABLE, "too many purges are running"));
            }
            for (machine, is_confirmed) in confirmations {
                *machines.entry(machine).or_insert(true) &= is_confirmed;
            }
        }
    }
    if machines.is_empty() {
        return Err(Refusal::new(StatusCode::NOT_FOUND, &why));
    }
    let silent =
        Vec::from_iter(machines.iter().filter(|(_, is_done)| !**is_done).map(|(it, _)| it.to_string()));
    let report = json!({"purged": machines.len() - silent.len(), "silent": silent});
    reply.send_text("application/json", format!("{report}\n")).await;
    Ok(())
}

fn parse_gone(query: &str) -> Option<Vec<SocketAddr>> {
    query.strip_prefix("gone=")?.split(',').map(|address| address.parse().ok()).collect()
}

/// Returns what a client asks this port for, given the file's URL at the origin or at the port.
fn target_at<'a>(port: &Downloads, url: &'a Url) -> Option<&'a str> {
    let host = &url.server.host;
    let is_own_host = target::is_local(host) || host.parse() == Ok(port.address.ip());
    url.below(&port.origin).or((is_own_host && url.server.port == port.address.port()).then_some(&url.target))
}

/// Returns the address in `url` if that is the port of a mirror on loopback.
pub async fn mirror_in(url: &str) -> Option<String> {
    let server =
        Url::parse(url).filter(|url| !url.server.is_tls && target::is_local(&url.server.host))?.server;
    fetch_status(&server.authority()).await.ok().map(|_| server.authority())
}

/// Asks the mirror at `[http://][HOST:]PORT` to remove a file from its ring. `headers`, each `NAME: VALUE`,
/// go to the origin. Returns how many machines have `purged` the file, and the addresses of the `silent`
/// ones.
///
/// # Errors
/// Fails if no mirror answers there, or if it cannot tell which file the URL means.
pub async fn purge(
    address: &str,
    url: &str,
    headers: &[String],
    gone: &[SocketAddr],
) -> Result<Value, String> {
    let gone = Vec::from_iter(gone.iter().map(SocketAddr::to_string)).join(",");
    let page =
        page_url(address, &if gone.is_empty() { "purge".into() } else { format!("purge?gone={gone}") })?;
    let mut question = Question::new(page.clone(), HeaderMap::new());
    question.body = url.to_owned().into();
    for header in headers {
        let parse =
            |(name, value): (&str, &str)| name.parse::<HeaderName>().ok().zip(value.trim().parse().ok());
        let (name, value) = header.split_once(':').and_then(parse).ok_or("--header: expected NAME: VALUE")?;
        question.headers.append(name, value);
    }
    let failed = |why: &dyn std::fmt::Display| format!("cannot purge at {}: {why}", page.server.authority());
    let origins = Arc::new(Origins::new(Arc::default()));
    let mut answer = origins.ask(&page, Method::POST, question).await.map_err(|error| failed(&error))?;
    let body = answer.collect(MAX_PAGE_BYTES).await.map_err(|error| failed(&error))?;
    let text = String::from_utf8_lossy(&body);
    match text.parse::<Value>() {
        Ok(report) if report["silent"].is_array() => Ok(report),
        _ if answer.status == StatusCode::METHOD_NOT_ALLOWED => Err(failed(&"its release cannot purge")),
        _ => Err(failed(&text.strip_prefix("quorate mirror: ").unwrap_or("it is not a mirror").trim())),
    }
}
