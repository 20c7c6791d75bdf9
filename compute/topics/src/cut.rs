//! Fixes the records that a query reads of its topics, so that no transaction is split.
//! [`transactions`](crate::transactions) explains the rounds.
//!
//! Quorate's transactions with keys have no markers. Their batches share a [tag](Header::is_tagged), and a
//! request for the last stable offsets waits for those that some partition may have shown. One such wait
//! precedes round 1, so the rounds complete each transaction that round 0 has begun. Another one precedes an
//! extra round, which finds the tags of the transactions that the last round has split. Those are left out.
//!
//! A followed topic is refused. Its partitions are copied independently, and batches do not name their
//! transaction, so nothing here shows whether another partition still lacks a part of one.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::ops::Range;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use quorate_kafka::records;
use quorate_streams::batch::{self, Header};

use crate::topic::{Cut, Part, Topic};
use crate::transactions::{Batch, Place, Transactions};

/// How long a query waits for a producer to be settled.
const TIMEOUT: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_millis(20);

/// This many rounds are read at once, before their batches are fetched. Short rounds more often lack markers.
const ROUNDS: usize = 16;
const FETCH_BYTES: i32 = 1 << 20;

/// The name and the id of a topic.
type Name = (String, u128);

/// The cuts of one query's topics. Errors begin with the name of a topic.
#[derive(Default)]
pub struct Cuts(Mutex<BTreeMap<Name, Result<Cut, String>>>);

impl Cuts {
    /// Returns the cut of a topic. The first call fixes it, together with those of the `others`. One of
    /// those that cannot be opened fails only the calls that ask for it.
    pub fn of(&self, topic: Name, others: Vec<Name>) -> Result<Cut, String> {
        let mut cuts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if !cuts.contains_key(&topic) {
            let all = others.into_iter().chain([topic.clone()]);
            let names = BTreeSet::from_iter(all.filter(|name| !cuts.contains_key(name)));
            let mut search = Search::default();
            for name in names {
                match search.open(&name) {
                    Err(cause) if name == topic => return Err(cause),
                    Err(cause) => _ = cuts.insert(name, Err(cause)),
                    Ok(()) => {}
                }
            }
            cuts.extend(search.finish()?.into_iter().map(|(name, cut)| (name, Ok(cut))));
        }
        cuts[&topic].clone()
    }
}

/// The high watermarks of each topic, and the producers whose transactions were ongoing just before.
type Round = (Vec<BTreeMap<i32, i64>>, BTreeSet<i64>);

#[derive(Default)]
struct Search {
    /// The offsets of each cut end where the last round does.
    topics: Vec<(Name, Topic<'static>, Cut)>,
    transactions: Transactions,
    /// The place, the tag and the offsets of each tagged batch after round 0.
    tagged: Vec<(Place, i64, Range<i64>)>,
}

fn about((name, _): &Name) -> impl Fn(String) -> String {
    move |cause| format!("{name}: {cause}")
}

impl Search {
    fn open(&mut self, name: &Name) -> Result<(), String> {
        let mut topic = Topic::new(&name.0, name.1, &|| false).map_err(about(name))?;
        if let Some((_, first, _)) = self.topics.first() {
            topic.share_runtime(first);
        }
        topic.check_whole_transactions().map_err(about(name))?;
        let part = |(index, offsets): (i32, Range<i64>)| {
            (index, Part { stable_offset: offsets.end, offsets, hidden: vec![] })
        };
        let cut = topic.offsets().map_err(about(name))?.into_iter().map(part).collect();
        self.topics.push((name.clone(), topic, cut));
        Ok(())
    }

    fn finish(mut self) -> Result<Vec<(Name, Cut)>, String> {
        self.add_decided()?;
        let begun = Instant::now();
        while let Some(producer) = self.transactions.unsettled() {
            if begun.elapsed() > TIMEOUT {
                let names = Vec::from_iter(self.topics.iter().map(|(name, ..)| name.0.as_str())).join(" or ");
                return Err(format!(
                    "{names}: a transaction of the producer {producer} may have reached only some of its \
                     partitions. Repeat the query, or use a login that may describe the producer's transactions"
                ));
            }
            let rounds = (1..=ROUNDS).map(|at| self.round(at == ROUNDS)).collect::<Result<Vec<_>, _>>()?;
            self.add(&rounds)?;
            if self.transactions.unsettled().is_some() {
                std::thread::sleep(PAUSE);
            }
        }
        let mut hidden = take(&mut self.transactions).into_hidden();
        hidden.extend(self.split_batches()?);
        for ((topic, index), producer, offsets) in hidden {
            self.topics[topic].2.entry(index).and_modify(|part| part.hidden.push((producer, offsets)));
        }
        let checked = |(name, mut topic, cut): (Name, Topic<'_>, Cut)| {
            if topic.count_partitions().map_err(about(&name))? != cut.len() {
                return Err(about(&name)("it has just got more partitions. Repeat the query".into()));
            }
            Ok((name, cut))
        };
        self.topics.into_iter().map(checked).collect()
    }

