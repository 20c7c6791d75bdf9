//! Topics that follow those of another cluster. Such a topic's origin is a prefix and then its source.
//!
//! A topic follows from its creation, and never begins again. So a stale catalog cannot admit a producer, or
//! retention, too early.

use bytes::Bytes;

use super::{Catalog, Entry, Touched};
use crate::error::Error;
use crate::topic::TopicId;

const FOLLOWING: &[u8] = b"is following ";
const ENDED: &[u8] = b"has followed ";

pub(super) fn origin(source: &str) -> Bytes {
    [FOLLOWING, source.as_bytes()].concat().into()
}

impl Catalog {
    pub fn is_followed(&self, id: TopicId) -> bool {
        self.entry(id).and_then(|it| it.origin.as_ref()).is_some_and(|it| it.starts_with(FOLLOWING))
    }

    /// Checks that a client may change a topic's settings or partitions.
    ///
    /// # Errors
    /// Fails for a followed topic: other settings could remove records, and more partitions would move keys.
    pub fn check_not_followed(&self, id: TopicId) -> Result<(), Error> {
        if self.is_followed(id) { Err(Error::TopicIsFollowed) } else { Ok(()) }
    }

    /// Returns the source that a topic follows, or has followed.
    pub fn source(&self, id: TopicId) -> Option<&str> {
        let origin = self.entry(id)?.origin.as_ref()?;
        str::from_utf8(origin.strip_prefix(FOLLOWING).or(origin.strip_prefix(ENDED))?).ok()
    }

    pub(super) fn unfollow(&mut self, id: TopicId) -> Result<Touched, Error> {
        let (entry, source) = self.undeleted(id).zip(self.source(id)).ok_or(Error::NoSuchTopic)?;
        let ended = Entry { origin: Some([ENDED, source.as_bytes()].concat().into()), ..entry.clone() };
        self.insert(ended);
        Ok(Touched::Topics([id].into()))
    }
}
