//! Writes an object: in a single request if it is small, and as a multipart upload if it is large.
//!
//! One part is sent while the next is filled, so two parts are in memory at a time. The object exists only
//! after [`Upload::finish`].

use std::io::{self, Write};

use object_store::multipart::{MultipartStore, PartId};

use crate::s3::location::Location;
use crate::s3::request::Pending;

/// The initial size of a part of a multipart upload. An object has at most 10,000 parts, so the size grows by
/// this much after every 1,000 parts. That allows objects of up to 429 GiB.
const PART_BYTES: usize = 8 << 20;

pub struct Upload {
    location: Location,
    buffer: Vec<u8>,
    /// The id of the multipart upload, while it is neither complete nor aborted.
    id: Option<String>,
    sent: Vec<PartId>,
    sending: Option<Pending<PartId>>,
}

impl Upload {
    pub fn new(location: Location) -> Self {
        Upload { location, buffer: vec![], id: None, sent: vec![], sending: None }
    }

    /// Completes the upload, and returns the name of the object.
    pub fn finish(mut self) -> io::Result<String> {
        if self.id.is_none() {
            self.location.put(std::mem::take(&mut self.buffer))?;
        } else {
            let id = self.send_part()?;
            self.wait_for_part()?;
            let parts = std::mem::take(&mut self.sent);
            self.location
                .request(|store, key| async move { store.complete_multipart(&key, &id, parts).await })?;
            self.id = None;
        }
        Ok(self.location.name().to_owned())
    }

    fn part_bytes(&self) -> usize {
        PART_BYTES * (1 + (self.sent.len() + usize::from(self.sending.is_some())) / 1000)
    }

    fn wait_for_part(&mut self) -> io::Result<()> {
        self.sent.extend(self.sending.take().map(Pending::wait).transpose()?);
        Ok(())
    }

    /// Starts sending the buffer as the next part of the multipart upload, which it creates if necessary.
    /// Returns the upload's id.
    fn send_part(&mut self) -> io::Result<String> {
        self.wait_for_part()?;
        let id = match self.id.clone() {
            Some(id) => id,
            None => self.location.request(|store, key| async move { store.create_multipart(&key).await })?,
        };
        self.id = Some(id.clone());
        let (upload, number, bytes) = (id.clone(), self.sent.len(), std::mem::take(&mut self.buffer));
        let Location { server, store, key, .. } = self.location.clone();
        self.sending = Some(Pending::start(async move {
            store.put_part(&key, &upload, number, bytes.into()).await.map_err(|error| server.explain(error))
        })?);
        Ok(id)
    }
}

impl Write for Upload {
    /// Appends bytes. A full buffer is sent only when more data arrives, so the last part is never empty.
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.buffer.len() == self.part_bytes() && !bytes.is_empty() {
            self.send_part()?;
        }
        let length = bytes.len().min(self.part_bytes() - self.buffer.len());
        self.buffer.extend_from_slice(&bytes[..length]);
        Ok(length)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        self.sending = None;
        if let Some(id) = self.id.take() {
            // If this fails, the parts stay until the bucket's rule for incomplete uploads removes them.
            let _ = self.location.request(|store, key| async move { store.abort_multipart(&key, &id).await });
        }
    }
}
