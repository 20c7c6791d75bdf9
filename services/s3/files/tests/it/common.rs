//! A bucket in memory.

use quorate_files::{
    Answer, Attributes, Blob, BlobId, Command, Condition, Content, Error, NewObject, Object, Operation,
    Outcome, Query, bucket,
};
use quorate_kv::{MemoryStorage, State};

/// The default timestamp of commands.
pub const START_MS: u64 = 1_700_000_000_000;

pub struct Bucket(pub State<MemoryStorage>);

impl Bucket {
    pub fn new() -> Self {
        Bucket(State::restore(MemoryStorage::default()))
    }

    pub fn apply(&mut self, command: Command) -> Result<Outcome, Error> {
        self.apply_at(command, START_MS)
    }

    /// Applies a command. Also checks that it creates at most one revision, and none if it fails.
    pub fn apply_at(&mut self, command: Command, time_ms: u64) -> Result<Outcome, Error> {
        let before = self.0.revision();
        let outcome = bucket::apply(&mut self.0, 1, time_ms, command);
        assert!(self.0.revision() - before <= i64::from(outcome.is_ok()), "{outcome:?}");
        while self.0.compact_step(100) {}
        outcome
    }

    pub fn change(&mut self, operation: Operation) -> Result<(), Error> {
        self.apply(Command::Change(vec![operation])).map(drop)
    }

    pub fn query(&self, query: Query) -> Result<Answer, Error> {
        bucket::query(&self.0, &query)
    }

    pub fn object(&self, key: &str) -> Object {
        match self.query(Query::Object { key: key.into(), version: None }) {
            Ok(Answer::Object(object)) => object,
            other => panic!("{key}: {other:?}"),
        }
    }

    /// Returns the nonces of the blobs that the bucket lists, in ascending order.
    pub fn blobs(&self) -> Vec<u64> {
        let (mut nonces, mut after) = (Vec::new(), None);
        while let Ok(Answer::Blobs(page)) = self.query(Query::Blobs { volumes: vec![2, 3, 4], after })
            && let Some((last, _)) = page.last()
        {
            after = Some(*last);
            nonces.extend(page.iter().map(|(blob, _)| blob.nonce));
        }
        nonces.sort_unstable();
        nonces
    }
}

/// Returns a blob with many blocks: a few such blobs fill a page of `Query::Blobs`.
pub fn blob(nonce: u64, epoch: u32) -> Blob {
    Blob { id: BlobId { volume: 2 + (nonce % 3) as u32, epoch, nonce }, size: 1500, block_bytes: 1 }
}

/// Returns a put whose ETag is its blob's nonce.
pub fn put(key: &str, blob: Blob, condition: Condition) -> Operation {
    let (etag, content) = (blob.id.nonce.to_string(), Content::Blob(blob));
    Operation::Put {
        key: key.into(),
        object: NewObject { etag, attributes: Attributes::default(), content },
        condition,
    }
}
