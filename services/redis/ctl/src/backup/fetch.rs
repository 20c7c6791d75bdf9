//! Fetches the saved form of a cache: its journal, or those of its shards.
//!
//! A shard has all keys of a slot from before the directory routes the slot to it until after the directory
//! routes it elsewhere. So a journal counts for the slots that its shard had both before and after its
//! checkpoint was taken. Slots that moved in between are fetched from their new shard. A slot can also
//! leave and return in between, if a resharding is reversed. Only the journal itself shows that.

use bytes::Bytes;
use quorate_api::proto::quorate as pb;
use quorate_backup::Result;
use quorate_backup::session::Session;
use quorate_client::{ClientError, Connection};
use quorate_transfer::backup::archive::{self, SlotScanner};
use quorate_transfer::backup::{Sink, await_commit};
use quorate_transfer::{SlotSet, slot_set};
use tonic::Status;

pub(super) fn find_cache(session: &Session, name: &str) -> Result<Option<pb::Cache>> {
    Ok(session.call(&pb::CacheListRequest::default())?.caches.into_iter().find(|cache| cache.name == name))
}

pub(super) fn refresh(session: &Session, cache: &pb::Cache) -> Result<pb::Cache> {
    let found = find_cache(session, &cache.name)?.filter(|found| found.id == cache.id);
    found.ok_or_else(|| ClientError::Input("the cache was deleted while it was saved".into()))
}

/// Sends the RESP-encoded `requests` to the group `id`, and returns the replies. The requests may be retried,
/// so they must be idempotent.
pub(super) fn execute(session: &Session, id: u32, requests: &[u8]) -> Result<Vec<u8>> {
    session.retry(|connection| execute_once(session, connection, id, requests))
}

fn execute_once(session: &Session, connection: &Connection, id: u32, requests: &[u8]) -> Result<Vec<u8>> {
    let request = pb::CacheExecuteRequest { id, routed: false, requests: Bytes::copy_from_slice(requests) };
    let replies = session.wait(connection, connection.call(&request))?.replies;
    if ["-MASTERDOWN", "-LOADING", "-TRYAGAIN"].iter().any(|code| replies.starts_with(code.as_bytes())) {
        return Err(connection.refused(&Status::unavailable("the cache has no leader that serves it")));
    }
    session.advance((requests.len() + replies.len()) as u64);
    Ok(replies.into())
}

/// Streams a cache to `sink`, with all writes that were acknowledged before. Each journal is of one moment.
pub(super) fn fetch(session: &Session, connection: &Connection, cache: &pb::Cache, sink: Sink) -> Result<()> {
    if cache.shards.is_empty() {
        return fetch_journal(session, connection, cache.id, false, sink);
    }
    sink(archive::MAGIC)?;
    let mut missing = SlotSet::all();
    while !missing.is_empty() {
        let before = refresh(session, cache)?;
        let id = next_shard(&before, &missing).ok_or_else(|| quorate_cli::incomplete("map of slots"))?;
        let read = |sink: Sink| fetch_journal(session, connection, id, true, sink);
        let is_removed = || refresh(session, cache).map(|now| now.shards.iter().all(|shard| shard.id != id));
        let unavailable = |message| connection.refused(&Status::unavailable(message));
        let slots = match copy_shard(id, &before, &|| refresh(session, cache), &read, &unavailable, sink) {
            // The end of a resharding removes shards, whose keys are elsewhere by then.
            Err(ClientError::Refused { .. }) if is_removed()? => SlotSet::default(),
            copied => copied?.intersection(&missing),
        };
        archive::end_section(&slots, sink)?;
        missing = missing.difference(&slots);
    }
    Ok(())
}

fn wanted(cache: &pb::Cache) -> usize {
    cache.settings.and_then(|it| it.options).map_or(0, |it| it.shards as usize)
}

/// Begins with the first shard. Then those that give slots away precede those that receive them, so that few
/// are fetched twice.
fn next_shard(cache: &pb::Cache, missing: &SlotSet) -> Option<u32> {
    if *missing == SlotSet::all() {
        return Some(cache.id);
    }
    let (kept, surplus) = cache.shards.split_at_checked(wanted(cache))?;
    surplus
        .iter()
        .chain(kept)
        .find(|it| !slot_set(&it.slots).intersection(missing).is_empty())
        .map(|it| it.id)
}

