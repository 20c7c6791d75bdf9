//! The bytes of selected columns in a Parquet row group. They are fetched in advance, in large ranges,
//! because a separate request for each Parquet page would be slow on S3.

use std::io::{Cursor, Read};
use std::ops::Range;
use std::path::Path;

use bytes::Bytes;
use parquet::errors::Result;
use parquet::file::metadata::RowGroupMetaData;
use parquet::file::reader::{ChunkReader, Length};
use quorate_filesystem::File;

use super::failure;

/// Columns that are less than this far apart are fetched together.
const GAP_BYTES: u64 = 64 << 10;

/// The byte ranges that have been fetched from a Parquet file, each with its offset in the file.
#[derive(Clone)]
pub struct Chunks(Vec<(u64, Bytes)>);

impl Chunks {
    pub fn fetch(
        path: &Path,
        bytes: u64,
        version: Option<&str>,
        group: &RowGroupMetaData,
        leaves: &[usize],
    ) -> Result<Self> {
        let range = |leaf: &usize| {
            let chunk = group.columns().get(*leaf)?;
            let from =
                u64::try_from(chunk.dictionary_page_offset().unwrap_or(chunk.data_page_offset())).ok()?;
            let to = from.checked_add(chunk.compressed_size().try_into().ok()?)?;
            (to <= bytes).then_some(from..to)
        };
        let ranges: Option<Vec<Range<u64>>> = leaves.iter().map(range).collect();
        let mut ranges = ranges.ok_or_else(|| failure("a column is outside of the file"))?;
        ranges.sort_by_key(|range| range.start);
        ranges.dedup_by(|next, before| {
            let is_near = next.start <= before.end + GAP_BYTES;
            if is_near {
                before.end = before.end.max(next.end);
            }
            is_near
        });
        let read = |range: Range<u64>| {
            let (from, mut part) = (range.start, vec![0; (range.end - range.start) as usize]);
            File::open_version(path, range, version)?.read_exact(&mut part)?;
            Ok((from, part.into()))
        };
        ranges.into_iter().map(read).collect::<Result<_>>().map(Chunks)
    }

    /// Returns the bytes from `offset` to the end of the fetched part that contains that offset. Fails if
    /// there are fewer than `length` such bytes.
    fn rest(&self, offset: u64, length: usize) -> Result<Bytes> {
        let rest = self.0.iter().rev().find_map(|(from, part)| {
            let at = usize::try_from(offset.checked_sub(*from)?).ok()?;
            (part.len().checked_sub(at)? >= length).then(|| part.slice(at..))
        });
        rest.ok_or_else(|| failure("a page is outside of its column"))
    }
}

impl Length for Chunks {
    fn len(&self) -> u64 {
        self.0.last().map_or(0, |(from, part)| from + part.len() as u64)
    }
}

impl ChunkReader for Chunks {
    type T = Cursor<Bytes>;

    fn get_read(&self, start: u64) -> Result<Self::T> {
        self.rest(start, 0).map(Cursor::new)
    }

    fn get_bytes(&self, start: u64, length: usize) -> Result<Bytes> {
        self.rest(start, length).map(|rest| rest.slice(..length))
    }
}
