//! A client's download of a file, and the checks of what the client gets.

use std::ops::Range;

use quorate_mirror::{Event, Failure, File, Outcome, Piece, RequestId};
use quorate_sim_base::plant::{Plant, is_planted};

use crate::count;
use crate::disk::Content;
use crate::host::Host;
use crate::origin::Grant;
use crate::request::{Client, Kind, Next, Read, Request};

impl Read {
    fn is_next(&self, content: Content) -> bool {
        content.piece == self.grant.file.piece(self.pieces.start) && !content.is_damaged
    }

    /// Simulates the digest check: returns true if the delivered pieces plus `last` are the correct file.
    fn has_digest(&self, last: Content) -> bool {
        self.pieces.len() == 1 && self.is_next(last) && !(self.is_mixed || self.is_forged || last.is_forged)
    }
}

impl Host<'_> {
    pub fn begin_read(&mut self, client: Client, object: usize, pieces: Range<u32>) {
        let allowed = self.origin.probe(client.number, object, self.env.now);
        let unprobed = is_planted(Plant::CachedWithoutProbe).then(|| self.cached_version(object)).flatten();
        let Some(grant) = unprobed.map(|file| Grant { client: client.number, object, file }).or(allowed)
        else {
            return count("probes refused", self.env);
        };
        let file = grant.file;
        if allowed.is_none_or(|allowed| allowed.file != file) {
            self.fail(
                "OriginDecides",
                format!("client {} gets a file that the origin withholds", client.number),
            );
        }
        let verify = self.origin.objects[object].has_digest && pieces == (0..file.piece_count());
        let read = Read {
            grant,
            pieces: pieces.clone(),
            verify,
            began_at: self.env.now,
            was_denied: false,
            is_mixed: false,
            is_forged: false,
        };
        let request = self.open(client, Kind::Read(read));
        self.tell(Event::Read { request, file, pieces, verify });
        // A probe is so short that it may be fast even on a slow connection.
        self.tell(Event::Probed { request, piece_ms: 100 });
        self.settle();
    }

    fn cached_version(&self, object: usize) -> Option<File> {
        let mut versions = self.origin.objects[object].versions.iter().copied();
        versions.rfind(|file| self.node.disk.has_all_of(*file))
    }

    pub fn read(&mut self, id: RequestId) -> Option<&mut Read> {
        match &mut self.node.process.requests.get_mut(&id)?.kind {
            Kind::Read(read) => Some(read),
            _ => None,
        }
    }

    pub fn deliver(&mut self, id: RequestId, piece: Piece) {
        if let Some(content) = self.read_piece(id, piece) {
            self.send_piece(id, content, Next::ReportDelivery);
        }
    }

    /// Sends a piece to the client. After the last piece, checks what the client has received, since the
    /// download is then complete, whatever the node does next.
    fn send_piece(&mut self, id: RequestId, content: Content, next: Next) {
        let Some(request) = self.node.process.requests.get_mut(&id) else { return };
        let is_busy = request.next.is_some();
        request.after_piece(next, self.env.now);
        let Some(read) = self.read(id).filter(|read| !is_busy && !read.pieces.is_empty()) else {
            return self.fail("HostContract", format!("{id:?} does not wait for a piece"));
        };
        read.is_mixed |= !read.is_next(content);
        read.is_forged |= content.is_forged;
        read.pieces.start += 1;
        if read.pieces.is_empty() && read.is_mixed {
            self.fail("OneVersion", format!("{id:?} is complete, with bytes that are not of its version"));
        } else if read.pieces.is_empty() && read.verify && read.is_forged {
            self.fail("DigestHolds", format!("{id:?} is complete, but does not have its digest"));
        }
    }

    pub fn verify(&mut self, id: RequestId, piece: Piece) {
        let Some(content) = self.read_piece(id, piece) else { return };
        if let Some(Request { kind: Kind::Read(read), next, .. }) = self.node.process.requests.get_mut(&id) {
            *next = Some((self.env.now, Next::ReportDigest { matches: read.has_digest(content) }));
        }
    }

    pub fn relay_piece(&mut self, id: RequestId) {
        let Some(Request { kind: Kind::Read(read), .. }) = self.node.process.requests.get(&id) else {
            return;
        };
        if read.pieces.is_empty() {
            return self.answer(id, "reads relayed");
        }
        let Ok(content) = self.origin.fetch(read.grant, read.pieces.start, self.env) else {
            return self.answer(id, "reads cut by the origin");
        };
        if read.verify && read.pieces.len() == 1 {
            let matches = read.has_digest(content);
            self.tell(Event::Verified { request: id, matches });
            if !matches {
                return self.end_read(id, Outcome::WrongDigest);
            }
        }
        self.send_piece(id, content, Next::RelayPiece);
    }

    /// Checks that a read fails only for a reason that the origin has given.
    pub fn end_read(&mut self, id: RequestId, outcome: Outcome) {
        let Some(request) = self.node.process.requests.get_mut(&id) else { return };
        let Kind::Read(read) = &request.kind else { return };
        let origin = &self.origin;
        let is_caused_by_origin = |failure| match failure {
            Failure::Denied => read.was_denied,
            Failure::Changed => origin.current(read.grant.object) != read.grant.file,
            Failure::Throttled { .. } | Failure::Broken => read.began_at < origin.throttles_until,
            Failure::Absent | Failure::Corrupt | Failure::Disk | Failure::DiskFull => false,
        };
        let name = match outcome {
            Outcome::Relay => return request.after_piece(Next::RelayPiece, self.env.now),
            Outcome::Complete if read.pieces.is_empty() => "reads complete",
            Outcome::Failed(failure) if is_caused_by_origin(failure) => "reads cut by the origin",
            Outcome::WrongDigest if origin.forged.contains(&read.grant.file.id) => "reads cut by a digest",
            _ => return self.fail("ReadEndsWell", format!("{id:?} ends with {outcome:?} without a reason")),
        };
        self.answer(id, name);
    }
}
