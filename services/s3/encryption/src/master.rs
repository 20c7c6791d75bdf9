//! The file of master keys: one key in base64 on each line, the newest first. `#` begins a comment.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::RwLock;

use crate::{Error, Key};

/// A member's master keys with their ids. Clones share them. The default has no keys.
#[derive(Clone, Default)]
pub struct MasterKeys {
    path: Option<PathBuf>,
    keys: Arc<RwLock<Vec<(String, Key)>>>,
}

/// Parses a file of master keys, one per line, and returns each key with its id. An error never quotes a
/// line, which might be a key with a typo.
pub fn parse(text: &str) -> io::Result<Vec<(String, Key)>> {
    let invalid = |why: &str| {
        let advice = "a master key is 32 bytes in base64, as `openssl rand -base64 32` prints them";
        io::Error::new(io::ErrorKind::InvalidData, format!("{why}: {advice}"))
    };
    let lines = text.lines().map(|line| line.split('#').next().unwrap_or_default().trim());
    let mut keys = Vec::new();
    for (at, line) in lines.enumerate().filter(|(_, line)| !line.is_empty()) {
        let key = Key::from_base64(line).ok_or_else(|| invalid(&format!("line {} is not a key", at + 1)))?;
        keys.push((key.fingerprint("master key id", 8), key));
    }
    if keys.is_empty() { Err(invalid("the file has no key")) } else { Ok(keys) }
}

impl MasterKeys {
    pub fn load(path: &Path) -> io::Result<MasterKeys> {
        let keys = MasterKeys { path: Some(path.into()), keys: Arc::default() };
        keys.reload().map(|_| keys)
    }

    /// Reads the file again, and returns true if its keys have changed. After an error, the old keys stay.
    pub fn reload(&self) -> io::Result<bool> {
        let Some(path) = &self.path else { return Ok(false) };
        let before = self.ids();
        let keys = parse(&std::fs::read_to_string(path)?)?;
        *self.keys.write() = keys;
        Ok(self.ids() != before)
    }

    /// Returns the keys' ids in the order of the file. An id is derived from its key, and is not secret.
    pub fn ids(&self) -> Vec<String> {
        self.keys.read().iter().map(|(id, _)| id.clone()).collect()
    }

    pub(crate) fn get(&self, id: &str) -> Result<Key, Error> {
        let key = self.keys.read().iter().find(|(own, _)| own == id).map(|(_, key)| key.clone());
        key.ok_or_else(|| Error::MissingMasterKey(id.into()))
    }
}
