//! The tokens with which callers authenticate.
//!
//! A *simple* token consists of random letters, the Unix time of the login in milliseconds, and the index of
//! the log entry that issued it: `GrTaVmPuiQzMyLuv1790000000000.64`. Each member learns the token by applying
//! that entry. A member forgets the token if no call to that member uses it within its time to live. That
//! time counts from the login, because a member that replays its log or catches up applies the entry late.
//! Below level 8 tokens are not dated, and a member ignores those that it applies before it has caught up.
//!
//! A *signed* token ([`Jwt`]) names its user. It is cached so that its signature is verified once, not for
//! every request. Only a simple token can be ended, so a member that signs tokens also issues simple ones on
//! request.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use parking_lot::RwLock;
use quorate_api::ApiError;
use quorate_kv::{Auth, Principal, Secret};
use ring::rand::{SecureRandom, SystemRandom};

use quorate_group::GroupId;
use quorate_jwt::{Claims, Jwt};

/// The number of random letters in a simple (non-JWT) token.
const LETTERS: usize = 16;

const DEFAULT_TTL: Duration = Duration::from_secs(300);

/// Expired tokens are not removed until the table has at least this many entries.
const MIN_SWEEP: usize = 1024;

/// The maximum number of cached signed tokens.
const MAX_SIGNED: usize = 100_000;

/// The longest time for which a signed token is cached.
const MAX_SIGNED_MS: u64 = 300_000;

/// When a member applies a log entry.
#[derive(Clone, Copy, Debug)]
pub struct Moment {
    /// The monotonic clock by which tokens expire.
    pub now_ms: u64,
    /// The clock by which tokens are dated.
    pub unix_ms: u64,
    /// False while the member may be replaying entries that it had applied before its restart.
    pub has_caught_up: bool,
}

pub struct Tokens {
    ttl_ms: u64,
    simple: RwLock<TokenTable>,
    /// The key for signed tokens, and the keyspace for whose users they are.
    signer: Option<(Arc<Jwt>, GroupId)>,
    verified: RwLock<TokenTable>,
}

#[derive(Default)]
struct TokenTable {
    tokens: HashMap<Bytes, Token>,
    /// The size of the table at which expired tokens are next removed.
    sweep_at: usize,
    /// The index of the entry that has issued the newest simple token.
    newest: u64,
    /// The value of `newest` when all tokens were last forgotten.
    ended_up_to: u64,
}

struct Token {
    user: Bytes,
    /// The auth revision (the version of the users and roles) at which the token was issued.
    revision: u64,
    expires_ms: AtomicU64,
    is_ended: bool,
}

impl TokenTable {
    fn insert(&mut self, token: Bytes, known: Token, now_ms: u64) {
        if self.tokens.len() >= self.sweep_at.max(MIN_SWEEP) {
            self.tokens.retain(|_, token| token.expires_ms.load(Ordering::Relaxed) > now_ms);
            self.sweep_at = 2 * self.tokens.len();
        }
        self.tokens.insert(token, known);
    }

    /// Caches a verified JWT. A full table is emptied first, which is safe because JWTs can be verified
    /// again.
    fn cache(&mut self, token: Bytes, known: Token, now_ms: u64) {
        if self.tokens.len() >= MAX_SIGNED {
            *self = TokenTable::default();
        }
        self.insert(token, known, now_ms);
    }
}

impl Tokens {
    /// Creates a table of simple tokens, which expire `ttl` after their last use. As in etcd, 0 selects the
    /// default.
    pub fn simple(ttl: Duration) -> Self {
        let ttl = if ttl.is_zero() { DEFAULT_TTL } else { ttl };
        Tokens {
            ttl_ms: ttl.as_millis() as u64,
            simple: RwLock::default(),
            signer: None,
            verified: RwLock::default(),
        }
    }

    pub fn signed(jwt: Arc<Jwt>, group: GroupId, simple_ttl: Duration) -> Self {
        Tokens { signer: Some((jwt, group)), ..Tokens::simple(simple_ttl) }
    }

    /// Returns the user that a token belongs to.
    pub fn identify(&self, token: &[u8], auth: &Auth, now_ms: u64) -> Option<Principal> {
        if let Some((jwt, group)) = self.signer.as_ref().filter(|_| self.issued_by(token).is_none()) {
            return self.verify(jwt, *group, token, now_ms);
        }
        let known = self.simple.read();
        let token = known.tokens.get(token)?;
        if token.is_ended || token.expires_ms.load(Ordering::Relaxed) <= now_ms {
            return None;
        }
        // A user who was deleted, or has another password now, has to authenticate again.
        let user = auth.user(str::from_utf8(&token.user).ok()?)?;
        if token.revision < user.password_revision {
            return None;
        }
        token.expires_ms.store(now_ms + self.ttl_ms, Ordering::Relaxed);
        Some(Principal::User { name: token.user.clone(), revision: auth.revision() })
    }

