//! A queue in which a client with little in progress overtakes one with much.
//!
//! This is self-clocked fair queueing (Golestani, 1994) without a table of clients. An item is due at the
//! queue's virtual time plus its client's backlog, so no item is overtaken for ever.

#[derive(Debug, Default)]
pub struct FairQueue<T> {
    /// Each item has the virtual time at which it is due.
    items: Vec<(u64, T)>,
    /// The due time of the first item that has had to wait, or `None` if none waits.
    now: Option<u64>,
}

impl<T> FairQueue<T> {
    /// `backlog` is the size of all that the item's client has in progress, with this item.
    pub fn push(&mut self, item: T, backlog: u64) {
        self.items.push((self.now.unwrap_or(0) + backlog, item));
    }

    /// Removes the items that `admit` accepts. While none has to wait, they keep the order of their arrival.
    pub fn take(&mut self, mut admit: impl FnMut(&T) -> bool) -> Vec<T> {
        if self.now.is_some() {
            self.items.sort_by_key(|(due, _)| *due);
        }
        let mut taken = Vec::with_capacity(self.items.len());
        taken.extend(self.items.extract_if(.., |(_, item)| admit(item)).map(|(_, item)| item));
        self.now = self.items.iter().map(|(due, _)| *due).min();
        taken
    }

    pub fn retain(&mut self, mut keep: impl FnMut(&T) -> bool) {
        self.items.retain(|(_, item)| keep(item));
    }

    pub fn is_empty(&self) -> bool {
        self.items.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_with_one_item_at_a_time_neither_waits_for_a_backlog_nor_starves_it() {
        let mut queue = FairQueue::default();
        (1..=1_000).for_each(|backlog| queue.push('B', backlog));
        queue.push('m', 1);
        let order = String::from_iter((0..3_000).map(|_| {
            let mut has_token = true;
            let client = queue.take(|_| std::mem::take(&mut has_token))[0];
            queue.push(client, if client == 'B' { 1_000 } else { 1 });
            client
        }));
        assert!(!order.contains("BBBBB") && !order.contains("mm"), "{order}");
    }
}
