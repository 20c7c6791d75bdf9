//! Reads of key ranges (`docs/etcd/reference.md`, Range).
//!
//! For a read at the newest revision, the index has everything but the values. Filtering and
//! sorting need no record from the storage, unless the sort is by value. At any revision, the index counts
//! the keys of a range without visiting them all. A read with a limit fetches only the records that it
//! returns, in one batch.
//!
//! Records that are equal in the sorted field are returned in ascending key order; etcd does not specify
//! their order.

use alloc::vec::Vec;
use bytes::Bytes;
use core::cmp::Ordering;

use super::State;
use crate::Error;
use crate::command::{KeyRange, Range, SortOrder, SortTarget};
use crate::index::{Direction, Found};
use crate::meter::{Meter, unmetered};
use crate::outcome::RangeOutcome;
use crate::record::{KeyValue, Record, Revision};
use crate::span::{End, Span};
use crate::storage::Storage;
use crate::versions::{Head, LATEST};

/// The memory that a read takes for each key that it finds, beside the bytes of the key and the value.
const HIT_BYTES: usize = size_of::<RangeHit>() + 2 * size_of::<KeyValue>();

/// The approximate bytes that are read from the storage at a time. A read that is refused memory ends then.
const FETCH_BYTES: usize = 256 << 10;

/// A record that a range query has found: its revision, and the fields known so far.
struct RangeHit {
    /// A copy of the key, if the query wants no values and `head` is available.
    key: Option<Bytes>,
    revision: Revision,
    /// The record's fields other than key and value; available if this is the key's newest version.
    head: Option<Head>,
    /// The whole record, which is read on demand.
    record: Option<KeyValue>,
}

impl<S: Storage> State<S> {
    /// Reads a range of keys.
    ///
    /// # Errors
    /// Returns [`Error::FutureRevision`] if the revision does not exist yet, and [`Error::Compacted`] if it
    /// has been compacted.
    pub fn range(&self, query: &Range) -> Result<RangeOutcome, Error> {
        unmetered(|meter| self.range_within(query, meter).transpose())
    }

    /// Like [`State::range`], but returns `None` if `meter` refuses the memory.
    ///
    /// # Errors
    /// Fails if [`State::range`] fails.
    pub fn range_within(&self, query: &Range, meter: &mut dyn Meter) -> Result<Option<RangeOutcome>, Error> {
        let at = self.readable(query.revision)?;
        Ok(self.read(query, at, meter))
    }

    /// Checks that a requested `revision` is neither compacted nor in the future, and returns it. Returns
    /// [`LATEST`] if it is the newest revision, zero or negative.
    fn readable(&self, revision: i64) -> Result<i64, Error> {
        match revision {
            ..=0 => Ok(LATEST),
            _ if revision > self.meta.revision => Err(Error::FutureRevision),
            _ if revision < self.meta.compact_revision => Err(Error::Compacted),
            _ if revision == self.meta.revision => Ok(LATEST),
            _ => Ok(revision),
        }
    }

    /// Returns the number of live keys in a range at the newest revision.
    pub fn count(&self, range: &KeyRange) -> u64 {
        self.index.count(&self.storage, Span::from(range), LATEST) as u64
    }

    /// Returns the record of `key` at `revision`, if the key was live then and the revision is not compacted.
    pub fn at(&self, key: &[u8], revision: i64) -> Option<KeyValue> {
        if revision < self.meta.compact_revision {
            return None;
        }
        self.index.find_live(&self.storage, key, revision).map(|found| self.record(found.version.revision()))
    }

    /// Visits the keys that begin with `prefix` and were live at `revision`, ascending from `from` on, until
    /// `visit` returns false. Unlike [`State::range`] it counts nothing and reads no record. The revision
    /// must not be compacted.
    pub fn scan_keys(&self, from: &[u8], prefix: &[u8], revision: i64, visit: &mut dyn FnMut(&[u8]) -> bool) {
        let end = prefix
            .iter()
            .rposition(|byte| *byte < u8::MAX)
            .map(|at| [&prefix[..at], &[prefix[at] + 1]].concat());
        let span = Span { start: from.max(prefix), end: end.as_deref().map_or(End::Open, End::Before) };
        self.index.scan(&self.storage, (span, Direction::Ascending), revision, &mut |key, _| visit(key));
    }