    fn verify(&self, jwt: &Jwt, own: GroupId, token: &[u8], now_ms: u64) -> Option<Principal> {
        if let Some(known) = self.verified.read().tokens.get(token)
            && known.expires_ms.load(Ordering::Relaxed) > now_ms
        {
            return Some(Principal::User { name: known.user.clone(), revision: known.revision });
        }
        let now = unix_seconds();
        let Claims { user, revision, group, expires } = jwt.verify(token, now)?;
        if group != own {
            return None;
        }
        let left_ms =
            expires.map_or(MAX_SIGNED_MS, |expires| expires.saturating_sub(now).saturating_mul(1000));
        let expires_ms = AtomicU64::new(now_ms + left_ms.min(MAX_SIGNED_MS));
        let known = Token { user: user.clone(), revision, expires_ms, is_ended: false };
        self.verified.write().cache(Bytes::copy_from_slice(token), known, now_ms);
        Some(Principal::User { name: user, revision })
    }

    /// Returns the index of the log entry that issued a simple token, as written in the token. The token is
    /// not verified.
    pub fn issued_by(&self, token: &[u8]) -> Option<u64> {
        parse(token).map(|(_, entry)| entry)
    }

    /// Signs a token for a user whose password has been verified. `revision` is the auth revision (the
    /// version of the users and roles) at which it was verified. Returns `None` if the member uses simple
    /// (random, unsigned) tokens, which are issued through the log instead.
    ///
    /// # Errors
    /// Returns [`ApiError::TokenVerifyOnly`] if the configured key can only verify tokens.
    pub fn sign(&self, user: &str, revision: u64) -> Result<Option<String>, ApiError> {
        self.signer.as_ref().map(|(jwt, group)| jwt.sign(*group, user, revision, unix_seconds())).transpose()
    }

    /// Remembers a token that a log entry has issued, for what is left of its time to live.
    pub fn remember(&self, token: &Secret, user: &str, revision: u64, at: Moment) {
        let (login_ms, entry) = parse(&token.0).unwrap_or_default();
        let left_ms = match login_ms {
            // A date in the future shows that a clock is wrong, which must not prolong the token.
            Some(login_ms) => self.ttl_ms.saturating_sub(at.unix_ms.abs_diff(login_ms)),
            None if at.has_caught_up => self.ttl_ms,
            None => 0,
        };
        let user = Bytes::copy_from_slice(user.as_bytes());
        let known = Token { user, revision, expires_ms: (at.now_ms + left_ms).into(), is_ended: false };
        let mut simple = self.simple.write();
        simple.newest = simple.newest.max(entry);
        simple.insert(token.0.clone(), known, at.now_ms);
    }

    /// Ends a simple token. It is remembered for a time to live, so that its streams notice.
    pub fn end(&self, token: &[u8], now_ms: u64) {
        let expires_ms = (now_ms + self.ttl_ms).into();
        let ended = Token { user: Bytes::new(), revision: 0, expires_ms, is_ended: true };
        self.simple.write().insert(Bytes::copy_from_slice(token), ended, now_ms);
    }

    pub fn is_ended(&self, token: &[u8]) -> bool {
        let simple = self.simple.read();
        self.issued_by(token).is_some_and(|entry| entry <= simple.ended_up_to)
            || simple.tokens.get(token).is_some_and(|known| known.is_ended)
    }

    /// Ends all simple tokens, also those that have expired while their streams go on.
    pub fn forget_all(&self) {
        self.verified.write().tokens.clear();
        let mut simple = self.simple.write();
        simple.tokens.clear();
        simple.ended_up_to = simple.newest;
    }
}

/// Returns the date of a simple token, if it has one, and the index of its log entry.
fn parse(token: &[u8]) -> Option<(Option<u64>, u64)> {
    let (date, entry) = str::from_utf8(token.get(LETTERS..)?).ok()?.split_once('.')?;
    let date = if date.is_empty() { None } else { Some(date.parse().ok()?) };
    Some((date, entry.parse().ok()?))
}

/// Returns a new simple token, still without the index of its log entry.
///
/// # Errors
/// Fails if the operating system cannot supply random numbers.
pub fn new_token(unix_ms: Option<u64>) -> Result<Secret, ApiError> {
    let date = unix_ms.map(|ms| ms.to_string()).unwrap_or_default();
    Ok(Secret([&random_letters()?.0[..], date.as_bytes()].concat().into()))
}