/// Copies the journal that `read` yields, and returns the slots for which it counts. `list` describes the
/// cache anew. `unavailable` makes an error after which the caller retries.
fn copy_shard(
    id: u32,
    before: &pb::Cache,
    list: &dyn Fn() -> Result<pb::Cache>,
    read: &dyn Fn(Sink) -> Result<()>,
    unavailable: &dyn Fn(String) -> ClientError,
    sink: Sink,
) -> Result<SlotSet> {
    let mut kept = None;
    let mut has_migrated = false;
    let mut scanner = SlotScanner::default();
    read(&mut |part| {
        if kept.is_none() {
            let after = list()?;
            kept = Some(kept_slots(before, &after, id));
            // The return of a slot takes a new migration.
            has_migrated = after.migrations != before.migrations;
        }
        scanner.push(part)?;
        archive::write_journal(part, sink)
    })?;
    let held = scanner.finish()?;
    let kept = kept.unwrap_or_default();
    if has_migrated {
        return Ok(kept.intersection(&held.unwrap_or_default()));
    }
    // A journal that records no slots is of a new shard. That has no keys yet, unless a migration has brought
    // some and a recovery has lost them.
    let held = held.or_else(|| (before.migrations > 0).then(SlotSet::default));
    if let Some(count @ 1..) = held.map(|held| kept.difference(&held).count()) {
        return Err(unavailable(format!(
            "a shard of the cache {} does not serve {count} of its slots yet, as just after a recovery",
            before.name
        )));
    }
    Ok(kept)
}

/// Returns the slots that a shard has in both listings.
fn kept_slots(before: &pb::Cache, after: &pb::Cache, id: u32) -> SlotSet {
    let slots = |cache: &pb::Cache| {
        cache.shards.iter().find(|it| it.id == id).map_or_else(SlotSet::default, |it| slot_set(&it.slots))
    };
    slots(before).intersection(&slots(after))
}

