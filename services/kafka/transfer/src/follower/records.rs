//! Copies the partitions that one broker of the source leads. One fetch is in memory at a time.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use quorate_api::proto::quorate as pb;
use quorate_cli::now_ms;
use quorate_kafka::messages::{fetch, list_offsets};
use tonic::Code;

use super::{Follower, Mode, Task};
use crate::failure::{Failure, Result, check, of_status};
use crate::partition::Step;
use crate::target::upload;
use crate::topic::NEEDS_IDS;

const FETCH_BYTES: i32 = 4 << 20;
const PARTITION_BYTES: i32 = 1 << 20;
const WAIT_MS: i32 = 250;

/// The ranges of an upload travel in one message, whose size is limited.
const MAX_RANGES: usize = 2_000;

/// The timestamps that stand for a partition's start and end.
const EARLIEST: i64 = -2;
const LATEST: i64 = -1;

impl Task {
    fn is_active(&self) -> bool {
        self.is_followed && self.failure.is_none() && !self.is_overtaken
    }

    fn has_reached_goal(&self) -> bool {
        self.state.is_verified && Some(self.state.cursor.end_offset) >= self.goal
    }

    fn set_offsets(&mut self, start: Result<i64>, end: Result<i64>) -> Result<()> {
        self.state.source_start = start?;
        self.state.source_end = end?;
        self.goal = Some(self.state.source_end);
        let copied = self.state.cursor.end_offset;
        if !self.is_followed && self.state.source_end > copied {
            let why = format!("the source has records from offset {copied} on, but the following has ended");
            return Err(Failure::permanent(why));
        }
        self.state.check_offsets().map_err(Failure::permanent)
    }

    fn plan(&mut self, answer: &fetch::ResponsePartition) -> Result<Option<Step>> {
        check(answer.error)?;
        self.state.source_end = self.state.source_end.max(answer.high_watermark);
        let data = answer.records.0.first().cloned().unwrap_or_default();
        self.state.plan(data, now_ms()).map_err(Failure::permanent)
    }

    fn range(&self, step: &Step) -> pb::CopiedRange {
        pb::CopiedRange {
            topic_id: self.key.0,
            partition: self.key.1,
            from_offset: self.state.cursor.end_offset,
            start_offset: self.state.source_start,
            end_offset: step.cursor.end_offset,
            cursor: step.cursor.encode(),
            size: step.batches.len() as u32,
        }
    }
}

impl Follower {
    pub(super) async fn copy_from(&self, broker: i32, tasks: &mut [Task], time: Duration) {
        if let Err(failure) = self.try_copy_from(broker, tasks, time).await {
            for task in tasks {
                task.failure.get_or_insert_with(|| failure.clone());
            }
        }
    }

    async fn try_copy_from(&self, broker: i32, tasks: &mut [Task], time: Duration) -> Result<()> {
        self.read_offsets(broker, tasks).await?;
        // A broker serves partitions in the order of the request. Each round begins with another one.
        tasks.rotate_left(now_ms() as usize % tasks.len().max(1));
        let began = Instant::now();
        let waits = self.options.mode == Mode::Continuous;
        while began.elapsed() < time
            && tasks.iter().any(|it| it.is_active() && (waits || !it.has_reached_goal()))
        {
            let served = self.copy_once(broker, tasks).await?;
            tasks.rotate_left(served);
        }
        Ok(())
    }

    async fn read_offsets(&self, broker: i32, tasks: &mut [Task]) -> Result<()> {
        let starts = self.offsets(broker, tasks, EARLIEST).await?;
        let ends = self.offsets(broker, tasks, LATEST).await?;
        for ((task, start), end) in tasks.iter_mut().zip(starts).zip(ends) {
            task.failure = task.failure.take().or_else(|| task.set_offsets(start, end).err());
        }
        Ok(())
    }

