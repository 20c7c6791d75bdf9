//! Access keys and their rights.
//!
//! Each access key is stored as a small JSON object in the bucket `.keys`, and the object is named after the
//! key's id. No S3 request reaches that bucket, since an S3 bucket name cannot begin with a dot. Secrets are
//! stored in plain text: a signature cannot be verified without them.

use std::sync::Arc;
use std::time::SystemTime;

use quorate_files::{Attributes, Condition, Content, Delete, Error, List, MAX_PAGE, ObjectStore};
use quorate_files::{NewObject, Operation};
pub use quorate_s3_policy::action::Access;
use quorate_s3_policy::{MAX_ID_BYTES, is_valid_id};
use ring::rand::{SecureRandom, SystemRandom};
use serde_json::{Value, json};

use crate::cache::Cache;

/// The bucket that stores the access keys.
pub const BUCKET: &str = ".keys";

const MAX_GRANTS: usize = 100;
const MAX_TEXT_BYTES: usize = 128;
const MIN_SECRET_BYTES: usize = 8;

#[derive(Clone, PartialEq, Eq)]
pub struct AccessKey {
    pub id: String,
    pub secret: String,
    /// A name for people to read; it need not be unique.
    pub name: String,
    /// The creation time, in milliseconds since the Unix epoch; 0 for the root key and for an application's.
    pub created_ms: u64,
    pub grants: Vec<Grant>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grant {
    /// A bucket name, or a prefix with a final `*`.
    pub bucket: String,
    pub access: Access,
}

/// The error of an operation on access keys. Nothing has changed, except perhaps after
/// [`Error::OutcomeUnknown`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyError {
    #[error(transparent)]
    Files(#[from] Error),
    #[error("an access key with this id exists already")]
    Exists,
    #[error("there is no access key with this id")]
    NotFound,
    #[error("{0}")]
    Invalid(String),
}

/// Leaves out the secret.
impl std::fmt::Debug for AccessKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AccessKey")
            .field("id", &self.id)
            .field("grants", &self.grants)
            .finish_non_exhaustive()
    }
}

fn access_name(access: Access) -> &'static str {
    match access {
        Access::Read => "read",
        Access::Write => "write",
        Access::Admin => "admin",
    }
}

impl Grant {
    fn is_for(&self, bucket: &str) -> bool {
        self.bucket.strip_suffix('*').map_or(self.bucket == bucket, |prefix| bucket.starts_with(prefix))
    }

    fn is_valid(&self) -> bool {
        match self.bucket.strip_suffix('*') {
            // A prefix is valid if it can be extended to a valid bucket name, which has at least 3
            // characters.
            Some(prefix) => [prefix, &format!("{prefix}a"), &format!("{prefix}aaa")]
                .into_iter()
                .any(s3s::path::check_bucket_name),
            None => s3s::path::check_bucket_name(&self.bucket),
        }
    }
}

impl AccessKey {
    /// Returns the highest access that any of the key's grants gives to a bucket.
    pub(crate) fn access(&self, bucket: &str) -> Option<Access> {
        self.grants.iter().filter(|grant| grant.is_for(bucket)).map(|grant| grant.access).max()
    }

    fn validate(&self) -> Result<(), String> {
        if !is_valid_id(&self.id) {
            return Err(format!(
                "an id has 1 to {MAX_ID_BYTES} letters, digits, dots, dashes and underscores"
            ));
        }
        if !(MIN_SECRET_BYTES..=MAX_TEXT_BYTES).contains(&self.secret.len())
            || !self.secret.bytes().all(|byte| byte.is_ascii_graphic())
        {
            return Err(format!(
                "a secret has {MIN_SECRET_BYTES} to {MAX_TEXT_BYTES} visible ASCII characters"
            ));
        }
        if self.name.len() > MAX_TEXT_BYTES || self.name.chars().any(char::is_control) {
            return Err(format!("a name has at most {MAX_TEXT_BYTES} bytes, and no control characters"));
        }
        if self.grants.len() > MAX_GRANTS {
            return Err(format!("a key has at most {MAX_GRANTS} grants: use a prefix with a final *"));
        }
        match self.grants.iter().find(|grant| !grant.is_valid()) {
            Some(Grant { bucket, .. }) => {
                Err(format!("{bucket:?} is neither the name of a bucket nor a prefix with a final *"))
            }
            None => Ok(()),
        }
    }

