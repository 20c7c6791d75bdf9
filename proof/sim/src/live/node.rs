//! The state of a node, as it is shown to the viewer of a live simulation.
//!
//! | node | fields of the trace event `state` that describes it |
//! |---|---|
//! | a replica | `role`, `round`, `promised`, `leader`; the indexes `base`, `last`, `durable`, `commit` and `applied`; `log`, the entries that are new since the last event |
//! | a replica of a site of atomic commit | the fields of a replica, and also `site`, `balance`, `in_doubt`, `waiting` |
//! | a node of a Chord ring | `id`, `phase`, `predecessor`, `successors`, `fingers`, `keys`; `found`, the last look-up that ended |

use std::hash::{DefaultHasher, Hash, Hasher};

use quorate_chord::{Peer, Rules};
use quorate_commit::Record;
use quorate_group::FIRST_GROUP;
use quorate_group::commits::decode_record;
use quorate_keyspace::request::decode_request;
use quorate_protocol::{Consensus, Entry, EntryKind, Index, LogId, Role};

use crate::base::SimNode;
use crate::base::env::Env;
use crate::base::event::Request;
use crate::chord::member::Member;
use crate::label;
use crate::node::Node;
use crate::node::host::Host;
use crate::node::ledger::LedgerService;
use crate::node::ledger::data::account;
use crate::story::event::role_name;
use crate::story::json::{Object, array};

/// The number of entries at the end of a log that are displayed.
const SHOWN: u64 = 24;

/// A node whose state can be displayed during a live simulation.
pub trait Shown: SimNode {
    /// Returns a number that changes whenever the node's state changes, or `None` while the node is down.
    fn state(&self) -> Option<u64>;

    /// Returns the ticks until the node campaigns, if it is waiting for a leader.
    fn ticks_left(&self) -> Option<u64>;

    /// Writes the node's state to `line`. `shown` lists the log entries that the viewer already has; they are
    /// left out. Afterwards `shown` lists the current entries.
    fn describe(&self, shown: &mut Vec<LogId>, line: &mut Object);

    /// Starts the node, if it is down.
    fn start_now(&mut self, env: &mut Env);
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

impl Shown for Node {
    fn state(&self) -> Option<u64> {
        let host = self.host()?;
        let status = host.first().status();
        let ends = [status.base, status.last, host.process.durable.logs[&FIRST_GROUP].ends_at()]
            .map(|id| (id.ballot.round, id.index.0));
        let place = (self.life(), status.role as u8, status.leader.map(|node| node.0), status.promised.round);
        let site = host.first().service().map(site_state);
        Some(hash((
            place,
            status.promised.node.0,
            ends,
            status.commit.0,
            host.first().meta().applied_index,
            site,
        )))
    }

    fn ticks_left(&self) -> Option<u64> {
        let status = self.host()?.first().status();
        let (waited, timeout) = status.timer;
        (status.role != Role::Leader).then(|| u64::from(timeout.saturating_sub(waited)))
    }

    fn describe(&self, shown: &mut Vec<LogId>, line: &mut Object) {
        let Some(host) = self.host() else { return };
        let status = host.first().status();
        line.text("role", role_name(status.role));
        line.number("round", status.promised.round).number("promised", status.promised.node.0);
        if let Some(leader) = status.leader {
            line.number("leader", leader.0);
        }
        line.number("base", status.base.index.0)
            .number("last", status.last.index.0)
            .number("durable", host.process.durable.logs[&FIRST_GROUP].ends_at().index.0)
            .number("commit", status.commit.0)
            .number("applied", host.first().meta().applied_index)
            .raw("log", &log_of(host, shown));
        if let Some(site) = host.first().service() {
            describe_site(site, line);
        }
    }

