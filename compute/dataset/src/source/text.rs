//! Reads text files as lines.
//!
//! The leaf of the query plan is a table of *splits*. Each split is a file and a range of bytes in it. Both
//! DataFusion and Ballista can divide such a table among tasks. The files, taken together, are cut into parts
//! of equal size, one for each partition; the lines keep their order. A line belongs to the split in which it
//! begins. A file that must stay whole, is compressed, or is not in UTF-8, goes where its middle is.

use std::io::{BufRead, BufReader, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use datafusion::arrow::array::RecordBatch;
use datafusion::datasource::memory::MemorySourceConfig;
use datafusion::datasource::source::DataSourceExec;
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::TaskContext;
use futures::FutureExt;
use futures::future::BoxFuture;

use quorate_filesystem::{concurrently, size_and_version};
use quorate_reader::FileEncoding;

use crate::encode::{Batches, decode};
use crate::error::{Error, unreadable};
use crate::node::Source;
use crate::plan::Plan;
use crate::row::Row;
use crate::source::find;
use crate::source::inputs::{Inputs, blocking};
use crate::stage::{Input, Task};
use crate::step::{Flow, Halt, Step, beginning, with_record};

/// The path and the version of a file, and the range of bytes in which the split's lines begin.
type Split = (String, String, u64, u64);

/// The end offset of a file that is compressed or not in UTF-8, because its decoded length is unknown.
const UNKNOWN: u64 = u64::MAX;

pub struct TextFiles {
    pub pattern: String,
    pub may_split: bool,
}

impl Source for TextFiles {
    fn describe(&self) -> String {
        self.pattern.clone()
    }

    fn plan(&self, context: Arc<TaskContext>) -> BoxFuture<'_, Result<Plan>> {
        async move {
            let (inputs, pattern) = (Inputs::of(&context), self.pattern.clone());
            let files = blocking(move || find::text(&inputs, &pattern)).await?;
            Inputs::of(&context).warnings.add_left_out(&files.left_out);
            let parts = splits(&files.paths, context.session_config().target_partitions(), self.may_split)?;
            let partitions = parts.into_iter().map(|splits| Batches::new(splits.into_iter()).collect());
            let partitions = partitions.collect::<Result<Vec<Vec<RecordBatch>>>>()?;
            let source = MemorySourceConfig::try_new(&partitions, Split::schema(), None)?;
            Ok(DataSourceExec::from_data_source(source) as Plan)
        }
        .boxed()
    }
}

fn splits(paths: &[PathBuf], partitions: usize, may_split: bool) -> Result<Vec<Vec<Split>>> {
    let files = concurrently(paths, |path| {
        let failed = |error: &dyn std::fmt::Display| unreadable(format!("{}: {error}", path.display()));
        let (bytes, version) = size_and_version(path).map_err(|error| failed(&error))?;
        let name = path.to_str().ok_or_else(|| failed(&"the name is not valid UTF-8"))?;
        let coding = FileEncoding::detect(path, None).map_err(|error| failed(&error))?;
        Ok::<_, DataFusionError>((name.to_owned(), version, bytes, coding.is_plain()))
    })?;
    let total: u64 = files.iter().map(|(.., bytes, _)| bytes).sum();
    let per_partition = total.div_ceil(partitions as u64).max(1);
    let mut splits = vec![vec![]; partitions];
    let mut before = 0;
    for (name, version, bytes, is_plain) in files {
        let is_cut = is_plain && may_split;
        let mut from = 0;
        while from < bytes {
            let partition = (before + if is_cut { from } else { (bytes - 1) / 2 }) / per_partition;
            let to = if is_cut { ((partition + 1) * per_partition - before).min(bytes) } else { bytes };
            let end = if is_plain { to } else { UNKNOWN };
            splits[partition as usize].push((name.clone(), version.clone(), from, end));
            from = to;
        }
        before += bytes;
    }
    Ok(splits)
}

