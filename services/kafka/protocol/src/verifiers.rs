//! Finds the SCRAM verifier of a login.
//!
//! | login | verifier |
//! |---|---|
//! | a user | is stored with its password. If only a hash is, the next login with PLAIN adds it |
//! | an application | is derived from its secret, once on each member |
//! | an unknown name | none, but it is challenged like a known one |
//!
//! So a stranger's attempts cost a few hashes each, and no repeated key derivation.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;
use quorate_kv::application::LOGIN_PREFIX;
use quorate_kv::{Auth, AuthChange, Secret};
use quorate_scram::{DEFAULT_ITERATIONS, Mechanism, SALT_BYTES, Verifier};
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

use crate::rights::Users;

/// bcrypt ignores further bytes, so a longer password that matches the hash need not be the user's.
const MAX_PASSWORD_BYTES: usize = 72;
const BCRYPT_PREFIX: &[u8] = b"$2";

pub(crate) struct Verifiers {
    /// The key for the salts of unknown names, if there is no [`common_key`].
    salt_key: Option<[u8; SALT_BYTES]>,
    /// The verifiers of applications' logins, each with the secret that it is derived from.
    derived: Mutex<BTreeMap<(String, Mechanism), (Secret, Verifier)>>,
    derivation: Arc<Semaphore>,
    /// The users whose verifiers are being added.
    pending: Mutex<BTreeSet<String>>,
}

/// Returns the verifiers that are stored with a user's password.
pub(crate) fn stored(auth: &Auth, name: &str) -> Vec<Verifier> {
    auth.user(name).and_then(|it| it.password.as_ref()).map(quorate_scram::verifiers).unwrap_or_default()
}

/// Returns a secret that all members have and that seldom changes: the oldest password hash, or else an
/// application's secret. A hash will do because its own salt is secret. A verifier's salt is public, so a
/// value computed from a verifier would let strangers guess its password offline.
fn common_key(auth: &Auth) -> Option<Secret> {
    let passwords = auth.users().filter_map(|(_, it)| Some((it.password_revision, it.password.as_ref()?)));
    let oldest = passwords.filter(|(_, it)| it.0.starts_with(BCRYPT_PREFIX)).min_by_key(|it| it.0);
    let of_application =
        || auth.applications().live().find_map(|it| Some(it.credentials.first()?.secret.clone()));
    oldest.map(|(_, it)| it.without_verifiers()).or_else(of_application)
}

/// What a challenge shows of the program that has made a verifier.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Form {
    /// The length of a random salt. `None` stands for the salt of Kafka's tools: 130 bits in base 36.
    salt_bytes: Option<usize>,
    iterations: u32,
}

impl Form {
    const OWN: Form = Form { salt_bytes: Some(SALT_BYTES), iterations: DEFAULT_ITERATIONS };

    fn of(Verifier { salt, iterations, .. }: &Verifier) -> Form {
        let is_number = salt.iter().all(|byte| byte.is_ascii_digit() || byte.is_ascii_lowercase());
        let is_kafkas = is_number && (20..=26).contains(&salt.len());
        Form { salt_bytes: (!is_kafkas).then_some(salt.len()), iterations: *iterations }
    }

    /// Returns a salt of this form that depends only on the arguments. A member gives both mechanisms the
    /// same salt, and other programs do not.
    fn salt(self, key: &[u8], name: &str, mechanism: Mechanism) -> Vec<u8> {
        let scope = if self == Form::OWN { "SCRAM" } else { mechanism.name() };
        let first = Mechanism::Sha256.hmac(key, format!("{scope} salt of {name}").as_bytes());
        let blocks = std::iter::successors(Some(first), |last| Some(Mechanism::Sha256.hmac(key, last)));
        let mut bytes = Vec::from_iter(blocks.flatten().take(self.salt_bytes.unwrap_or(17)));
        if self.salt_bytes.is_some() {
            return bytes;
        }
        bytes[0] &= 0b11;
        let mut digits = Vec::new();
        while bytes.iter().any(|byte| *byte != 0) {
            let mut rest = 0_usize;
            for byte in &mut bytes {
                let dividend = rest << 8 | usize::from(*byte);
                *byte = (dividend / 36) as u8;
                rest = dividend % 36;
            }
            digits.insert(0, b"0123456789abcdefghijklmnopqrstuvwxyz"[rest]);
        }
        digits
    }
}