pub(crate) fn random_letters() -> Result<Secret, ApiError> {
    const ALPHABET: &[u8; 52] = b"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";
    let mut letters = Vec::with_capacity(LETTERS);
    while letters.len() < LETTERS {
        let mut random = [0; 2 * LETTERS];
        SystemRandom::new().fill(&mut random).map_err(|_| ApiError::Stopped)?;
        // Discard bytes of 208 (4 * 52) or more, so that all 52 letters are equally likely.
        let fair = random.iter().filter(|byte| **byte < 208).map(|byte| ALPHABET[usize::from(*byte) % 52]);
        letters.extend(fair.take(LETTERS - letters.len()));
    }
    Ok(Secret(letters.into()))
}

fn unix_seconds() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs())
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use quorate_kv::User;

    use super::*;

    fn auth(password_revision: u64) -> Auth {
        let user = User::new(Some(Secret::default()), password_revision, BTreeSet::new());
        Auth::from_parts(false, 9, BTreeMap::from([(Arc::from("u"), user)]), BTreeMap::new()).expect("sound")
    }

    fn moment(now_ms: u64) -> Moment {
        Moment { now_ms, unix_ms: 100_000, has_caught_up: true }
    }

    #[test]
    fn a_token_that_is_applied_late_gains_no_time() {
        let is_valid = |date: &str, has_caught_up, after_ms: u64| {
            let tokens = Tokens::simple(Duration::from_secs(10));
            let token = Secret(format!("abcdefghijklmnop{date}.7").into());
            tokens.remember(&token, "u", 5, Moment { has_caught_up, ..moment(1_000) });
            tokens.identify(&token.0, &auth(3), 1_000 + after_ms).is_some()
        };
        assert!(is_valid("93000", false, 2_999) && !is_valid("93000", true, 3_000));
        assert!(!is_valid("90000", true, 0), "it had expired");
        assert!(!is_valid("200000", true, 0), "the clock was set back");
        assert!(is_valid("", true, 9_999) && !is_valid("", false, 0));
    }

    #[test]
    fn a_simple_token_lives_as_long_as_it_is_used() {
        let tokens = Tokens::simple(Duration::from_secs(10));
        let (token, auth) = (Secret("abcdefghijklmnop.7".into()), auth(3));
        tokens.remember(&token, "u", 5, moment(1_000));
        let user = Some(Principal::User { name: "u".into(), revision: 9 });
        assert_eq!(tokens.identify(&token.0, &auth, 10_999), user);
        assert_eq!(tokens.identify(&token.0, &auth, 20_998), user, "renewed by use");
        assert_eq!(tokens.identify(b"abcdefghijklmnop.8", &auth, 20_998), None, "forged");
        assert_eq!(tokens.identify(&token.0, &self::auth(6), 20_998), None, "the password has changed");
        assert_eq!(tokens.identify(&token.0, &Auth::default(), 20_998), None, "the user was deleted");
        assert_eq!(tokens.identify(&token.0, &auth, 30_998), None, "expired");
    }

    #[test]
    fn expired_tokens_are_removed() {
        let tokens = Tokens::simple(Duration::from_secs(1));
        for at in 0..10 * MIN_SWEEP as u64 {
            tokens.remember(&Secret(format!("t.{at}").into()), "u", 5, moment(at));
        }
        let known = tokens.simple.read().tokens.len();
        assert!((1_000..=2 * MIN_SWEEP + 1).contains(&known), "{known}");
    }

    #[test]
    fn a_full_cache_of_signed_tokens_takes_new_ones() {
        let mut table = TokenTable::default();
        for number in 0..=MAX_SIGNED {
            let token = Bytes::from(number.to_string());
            table.cache(
                token.clone(),
                Token { user: "u".into(), revision: 5, expires_ms: 1.into(), is_ended: false },
                0,
            );
            assert!(table.tokens.contains_key(&token) && table.tokens.len() <= MAX_SIGNED, "{number}");
        }
    }

    #[test]
    fn a_token_names_its_entry() {
        let tokens = Tokens::simple(Duration::from_secs(1));
        assert_eq!(tokens.issued_by(b"abcdefghijklmnop.8"), Some(8));
        assert_eq!(tokens.issued_by(b"abcdefghijklmnop1790000000000.8"), Some(8));
        assert_eq!(tokens.issued_by(b"abcdefghijklmnopq.8"), None);
        for other in ["", "abcdefghijklmnop", "abcdefghijklmnop.", "abcdefghijklmnop.x", "short.9", "\u{e9}"]
        {
            assert_eq!(tokens.issued_by(other.as_bytes()), None, "{other}");
        }
    }

    #[test]
    fn letters_are_etcds() {
        let (one, two) = (random_letters().expect("random"), random_letters().expect("random"));
        assert!(one.0.len() == LETTERS && one.0.iter().all(u8::is_ascii_alphabetic) && one != two);
    }
}
