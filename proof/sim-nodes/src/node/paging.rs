//! Paged indexes and incremental snapshots of buckets, which `files.has_paging=1` adds to a run.
//!
//! The sender of a snapshot sees the position that the receiver had after its last applied entry, and does
//! not ask for it. That position can be outdated by the time that the snapshot arrives, as a real answer can.

use quorate_kv::{MemoryStorage, Position, Revision, State, Storage};

use super::service::Cx;
use crate::plant::Plant;

/// Moves the index into pages, at a revision that differs between the nodes. Every third node gets pages only
/// from a snapshot.
pub fn page_if_due(state: &mut State<MemoryStorage>, cx: &Cx<'_>) {
    let place = cx.process.place;
    if cx.env.swarm.has_paging() && place % 3 != 2 && state.revision() > 5 * place as i64 {
        state.page_index();
    }
}

/// Checks a bucket's index against its records, and publishes its position.
pub fn observe(state: &State<MemoryStorage>, cx: &mut Cx<'_>) {
    if cx.env.swarm.has_paging() {
        cx.env.positions.insert((cx.group, cx.process.place), Position::of(state.meta()));
        if let Err(violation) = state.check() {
            cx.env.checks.fail("IndexSound", format!("node {}: {violation}", cx.process.id()));
        }
    }
}

/// Returns the base revision of a snapshot for the node `to`, if the snapshot can be incremental.
pub fn base_for(state: &State<MemoryStorage>, to: usize, cx: &Cx<'_>) -> Option<i64> {
    let position = *cx.env.positions.get(&(cx.group, to)).filter(|_| cx.env.swarm.has_paging())?;
    let is_planted = cx.env.plant == Some(Plant::IncrementAfterCompaction) && position.revision > 1;
    let is_complete = state.has_all_records_after(position, Position::of(state.meta()));
    (is_complete || is_planted).then_some(position.revision)
}

/// Returns what `own` becomes with an incremental snapshot, or `None` if that does not continue it.
pub fn catch_up(
    own: &State<MemoryStorage>,
    increment: &MemoryStorage,
    base: i64,
    cx: &mut Cx<'_>,
) -> Option<MemoryStorage> {
    if !cx.env.swarm.has_paging() || !own.can_catch_up(base, Position::of(&increment.meta())) {
        return None;
    }
    cx.env.stats.count_named("incremental snapshots", 1);
    let mut state = own.clone();
    let mut records = Vec::new();
    increment.scan(Revision::default(), &mut |revision, record| {
        records.push((revision, record));
        true
    });
    state.catch_up(records);
    state.finish_catch_up(increment.meta(), increment.leases());
    Some(state.into_storage())
}
