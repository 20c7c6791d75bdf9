//! The events for commands that change a cache's users or settings, or empty it.
//!
//! The leader records them, because only it knows what a transaction or a script has executed, and as which
//! user. A cache's own users share one name in the field `user`, and are told apart in the detail. Events are
//! evicted by that field, so a client that creates users could otherwise push out the events of others.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use quorate_commands::Origin;
use quorate_kv::GroupKind;
use quorate_node::Cluster;
use quorate_node::events::Actor;
use quorate_node::groups::GroupId;
use quorate_resp::split_request;

use crate::meter::application_of;

/// A longer name of a user is truncated, so that the command fits into the event.
const MAX_USER_BYTES: usize = 64;

const FLUSH_PERIOD_US: u64 = 10_000_000;

/// The flushes of the current period. They need no administrative right, so a loop of them would fill the
/// log.
#[derive(Default)]
pub struct RecentFlushes {
    period: u64,
    /// The user and the command of each.
    seen: BTreeSet<(Vec<u8>, Vec<u8>)>,
}

impl RecentFlushes {
    /// Returns false for a flush that the user has already run in this period.
    pub fn admit(&mut self, user: &[u8], words: &[Vec<u8>], now_us: u64) -> bool {
        let period = now_us / FLUSH_PERIOD_US;
        if std::mem::replace(&mut self.period, period) != period {
            self.seen.clear();
        }
        let command = words.first().map(|word| word.to_ascii_uppercase()).unwrap_or_default();
        !command.starts_with(b"FLUSH") || self.seen.insert((user.to_vec(), command))
    }
}

/// Records a client's command. Those of an operator are recorded by the route that has authorized them.
pub fn record(cluster: &Cluster, group: GroupId, origin: &Origin, user: &[u8], words: &[Vec<u8>]) {
    let Some(command) = describe(&Vec::from_iter(words.iter().map(Vec::as_slice))) else { return };
    let directory = cluster.directory();
    let group = directory.cache_of(group);
    let Some((cache, _)) = directory.of_kind(GroupKind::Cache).find(|(_, it)| it.id == group) else { return };
    let name = String::from_utf8_lossy(user);
    let (actor, detail) = match application_of(cluster, cache, user) {
        Some(_) => (name.into_owned(), format!("{cache}: {command}")),
        None => {
            let name = &name[..name.floor_char_boundary(MAX_USER_BYTES)];
            (format!("a user of cache {cache}"), format!("{cache} as {name}: {command}"))
        }
    };
    let address = origin.address.parse::<SocketAddr>().ok().map(|address| address.ip());
    cluster.node.events.record(&Actor::client(Some(&actor), address), "cache command", &detail, false);
}

/// Names the first administrative commands among `requests`, without their secrets.
pub fn administrative_commands(mut requests: &[u8]) -> Option<String> {
    const MAX_NAMED: usize = 10;
    let mut found = Vec::new();
    let mut words = Vec::new();
    while found.len() < MAX_NAMED
        && let Some(rest) = split_request(requests, &mut words)
    {
        requests = rest;
        found.extend(describe(&words));
    }
    (!found.is_empty()).then(|| found.join("; "))
}

/// Names an administrative command. Values and rules are left out, since they can be passwords.
fn describe(words: &[&[u8]]) -> Option<String> {
    let is = |at: usize, name: &str| words.get(at).is_some_and(|it| it.eq_ignore_ascii_case(name.as_bytes()));
    let mut shown = match () {
        () if is(0, "FLUSHALL") || is(0, "FLUSHDB") || is(0, "flush_all") => words[..1].to_vec(),
        () if is(0, "ACL") && is(1, "DELUSER") => words.to_vec(),
        () if is(0, "ACL") && is(1, "SETUSER") => words.iter().copied().take(3).collect(),
        () if is(0, "CONFIG") && is(1, "SET") && words.len().is_multiple_of(2) => {
            words[..2].iter().chain(words[2..].iter().step_by(2)).copied().collect()
        }
        () => return None,
    };
    // If the user's name has been forgotten, a rule with a password may be in its place.
    shown.retain(|word| !matches!(word.first(), Some(b'>' | b'<' | b'#' | b'!')));
    Some(String::from_utf8_lossy(&shown.join(&b' ')).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn administrative_commands_are_named_without_their_secrets() {
        let mut requests = Vec::new();
        for line in [
            "config set requirepass secret maxmemory 1",
            "SET k secret",
            "ACL SETUSER bob on >secret",
            "ACL SETUSER >secret on",
            "flushdb",
        ] {
            quorate_resp::encode_request(&Vec::from_iter(line.split(' ')), &mut requests);
        }
        let named = administrative_commands(&requests);
        assert_eq!(
            named.as_deref(),
            Some("config set requirepass maxmemory; ACL SETUSER bob; ACL SETUSER; flushdb")
        );
    }
}