    fn encode(&self) -> String {
        let grant = |grant: &Grant| json!({"bucket": grant.bucket, "access": access_name(grant.access)});
        let grants: Vec<Value> = self.grants.iter().map(grant).collect();
        json!({"secret": self.secret, "name": self.name, "created_ms": self.created_ms, "grants": grants})
            .to_string()
    }

    fn decode(id: &str, bytes: &[u8]) -> Option<AccessKey> {
        let record: Value = serde_json::from_slice(bytes).ok()?;
        let grant = |grant: &Value| {
            let is_named = |access: &Access| grant["access"] == access_name(*access);
            let access = [Access::Read, Access::Write, Access::Admin].into_iter().find(is_named)?;
            Some(Grant { bucket: grant["bucket"].as_str()?.into(), access })
        };
        Some(AccessKey {
            id: id.into(),
            secret: record["secret"].as_str()?.into(),
            name: record["name"].as_str()?.into(),
            created_ms: record["created_ms"].as_u64()?,
            grants: record["grants"].as_array()?.iter().map(grant).collect::<Option<_>>()?,
        })
    }
}

/// Returns random text with five random bits per character.
fn random_text(length: usize) -> Result<String, KeyError> {
    let mut bytes = vec![0; length];
    let failed = |_| KeyError::Invalid("the system gives no random numbers: name an id and a secret".into());
    SystemRandom::new().fill(&mut bytes).map_err(failed)?;
    Ok(bytes
        .iter()
        .map(|byte| char::from(b"ABCDEFGHIJKLMNOPQRSTUVWXYZ234567"[usize::from(byte % 32)]))
        .collect())
}

/// The cluster's applications, whose logins are access keys, too.
pub trait Applications: Send + Sync {
    fn key(&self, id: &str) -> Option<AccessKey>;

    /// Counts a request that is signed with the key `id` towards the quotas of its application, if it has
    /// one.
    ///
    /// # Errors
    /// Returns the quota that the request exceeds.
    fn admit(&self, id: &str, client: &quorate_budget::Client) -> Result<(), &'static str>;
}

pub struct Keys {
    pub applications: Option<Arc<dyn Applications>>,
    files: ObjectStore,
    root: Option<Arc<AccessKey>>,
    cache: Cache<Arc<AccessKey>>,
}

impl Keys {
    pub fn new(files: ObjectStore, root: Option<(String, String)>) -> Self {
        let root = root.map(|(id, secret)| {
            let grants = vec![Grant { bucket: "*".into(), access: Access::Admin }];
            Arc::new(AccessKey { id, secret, name: "root".into(), created_ms: 0, grants })
        });
        Keys { files, root, applications: None, cache: Cache::default() }
    }

    pub fn is_root(&self, id: &str) -> bool {
        self.root.as_ref().is_some_and(|root| root.id == id)
    }

    /// Returns an access key. It may come from the cache, and so be up to a second old.
    pub async fn find(&self, id: &str) -> Result<Arc<AccessKey>, KeyError> {
        if let Some(key) = self.applications.as_ref().and_then(|all| all.key(id)) {
            return Ok(Arc::new(key));
        }
        match &self.root {
            Some(root) if root.id == id => Ok(root.clone()),
            _ => self.cache.get(id, || async { self.read(id).await.map(Arc::new) }).await,
        }
    }

    async fn read(&self, id: &str) -> Result<AccessKey, KeyError> {
        if !is_valid_id(id) {
            return Err(KeyError::NotFound);
        }
        match async { self.files.bucket(BUCKET).await?.object(id, None).await }.await.map(|key| key.content) {
            Ok(Content::Inline(bytes)) => Ok(AccessKey::decode(id, &bytes).ok_or(Error::Damaged)?),
            Ok(_) => Err(Error::Damaged.into()),
            Err(Error::NoSuchBucket | Error::NoSuchKey) => Err(KeyError::NotFound),
            Err(error) => Err(error.into()),
        }
    }