    /// Executes `query` at revision `at`, which must be [`LATEST`], or neither compacted nor in the future.
    /// [`LATEST`] includes changes of the running transaction.
    pub(super) fn read(&self, query: &Range, at: i64, meter: &mut dyn Meter) -> Option<RangeOutcome> {
        let span = Span::from(&query.range);
        if span.end == End::Single {
            let outcome = self.read_one(query, at);
            return outcome.kvs.iter().all(|kv| meter.take(HIT_BYTES + bytes_of(kv), 0)).then_some(outcome);
        }
        let count = self.index.count(&self.storage, span, at) as i64;
        if query.count_only || count == 0 {
            return Some(RangeOutcome { kvs: Vec::new(), more: false, count });
        }
        let mut found = self.find(query, at, count as usize, meter)?;
        self.sort(query, &mut found, meter)?;
        let limit = usize::try_from(query.limit).unwrap_or(0);
        let more = limit > 0 && found.len() > limit;
        if more {
            found.truncate(limit);
        }
        self.fetch_all(&mut found, |hit| hit.key.is_none(), meter)?;
        let kvs = found.into_iter().map(|found| self.materialise(found, query.keys_only)).collect();
        Some(RangeOutcome { kvs, more, count })
    }

    /// Executes a query for a single key, with one lookup in the index.
    fn read_one(&self, query: &Range, at: i64) -> RangeOutcome {
        let key = &query.range.key;
        let hit = self.index.find_live(&self.storage, key, at).map(|found| RangeHit::of(query, key, found));
        let Some(mut hit) = hit else { return RangeOutcome::default() };
        let is_wanted = !query.count_only && Filters::of(query).admit(self, &mut hit);
        let kvs = if is_wanted { [self.materialise(hit, query.keys_only)].into() } else { Vec::new() };
        RangeOutcome { kvs, more: false, count: 1 }
    }

    /// Collects the records that match a query, in key order. That order is descending only if the query
    /// sorts by descending key. If the limit applies before sorting, this stops at one record more than the
    /// limit, so that the caller can tell that there are more. The range has `count` keys.
    fn find(&self, query: &Range, at: i64, count: usize, meter: &mut dyn Meter) -> Option<Vec<RangeHit>> {
        let by_key = query.sort_target == SortTarget::Key;
        let filters = Filters::of(query);
        // With a sort target other than the key but no sort order, the limit applies before sorting. The API
        // always names an order, so only entries that releases up to 0.5 have proposed lack one. Replicas
        // store the results of transactions across groups, so all releases must answer those entries alike.
        let early = by_key || (query.sort_order == SortOrder::None && !filters.any());
        let most = match usize::try_from(query.limit) {
            Ok(limit) if limit > 0 && early => limit.saturating_add(1),
            _ => usize::MAX,
        };
        let direction = match query.sort_order {
            SortOrder::Descend if by_key => Direction::Descending,
            _ => Direction::Ascending,
        };
        let mut found = Vec::new();
        let mut has_room = true;
        self.index.scan(&self.storage, (Span::from(&query.range), direction), at, &mut |key, version| {
            let mut hit = RangeHit::of(query, key, version);
            if filters.admit(self, &mut hit) {
                let bytes = HIT_BYTES
                    + hit.key.as_ref().map_or(0, Bytes::len)
                    + hit.record.as_ref().map_or(0, bytes_of);
                found.push(hit);
                has_room = meter.take(bytes, HIT_BYTES * most.min(count).saturating_sub(found.len()));
            }
            has_room && found.len() < most
        });
        has_room.then_some(found)
    }

    fn sort(&self, query: &Range, found: &mut [RangeHit], meter: &mut dyn Meter) -> Option<()> {
        let target: fn(&RangeHit, &RangeHit) -> Ordering = match query.sort_target {
            SortTarget::Key => return Some(()),
            SortTarget::Version => |a, b| a.version().cmp(&b.version()),
            SortTarget::Create => |a, b| a.create().cmp(&b.create()),
            SortTarget::Mod => |a, b| a.revision.main.cmp(&b.revision.main),
            SortTarget::Value => |a, b| a.value().cmp(b.value()),
        };
        match query.sort_target {
            SortTarget::Value => self.fetch_all(found, |_| true, meter)?,
            SortTarget::Version | SortTarget::Create => {
                self.fetch_all(found, |hit| hit.head.is_none(), meter)?
            }
            SortTarget::Key | SortTarget::Mod => {}
        }
        match query.sort_order {
            SortOrder::Descend => found.sort_by(|a, b| target(b, a)),
            SortOrder::None | SortOrder::Ascend => found.sort_by(target),
        }
        Some(())
    }

    fn fetch(&self, found: &mut RangeHit) {
        if found.record.is_none() {
            found.record = Some(self.record(found.revision));
        }
    }