fn fetch_journal(session: &Session, connection: &Connection, id: u32, shard: bool, sink: Sink) -> Result<()> {
    await_commit(&|requests| execute_once(session, connection, id, requests))?;
    let mut request = pb::CacheSaveRequest { id, from: Bytes::new(), shard };
    loop {
        let part = session.wait(connection, connection.call(&request))?;
        sink(&part.data)?;
        session.advance(part.data.len() as u64);
        if part.next.is_empty() {
            return Ok(());
        }
        request.from = part.next;
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use quorate_cache::{Content, Entry};
    use quorate_memcached::CAS_KEY;
    use quorate_protocol::codec::Writer;
    use quorate_table::{BatchWriter, Edit, Mutation, OWNERSHIP_KEY, Ownership, SYSTEM, Table, Value};
    use quorate_transfer::Layout;
    use quorate_transfer::backup::{CacheRestore, Execute};

    use super::*;

    fn slots(first: u32, last: u32) -> Vec<pb::SlotRange> {
        vec![pb::SlotRange { first, last }]
    }

    /// Returns a cache whose shards 2 and 3 meet at `border`.
    fn cache(wanted: u32, border: u32) -> pb::Cache {
        let options = Some(pb::CacheOptions { shards: wanted, ..Default::default() });
        let shard = |id, slots| pb::CacheShard { id, slots, ..Default::default() };
        pb::Cache {
            id: 2,
            settings: Some(pb::CacheSettings { options, ..Default::default() }),
            shards: vec![shard(2, slots(0, border - 1)), shard(3, slots(border, 16_383))],
            ..Default::default()
        }
    }

    /// Writes a journal that sets one key, both in the hidden database and in database 0.
    fn journal(key: &[u8], value: &[u8], sink: Sink) -> Result<()> {
        let mut batch = BatchWriter::default();
        for db in [SYSTEM, 0] {
            batch.push(Mutation::Edit { db, key, edit: Edit::Put { value, expires_ms: None } });
        }
        let begin = Entry::Begin { ends: 0, round: 1, nonce: 0, seed: (0, 0) };
        let write = Entry::Numbered { epoch: 1, number: 0, content: Content::LastPiece(batch.take().into()) };
        for entry in [Writer::whole(&begin), Writer::whole(&write)] {
            sink(&(entry.len() as u32).to_le_bytes())?;
            sink(&entry)?;
        }
        Ok(())
    }

    #[test]
    fn a_file_without_all_slots_is_refused_and_no_file_passes_for_a_journal() {
        let write = |sink: Sink| {
            sink(archive::MAGIC)?;
            archive::write_journal(b"\x09", sink)?;
            archive::end_section(&SlotSet::default(), sink)
        };
        let error = archive::for_each_section(&write, &mut |_, _| Ok(())).expect_err("incomplete");
        assert!(error.to_string().contains("slots are missing"), "{error}");
        assert!(quorate_transfer::backup::load_journal(&write).is_err());
        quorate_transfer::fuzzing::seeds().iter().for_each(|seed| quorate_transfer::fuzzing::run(seed));
    }

    #[test]
    fn slots_that_move_during_a_checkpoint_are_fetched_from_their_new_shard() {
        let mut missing = SlotSet::all();
        for (id, before, after) in [(2, 100, 200), (3, 200, 300), (2, 300, 400)] {
            assert_eq!(next_shard(&cache(1, before), &missing), Some(id));
            missing = missing.difference(&kept_slots(&cache(1, before), &cache(1, after), id));
            assert!(id == 2 || missing == slot_set(&slots(100, 299)));
        }
        assert!(missing.is_empty());
    }

    #[test]
    fn a_journal_does_not_count_for_slots_that_left_and_returned() {
        let own = Ownership { version: 5, served: SlotSet::of(0..=39), frozen: SlotSet::of(40..=49) };
        let read = |sink: Sink| journal(OWNERSHIP_KEY, &Writer::whole(&own), sink);
        let after = pb::Cache { migrations: 4, ..cache(2, 100) };
        let copied =
            copy_shard(2, &cache(2, 100), &|| Ok(after.clone()), &read, &ClientError::Input, &mut |_| Ok(()));
        assert_eq!(copied.expect("a journal"), SlotSet::of(0..=49));
    }

    #[test]
    fn a_backup_fails_if_a_shard_lacks_slots_that_the_directory_routes_to_it() {
        let own = Ownership { version: 5, served: SlotSet::of(0..=39), frozen: SlotSet::default() };
        let read = |sink: Sink| journal(OWNERSHIP_KEY, &Writer::whole(&own), sink);
        let [whole, lacking] = [cache(2, 40), cache(2, 100)].map(|listed| {
            copy_shard(2, &listed, &|| Ok(listed.clone()), &read, &ClientError::Input, &mut |_| Ok(()))
        });
        assert_eq!(whole.expect("a journal"), own.served);
        assert!(lacking.expect_err("incomplete").to_string().contains("does not serve 60 of its slots"));
    }

    #[test]
    fn a_shard_without_a_record_of_slots_passes_for_new_only_before_any_migration() {
        let read = |sink: Sink| journal(b"other", b"", sink);
        let [new, recovered] = [0, 1].map(|migrations| {
            let listed = pb::Cache { migrations, ..cache(2, 40) };
            copy_shard(2, &listed, &|| Ok(listed.clone()), &read, &ClientError::Input, &mut |_| Ok(()))
        });
        assert_eq!(new.expect("a journal"), SlotSet::of(0..=39));
        assert!(recovered.expect_err("incomplete").to_string().contains("does not serve 40 of its slots"));
    }

    #[test]
    fn every_restored_shard_gets_the_highest_cas_counter() {
        let read = |sink: Sink| -> Result<()> {
            sink(archive::MAGIC)?;
            for (counter, range) in [(255_u64, 0..=9), (512, 10..=19), (257, 20..=16_383)] {
                journal(CAS_KEY, &counter.to_be_bytes(), &mut |part| archive::write_journal(part, sink))?;
                archive::end_section(&SlotSet::of(range), sink)?;
            }
            Ok(())
        };
        let counters = RefCell::new(Vec::new());
        let shard: Execute = &|request| {
            let mut words = Vec::new();
            quorate_resp::split_request(request, &mut words);
            if let [b"TRANSFER", b"FINISH", _, _, batch] = words[..] {
                let mut table = Table::new([0, 0]);
                table.replay(batch).expect("a batch");
                if let Some(Value::String(counter)) = table.get(SYSTEM, CAS_KEY).map(|entry| entry.value) {
                    counters.borrow_mut().push(counter.bytes().to_vec());
                }
            }
            Ok(b":1\r\n".to_vec())
        };
        let layout = Layout::of(&cache(2, 100));
        let restore = CacheRestore::begin(&layout, &[shard, shard], b"origin").expect("replies");
        restore.expect("a new cache").send(&read).expect("restored");
        assert_eq!(counters.take(), [512_u64.to_be_bytes(); 2]);
    }
}
