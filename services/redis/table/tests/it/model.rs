//! What mutations mean, said with the collections of the standard library.

use std::collections::{BTreeMap, BTreeSet};

use quorate_table::{Db, Edit, Group, Hash, Mutation, SortedSet, Stream, StreamId, Table, Type, Value};

use crate::generator::DBS;

type Bytes = Vec<u8>;

#[derive(Clone, Default, PartialEq)]
pub struct Model([BTreeMap<Bytes, (Plain, Option<u64>)>; DBS as usize]);

#[derive(Clone, PartialEq)]
enum Plain {
    String(Bytes),
    List(Vec<Bytes>),
    Hash(BTreeMap<Bytes, (Bytes, Option<u64>)>),
    Set(BTreeSet<Bytes>),
    SortedSet(Vec<(f64, Bytes)>),
    Stream(PlainStream),
}

#[derive(Clone, Default, PartialEq)]
struct PlainStream {
    entries: BTreeMap<StreamId, Vec<(Bytes, Bytes)>>,
    ids: (StreamId, StreamId, u64),
    groups: BTreeMap<Bytes, PlainGroup>,
}

#[derive(Clone, Default, PartialEq)]
struct PlainGroup {
    read: (StreamId, Option<u64>),
    consumers: BTreeMap<Bytes, (u64, Option<u64>)>,
    pending: BTreeMap<StreamId, (Bytes, u64, u64)>,
}

impl Model {
    /// Reads a table, and checks that all ways to read it agree.
    pub fn of(table: &Table) -> Self {
        let entries = (0..DBS).flat_map(|db| table.iter(db));
        let times = entries.flat_map(|entry| [entry.expires_ms, first_field_ms(entry.value)]);
        assert_eq!(table.next_expiry_ms(), times.flatten().min());
        Model(std::array::from_fn(|db| {
            let db = db as Db;
            assert_eq!(table.len(db), table.iter(db).count());
            assert_eq!(table.expiring(db), table.iter(db).filter_map(|entry| entry.expires_ms).count());
            assert_eq!(
                table.expiring_hashes(db),
                table.iter(db).filter_map(|it| first_field_ms(it.value)).count()
            );
            table.iter(db).map(|entry| (entry.key.to_vec(), (read(entry.value), entry.expires_ms))).collect()
        }))
    }

    pub fn apply(&mut self, mutation: Mutation) {
        match mutation {
            Mutation::Flush(db) => self.0[db as usize].clear(),
            Mutation::Swap(a, b) => self.0.swap(a.into(), b.into()),
            Mutation::Edit { db, key, edit } => _ = self.edit(db, key, edit),
            _ => unreachable!(),
        }
    }

    fn edit(&mut self, db: Db, key: &[u8], edit: Edit) -> Option<()> {
        let keys = &mut self.0[db as usize];
        match edit {
            Edit::Put { value, expires_ms } => {
                _ = keys.insert(key.into(), (Plain::String(value.into()), expires_ms))
            }
            Edit::Create(kind) => _ = keys.insert(key.into(), (Plain::empty(kind), None)),
            Edit::Delete => _ = keys.remove(key),
            Edit::Expire(ms) => keys.get_mut(key)?.1 = ms,
            Edit::Rename { db, key: target } => {
                let value = keys.remove(key)?;
                self.0[db as usize].insert(target.into(), value);
            }
            Edit::Duplicate { db, key: target } => {
                let value = keys.get(key)?.clone();
                self.0[db as usize].insert(target.into(), value);
            }
            _ => keys.get_mut(key)?.0.edit(edit)?,
        }
        Some(())
    }
}

fn remove<T>(items: &mut Vec<T>, start: usize, count: usize) {
    items.drain(start.min(items.len())..(start + count).min(items.len()));
}

impl Plain {
    fn empty(kind: Type) -> Self {
        match kind {
            Type::String => Plain::String(Vec::new()),
            Type::List => Plain::List(Vec::new()),
            Type::Hash => Plain::Hash(BTreeMap::new()),
            Type::Set => Plain::Set(BTreeSet::new()),
            Type::SortedSet => Plain::SortedSet(Vec::new()),
            Type::Stream => Plain::Stream(PlainStream::default()),
        }
    }