impl Verifiers {
    pub fn new() -> Arc<Self> {
        Arc::new(Verifiers {
            salt_key: quorate_scram::random().ok(),
            derived: Mutex::default(),
            derivation: Arc::new(Semaphore::new(1)),
            pending: Mutex::default(),
        })
    }

    /// Returns the salt and the iteration count for a challenge. Like those of a user, those of other names
    /// are the same at all members and after a restart.
    pub fn parameters(&self, auth: &Auth, name: &str, mechanism: Mechanism) -> Option<(Vec<u8>, u32)> {
        let common = auth.applications().secret(name).cloned().or(common_key(auth));
        let key = common.map(|it| it.0.to_vec()).or(self.salt_key.map(Vec::from))?;
        // Other names get one of the forms that users have, so no form proves that a user exists.
        let mut forms = BTreeSet::from([Form::OWN]);
        if !name.starts_with(LOGIN_PREFIX) {
            let passwords = auth.users().filter_map(|(_, it)| it.password.as_ref());
            let verifiers = passwords.flat_map(quorate_scram::verifiers);
            forms.extend(verifiers.filter(|it| it.mechanism == mechanism).map(|it| Form::of(&it)));
        }
        let rank = |form: &Form| {
            let salt_bytes = form.salt_bytes.unwrap_or(0);
            let text = format!("{} form {salt_bytes} {} of {name}", mechanism.name(), form.iterations);
            Mechanism::Sha256.hmac(&key, text.as_bytes())
        };
        let form = forms.into_iter().min_by_key(rank)?;
        let imitated = (form.salt(&key, name, mechanism), form.iterations);
        let verifier = stored(auth, name).into_iter().find(|it| it.mechanism == mechanism);
        Some(verifier.map_or(imitated, |it| (it.salt, it.iterations)))
    }

    pub async fn get(self: &Arc<Self>, auth: &Auth, name: &str, mechanism: Mechanism) -> Option<Verifier> {
        let Some(secret) = auth.applications().secret(name).cloned() else {
            return stored(auth, name).into_iter().find(|it| it.mechanism == mechanism);
        };
        let key = (name.to_owned(), mechanism);
        let cached = || self.derived.lock().get(&key).filter(|it| it.0 == secret).map(|it| it.1.clone());
        if let Some(verifier) = cached() {
            return Some(verifier);
        }
        let permit = Arc::clone(&self.derivation).acquire_owned().await.ok()?;
        if let Some(verifier) = cached() {
            return Some(verifier);
        }
        self.derived.lock().retain(|(login, _), _| auth.applications().by_login(login).is_some());
        let (salt, iterations) = self.parameters(auth, name, mechanism)?;
        let this = Arc::clone(self);
        // The result is kept even if the client has gone.
        let derive = move || {
            let verifier = Verifier::of_password(mechanism, &secret.0, &salt, iterations);
            this.derived.lock().insert(key, (secret, verifier.clone()));
            drop(permit);
            verifier
        };
        spawn_blocking(derive).await.ok()
    }