    pub async fn create(
        &self,
        name: &str,
        grants: Vec<Grant>,
        given: Option<(String, String)>,
    ) -> Result<AccessKey, KeyError> {
        let (id, secret) = match given {
            Some(given) => given,
            None => (format!("QK{}", random_text(18)?), random_text(40)?.to_lowercase()),
        };
        let created_ms = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64;
        let key = AccessKey { id, secret, name: name.into(), created_ms, grants };
        key.validate().map_err(KeyError::Invalid)?;
        if self.is_root(&key.id) {
            return Err(KeyError::Exists);
        }
        match self.files.create_bucket(BUCKET).await {
            Ok(()) | Err(Error::BucketExists) => {}
            Err(error) => return Err(error.into()),
        }
        let content = Content::Inline(key.encode().into());
        let object = NewObject { etag: String::new(), attributes: Attributes::default(), content };
        let put = Operation::Put { key: key.id.clone(), object, condition: Condition::Absent };
        self.change(&key.id, put).await.map(|()| key)
    }

    /// Deletes a key, and waits until no member's cache has it.
    pub async fn delete(&self, id: &str) -> Result<(), KeyError> {
        if self.is_root(id) {
            return Err(KeyError::Invalid("this is the root key: remove it from the configuration".into()));
        }
        let delete = Delete { key: id.into(), version: None, condition: Condition::Exists };
        self.change(id, Operation::Delete(delete)).await?;
        crate::cache::await_expiry().await;
        Ok(())
    }

    async fn change(&self, id: &str, operation: Operation) -> Result<(), KeyError> {
        let result = async { self.files.bucket(BUCKET).await?.change(operation).await }.await;
        self.cache.forget(id);
        match result {
            Ok(_) => Ok(()),
            Err(Error::PreconditionFailed) => Err(KeyError::Exists),
            Err(Error::NoSuchBucket | Error::NoSuchKey | Error::InvalidKey) => Err(KeyError::NotFound),
            Err(error) => Err(error.into()),
        }
    }

    pub async fn list(&self) -> Result<Vec<AccessKey>, KeyError> {
        let mut bucket = match self.files.bucket(BUCKET).await {
            Err(Error::NoSuchBucket) => return Ok(Vec::new()),
            bucket => bucket?,
        };
        let (mut keys, mut next) = (Vec::new(), Some(String::new()));
        while let Some(after) = next {
            let page = bucket.objects(List { after, limit: MAX_PAGE, ..List::default() }).await?;
            for (id, _) in page.entries {
                match self.read(&id).await {
                    Err(KeyError::NotFound) => {}
                    key => keys.push(key?),
                }
            }
            next = page.next.map(|(after, _)| after);
        }
        Ok(keys)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(grants: &[(&str, Access)]) -> AccessKey {
        let grants = grants.iter().map(|&(bucket, access)| Grant { bucket: bucket.into(), access }).collect();
        AccessKey { id: "QK1".into(), secret: "12345678".into(), name: "b\"ü".into(), created_ms: 7, grants }
    }

    #[test]
    fn the_greatest_grant_counts() {
        let key = key(&[("logs-*", Access::Read), ("logs-web", Access::Admin), ("data", Access::Write)]);
        assert_eq!(key.access("logs-web"), Some(Access::Admin));
        assert_eq!(key.access("logs-web2"), Some(Access::Read));
        assert_eq!(key.access("data2"), None);
    }

    #[test]
    fn the_stored_form_is_fixed() {
        let stored = r#"{"secret":"12345678","name":"b\"ü","created_ms":7,"grants":[{"bucket":"*","access":"write"}]}"#;
        let key = key(&[("*", Access::Write)]);
        assert_eq!(key.encode(), stored);
        assert_eq!(AccessKey::decode("QK1", stored.as_bytes()), Some(key));
        for damaged in ["", "[]", "{}", &stored.replace("write", "all")] {
            assert_eq!(AccessKey::decode("QK1", damaged.as_bytes()), None);
        }
    }

    #[test]
    fn what_cannot_work_is_refused() {
        for bucket in ["*", "a*", "logs-*", "logs"] {
            assert_eq!(key(&[(bucket, Access::Read)]).validate(), Ok(()));
        }
        for bucket in ["", ".keys", ".*", "a*b", "**", "Logs", "logs/2026"] {
            assert!(key(&[(bucket, Access::Read)]).validate().is_err(), "{bucket}");
        }
        assert!(AccessKey { id: "a/b".into(), ..key(&[]) }.validate().is_err());
        assert!(AccessKey { secret: "short".into(), ..key(&[]) }.validate().is_err());
    }

    #[test]
    fn a_secret_is_not_printed() {
        assert!(!format!("{:?}", key(&[])).contains("12345678"));
    }
}
