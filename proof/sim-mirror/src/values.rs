//! A client's put or get, and the checks of its answer.

use quorate_mirror::{ALL_PIECES, Digest, Event, File, Name, Outcome, PIECE_BYTES, Record, RequestId};

use crate::disk::Content;
use crate::host::Host;
use crate::request::{Client, Kind, Next, Put};

impl Host<'_> {
    fn put(&mut self, id: RequestId) -> Option<&mut Put> {
        match &mut self.node.process.requests.get_mut(&id)?.kind {
            Kind::Put(put) => Some(put),
            _ => None,
        }
    }

    pub fn begin_put(&mut self, client: Client, name: Name, digest: Digest, size: u64) {
        let id = self.open(client, Kind::Put(Put { name, digest, size, received: 0, time_us: 0 }));
        self.receive_value(id);
        self.settle();
    }

    /// Asks for room for the next piece of a value, or reports that the value is whole.
    pub fn receive_value(&mut self, request: RequestId) {
        if self.env.now < self.node.disk.full_until {
            self.tell(Event::DiskFull);
            return self.answer(request, "puts refused");
        }
        let time_us = self.env.now + self.node.wall_clock_offset_us;
        let Some(put) = self.put(request) else { return };
        put.time_us = time_us;
        let Put { name, digest, size, received, .. } = *put;
        if received < size {
            return self.tell(Event::Reserve { request, bytes: PIECE_BYTES.min(size - received) });
        }
        self.history.puts.insert((name, digest, size));
        self.tell(Event::Put { request, name, digest, size, time_us });
    }

    pub fn reserved(&mut self, id: RequestId) {
        let Some(request) = self.node.process.requests.get_mut(&id) else { return };
        request.after_piece(Next::ReceiveValue, self.env.now);
        if let Some(put) = self.put(id) {
            put.received = put.size.min(put.received + PIECE_BYTES);
        }
    }

    pub fn keep_value(&mut self, id: RequestId, file: File) {
        let Some(put) = self.put(id) else { return };
        put.received = 0;
        let sent = File::of_value(put.digest, put.size);
        for index in 0..sent.piece_count() {
            self.node.disk.write(file.piece(index), Content::of(sent, index));
        }
    }

    pub fn end_put(&mut self, id: RequestId, put: Put, outcome: Outcome) {
        match outcome {
            Outcome::Complete => {
                let newest = self.history.acknowledged.entry(put.name).or_default();
                *newest = put.time_us.max(*newest);
                self.answer(id, "puts acknowledged");
            }
            Outcome::NoRoom if self.history.may_lose_values => self.answer(id, "puts refused"),
            _ => self.fail("PutAccepted", format!("{id:?} ends with {outcome:?}")),
        }
    }

    /// Writes a record to the disk. Fails the run if it replaces a newer record whose value is still there.
    pub fn save_record(&mut self, record: Record) {
        if let Some(newer) = self.node.disk.records.insert(record.name, record)
            && newer > record
            && self.node.disk.has_all_of(newer.file())
        {
            self.fail(
                "NewestWins",
                format!("a record of {} us replaces one of {} us", record.time_us, newer.time_us),
            );
        }
    }

    pub fn begin_get(&mut self, client: Client, name: Name) {
        let acknowledged = self.history.acknowledged.get(&name).copied();
        let request = self.open(client, Kind::Get { name, acknowledged });
        self.tell(Event::Get { request, name, pieces: ALL_PIECES });
        self.settle();
    }

    pub fn found(&mut self, id: RequestId, record: Record) {
        let file = record.file();
        for piece in (0..file.piece_count()).map(|index| file.piece(index)) {
            let Some(content) = self.read_piece(id, piece) else { return };
            if content.piece != piece || content.is_damaged {
                self.fail("WholeValue", format!("{id:?} gets bytes that are not of its value"));
            }
        }
        if let Some(request) = self.node.process.requests.get_mut(&id) {
            request.after_piece(Next::SendValue(record), self.env.now);
        }
    }

    pub fn end_get(&mut self, id: RequestId, found: Option<Record>) {
        let Kind::Get { name, acknowledged } = self.node.process.requests[&id].kind else {
            return self.fail("HostContract", format!("{id:?} is no get"));
        };
        if found.is_some_and(|record| !self.history.puts.contains(&(name, record.digest, record.size))) {
            self.fail("WholeValue", format!("{id:?} gets a value that was never put under its name"));
        }
        if self.history.expects_newest && found.map(|record| record.time_us) < acknowledged {
            self.fail("NewestWins", format!("{id:?} misses an acknowledged put, although nothing fails"));
        }
        self.history.answers.entry(name).or_default().insert(found);
        self.answer(id, if found.is_some() { "values found" } else { "values missing" });
    }
}