    /// Adds a round that completes the transactions with keys of all earlier rounds.
    fn add_decided(&mut self) -> Result<(), String> {
        for (name, topic, _) in &mut self.topics {
            topic.await_decisions().map_err(about(name))?;
        }
        let round = self.round(false)?;
        self.add(&[round])
    }

    /// Returns the tagged batches whose transactions continue beyond the cuts.
    fn split_batches(&mut self) -> Result<Vec<(Place, i64, Range<i64>)>, String> {
        let mut batches = take(&mut self.tagged);
        if !batches.is_empty() {
            let cuts = Vec::from_iter(self.topics.iter().map(|(.., cut)| cut.clone()));
            self.add_decided()?;
            self.topics.iter_mut().zip(cuts).for_each(|((.., cut), earlier)| *cut = earlier);
            let late = BTreeSet::from_iter(self.tagged.iter().map(|(_, tag, _)| *tag));
            batches.retain(|(_, tag, _)| late.contains(tag));
        }
        Ok(batches)
    }

    fn round(&mut self, asks_coordinators: bool) -> Result<Round, String> {
        let ongoing = if asks_coordinators { self.topics[0].1.ongoing() } else { BTreeSet::new() };
        let ends = Topic::ends(self.topics.iter_mut().map(|(_, topic, _)| topic).collect());
        let ends = ends.into_iter().zip(&self.topics).map(|(ends, (name, ..))| ends.map_err(about(name)));
        Ok((ends.collect::<Result<_, _>>()?, ongoing))
    }

    /// Fetches the batches that are new in these rounds.
    fn add(&mut self, rounds: &[Round]) -> Result<(), String> {
        let mut batches = vec![vec![]; rounds.len()];
        for (at, (name, topic, cut)) in self.topics.iter_mut().enumerate() {
            for (&index, Part { offsets, .. }) in cut {
                let ends = rounds.iter().map(|(ends, _)| ends[at].get(&index).copied().unwrap_or(0));
                let end = ends.clone().max().unwrap_or(0);
                while offsets.end < end {
                    let data = topic.batches(index, offsets.end, FETCH_BYTES).map_err(about(name))?;
                    for (header, batch) in batch::split(data) {
                        let Header { base_offset, producer, .. } = header;
                        if header.is_tagged() && (offsets.end..end).contains(&base_offset) {
                            self.tagged.push(((at, index), producer, base_offset..header.end_offset()));
                        }
                        if header.is_transactional()
                            && base_offset >= offsets.end
                            && let Some(round) = ends.clone().position(|end| base_offset < end)
                        {
                            let content = content(&header, &batch).map_err(about(name))?;
                            batches[round].push(((at, index), base_offset, producer, content));
                        }
                        offsets.end = header.end_offset().clamp(offsets.end, end);
                    }
                }
            }
        }
        for (batches, (_, ongoing)) in batches.into_iter().zip(rounds) {
            for (place, offset, producer, content) in batches {
                self.transactions.add(place, offset, producer, content);
            }
            self.transactions.end_round(ongoing);
        }
        Ok(())
    }
}

fn content(header: &Header, batch: &[u8]) -> Result<Batch, String> {
    /// The key of a marker is its version and its type, each in two bytes.
    const COMMIT: &[u8] = &[0, 1];
    if !header.is_control() {
        return Ok(Batch::Records);
    }
    let mut is_commit = false;
    records::for_each(batch, |marker| is_commit = marker.key.and_then(|key| key.get(2..4)) == Some(COMMIT))
        .map_err(|malformed| format!("the marker at offset {}: {malformed}", header.base_offset))?;
    Ok(if is_commit { Batch::Commit } else { Batch::Abort })
}
