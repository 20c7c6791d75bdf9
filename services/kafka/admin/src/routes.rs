//! The routes of the administration of topics and consumer groups.

use std::sync::Arc;

use quorate_admin::{Api, Need, Route, detail};
use quorate_api::proto::quorate as pb;

use crate::topics::StreamsAdmin;

pub const APIS: &[Api] = &[Api {
    name: pb::streams_server::NAME,
    dispatch: Some(|service, call| pb::streams_server::dispatch(Arc::new(StreamsAdmin(service)), call)),
    routes: STREAMS,
}];

const STREAMS: &[Route] = &[
    Route::new("TopicCreate", "topic/create").need(Need::User).write().event(
        "topic create",
        detail!(|it: pb::TopicCreateRequest| topic(&it.name, it.partitions, &it.settings)),
    ),
    Route::new("TopicList", "topic/list").need(Need::User),
    Route::new("TopicGet", "topic/get").need(Need::User),
    Route::new("TopicSet", "topic/set")
        .need(Need::User)
        .write()
        .event("topic set", detail!(|it: pb::TopicSetRequest| topic(&it.name, it.partitions, &it.settings))),
    Route::new("TopicTrim", "topic/trim")
        .need(Need::User)
        .write()
        .event("topic trim", detail!(|it: pb::TopicTrimRequest| it.name.clone())),
    Route::new("TopicDelete", "topic/delete")
        .need(Need::User)
        .event("topic delete", detail!(|it: pb::TopicDeleteRequest| it.name.clone())),
    Route::new("TopicRead", "topic/read").need(Need::User),
    Route::new("TopicWrite", "topic/write").need(Need::User).write(),
    Route::new("TopicLosses", "topic/losses").open(),
    Route::new("ConsumerGroupList", "topic/groups").need(Need::User),
    Route::new("ConsumerGroupDelete", "topic/groups/delete")
        .need(Need::User)
        .event("group delete", detail!(|it: pb::ConsumerGroupDeleteRequest| it.name.clone())),
    Route::new("ConsumerGroupReset", "topic/groups/reset").need(Need::User).event(
        "group reset",
        detail!(|it: pb::ConsumerGroupResetRequest| format!("{} {}", it.name, it.topic)),
    ),
    Route::new("TopicFollow", "topic/follow").open().write().event(
        "topic follow",
        detail!(|it: pb::TopicFollowRequest| format!("{} from {}", it.name, it.source)),
    ),
    Route::new("TopicFollowStatus", "topic/follow/status").open(),
    Route::new("TopicCopy", "").open(),
    Route::new("ConsumerGroupCopy", "topic/groups/copy").open().write(),
    Route::new("TopicUnfollow", "topic/unfollow")
        .open()
        .event("topic unfollow", detail!(|it: pb::TopicUnfollowRequest| it.name.clone())),
    Route::new("OffsetsRewind", "topic/rewind")
        .open()
        .event("topic rewind", detail!(|it: pb::OffsetsRewindRequest| it.apply.then(String::new))),
    Route::new("ShardsReset", "topic/reset-lost")
        .open()
        .event("topic reset-lost", detail!(|it: pb::ShardsResetRequest| it.apply.then(String::new))),
];

fn topic(name: &str, partitions: u32, settings: &[pb::TopicSetting]) -> String {
    let partitions = (partitions > 0).then(|| format!(" partitions={partitions}"));
    let settings = settings.iter().map(|setting| format!(" {}={}", setting.name, setting.value));
    name.to_owned() + &String::from_iter(partitions.into_iter().chain(settings))
}
