//! Multipart uploads. A part is a blob with a record of its own; completing the upload moves all the parts'
//! blobs into the object's record.
//!
//! A part is dropped only when a command replaces it or ends its upload. A request to complete the upload
//! succeeds only if every part in the request still has the ETag that the client gives for it.
//!
//! An upload can get a key after it has begun. Parts that are stored or in transit by then stay plaintext,
//! and [`PLAIN_PARTS`] names them. Such a part never replaces an encrypted one, of which the client has
//! been told.

use alloc::string::String;
use alloc::vec::Vec;

use super::change::Change;
use super::keys;
use super::versions::check_key;
use crate::command::{Changed, Completion, NewObject};
use crate::error::Error;
use crate::object::{Attributes, Content, Object, Part, Upload};
use crate::system::{ENCRYPTION, MAX_PARTS, PLAIN_PARTS};

impl Change<'_> {
    pub fn begin_upload(&mut self, name: &str, attributes: Attributes) -> Result<u64, Error> {
        check_key(name.as_bytes())?;
        let upload = Upload { id: self.sequence(), began_ms: self.time_ms, attributes };
        self.put(keys::upload(name.as_bytes(), upload.id), &upload);
        Ok(upload.id)
    }

    pub fn encrypt_upload(&mut self, name: &str, id: u64, encryption: String) -> Result<(), Error> {
        let key = keys::upload(name.as_bytes(), id);
        let mut upload: Upload = self.get(&key)?.ok_or(Error::NoSuchUpload)?;
        if upload.attributes.system(ENCRYPTION).is_some() {
            return Ok(());
        }
        upload.attributes.set_system(ENCRYPTION, Some(encryption));
        upload.attributes.set_system(PLAIN_PARTS, Some(String::new()));
        for key in self.keys(&keys::parts(id), usize::MAX) {
            let part: Part = self.get(&key)?.ok_or(Error::Damaged)?;
            upload.attributes.set_part_plain(checked_number(&part)?, true);
        }
        self.put(key, &upload);
        Ok(())
    }

    /// `has_late_key` says that the part is encrypted with the key from `encrypt_upload`.
    pub fn put_part(&mut self, name: &str, upload: u64, part: Part, has_late_key: bool) -> Result<(), Error> {
        let upload_key = keys::upload(name.as_bytes(), upload);
        let mut begun: Upload = self.get(&upload_key)?.ok_or(Error::NoSuchUpload)?;
        let key = keys::part(upload, part.number);
        let old = self.get::<Part>(&key)?;
        let attributes = &mut begun.attributes;
        if attributes.system(PLAIN_PARTS).is_some()
            && attributes.is_part_encrypted(part.number) != has_late_key
        {
            if old.is_some() && !has_late_key {
                return Err(Error::UploadExpired);
            }
            attributes.set_part_plain(checked_number(&part)?, !has_late_key);
            self.put(upload_key, &begun);
        }
        if let Some(old) = old {
            self.refer(&[old.blob], -1);
        }
        self.refer(&[part.blob], 1);
        self.put(key, &Part { modified_ms: self.time_ms, ..part });
        Ok(())
    }

    /// Removes a multipart upload and its parts, and returns them.
    pub fn end_upload(&mut self, name: &str, id: u64) -> Result<(Upload, Vec<Part>), Error> {
        let key = keys::upload(name.as_bytes(), id);
        let upload = self.get(&key)?.ok_or(Error::NoSuchUpload)?;
        self.remove(key);
        let mut parts = Vec::new();
        for key in self.keys(&keys::parts(id), usize::MAX) {
            let part: Part = self.get(&key)?.ok_or(Error::Damaged)?;
            self.refer(&[part.blob], -1);
            self.remove(key);
            parts.push(part);
        }
        Ok((upload, parts))
    }

    pub fn complete(&mut self, completion: Completion) -> Result<Changed, Error> {
        let Completion { key, upload, parts, etag, checksum, condition } = completion;
        if let Some(latest) = self.get::<Object>(&keys::latest(key.as_bytes()))?
            && matches!(latest.content, Content::Parts { upload: made_of, .. } if made_of == upload)
            && latest.summary.etag == etag
        {
            return Ok(self.changed(&latest.summary));
        }
        let (begun, uploaded) = self.end_upload(&key, upload)?;
        let named = |(number, etag): (u32, _)| {
            let part = &uploaded[uploaded.binary_search_by_key(&number, |part| part.number).ok()?];
            (part.etag == etag).then_some(part)
        };
        let parts: Vec<&Part> =
            parts.into_iter().map(named).collect::<Option<_>>().ok_or(Error::InvalidPart)?;
        let blobs = parts.iter().map(|part| part.blob).collect();
        let mut attributes = Attributes { checksum, ..begun.attributes };
        attributes.record_parts(&parts);
        let object = NewObject { etag, attributes, content: Content::Parts { upload, blobs } };
        self.write(key.as_bytes(), Some(object), &condition)
    }
}

fn checked_number(part: &Part) -> Result<u32, Error> {
    Some(part.number).filter(|number| *number <= MAX_PARTS).ok_or(Error::InvalidPart)
}
