//! Describes and changes SCRAM credentials (KIP-554).
//!
//! A request has only the salted password, from which neither a bcrypt hash nor the other mechanism's
//! verifier can be computed. So it ends the hash and the verifiers that came with it. From then on each
//! mechanism has its own credential, as in Kafka, and other logins are checked against the newest. If that
//! is deleted, they are refused, so that a password that they have stopped taking never comes back.

use std::collections::BTreeMap;

use quorate_kv::application::LOGIN_PREFIX;
use quorate_kv::{Auth, AuthChange, ROOT, Secret};
use quorate_scram::{DEFAULT_ITERATIONS, ITERATIONS, Mechanism, Verifier, with_verifiers};

use super::{MAX_NAME_BYTES, Plan, application, name_of};
use crate::code::{Code, Refusal, report};
use crate::messages::alter_user_scram_credentials::{Request, RequestUpsertion};
use crate::messages::describe_user_scram_credentials::{RequestUser, ResponseCredential, ResponseResult};
use crate::verifiers::stored;

const MAX_SALT_BYTES: usize = 256;

fn code_of(mechanism: Mechanism) -> i8 {
    match mechanism {
        Mechanism::Sha256 => 1,
        Mechanism::Sha512 => 2,
    }
}

fn unacceptable<T>(why: &str) -> Result<T, Refusal> {
    Err(Refusal::new(Code::UNACCEPTABLE_CREDENTIAL, why))
}

fn not_found() -> Refusal {
    Refusal::new(Code::RESOURCE_NOT_FOUND, "the user has no such credential")
}

/// Maps each name to its item, or to an error if the name is there twice.
fn by_user<T>(items: impl Iterator<Item = (String, T)>) -> BTreeMap<String, Result<T, Refusal>> {
    let mut all = BTreeMap::new();
    for (name, item) in items {
        let twice = || Refusal::new(Code::DUPLICATE_RESOURCE, "a request can name a user only once");
        all.entry(name).and_modify(|it| *it = Err(twice())).or_insert(Ok(item));
    }
    all
}

/// Describes these users, or all that have a credential if `asked` is empty.
pub fn describe(auth: &Auth, asked: &[RequestUser]) -> Vec<ResponseResult> {
    let mut names = Vec::from_iter(asked.iter().map(|it| it.name.clone()));
    if asked.is_empty() {
        names.extend(auth.users().map(|(name, _)| name.to_owned()));
        names.extend(auth.applications().live().map(|it| name_of(auth, it)));
    }
    let results = by_user(names.into_iter().map(|name| (name, ()))).into_iter().map(|(user, unique)| {
        let found: BTreeMap<Mechanism, u32> = match application(auth, &user) {
            _ if unique.is_err() => BTreeMap::new(),
            Some(_) => Mechanism::ALL.map(|it| (it, DEFAULT_ITERATIONS)).into(),
            None => stored(auth, &user).iter().map(|it| (it.mechanism, it.iterations)).collect(),
        };
        let (error, message) = report(unique.and(found.keys().next().ok_or_else(not_found)));
        let credentials = found.into_iter().map(|(mechanism, iterations)| ResponseCredential {
            mechanism: code_of(mechanism),
            iterations: iterations as i32,
        });
        ResponseResult { user, error, message, credentials: credentials.collect() }
    });
    results.filter(|it| !asked.is_empty() || it.error == Code::NONE).collect()
}

/// Returns a result for each distinct user, ordered by name.
pub fn alter(auth: &Auth, request: &Request, plan: &mut Plan) -> Vec<Result<(), Refusal>> {
    let deletions = request.deletions.iter().map(|it| (it.name.clone(), (it.mechanism, None)));
    let upsertions = request.upsertions.iter().map(|it| (it.name.clone(), (it.mechanism, Some(it))));
    let results = by_user(deletions.chain(upsertions)).into_iter().map(|(name, item)| {
        let (code, upsertion) = item?;
        let mechanism = Mechanism::ALL.into_iter().find(|it| code_of(*it) == code).ok_or_else(|| {
            Refusal::new(Code::UNSUPPORTED_SASL_MECHANISM, "the mechanisms are SCRAM-SHA-256 and -512")
        })?;
        let new = upsertion.map(|it| verifier(mechanism, it)).transpose()?;
        let detail = format!("{name} {}{}", mechanism.name(), if new.is_some() { "" } else { " deleted" });
        let password = password_after(auth, &name, mechanism, new)?;
        let (action, change) = match auth.user(&name) {
            Some(_) => ("user passwd", AuthChange::UserChangePassword { name, password }),
            None => ("user add", AuthChange::UserAdd { name, password: Some(password) }),
        };
        plan.users.push(change);
        plan.events.push((action, detail));
        Ok(())
    });
    results.collect()
}

fn verifier(mechanism: Mechanism, asked: &RequestUpsertion) -> Result<Verifier, Refusal> {
    let Some(iterations) = u32::try_from(asked.iterations).ok().filter(|it| ITERATIONS.contains(it)) else {
        return unacceptable("a credential has 4,096 to 16,384 iterations");
    };
    if !(1..=MAX_SALT_BYTES).contains(&asked.salt.len()) {
        return unacceptable("a salt has 1 to 256 bytes");
    }
    if asked.salted_password.len() != mechanism.key_bytes() {
        return unacceptable("the salted password does not have the length of the mechanism's hash");
    }
    Ok(Verifier::of_salted(mechanism, &asked.salted_password, &asked.salt, iterations))
}

/// Returns a user's stored password after one mechanism's verifier is replaced by `new`, or deleted.
fn password_after(
    auth: &Auth,
    name: &str,
    mechanism: Mechanism,
    new: Option<Verifier>,
) -> Result<Secret, Refusal> {
    if !(1..=MAX_NAME_BYTES).contains(&name.len()) {
        return unacceptable("a user's name has 1 to 249 bytes");
    }
    if application(auth, name).is_some() || name.starts_with(LOGIN_PREFIX) && auth.user(name).is_none() {
        return unacceptable("the name is that of an application, whose secret `quorate app rotate` changes");
    }
    let has_hash = match auth.user(name).map(|it| &it.password) {
        Some(None) => return unacceptable("the user was created without a password, and cannot get one"),
        Some(Some(password)) => password.has_hash(),
        None => false,
    };
    let all = stored(auth, name);
    let is_newest = all.last().is_some_and(|it| it.mechanism == mechanism);
    let (replaced, mut kept): (Vec<_>, Vec<_>) = all.into_iter().partition(|it| it.mechanism == mechanism);
    match new {
        Some(new) if has_hash => kept = vec![new],
        Some(new) => kept.push(new),
        None if replaced.is_empty() => return Err(not_found()),
        None if has_hash => {
            return unacceptable(
                "the same password would still work with PLAIN and for etcd's clients: use `quorate user \
                 passwd` or `quorate user delete`",
            );
        }
        None if is_newest && name == ROOT => {
            return unacceptable("the newest credential of root stays, since etcd's clients need it");
        }
        None if is_newest && !kept.is_empty() => return Ok(with_verifiers(&Secret::SCRAM_ONLY, &kept)),
        None => {}
    }
    Ok(with_verifiers(&Secret::LOCKED, &kept))
}