    fn edit(&mut self, edit: Edit) -> Option<()> {
        match (self, edit) {
            (Plain::String(text), Edit::SetRange { offset, bytes }) => {
                text.resize(text.len().max(offset + bytes.len()), 0);
                text[offset..][..bytes.len()].copy_from_slice(bytes);
            }
            (Plain::List(list), Edit::InsertElement { index, element }) if index <= list.len() => {
                list.insert(index, element.into())
            }
            (Plain::List(list), Edit::SetElement { index, element }) => {
                *list.get_mut(index)? = element.into()
            }
            (Plain::List(list), Edit::RemoveElements { start, count }) => remove(list, start, count),
            (Plain::Hash(hash), Edit::SetField { field, value }) => {
                _ = hash.insert(field.into(), (value.into(), None))
            }
            (Plain::Hash(hash), Edit::ExpireField { field, expires_ms }) => {
                hash.get_mut(field)?.1 = expires_ms.map(|ms| ms.max(1))
            }
            (Plain::Hash(hash), Edit::RemoveField(field)) => _ = hash.remove(field),
            (Plain::Set(set), Edit::AddMember(member)) => _ = set.insert(member.into()),
            (Plain::Set(set), Edit::RemoveMember(member)) => _ = set.remove(member),
            (Plain::SortedSet(set), Edit::SetScore { member, score }) => {
                set.retain(|old| old.1 != member);
                let new = (score, member.to_vec());
                set.insert(set.partition_point(|old| *old < new), new);
            }
            (Plain::SortedSet(set), Edit::RemoveScore(member)) => set.retain(|old| old.1 != member),
            (Plain::SortedSet(set), Edit::RemoveRanks { start, count }) => remove(set, start, count),
            (Plain::Stream(stream), _) => stream.edit(edit)?,
            _ => {}
        }
        Some(())
    }
}

fn owned((name, value): (&[u8], &[u8])) -> (Bytes, Bytes) {
    (name.into(), value.into())
}

impl PlainStream {
    fn edit(&mut self, edit: Edit) -> Option<()> {
        let PlainStream { entries, ids, groups } = self;
        match edit {
            Edit::AppendEntry { id, fields } if entries.range(id..).next().is_none() => {
                entries.insert(id, fields.iter().map(owned).collect());
                *ids = (id, ids.1, ids.2 + 1);
            }
            Edit::DeleteEntry(id) => ids.1 = ids.1.max(entries.remove_entry(&id)?.0),
            Edit::TrimEntries(count) => (0..count).for_each(|_| _ = entries.pop_first()),
            Edit::SetStreamIds { last_id, max_deleted_id, entries_added } => {
                *ids = (last_id, max_deleted_id, entries_added)
            }
            Edit::SetGroup { group, last_delivered, entries_read } => {
                groups.entry(group.into()).or_default().read = (last_delivered, entries_read)
            }
            Edit::RemoveGroup(group) => _ = groups.remove(group),
            Edit::SetConsumer { group, consumer, seen_ms, active_ms } => {
                groups.get_mut(group)?.consumers.insert(consumer.into(), (seen_ms, active_ms));
            }
            Edit::RemoveConsumer { group, consumer } => {
                groups.get_mut(group)?.consumers.remove(consumer);
                groups.get_mut(group)?.pending.retain(|_, pending| pending.0 != consumer);
            }
            Edit::SetPending { group, id, consumer, delivered_ms, count } => {
                groups.get(group)?.consumers.get(consumer)?;
                groups.get_mut(group)?.pending.insert(id, (consumer.into(), delivered_ms, count));
            }
            Edit::RemovePending { group, id } => _ = groups.get_mut(group)?.pending.remove(&id),
            _ => {}
        }
        Some(())
    }
}