    /// Returns an offset for each task. The tasks of a topic must be adjacent.
    async fn offsets(&self, broker: i32, tasks: &[Task], timestamp: i64) -> Result<Vec<Result<i64>>> {
        let partition = |task: &Task| list_offsets::RequestPartition {
            index: task.key.1 as i32,
            current_leader_epoch: task.leader.1,
            timestamp,
        };
        let topics = tasks.chunk_by(|a, b| a.key.0 == b.key.0).map(|tasks| list_offsets::RequestTopic {
            name: tasks[0].topic.clone(),
            partitions: tasks.iter().map(partition).collect(),
        });
        let request =
            list_offsets::Request { replica_id: -1, topics: topics.collect(), ..Default::default() };
        let answer = self.source.call(broker, 7, &request).await?;
        let mut found = BTreeMap::new();
        for topic in &answer.topics {
            found.extend(topic.partitions.iter().map(|it| ((&topic.name, it.index as u32), it)));
        }
        let mut offsets = Vec::new();
        for task in tasks {
            let found = found.get(&(&task.topic, task.key.1));
            let offset = found.map(|it| it.offset).filter(|offset| *offset >= 0);
            let offset = offset.ok_or_else(|| Failure::transient("the source has not sent its offsets"));
            offsets.push(found.map_or(Ok(()), |it| check(it.error)).and(offset));
        }
        Ok(offsets)
    }

    async fn fetch(&self, broker: i32, tasks: &[Task]) -> Result<fetch::Response> {
        let partition = |task: &&Task| fetch::RequestPartition {
            index: task.key.1 as i32,
            current_leader_epoch: task.leader.1,
            fetch_offset: task.state.fetch_offset(),
            partition_max_bytes: PARTITION_BYTES,
            ..Default::default()
        };
        let active = Vec::from_iter(tasks.iter().filter(|it| it.is_active()));
        let topics = active.chunk_by(|a, b| a.key.0 == b.key.0).map(|tasks| fetch::RequestTopic {
            name: tasks[0].topic.clone(),
            topic_id: tasks[0].uuid,
            partitions: tasks.iter().map(partition).collect(),
        });
        let request = fetch::Request {
            max_wait_ms: WAIT_MS,
            min_bytes: 1,
            max_bytes: FETCH_BYTES,
            topics: topics.collect(),
            ..Default::default()
        };
        // Version 13 names topics by their ids, so it cannot read a re-created topic.
        let answer = self.source.call(broker, 13, &request).await?;
        if answer.topics.iter().any(|it| it.topic_id == 0) {
            return Err(Failure::permanent(NEEDS_IDS));
        }
        check(answer.error).map(|()| answer)
    }

    /// Copies one fetch. Returns the number of tasks up to the last one that has advanced.
    async fn copy_once(&self, broker: i32, tasks: &mut [Task]) -> Result<usize> {
        let answer = self.fetch(broker, tasks).await?;
        let mut found = BTreeMap::new();
        for topic in &answer.topics {
            found.extend(topic.partitions.iter().map(|it| ((topic.topic_id, it.index as u32), it)));
        }
        let mut ranges = Vec::new();
        let mut data = Vec::new();
        let mut cursors = Vec::new();
        for (at, task) in tasks.iter_mut().enumerate().filter(|(_, it)| it.is_active()) {
            let Some(answer) = found.get(&(task.uuid, task.key.1)) else { continue };
            match task.plan(answer) {
                Ok(Some(step)) if ranges.len() < MAX_RANGES && data.len() < FETCH_BYTES as usize => {
                    ranges.push(task.range(&step));
                    data.extend_from_slice(&step.batches);
                    cursors.push((at, step.cursor));
                }
                Ok(_) => {}
                Err(failure) => task.failure = Some(failure),
            }
        }
        for (&(at, cursor), result) in cursors.iter().zip(upload(&self.client, ranges, data.into()).await?) {
            match Code::from_i32(result.code) {
                Code::Ok => tasks[at].state.advance(cursor),
                Code::OutOfRange => tasks[at].is_overtaken = true,
                code => {
                    tasks[at].failure = Some(of_status(code, result.message.trim_start_matches("quorate: ")))
                }
            }
        }
        Ok(cursors.last().map_or(0, |(at, _)| at + 1))
    }
}