    /// Stores the verifiers of a password that has just matched its hash in `auth`. That happens in the
    /// background, since a login must not depend on a majority. After a failure, the next login tries again.
    pub fn add_if_missing(self: &Arc<Self>, users: &Arc<dyn Users>, auth: &Auth, name: &str, password: &str) {
        let Some(hash) = auth.user(name).and_then(|it| it.password.clone()) else { return };
        let is_missing = hash.verifiers().is_empty() && auth.applications().by_login(name).is_none();
        let is_possible = password.len() <= MAX_PASSWORD_BYTES && users.can_change();
        if !is_missing || !is_possible || !self.pending.lock().insert(name.into()) {
            return;
        }
        let this = Arc::clone(self);
        let users = Arc::clone(users);
        let [name, password] = [name, password].map(String::from);
        tokio::spawn(async move {
            let derive = move || quorate_scram::derive_verifiers(&hash, password.as_bytes());
            if let Ok(Ok(password)) = spawn_blocking(derive).await {
                users.change(AuthChange::UserAddVerifiers { name: name.clone(), password }).await;
            }
            this.pending.lock().remove(&name);
        });
    }
}

#[cfg(test)]
mod tests {
    use quorate_kv::User;

    use super::*;

    #[test]
    fn members_agree_on_the_salt_of_an_unknown_name() {
        let salt = |password: &'static str, name: &str| {
            let user = User::new(Some(Secret(password.into())), 1, BTreeSet::new());
            let users = BTreeMap::from([("alice".into(), user)]);
            let auth = Auth::from_parts(false, 1, users, BTreeMap::new()).unwrap();
            Verifiers::new().parameters(&auth, name, Mechanism::Sha256)
        };
        assert_eq!(salt("$2a", "bob"), salt("$2a\nSCRAM-1", "bob"));
        assert_ne!(salt("$2a", "bob"), salt("$2a", "carol"));
        assert_ne!(salt("!\nSCRAM-1", "bob"), salt("!\nSCRAM-1", "bob"), "a verifier is never the key");
    }

    #[test]
    fn unknown_names_get_the_challenge_of_kafkas_tools_too() {
        let verifier = Verifier::of_salted(Mechanism::Sha256, &[1; 32], b"1k9z0c7w3m5x8q2v6b4n1j0h7g", 8192);
        let password = quorate_scram::with_verifiers(&Secret("$2a".into()), &[verifier]);
        let users = BTreeMap::from([("alice".into(), User::new(Some(password), 1, BTreeSet::new()))]);
        let auth = Auth::from_parts(false, 1, users, BTreeMap::new()).unwrap();
        let forms = |prefix: &str| {
            BTreeSet::from_iter((0..40).map(|number| {
                let name = format!("{prefix}{number}");
                let (salt, count) = Verifiers::new().parameters(&auth, &name, Mechanism::Sha256).unwrap();
                Form::of(&Verifier::of_salted(Mechanism::Sha256, &[1; 32], &salt, count))
            }))
        };
        assert_eq!(forms("user"), [Form::OWN, Form { salt_bytes: None, iterations: 8192 }].into());
        assert_eq!(forms(LOGIN_PREFIX), [Form::OWN].into());
    }

    #[test]
    fn comparing_the_challenges_of_both_mechanisms_shows_no_user() {
        let verifiers =
            Mechanism::ALL.map(|it| Verifier::of_password(it, b"", b"1k9z0c7w3m5x8q2v6b4n1j0h7g", 8192));
        let password = quorate_scram::with_verifiers(&Secret("$2a".into()), &verifiers);
        let users = BTreeMap::from([("alice".into(), User::new(Some(password), 1, BTreeSet::new()))]);
        let auth = Auth::from_parts(false, 1, users, BTreeMap::new()).unwrap();
        let seen = BTreeSet::from_iter((0..40).map(|number| {
            let name = format!("user{number}");
            let [one, other] =
                Mechanism::ALL.map(|it| Verifiers::new().parameters(&auth, &name, it).unwrap());
            (one.1, other.1, one.0 == other.0)
        }));
        let own = DEFAULT_ITERATIONS;
        assert_eq!(
            seen,
            [(own, own, true), (own, 8192, false), (8192, own, false), (8192, 8192, false)].into()
        );
    }
}