/// Emits the lines of a partition's splits (byte ranges of files), each with the path of its file.
pub fn read(step: Step, task: &Task, inputs: &mut [Input], sink: &mut dyn FnMut(&str, &str) -> Flow) -> Flow {
    while let Some(batch) = inputs[0].next()? {
        decode(&batch, 0, &mut |(path, version, from, to): Split| {
            let failed = |error: std::io::Error| Error::step(step, format!("{path}: {error}"));
            let mut lines = Lines::open(&path, &version, from, to).map_err(failed)?;
            while let Some((at, block)) = lines.next().map_err(failed)? {
                if task.is_cancelled() {
                    return Err(Box::new(Halt::Enough));
                }
                for_each_line(block, |offset, line| {
                    let Ok(text) = std::str::from_utf8(line) else {
                        return Err(invalid(step, &path, at + offset as u64, line).into());
                    };
                    with_record(|| beginning(text), || sink(&path, text))
                })?;
            }
            Ok(())
        })?;
    }
    Ok(())
}

/// Calls `each` with the offset and the content of every line, without its `\n` or `\r\n`.
fn for_each_line(block: &[u8], mut each: impl FnMut(usize, &[u8]) -> Flow) -> Flow {
    let mut from = 0;
    while from < block.len() {
        let end = memchr::memchr(b'\n', &block[from..]).map_or(block.len(), |length| from + length);
        let line = &block[from..end];
        each(from, line.strip_suffix(b"\r").filter(|_| end < block.len()).unwrap_or(line))?;
        from = end + 1;
    }
    Ok(())
}

fn invalid(step: Step, path: &str, at: u64, line: &[u8]) -> Error {
    let cause =
        format!("{path}: the line at byte {at} is not valid UTF-8, which iconv can make of other encodings");
    Error::Step { step, cause, record: Some(beginning(&String::from_utf8_lossy(line))) }
}

/// Reads a byte range of a text file, several whole lines at a time.
struct Lines {
    file: BufReader<Box<dyn Read + Send>>,
    at: u64,
    to: u64,
    /// The block of lines that was returned last, if it was longer than the read buffer.
    long: Vec<u8>,
    /// The length of the last block of lines, if it came from the read buffer. `next` first consumes it.
    used: usize,
}

impl Lines {
    const BUFFER_BYTES: usize = 1 << 20;

    fn open(path: &str, version: &str, from: u64, to: u64) -> std::io::Result<Self> {
        let path = Path::new(path);
        let coding = FileEncoding::detect(path, None)?;
        if to == UNKNOWN {
            let file = BufReader::with_capacity(Self::BUFFER_BYTES, coding.open(path, Some(version))?);
            return Ok(Lines { file, at: 0, to, long: vec![], used: 0 });
        }
        // A line that begins before `from` belongs to the previous split. So start at `from - 1`, and skip
        // past the first line break. If a line begins exactly at `from`, this skips only that one byte.
        let file = coding.open_part(path, from.saturating_sub(1), u64::MAX, Some(version))?;
        let mut file = BufReader::with_capacity(Self::BUFFER_BYTES, file);
        let at = if from > 0 { from - 1 + file.skip_until(b'\n')? as u64 } else { coding.mark_bytes() };
        Ok(Lines { file, at, to, long: vec![], used: 0 })
    }

    /// Returns the next lines, and the offset at which they begin.
    fn next(&mut self) -> std::io::Result<Option<(u64, &[u8])>> {
        self.file.consume(std::mem::take(&mut self.used));
        if self.at >= self.to {
            return Ok(None);
        }
        let at = self.at;
        let buffer = self.file.fill_buf()?;
        if buffer.is_empty() && self.to == UNKNOWN {
            return Ok(None);
        }
        if buffer.is_empty() {
            return Err(std::io::Error::other("became shorter while it was read"));
        }
        // Lines that begin at `to` or later belong to the next split. A line that crosses `to` is read whole.
        let ours = usize::try_from(self.to - at).unwrap_or(usize::MAX).min(buffer.len());
        let end = match memchr::memchr(b'\n', &buffer[ours - 1..]) {
            Some(length) => Some(ours + length),
            None => memchr::memrchr(b'\n', &buffer[..ours]).map(|last| last + 1),
        };
        if let Some(end) = end {
            self.used = end;
            self.at += end as u64;
            return Ok(Some((at, &self.file.buffer()[..end])));
        }
        self.long.clear();
        self.at += self.file.read_until(b'\n', &mut self.long)? as u64;
        Ok(Some((at, &self.long)))
    }
}
