//! Hashes and compares passwords with bcrypt, on separate threads.

use std::sync::LazyLock;
use std::time::Duration;

use quorate_api::ApiError;
use quorate_kv::{Auth, Secret};
use quorate_pool::FairSemaphore;
use sha2::{Digest, Sha256};
use tonic::Status;

/// The maximum length of a password. bcrypt ignores further bytes.
const MAX_BYTES: usize = 72;

/// The maximum length of a password that is compared with a SCRAM verifier.
const MAX_SCRAM_BYTES: usize = 1024;

/// The costs that bcrypt supports. Raising the cost by one doubles the time that a hash takes.
const COSTS: std::ops::RangeInclusive<u32> = 4..=31;

const DEFAULT_COST: u32 = 10;

/// The number of processors. It is looked up once for all keyspaces, because the lookup reads several files.
static PROCESSORS: LazyLock<usize> =
    LazyLock::new(|| std::thread::available_parallelism().map_or(1, usize::from));

pub struct Passwords {
    cost: u32,
    pub turns: FairSemaphore,
}

impl Passwords {
    /// Creates the hasher. As in etcd, an invalid cost is replaced by the default.
    pub fn new(cost: u32) -> Self {
        let cost = if COSTS.contains(&cost) { cost } else { DEFAULT_COST };
        // Use half of the processors at most, and leave the others for requests.
        Passwords { cost, turns: FairSemaphore::new((*PROCESSORS / 2).max(1)) }
    }

    /// Hashes a user's new password.
    ///
    /// # Errors
    /// Fails if the password is too long, or if too many other passwords are waiting to be hashed.
    pub async fn hash(&self, user: &str, password: String) -> Result<Secret, Status> {
        if password.len() > MAX_BYTES {
            return Err(ApiError::PasswordTooLong.into());
        }
        let cost = self.cost;
        let hash = self.work(user, move || bcrypt::hash(password, cost)).await?;
        hash.map(|hash| Secret(hash.into())).map_err(|error| Status::internal(error.to_string()))
    }

    /// Like [`hash`](Self::hash), and adds the password's SCRAM verifiers if `serves_scram`.
    pub async fn store(&self, user: &str, password: String, serves_scram: bool) -> Result<Secret, Status> {
        let hash = self.hash(user, password.clone()).await?;
        if !serves_scram {
            return Ok(hash);
        }
        let stored =
            self.work(user, move || quorate_scram::derive_verifiers(&hash, password.as_bytes())).await?;
        stored.map_err(|error| Status::internal(error.to_string()))
    }

    /// Returns true if the password matches the hash, or the newest SCRAM verifier of a user without a hash.
    ///
    /// # Errors
    /// Fails if too many callers are waiting to authenticate as this user.
    pub async fn is_correct(&self, user: &str, hash: &Secret, password: &str) -> Result<bool, ApiError> {
        if hash.without_verifiers() == Secret::LOCKED
            && password.len() <= MAX_SCRAM_BYTES
            && let Some(verifier) = quorate_scram::verifiers(hash).pop()
        {
            let password = password.to_owned();
            return self.work(user, move || verifier.is_password(password.as_bytes())).await;
        }
        let Ok(hash) = String::from_utf8(hash.without_verifiers().0.to_vec()) else { return Ok(false) };
        // Copy only the bytes that bcrypt uses, so that a queued call holds little memory.
        let password = password.as_bytes()[..password.len().min(MAX_BYTES)].to_vec();
        let verified = self.work(user, move || bcrypt::verify(password, &hash)).await?;
        // A malformed hash matches no password.
        Ok(verified.unwrap_or(false))
    }

    /// Like [`is_correct`](Self::is_correct), where `user` may be the login of an application. Its secret is
    /// random and is not stored as a hash, so that its logins never wait for other users' turns.
    pub async fn is_correct_in(
        &self,
        auth: &Auth,
        user: &str,
        hash: &Secret,
        password: &str,
    ) -> Result<bool, ApiError> {
        match auth.applications().secret(user) {
            // Comparing digests tells nothing about the secret by its timing.
            Some(secret) => Ok(Sha256::digest(&secret.0) == Sha256::digest(password)),
            None => self.is_correct(user, hash, password).await,
        }
    }

    /// Sleeps for as long as a comparison would take. Used for users that do not exist, so that the response
    /// time does not reveal which users exist.
    pub async fn pretend(&self) {
        // Checking a password takes about 50 ms at bcrypt cost 10 (the default). Each step doubles that.
        let millis = 50.0 * 2f64.powi(self.cost as i32 - DEFAULT_COST as i32);
        tokio::time::sleep(Duration::from_secs_f64((millis / 1000.0).min(5.0))).await;
    }

    async fn work<T: Send + 'static>(
        &self,
        user: &str,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        let turn = self.turns.wait(user).await.ok_or(ApiError::TooManyRequests)?;
        // Hold the semaphore's permit until the work ends, even if the caller is gone.
        let done = tokio::task::spawn_blocking(move || {
            let result = work();
            drop(turn);
            result
        });
        done.await.map_err(|_| ApiError::Stopped)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_hash_belongs_to_one_password() {
        let passwords = Passwords::new(4);
        let hash = passwords.hash("u", "secret".into()).await.expect("a hash");
        assert!(hash.0.starts_with(b"$2"));
        assert_eq!(passwords.is_correct("u", &hash, "secret").await, Ok(true));
        assert_eq!(passwords.is_correct("u", &hash, "Secret").await, Ok(false));
        assert_eq!(passwords.is_correct("u", &Secret::default(), "").await, Ok(false), "no hash at all");
        let empty = passwords.hash("u", String::new()).await.expect("a hash");
        assert_eq!(passwords.is_correct("u", &empty, "").await, Ok(true));
        let long = passwords.hash("u", "x".repeat(MAX_BYTES + 1)).await.expect_err("too long");
        assert_eq!(long.message(), "bcrypt: password length exceeds 72 bytes");
    }

    /// The hash was made by Go's `golang.org/x/crypto/bcrypt`, as in a snapshot of etcd.
    #[tokio::test]
    async fn hashes_of_etcd_are_understood() {
        let hash = Secret("$2a$10$XajjQvNhvvRt5GSeFk1xFeyqRrsxkhBkUiQeg0dt.wU1qD4aFDcga".into());
        let passwords = Passwords::new(4);
        assert_eq!(passwords.is_correct("u", &hash, "allmine").await, Ok(true));
    }
}
