//! The inputs that wait for a cache. A connection has at most one call here, and entries are dropped when
//! there are too many, since the cache can read them from its journal.

use parking_lot::Mutex;
use quorate_cache::{Content, Entry, Event, Input, Request};
use tokio::sync::Notify;

const MAX_ENTRY_BYTES: usize = 16 << 20;

/// Inputs of more than this size take too long for a thread that serves connections.
pub const LONG_BYTES: usize = 512 << 10;

/// The most inputs that a running script looks at in one pause.
const MAX_SIFTED: usize = 256;

#[derive(Default)]
pub struct Inbox {
    queue: Mutex<Queue>,
    /// Wakes the cache's task when it has work to do.
    pub due: Notify,
}

#[derive(Default)]
struct Queue {
    /// The inputs that [`Inbox::sift`] has kept. They precede `inputs`.
    sifted: Vec<Input>,
    inputs: Vec<Input>,
    entry_bytes: usize,
    /// The size of the pieces of an unfinished batch. They are all replayed with the last one.
    batch_bytes: usize,
    is_long: bool,
}

impl Queue {
    fn rewind(&mut self) {
        if !self.sifted.is_empty() {
            self.sifted.append(&mut self.inputs);
            self.inputs = std::mem::take(&mut self.sifted);
        }
    }

    fn push(&mut self, input: Input) {
        self.is_long |= match &input {
            Input::Journal(Event::Appended { offset, end, entry }) => {
                self.count((end - offset) as usize, entry)
            }
            Input::Request(_, Request::Call(call)) => call.requests.len() > LONG_BYTES,
            // These may roll back or drop a table.
            Input::Journal(Event::Role { .. }) | Input::Restored => true,
            _ => false,
        };
        self.inputs.push(input);
    }

    /// Accounts for a new journal entry, after dropping the queued ones if they exceed `MAX_ENTRY_BYTES`.
    /// Returns true if the queued entries now take long to replay.
    fn count(&mut self, bytes: usize, entry: &Entry) -> bool {
        if self.entry_bytes > MAX_ENTRY_BYTES {
            for inputs in [&mut self.sifted, &mut self.inputs] {
                inputs.retain(|input| !matches!(input, Input::Journal(Event::Appended { .. })));
            }
            self.entry_bytes = 0;
        }
        self.entry_bytes += bytes + size_of::<Input>();
        let is_long = self.entry_bytes + self.batch_bytes > LONG_BYTES;
        let is_piece = matches!(entry, Entry::Numbered { content: Content::Piece(_), .. });
        self.batch_bytes = if is_piece { self.batch_bytes + bytes } else { 0 };
        is_long
    }
}

impl Inbox {
    pub fn push(&self, inputs: impl IntoIterator<Item = Input>) {
        let mut queue = self.queue.lock();
        inputs.into_iter().for_each(|input| queue.push(input));
        drop(queue);
        self.due.notify_one();
    }

    pub fn is_empty(&self) -> bool {
        let queue = self.queue.lock();
        queue.inputs.is_empty() && queue.sifted.is_empty()
    }

    /// Lets `visit` drop or replace the next inputs that it has not seen. It sees none after a change of the
    /// replica's role. The caller must hold the cache's lock.
    pub fn sift(&self, from_start: bool, visit: &mut dyn FnMut(Input) -> Option<Input>) {
        let mut queue = self.queue.lock();
        if from_start {
            queue.rewind();
        }
        let keeps_role =
            |input: &&Input| !matches!(input, Input::Journal(Event::Role { .. }) | Input::Restored);
        let count = queue.inputs.iter().take(MAX_SIFTED).take_while(keeps_role).count();
        let batch = Vec::from_iter(queue.inputs.drain(..count));
        drop(queue);
        let kept = Vec::from_iter(batch.into_iter().filter_map(visit));
        self.queue.lock().sifted.extend(kept);
    }

    /// Removes all inputs. Returns `None` instead if they would take long and `may_take_long` is false.
    pub fn take(&self, may_take_long: bool) -> Option<Vec<Input>> {
        let mut queue = self.queue.lock();
        queue.rewind();
        let empty = Queue { batch_bytes: queue.batch_bytes, ..Queue::default() };
        (may_take_long || !queue.is_long).then(|| std::mem::replace(&mut *queue, empty).inputs)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sifting_keeps_the_order_and_stops_at_a_change_of_role() {
        let inbox = Inbox::default();
        inbox.push([Input::LinkClosed(1), Input::LinkClosed(2), Input::Restored, Input::LinkClosed(3)]);
        inbox.sift(false, &mut |input| matches!(input, Input::LinkClosed(2)).then_some(input));
        inbox.sift(false, &mut |_| None);
        let inputs = inbox.take(true).expect("the inputs");
        assert!(matches!(inputs[..], [Input::LinkClosed(2), Input::Restored, Input::LinkClosed(3)]));
    }

    #[test]
    fn a_full_inbox_drops_only_older_entries() {
        let appended = |offset, end| Input::Journal(Event::Appended { offset, end, entry: Entry::Noop });
        let full = MAX_ENTRY_BYTES as u64;
        let inbox = Inbox::default();
        inbox.push([appended(0, full), Input::LinkClosed(1), appended(full, full + 1)]);
        assert!(inbox.take(false).is_none());
        let inputs = inbox.take(true).expect("the inputs");
        assert!(matches!(
            inputs[..],
            [Input::LinkClosed(1), Input::Journal(Event::Appended { offset: 1.., .. })]
        ));
    }
}
