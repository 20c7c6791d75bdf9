//! Restores a topic in two passes over its file. The first pass sends the ranges of records that the
//! partitions do not have yet. The second pass sends the consumers' committed offsets, which the members
//! check against the end offsets of the restored partitions.

use bytes::Bytes;
use prost::Message;
use quorate_api::proto::quorate as pb;
use quorate_api::proto::quorate::topic_restore_request::Step;
use quorate_backup::pool::PART_BYTES;
use quorate_backup::session::Session;
use quorate_backup::{Result, Task, explain, is_damage, sealed};
use quorate_cli::incomplete;
use quorate_client::{ClientError, Connection};
use sha2::{Digest, Sha256};

/// Restores the cluster's broker settings, and warns of those that the cluster does not take.
pub(super) fn broker_settings(session: &Session, saved: &[pb::SavedTopicSetting]) -> Result<()> {
    if saved.is_empty() {
        return Ok(());
    }
    session.call(&pb::TopicRestoreRequest {
        step: Step::BrokerSettings.into(),
        saved: Some(pb::SavedTopic { settings: saved.into(), ..Default::default() }),
        ..Default::default()
    })?;
    let present = session.call(&pb::TopicsPlanRequest {})?.broker_settings;
    for pb::SavedTopicSetting { name, value, .. } in saved.iter().filter(|it| !present.contains(it)) {
        session.leave_out(format!(
            "the broker setting {name}={value} is not restored, because the cluster has topics or another \
             value, or refuses this one: set it with kafka-configs"
        ));
    }
    Ok(())
}

/// Fails if the run lacks a part of what is to be restored, unless that may be skipped.
pub(super) fn check_whole(task: &Task<'_>) -> Result<()> {
    let failure = &task.entry.failure;
    if !failure.is_empty() {
        if !task.skip_damaged {
            return Err(ClientError::Input(format!(
                "this run lacks a part of it, so name another with --run, or go on with --skip-damaged: \
                     {failure}"
            )));
        }
        task.session.warn(format_args!("{} was not saved whole: {failure}", task.group));
    }
    Ok(())
}

pub(super) fn topic(task: &Task<'_>, saved: &pb::SavedTopic) -> Result<()> {
    check_whole(task)?;
    // The hash of the manifest entry identifies the saved content, because the entry has the topic's id,
    // its settings and the checksum of its file.
    let origin = Bytes::copy_from_slice(&Sha256::digest(task.entry.encode_to_vec()));
    let step = |step: Step, offsets| {
        task.session.call(&pb::TopicRestoreRequest {
            topic: task.name.into(),
            origin: origin.clone(),
            step: step.into(),
            saved: (step == Step::Begin).then(|| saved.clone()),
            offsets,
        })
    };
    let begun = step(Step::Begin, Vec::new())?;
    if begun.finished {
        return task.restored_before();
    }
    sealed::for_each_item(&task.file, |item| {
        let Some(range) = item.range else { return Ok(()) };
        if begun.ends.get(range.partition as usize).is_none_or(|end| *end < range.end_offset) {
            let batches = batches(task, &item)?;
            task.session.retry(|connection| upload_range(task, connection, &origin, range, &batches))?;
        }
        task.session.advance(item.contents.iter().map(|content| content.size).sum());
        Ok(())
    })?;
    sealed::for_each_item(&task.file, |item| match item.offsets {
        offsets if offsets.is_empty() => Ok(()),
        offsets => step(Step::Offsets, offsets).map(drop),
    })?;
    step(Step::Finish, Vec::new())?;
    warn_of_lowered_settings(task, saved)
}

fn warn_of_lowered_settings(task: &Task<'_>, saved: &pb::SavedTopic) -> Result<()> {
    if saved.settings.is_empty() {
        return Ok(());
    }
    let topic = task.session.call(&pb::TopicGetRequest { name: task.name.into(), without_offsets: true })?;
    for pb::SavedTopicSetting { name, value, .. } in &saved.settings {
        if let Some(held) = topic.settings.iter().find(|it| it.name == *name && it.value != *value) {
            task.session.warn(format_args!(
                "{}: {name} is {}, because {value} cannot hold here",
                task.group, held.value
            ));
        }
    }
    Ok(())
}

/// Reads the record batches of an offset range from the pool. The result is empty if the range has no
/// batches, or is skipped as lost or damaged.
fn batches(task: &Task<'_>, item: &pb::SavedItem) -> Result<Bytes> {
    match item.contents.first().map(|content| task.read(content)) {
        Some(Ok(batches)) => return Ok(batches),
        Some(Err(error)) if !is_damage(&error) => return Err(error),
        Some(Err(error)) if !task.skip_damaged => return Err(explain(error, &item.key)),
        None if !item.lost => {}
        _ => task.session.warn(format_args!("{}: the records of {} are left out", task.group, item.key)),
    }
    Ok(Bytes::new())
}

fn upload_range(
    task: &Task<'_>,
    connection: &Connection,
    origin: &Bytes,
    range: pb::SavedRange,
    batches: &Bytes,
) -> Result<()> {
    let session = task.session;
    let mut parts = batches.chunks(PART_BYTES as usize).map(|part| batches.slice_ref(part));
    let first = pb::RangeRestoreRequest {
        topic: task.name.into(),
        origin: origin.clone(),
        range: Some(range),
        size: batches.len() as u64,
        data: parts.next().unwrap_or_default(),
    };
    let mut call = session.wait(connection, connection.converse(&first))?;
    for data in parts {
        let part = pb::RangeRestoreRequest { data, ..Default::default() };
        // If the member has ended the call, stop sending: the response below has the reason.
        if !session.wait(connection, async { Ok(call.send(&part).await) })? {
            break;
        }
    }
    call.end_requests();
    session.wait(connection, call.next())?.ok_or_else(|| incomplete("confirmation"))?;
    // Read to the end. Dropping the call would reset its stream, and members limit such resets.
    session.wait(connection, call.next()).map(drop)
}
