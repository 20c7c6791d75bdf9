//! Reads the replies of a source or a cache, and words errors.

use quorate_client::ClientError;
use quorate_resp::Frame;

pub(crate) type Result<T = ()> = std::result::Result<T, ClientError>;

/// An error names at most this many keys.
pub(crate) const MAX_NAMED: usize = 20;

pub(crate) const NOT_READY: &str = "a shard of the cache has not received its slots (see `quorate status`)";

pub(crate) fn failure(text: impl Into<String>) -> ClientError {
    ClientError::Input(text.into())
}

/// Returns the beginning of a key in a form that is safe for a terminal.
pub(crate) fn quoted(key: &[u8]) -> String {
    format!("\"{}\"", key[..key.len().min(200)].escape_ascii())
}

pub(crate) fn text(frame: &Frame) -> String {
    match frame {
        Frame::Status(bytes) | Frame::Bulk(bytes) | Frame::Error(bytes) => {
            String::from_utf8_lossy(bytes).into()
        }
        _ => String::new(),
    }
}

pub(crate) fn elements(frame: &Frame) -> &[Frame] {
    if let Frame::Array(elements) = frame { elements } else { &[] }
}

/// The reply to `INFO`.
pub(crate) struct Info(pub String);

impl Info {
    pub fn field(&self, name: &str) -> Option<&str> {
        self.0.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
    }

    pub fn number(&self, name: &str) -> Option<u64> {
        self.field(name)?.parse().ok()
    }

    /// Returns (database number, key count) for each database that has keys.
    pub fn databases(&self) -> Vec<(u64, u64)> {
        let database = |line: &str| {
            let (db, counts) = line.strip_prefix("db")?.split_once(':')?;
            let count = counts.split(',').find_map(|it| it.strip_prefix("keys="))?;
            Some((db.parse().ok()?, count.parse().ok()?))
        };
        self.0.lines().filter_map(database).collect()
    }

    pub fn keys(&self) -> u64 {
        self.databases().iter().fold(0, |sum, (_, keys)| sum.saturating_add(*keys))
    }
}
