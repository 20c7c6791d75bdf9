//! The member's admin token: a secret in a file, which stands for `root` while authentication is off.
//!
//! It is not replicated, so it is valid only at the members that read the same file. Once authentication is
//! on it replaces no login, and so opens nothing on the disk of a removed member.

use std::fs::DirBuilder;
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

use parking_lot::Mutex;
use quorate_api::ApiError;
use quorate_config::Config;
use sha2::{Digest, Sha256};

use crate::tokens::random_letters;

const MIN_BYTES: usize = 16;

/// The newest logins that are kept.
const MAX_SESSIONS: usize = 256;

/// Only digests are compared, so that the time of a comparison tells nothing about a secret.
type Hash = [u8; 32];

#[derive(Default)]
pub struct AdminToken {
    secret: Option<Hash>,
    /// The tokens of those who have logged in with the secret as their password, the oldest first.
    sessions: Mutex<Vec<Hash>>,
}

fn hash(token: &[u8]) -> Hash {
    Sha256::digest(token).into()
}

fn random_token() -> Result<String, ApiError> {
    Ok(String::from_utf8_lossy(&[random_letters()?.0, random_letters()?.0].concat()).into_owned())
}

impl AdminToken {
    /// Reads or creates the token, and writes `admin.env`. A member must start even on a full disk, so a
    /// failure is only logged, and no token is accepted then.
    pub fn provide(config: &Config) -> AdminToken {
        let file = config.admin_token_file.clone().unwrap_or_else(|| config.data_dir.join("admin.token"));
        let secret = read_or_create(&file)
            .inspect_err(|error| tracing::error!("no admin token is accepted: {}: {error}", file.display()))
            .ok();
        // `quorate init` has written one with a certificate of `root`.
        if config.authority.is_none()
            && let Err(error) = write_environment(config, &file)
        {
            tracing::warn!("admin.env cannot be written: {error}");
        }
        AdminToken { secret, sessions: Mutex::default() }
    }

    pub fn is_valid(&self, token: &[u8]) -> bool {
        let token = hash(token);
        self.secret == Some(token) || self.sessions.lock().contains(&token)
    }

    /// Returns a token that can be ended, if `password` is the secret.
    ///
    /// # Errors
    /// Fails if the operating system cannot supply random numbers.
    pub fn log_in(&self, password: &str) -> Result<Option<String>, ApiError> {
        if self.secret != Some(hash(password.as_bytes())) {
            return Ok(None);
        }
        let token = random_token()?;
        let mut sessions = self.sessions.lock();
        if sessions.len() >= MAX_SESSIONS {
            sessions.remove(0);
        }
        sessions.push(hash(token.as_bytes()));
        Ok(Some(token))
    }

    pub fn log_out(&self, token: &[u8]) {
        let token = hash(token);
        self.sessions.lock().retain(|known| *known != token);
    }
}

/// Returns a complete file beside `path`, which only its owner can read.
fn staged(path: &Path, text: &str) -> io::Result<tempfile::NamedTempFile> {
    let path = std::path::absolute(path)?;
    let folder = path.parent().ok_or(ErrorKind::IsADirectory)?;
    DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
    let mut file = tempfile::NamedTempFile::new_in(folder)?;
    file.write_all(text.as_bytes())?;
    file.as_file().sync_all()?;
    Ok(file)
}

fn read_or_create(path: &Path) -> io::Result<Hash> {
    if !path.try_exists()? {
        let token = random_token().map_err(io::Error::other)?;
        // Of several members that share the file, the first wins.
        if let Err(failure) = staged(path, &format!("{token}\n"))?.persist_noclobber(path)
            && failure.error.kind() != ErrorKind::AlreadyExists
        {
            return Err(failure.error);
        }
    }
    let text = std::fs::read_to_string(path)?;
    let token = text.lines().next().map(str::trim).filter(|token| token.len() >= MIN_BYTES);
    let too_short = || io::Error::other(format!("its first line needs {MIN_BYTES} characters or more"));
    token.map(|token| hash(token.as_bytes())).ok_or_else(too_short)
}

fn write_environment(config: &Config, token_file: &Path) -> io::Result<()> {
    let quoted = |word: String| format!("'{}'", word.replace('\'', r"'\''"));
    let endpoints = Vec::from_iter(config.advertise_client_urls.iter().map(ToString::to_string)).join(",");
    let text = format!(
        "# Load this file with `.` to act as root while authentication is off.\n\
         export ETCDCTL_ENDPOINTS={}\nexport QUORATE_ADMIN_TOKEN_FILE={}\n",
        quoted(endpoints),
        quoted(std::path::absolute(token_file)?.display().to_string())
    );
    let path = config.data_dir.join("admin.env");
    if std::fs::read_to_string(&path).is_ok_and(|old| old == text) {
        return Ok(());
    }
    staged(&path, &text)?.persist(&path).map(drop).map_err(|failure| failure.error)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn the_token_is_private_and_lasts_and_a_short_one_is_not_accepted() {
        let folder = tempfile::tempdir().expect("a folder");
        let config = Config { data_dir: folder.path().into(), ..Config::default() };
        let file = folder.path().join("admin.token");
        AdminToken::provide(&config);
        assert_eq!(file.metadata().expect("a file").permissions().mode() & 0o777, 0o600);
        let secret = std::fs::read_to_string(&file).expect("a token");
        let admin = AdminToken::provide(&config);
        assert!(admin.is_valid(secret.trim().as_bytes()) && !admin.is_valid(b""));
        assert_eq!(admin.log_in("wrong"), Ok(None));
        let session = admin.log_in(secret.trim()).expect("random numbers").expect("a login");
        assert!(admin.is_valid(session.as_bytes()));
        admin.log_out(session.as_bytes());
        assert!(!admin.is_valid(session.as_bytes()));
        std::fs::write(&file, "").expect("written");
        assert!(!AdminToken::provide(&config).is_valid(b""));
    }
}
