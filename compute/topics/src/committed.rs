//! Decides which records of a fetch a reader sees: those outside transactions, and those of committed ones.

use std::collections::BTreeSet;
use std::ops::Range;

use bytes::Bytes;
use quorate_kafka::records::{self, Record};
use quorate_streams::batch::{self, CHECKSUM_AT};

/// The committed records in a range of a partition's offsets.
pub struct Committed {
    batches: Vec<(i64, Bytes)>,
    /// The offsets that the fetch has covered. The next fetch begins at their end.
    pub offsets: Range<i64>,
}

impl Committed {
    /// Takes the batches of a fetch for the offsets `wanted`. `aborted` has the first offset and the producer
    /// of each transaction among them that is left out.
    pub(crate) fn new(data: Bytes, mut aborted: Vec<(i64, i64)>, wanted: Range<i64>) -> Self {
        aborted.sort_unstable();
        let mut aborted = aborted.into_iter().peekable();
        // The producers whose current transaction is aborted.
        let mut aborting = BTreeSet::new();
        let mut batches = vec![];
        let mut end = wanted.start;
        for (header, batch) in batch::split(data) {
            while let Some((_, producer)) = aborted.next_if(|(first, _)| *first < header.end_offset()) {
                aborting.insert(producer);
            }
            let is_aborted =
                (header.is_transactional() || header.is_tagged()) && aborting.contains(&header.producer);
            if header.is_control() {
                aborting.remove(&header.producer);
            } else if !is_aborted && header.records > 0 && header.base_offset < wanted.end {
                batches.push((header.base_offset, batch));
            }
            end = end.max(header.end_offset().min(wanted.end));
        }
        Committed { batches, offsets: wanted.start..end }
    }

    /// Returns the offset before which the fetch has found no record.
    pub fn first_offset(&self) -> i64 {
        self.batches.first().map_or(self.offsets.end, |(offset, _)| self.offsets.start.max(*offset))
    }

    /// Calls `visit` for each record, in order, until it fails.
    ///
    /// # Errors
    /// Returns the error of `visit`, or what `damaged` makes of the offset of a damaged batch and the cause.
    pub fn try_for_each<E>(
        &self,
        mut visit: impl FnMut(&Record<'_>) -> Result<(), E>,
        damaged: impl Fn(i64, String) -> E,
    ) -> Result<(), E> {
        for (offset, batch) in &self.batches {
            if quorate_crc::crc32c(&batch[CHECKSUM_AT.end..]).to_be_bytes() != batch[CHECKSUM_AT] {
                return Err(damaged(*offset, "the batch fails its checksum".into()));
            }
            let mut visited = Ok(());
            let read = records::for_each(batch, |record| {
                if visited.is_ok() && self.offsets.contains(&record.offset) {
                    visited = visit(&record);
                }
            });
            visited?;
            read.map_err(|malformed| damaged(*offset, malformed.to_string()))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use quorate_kafka::records::{build, build_transactional};
    use quorate_streams::batch::{CONTROL, HEADER_BYTES, Header, assemble};

    use super::*;

    /// Builds a log from letters. `-` is a batch of two records, `a` and `b` are such batches in the
    /// transactions of the producers 1 and 2, and `A` and `B` are their markers.
    fn log(letters: &str) -> Vec<u8> {
        let records = [Record::default(), Record { offset: 1, ..Record::default() }];
        let mut log = vec![];
        let mut base_offset = 0;
        for letter in letters.chars() {
            let sequence = (if letter.eq_ignore_ascii_case(&'a') { 1 } else { 2 }, 0, 0);
            let batch = match letter {
                '-' => build(&records, None),
                'a' | 'b' => build_transactional(&records, sequence),
                _ => build_transactional(&records[..1], sequence),
            };
            let mut header = Header { base_offset, ..Header::parse(&batch).unwrap() };
            header.attributes |= if letter.is_uppercase() { CONTROL } else { 0 };
            log.extend(assemble(&header, &batch[HEADER_BYTES..]));
            base_offset = header.end_offset();
        }
        log
    }

    fn offsets(committed: &Committed) -> Result<Vec<i64>, String> {
        let mut offsets = vec![];
        let visit = |record: &Record<'_>| {
            offsets.push(record.offset);
            Ok(())
        };
        committed.try_for_each(visit, |offset, cause| format!("{offset}: {cause}"))?;
        Ok(offsets)
    }

    #[test]
    fn only_the_aborted_transaction_of_a_producer_is_left_out() {
        let committed = Committed::new(log("aAab-aABaA").into(), vec![(3, 1)], 0..16);
        assert_eq!(offsets(&committed).unwrap(), [0, 1, 5, 6, 7, 8, 13, 14]);
        assert_eq!(committed.offsets, 0..16);
    }

    #[test]
    fn a_transaction_with_keys_is_left_out_by_its_tag() {
        let tagged = |(base_offset, tag)| {
            let batch = build(&[Record::default()], Some((tag, -1, -1)));
            assemble(&Header { base_offset, ..Header::parse(&batch).unwrap() }, &batch[HEADER_BYTES..])
        };
        let data = [(0, -2), (1, -3), (2, -1), (3, -4)].map(tagged).concat();
        assert_eq!(offsets(&Committed::new(data.into(), vec![(1, -3)], 0..4)).unwrap(), [0, 2, 3]);
    }

    #[test]
    fn a_range_may_begin_and_end_within_batches() {
        let committed = Committed::new(log("---").into(), vec![], 1..3);
        assert_eq!((offsets(&committed).unwrap(), committed.offsets), (vec![1, 2], 1..3));
    }

    #[test]
    fn a_batch_that_is_cut_is_fetched_again_and_a_damaged_one_is_an_error() {
        let mut data = log("--");
        assert_eq!(Committed::new(data[..data.len() - 1].to_vec().into(), vec![], 0..4).offsets, 0..2);
        *data.last_mut().unwrap() ^= 1;
        let error = offsets(&Committed::new(data.into(), vec![], 0..4)).unwrap_err();
        assert_eq!(error, "2: the batch fails its checksum");
    }
}
