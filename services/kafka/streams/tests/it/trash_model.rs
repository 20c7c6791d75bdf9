//! A seeded test of the trash. Topics compete for one name, while all commands are delayed and repeated.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_kv::Deletion;
use quorate_protocol::Random;
use quorate_protocol::codec::{Reader, Writer};
use quorate_streams::*;

use crate::common::{Batch, START_MS, Shard, partition};
use crate::trash::{DELETION, new_topic};

struct World {
    random: Random,
    catalog: Shard,
    shard: Shard,
    /// All commands so far. Each may be applied at any time, and any number of times.
    sent: Vec<Command>,
    /// The number of acknowledged records of each topic.
    records: BTreeMap<TopicId, i64>,
    /// The planted bug: the shard takes every fence for the newest.
    ignores_versions: bool,
}

impl World {
    fn catalog(&self) -> Arc<Catalog> {
        let Answer::Catalog(catalog) = self.catalog.state.query(&Query::Catalog) else { unreachable!() };
        catalog
    }

    fn draw(&mut self) -> Command {
        let catalog = self.catalog();
        let deletion = Deletion { deleted_ms: self.sent.len() as u64, ..DELETION };
        let at = self.random.below(catalog.trashed().count() as u64 + 1) as usize;
        let trashed = catalog.trashed().nth(at).map(|(topic, it)| (topic.id, it.deleted_ms));
        let trash = |change| Command::Trash(vec![change]);
        match (self.random.below(12), catalog.topic("t").map(|it| it.id), trashed) {
            (0..2, None, _) => {
                Command::Catalog(vec![CatalogChange::Create { topic: new_topic("t", 1), salt: 0 }])
            }
            (0..2, Some(topic), _) => {
                trash(TrashChange::Delete { topic, version: catalog.fence(topic).version, deletion })
            }
            (2, Some(topic), None) => Command::Catalog(vec![CatalogChange::Delete(topic)]),
            (2, _, Some((topic, deleted_ms))) => trash(TrashChange::Purge { topic, deleted_ms }),
            (3..6, _, Some((topic, deleted_ms))) => {
                trash(TrashChange::Restore { topic, deleted_ms, replaced: Some(deletion) })
            }
            (6..8, ..) => Command::CloseTopics(catalog.deleted().collect()),
            _ => Command::Fence(catalog.unsettled()),
        }
    }

    fn send(&mut self, command: Command) {
        self.sent.push(command.clone());
        if self.random.percent(70) {
            self.apply(command);
        }
    }

    fn apply(&mut self, mut command: Command) {
        let next = match &mut command {
            Command::Fence(fences) => {
                let settle = |it: &Fence| TrashChange::Settle { topic: it.topic, version: it.version };
                let next = Command::Trash(fences.iter().map(settle).collect());
                if self.ignores_versions {
                    fences.iter_mut().for_each(|it| it.version = self.shard.applied + 1);
                }
                next
            }
            Command::CloseTopics(ranges) => {
                Command::Catalog(ranges.iter().map(|(_, id)| CatalogChange::Forget(*id)).collect())
            }
            _ => return drop(self.catalog.apply(START_MS, command)),
        };
        self.shard.apply(0, command);
        self.send(next);
    }

    /// Writes to every topic that has ever had the name, as members with stale catalogs do.
    fn check(&mut self) -> Result<(), &'static str> {
        let catalog = self.catalog();
        let visible = catalog.topic("t").map(|it| it.id);
        let is_settled = visible.is_some() || catalog.check_create(&new_topic("t", 1)).is_ok();
        visible.inspect(|id| _ = self.records.entry(*id).or_default());
        for (id, count) in &mut self.records {
            let partition = partition(id.0, 0);
            let append =
                Append { partition, batch: Batch::plain(0).sent(), first_new_producer: 0, ticket: None };
            let outcome = self.shard.apply(START_MS, Command::Append(vec![append]));
            let is_taken = outcome != Outcome::Appended(vec![Err(Error::NoSuchTopic)]);
            if is_settled && is_taken != (visible == Some(*id)) {
                return Err("exactly the topic that has the name must take batches");
            }
            *count += i64::from(is_taken);
            if visible == Some(*id) || catalog.trashed().any(|(it, _)| it.id == *id) {
                assert_eq!(self.shard.state.bounds(partition).unwrap().end_offset, *count);
            }
        }
        assert_eq!(Reader::whole::<Catalog>(Writer::whole(&*catalog)).unwrap(), *catalog);
        assert!([&self.catalog, &self.shard].iter().all(|it| *it.restored().state == *it.state));
        Ok(())
    }
}

fn run(seed: u64, ignores_versions: bool) -> Result<(), &'static str> {
    let mut world = World {
        random: Random::new(seed),
        catalog: Shard::new(),
        shard: Shard::new(),
        sent: Vec::new(),
        records: BTreeMap::new(),
        ignores_versions,
    };
    for _ in 0..120 {
        let command = world.draw();
        world.send(command);
        world.check()?;
        let at = world.random.below(world.sent.len() as u64) as usize;
        world.apply(world.sent[at].clone());
        world.check()?;
    }
    Ok(())
}

#[test]
fn only_the_topic_that_has_the_name_takes_batches() {
    (0..20).for_each(|seed| assert_eq!(run(seed, false), Ok(()), "seed {seed}"));
}

#[test]
fn a_shard_that_applies_delayed_fences_is_found() {
    assert!((0..20).any(|seed| run(seed, true).is_err()));
}
