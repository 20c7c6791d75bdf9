//! The shuffle between a map command and a reduce command.
//!
//! A map command that counts something, such as words, writes the same lines many times. So duplicates are
//! replaced by a count before the shuffle and restored after the sort, and far fewer lines are sent and
//! sorted.

use std::sync::Arc;

use crate::dataset::Dataset;
use crate::encode::{Encoder, decode};
use crate::node::Node;
use crate::row::{Row, Text};
use crate::stage::{Input, Task};
use crate::step::{Flow, Step};
use crate::table::Table;

/// The hash table that counts duplicate lines is flushed when it holds this many distinct lines.
const COUNTED_LINES: usize = 1 << 18;

/// The text before a line's first tab, and the text after it if the line has a tab.
type Split = (Text, Option<Text>);

impl Dataset<Text> {
    /// Brings the lines of a key together, and sorts each partition by key and value. As in Hadoop Streaming,
    /// a line's key ends at its first tab.
    #[track_caller]
    pub fn sort_lines(&self) -> Dataset<Text> {
        let step = Step::here("sort_lines");
        let produce = self.produce.clone();
        let counted = self.stage::<(Split, u64)>(Some(step), move |task, inputs, out| {
            let mut table = Table::new(task, step.name);
            let mut lines = 0;
            let mut is_counting = true;
            produce(task, inputs, &mut |line| {
                if !is_counting {
                    return send(line, 1, out);
                }
                table.add(line, 1, |a, b| a + b);
                lines += 1;
                if table.len() < COUNTED_LINES && !table.is_full() {
                    return Ok(());
                }
                // Keep counting only if there were at least twice as many lines as distinct lines. Otherwise
                // counting costs more than it saves.
                is_counting = std::mem::take(&mut lines) >= 2 * table.len();
                table.drain().try_for_each(|(line, count)| send(line, count, out))
            })?;
            table.drain().try_for_each(|(line, count)| send(line, count, out))
        });
        let shuffled = Arc::new(Node::Shuffle { keys: 1, partitions: None, input: counted });
        let sorted = Arc::new(Node::Sort { columns: 0..Split::width(), input: shuffled });
        Dataset::new(&self.engine, vec![sorted], step, Arc::new(repeat))
    }
}

/// Reads the sorted lines with their counts, and passes each line to `sink` `count` times.
fn repeat(_: &Task, inputs: &mut [Input], sink: &mut dyn FnMut(Text) -> Flow) -> Flow {
    while let Some(batch) = inputs[0].next()? {
        decode(&batch, 0, &mut |((key, value), count): (Split, u64)| {
            let line = match value {
                Some(value) => key + "\t" + &value,
                None => key,
            };
            std::iter::repeat_n(line, count as usize).try_for_each(&mut *sink)
        })?;
    }
    Ok(())
}

fn send(line: Text, count: u64, out: &mut Encoder<(Split, u64)>) -> Flow {
    let split = match line.split_once('\t') {
        Some((key, value)) => (Text::new(key), Some(Text::new(value))),
        None => (line, None),
    };
    out.push(&(split, count))
}