    /// Loads `record` for each element of `found` that lacks it and for which `needs` returns true. The
    /// records are read in the order in which they are stored.
    fn fetch_all(
        &self,
        found: &mut [RangeHit],
        needs: fn(&RangeHit) -> bool,
        meter: &mut dyn Meter,
    ) -> Option<()> {
        let mut hits: Vec<_> = found.iter_mut().filter(|hit| hit.record.is_none() && needs(hit)).collect();
        hits.sort_unstable_by_key(|hit| hit.revision);
        let revisions: Vec<_> = hits.iter().map(|hit| hit.revision).collect();
        let mut records = 0;
        let mut bytes = 0_usize;
        let mut has_room = true;
        let mut done = 0;
        while done < revisions.len() {
            let count = 1 + bytes.checked_div(records).map_or(0, |mean| FETCH_BYTES / (HIT_BYTES + mean));
            let end = revisions.len().min(done + count);
            self.storage.get_many(&revisions[done..end], &mut |at, record| {
                if has_room && let Record::Put(kv) = record {
                    records += 1;
                    bytes += bytes_of(&kv);
                    has_room = meter
                        .take(bytes_of(&kv), (bytes / records).saturating_mul(revisions.len() - records));
                    hits[done + at].record = Some(kv);
                }
            });
            if !has_room {
                return None;
            }
            done = end;
        }
        if let Some(lost) = hits.iter().find(|hit| hit.record.is_none()) {
            panic!("the storage holds no put at {:?}, where a put was stored", lost.revision);
        }
        Some(())
    }

    fn materialise(&self, mut found: RangeHit, keys_only: bool) -> KeyValue {
        if let Some(head) = found.head
            && let Some(key) = found.key
        {
            return KeyValue {
                key,
                create_revision: head.create,
                mod_revision: head.revision.main,
                version: head.version,
                value: Bytes::new(),
                lease: head.lease,
            };
        }
        let mut kv = found.record.take().unwrap_or_else(|| self.record(found.revision));
        if keys_only {
            kv.value = Bytes::new();
        }
        kv
    }

    /// Visits the live keys of a range, ascending, until `visit` returns false.
    pub(super) fn each_live(&self, span: Span<'_>, mut visit: impl FnMut(&[u8], Head) -> bool) {
        self.index.scan(&self.storage, (span, Direction::Ascending), LATEST, &mut |key, found| {
            found.head.is_none_or(|head| visit(key, head))
        });
    }
}

fn bytes_of(kv: &KeyValue) -> usize {
    kv.key.len() + kv.value.len()
}

impl RangeHit {
    fn of(query: &Range, key: &[u8], Found { version, head }: Found) -> Self {
        let key = (query.keys_only && head.is_some()).then(|| Bytes::copy_from_slice(key));
        RangeHit { key, revision: version.revision(), head, record: None }
    }
}

/// These methods read the fields to sort by. They need `head` or `record` to be present, which `sort`
/// ensures.
impl RangeHit {
    fn create(&self) -> i64 {
        let fetched = || self.record.as_ref().map_or(0, |kv| kv.create_revision);
        self.head.map_or_else(fetched, |head| head.create)
    }

    fn version(&self) -> i64 {
        let fetched = || self.record.as_ref().map_or(0, |kv| kv.version);
        self.head.map_or_else(fetched, |head| head.version)
    }

    fn value(&self) -> &[u8] {
        self.record.as_ref().map_or(&[], |kv| &kv.value)
    }
}

/// A range query's lower and upper bounds on a key's mod revision and create revision. Zero means no bound.
struct Filters {
    min_mod: i64,
    max_mod: i64,
    min_create: i64,
    max_create: i64,
}

impl Filters {
    fn of(query: &Range) -> Self {
        Filters {
            min_mod: query.min_mod_revision,
            max_mod: query.max_mod_revision,
            min_create: query.min_create_revision,
            max_create: query.max_create_revision,
        }
    }

    fn any(&self) -> bool {
        [self.min_mod, self.max_mod, self.min_create, self.max_create] != [0; 4]
    }

    fn admit<S: Storage>(&self, state: &State<S>, found: &mut RangeHit) -> bool {
        let within =
            |value: i64, min: i64, max: i64| (min == 0 || value >= min) && (max == 0 || value <= max);
        if !within(found.revision.main, self.min_mod, self.max_mod) {
            return false;
        }
        if self.min_create == 0 && self.max_create == 0 {
            return true;
        }
        if found.head.is_none() {
            state.fetch(found);
        }
        within(found.create(), self.min_create, self.max_create)
    }
}