    fn start_now(&mut self, env: &mut Env) {
        Node::start_now(self, env);
    }
}

fn log_of(host: &Host, shown: &mut Vec<LogId>) -> String {
    let status = host.first().status();
    let first = status.last.index.0.saturating_sub(SHOWN).max(status.base.index.0) + 1;
    let entries = host.first().orderer.core().entries(Index(first), status.last.index);
    let before = std::mem::replace(shown, entries.iter().map(|entry| entry.id).collect());
    let new = entries.into_iter().filter(|entry| !before.contains(&entry.id));
    array(new.map(|entry| {
        let mut object = Object::new();
        object
            .number("i", entry.id.index.0)
            .number("r", entry.id.ballot.round)
            .number("by", entry.id.ballot.node.0)
            .text("text", &text_of(entry));
        object.end()
    }))
}

fn text_of(entry: Entry) -> String {
    match entry.kind {
        EntryKind::Noop => "noop".to_owned(),
        EntryKind::Config => "members".to_owned(),
        EntryKind::Command => match decode_record(&entry.data) {
            Some(Ok(record)) => name_of(&record),
            _ => decode_request(entry.data).map_or_else(
                |_| "unknown".to_owned(),
                |found| label::of_request(&Request::Write(found.command)).text,
            ),
        },
    }
}

/// Returns the kind of a log record of atomic commit in lower case, such as `prepare`.
fn name_of(record: &Record) -> String {
    let text = format!("{record:?}");
    text.split(' ').next().unwrap_or_default().to_ascii_lowercase()
}

fn site_state(site: &LedgerService) -> u64 {
    hash((site.in_doubt(), site.driver().waiting(), site.data().revision, site.driver().drives()))
}

fn describe_site(site: &LedgerService, line: &mut Object) {
    let balance =
        site.data().all(&account(site.site)).into_iter().find_map(|(_, values)| values.last().copied());
    let in_doubt = site.in_doubt().into_iter().map(|txn| format!("\"{txn}\""));
    line.number("site", site.site as u64 + 1)
        .raw("balance", &balance.unwrap_or(0).to_string())
        .raw("in_doubt", &array(in_doubt))
        .number("waiting", site.driver().waiting() as u64);
}

impl<R: Rules + Clone> Shown for Member<R> {
    fn state(&self) -> Option<u64> {
        let process = self.process()?;
        let view = &process.view;
        let nodes = |peers: &[Peer]| peers.iter().map(|peer| (peer.id.0, peer.node.0)).collect::<Vec<_>>();
        let place = (view.own.id.0, view.phase as u8, view.alone, view.predecessor.map(|peer| peer.node.0));
        let counts = (process.keys.held.len(), process.results.len());
        Some(hash((place, nodes(&view.successors), counts, self.life())))
    }

    fn ticks_left(&self) -> Option<u64> {
        None
    }

    fn describe(&self, _shown: &mut Vec<LogId>, line: &mut Object) {
        let Some(process) = self.process() else { return };
        let view = &process.view;
        line.text("id", &format!("{:016x}", view.own.id.0))
            .text("phase", &format!("{:?}", view.phase).to_ascii_lowercase());
        if let Some(peer) = view.predecessor {
            line.number("predecessor", peer.node.0);
        }
        let mut fingers: Vec<u64> = process.chord.fingers().flatten().map(|peer| peer.node.0).collect();
        fingers.dedup();
        line.raw("successors", &array(view.successors.iter().map(|peer| peer.node.0.to_string())))
            .raw("fingers", &array(fingers.iter().map(u64::to_string)))
            .number("keys", process.keys.held.len() as u64);
        if let Some(result) = process.results.last() {
            let mut found = Object::new();
            found
                .number("number", process.results.len() as u64)
                .text("key", &format!("{:016x}", result.key.0));
            if let Some(owner) = result.owner {
                found.number("node", owner.node.0);
            }
            line.raw("found", &found.end());
        }
    }

    fn start_now(&mut self, env: &mut Env) {
        if !self.is_up() {
            self.start_after(1, env);
        }
    }
}
