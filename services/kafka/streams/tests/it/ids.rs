//! The ids of topics and producers: never given out twice, and remembered in bounded space once a topic is
//! deleted.

use std::sync::Arc;

use quorate_group::Replicated;
use quorate_streams::{
    Answer, Catalog, CatalogChange, Command, Error, NewTopic, PartitionId, Query, TopicId,
};

use crate::common::Shard;

fn catalog_of(shard: &Shard) -> Arc<Catalog> {
    let Answer::Catalog(catalog) = shard.state.query(&Query::Catalog) else { unreachable!() };
    catalog
}

fn create(shard: &mut Shard, name: &str, time_ms: u64) -> TopicId {
    let topic = NewTopic { name: name.into(), partitions: 1, settings: Default::default() };
    shard.apply(time_ms, Command::Catalog(vec![CatalogChange::Create { topic, salt: 0 }]));
    catalog_of(shard).topic(name).unwrap().id
}

#[test]
fn a_catalog_that_has_lost_its_last_writes_gives_out_no_id_again() {
    let mut lost = Shard::new();
    create(&mut lost, "kept", 1_000);
    let mut recovered = lost.restored();
    assert!(create(&mut lost, "a", 2_000) < create(&mut recovered, "a", 3_000));
    assert_ne!(lost.apply(2_000, Command::NewProducer), recovered.apply(3_000, Command::NewProducer));
}

#[test]
fn ids_grow_while_the_time_stands_still_or_goes_back() {
    let mut shard = Shard::new();
    let ids =
        [("a", 2_000), ("b", 2_000), ("c", 1_000)].map(|(name, time_ms)| create(&mut shard, name, time_ms));
    assert!(ids.is_sorted_by(|a, b| a < b));
}

#[test]
fn closed_ids_take_no_more_space_with_each_deletion_and_spare_the_topics_between_them() {
    let mut catalog = Shard::new();
    let mut shard = Shard::new();
    let mut kept = Vec::new();
    let mut sizes = Vec::new();
    for number in 1..40 {
        let id = create(&mut catalog, &number.to_string(), 1_000 * number);
        if [5, 6, 10].contains(&number) {
            kept.push(id);
            continue;
        }
        catalog.apply(0, Command::Catalog(vec![CatalogChange::Delete(id)]));
        shard.apply(0, Command::CloseTopics(catalog_of(&catalog).deleted().collect()));
        catalog.apply(0, Command::Catalog(vec![CatalogChange::Forget(id)]));
        let bounds = |topic| shard.state.bounds(PartitionId { topic, index: 0 });
        assert_eq!(bounds(id), Err(Error::NoSuchTopic));
        assert!(kept.iter().all(|id| bounds(*id).is_ok()) && bounds(TopicId(id.0 + 1)).is_ok());
        let store = shard.state.store();
        sizes.push(store.at(b"x", store.revision()).unwrap().value.len());
    }
    assert_eq!(sizes[10], sizes[sizes.len() - 1]);
}
