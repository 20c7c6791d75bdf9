//! The authorities of a member: one, or two while the first is being replaced.
//!
//! Several files change at each step, and a crash may fall between any two. So `rotation.pem` has both
//! authorities and says which one signs. It is written first and removed last, and while it exists the other
//! files are derived from it at each start. The new authority comes first in it, so that OpenSSL can sign
//! clients' certificates with that file.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::{ClusterAuthority, Folder, PEM_END};
use crate::issue::write;
use crate::{TlsError, files};

const OLD_SIGNS: &str = "# The old authority, which still signs.\n";
const NEW_SIGNS: &str = "# The old authority, which no longer signs.\n";

#[derive(Clone)]
pub struct Authorities {
    newest: Arc<ClusterAuthority>,
    old: Option<Arc<ClusterAuthority>>,
    is_old_signing: bool,
}

impl Folder {
    fn rotation(&self) -> PathBuf {
        self.0.join("rotation.pem")
    }
}

impl From<ClusterAuthority> for Authorities {
    fn from(authority: ClusterAuthority) -> Self {
        Authorities { newest: Arc::new(authority), old: None, is_old_signing: false }
    }
}

impl Authorities {
    /// Reads the authorities of a member, and completes a step that was interrupted.
    ///
    /// # Errors
    /// Fails if a file cannot be read, used or written.
    pub fn open(folder: &Folder) -> Result<Self, TlsError> {
        let path = folder.rotation();
        match files::read(&path) {
            Err(TlsError::Read { error, .. }) if error.kind() == ErrorKind::NotFound => {
                let only = Authorities::from(ClusterAuthority::load(&folder.authority())?);
                only.save_issuers(folder).map(|()| only)
            }
            read => {
                let both = Authorities::from_rotation(&String::from_utf8_lossy(&read?), &path)?;
                both.save(folder).map(|()| both)
            }
        }
    }

    /// Reads what [`rotation`](Self::rotation) has returned. Errors name `origin`.
    ///
    /// # Errors
    /// Fails if the text does not have two authorities with their keys.
    pub fn from_rotation(text: &str, origin: &Path) -> Result<Self, TlsError> {
        let is_old_signing = text.contains(OLD_SIGNS);
        let parts = text.split_once(if is_old_signing { OLD_SIGNS } else { NEW_SIGNS });
        let (newest, old) = parts.ok_or_else(|| files::content(origin, "it lacks the old authority"))?;
        let parse = |text| ClusterAuthority::from_pem(text, origin).map(Arc::new);
        Ok(Authorities { newest: parse(newest)?, old: Some(parse(old)?), is_old_signing })
    }

    /// Returns the content of `rotation.pem`, if there are two authorities.
    pub fn rotation(&self) -> Option<String> {
        let separator = if self.is_old_signing { OLD_SIGNS } else { NEW_SIGNS };
        Some(self.newest.to_pem() + separator + &self.old.as_ref()?.to_pem())
    }

    pub fn newest(&self) -> &ClusterAuthority {
        &self.newest
    }

    pub fn signer(&self) -> &Arc<ClusterAuthority> {
        self.old.as_ref().filter(|_| self.is_old_signing).unwrap_or(&self.newest)
    }

    /// Returns the trusted authorities, the signer first.
    fn all(&self) -> impl Iterator<Item = &Arc<ClusterAuthority>> {
        let other = if self.is_old_signing { Some(&self.newest) } else { self.old.as_ref() };
        [self.signer()].into_iter().chain(other)
    }

    /// Returns the content of `ca.pem`, which clients trust.
    pub fn bundle(&self) -> String {
        self.all().map(|authority| authority.chain()).collect()
    }

    /// Returns these authorities with `next` trusted beside the signer, in place of any other.
    pub fn trusting(&self, next: ClusterAuthority) -> Self {
        Authorities { newest: Arc::new(next), old: Some(Arc::clone(self.signer())), is_old_signing: true }
    }

    /// Returns these authorities with the newest as the signer.
    pub fn switched(&self) -> Self {
        Authorities { is_old_signing: false, ..self.clone() }
    }

    /// Returns the newest authority alone.
    pub fn retired(&self) -> Self {
        Authorities { old: None, ..self.switched() }
    }

    /// Writes the files that differ.
    ///
    /// # Errors
    /// Fails if a file cannot be written. The call can be repeated.
    pub fn save(&self, folder: &Folder) -> Result<(), TlsError> {
        let rotation = self.rotation();
        rotation.iter().try_for_each(|text| update(&folder.rotation(), text, 0o600))?;
        update(&folder.authority().key_file, &self.signer().key(), 0o600)?;
        update(&folder.authority().cert_file, &self.bundle(), 0o644)?;
        self.save_issuers(folder)?;
        if rotation.is_some() {
            return Ok(());
        }
        let removed = match std::fs::remove_file(folder.rotation()) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
            _ => std::fs::File::open(&folder.0).and_then(|directory| directory.sync_all()),
        };
        removed.map_err(|error| TlsError::Write { path: folder.rotation(), error })
    }

    fn save_issuers(&self, folder: &Folder) -> Result<(), TlsError> {
        let own = self.all().filter_map(|authority| authority.chain().split_inclusive(PEM_END).next());
        update(&folder.issuer(), &own.flat_map(|own| [own, "\n"]).collect::<String>(), 0o644)
    }
}

/// Writes a file, unless it is up to date. So a member starts on a full disk.
fn update(path: &Path, text: &str, mode: u32) -> Result<(), TlsError> {
    let is_saved = files::read(path).is_ok_and(|saved| saved == text.as_bytes());
    if is_saved { Ok(()) } else { write(path, text, mode) }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    /// The files in the order in which a step writes them.
    const FILES: [&str; 4] = ["rotation.pem", "ca-key.pem", "ca.pem", "issuer.pem"];

    fn content(folder: &Folder) -> BTreeMap<&'static str, Vec<u8>> {
        FILES.iter().filter_map(|name| Some((*name, std::fs::read(folder.0.join(name)).ok()?))).collect()
    }

    #[test]
    fn a_step_that_a_crash_interrupts_is_done_whole_or_not_at_all() {
        let [first, second] = [(); 2].map(|()| ClusterAuthority::generate().expect("an authority"));
        let old_key = first.key();
        let before = Authorities::from(first);
        let trusting = before.trusting(second);
        let steps = [before, trusting.clone(), trusting.switched(), trusting.retired()];
        let directory = tempfile::tempdir().expect("a directory");
        let folder = Folder(directory.path().into());
        let saved = steps.map(|step| step.save(&folder).map(|()| content(&folder)).expect("saved"));
        assert!(saved[3].values().all(|text| !String::from_utf8_lossy(text).contains(&old_key)));
        for (before, after) in saved.iter().zip(&saved[1..]) {
            for written in 0..=FILES.len() {
                let crashed = tempfile::tempdir().expect("a directory");
                let folder = Folder(crashed.path().into());
                let replaced = after.iter().filter(|(name, _)| FILES[..written].contains(name));
                for (name, text) in before.iter().chain(replaced) {
                    std::fs::write(folder.0.join(name), text).expect("written");
                }
                Authorities::open(&folder).map(drop).expect("it opens");
                assert!([before, after].contains(&&content(&folder)), "after {written} files");
            }
        }
    }
}