fn read(value: Value) -> Plain {
    match value {
        Value::String(text) => {
            let bytes = text.chunks().collect::<Vec<_>>().concat();
            let part = text.len() / 3..text.len() / 2;
            assert!(*text.bytes() == bytes && *text.range(part.clone()) == bytes[part]);
            Plain::String(bytes)
        }
        Value::List(list) => {
            let part = list.len() / 3..list.len() + 1;
            assert!(list.range(part.clone()).rev().eq(part.rev().filter_map(|index| list.get(index))));
            Plain::List(list.iter().map(Vec::from).collect())
        }
        Value::Hash(hash) => read_hash(hash),
        Value::Set(set) => {
            let members: BTreeSet<_> = set.iter().map(Vec::from).collect();
            assert!(members.len() == set.len() && set.iter().all(|member| set.contains(member)));
            Plain::Set(members)
        }
        Value::SortedSet(set) => read_sorted_set(set),
        Value::Stream(stream) => read_stream(stream),
    }
}

fn first_field_ms(value: Value) -> Option<u64> {
    if let Value::Hash(hash) = value { hash.first_expiring().map(|(ms, _)| ms) } else { None }
}

fn read_hash(hash: Hash) -> Plain {
    let later = hash.as_of(50);
    let mut fields = BTreeMap::new();
    let mut left = Vec::new();
    for (at, (field, value)) in hash.iter().enumerate() {
        let expires_ms = hash.expires_ms(field);
        let is_left = expires_ms.is_none_or(|ms| ms >= 50);
        assert!(hash.get(field) == Some(value) && hash.nth(at) == Some((field, value)));
        assert_eq!(later.get(field).is_some(), is_left);
        left.extend(is_left.then_some((field, value)));
        fields.insert(field.to_vec(), (value.to_vec(), expires_ms));
    }
    let mut scanned = Vec::new();
    later.scan(0, usize::MAX, &mut |field, value| scanned.push((field, value)));
    assert!(later.len() == left.len() && scanned == left && later.iter().eq(left));
    assert_eq!(first_field_ms(Value::Hash(hash)), fields.values().filter_map(|(_, ms)| *ms).min());
    Plain::Hash(fields)
}

fn read_sorted_set(set: SortedSet) -> Plain {
    for (rank, (member, score)) in set.iter().enumerate() {
        assert_eq!((set.rank(member), set.score(member)), (Some(rank), Some(score)));
        assert_eq!(set.partition_point(&mut |a, b| (a, b) < (score, member)), rank);
    }
    let mut scanned = 0;
    set.scan(0, usize::MAX, &mut |_, _| scanned += 1);
    assert_eq!(scanned, set.len());
    Plain::SortedSet(set.iter().map(|(member, score)| (score, member.into())).collect())
}

fn read_stream(stream: &Stream) -> Plain {
    for (rank, (id, fields)) in stream.iter().enumerate() {
        assert_eq!((stream.rank(id), stream.get(id)), (rank, Some(fields)));
        assert!(stream.range(id..=id).eq(stream.nth(rank)));
    }
    Plain::Stream(PlainStream {
        entries: stream.iter().map(|(id, fields)| (id, fields.iter().map(owned).collect())).collect(),
        ids: (stream.last_id(), stream.max_deleted_id(), stream.entries_added()),
        groups: stream.groups().map(|group| (group.name.into(), read_group(group))).collect(),
    })
}

fn read_group(group: Group) -> PlainGroup {
    let all = || StreamId::MIN..=StreamId::MAX;
    for consumer in group.consumers() {
        assert!(
            consumer.pending(all()).eq(group.pending(all()).filter(|entry| entry.consumer == consumer.name))
        );
    }
    assert_eq!(group.pending_len(), group.consumers().map(|consumer| consumer.pending_len()).sum());
    PlainGroup {
        read: (group.last_delivered, group.entries_read),
        consumers: group.consumers().map(|one| (one.name.into(), (one.seen_ms, one.active_ms))).collect(),
        pending: group
            .pending(all())
            .map(|one| (one.id, (one.consumer.into(), one.delivered_ms, one.count)))
            .collect(),
    }
}
