//! The guard of `--prefix`.
//!
//! The target may hold real data, such as that of Kubernetes. So every load writes only under the prefix, and
//! writes nothing at all if the prefix holds a key that no load would create.

use quorate_api::proto::etcdserverpb::RangeRequest;
use quorate_api::proto::mvccpb::KeyValue;
use quorate_client::Client;

use crate::BenchError;
use crate::kubernetes::pods::{Pods, after};
use crate::load::KeySpace;

/// The number of keys that [`survey`] reads per request.
const SURVEY_PAGE: i64 = 5_000;

/// Visits all keys under `prefix`, without their values. Fails at the first that is not this tool's.
pub(crate) async fn survey(
    client: &Client,
    prefix: &str,
    mut visit: impl FnMut(&KeyValue),
) -> Result<(), BenchError> {
    let pods = Pods::new(prefix, 0);
    let is_own =
        |key: &[u8]| KeySpace::is_key(prefix, key) || pods.number(key).is_some() || pods.is_event(key);
    let (key, range_end) = pods.interval("");
    let mut request =
        RangeRequest { key, range_end, limit: SURVEY_PAGE, keys_only: true, ..Default::default() };
    loop {
        let page = client.read(&request).await?;
        if let Some(foreign) = page.kvs.iter().find(|record| !is_own(&record.key)) {
            let key = foreign.key.escape_ascii().to_string();
            return Err(BenchError::Foreign { prefix: prefix.into(), key });
        }
        page.kvs.iter().for_each(&mut visit);
        match page.kvs.last() {
            Some(last) if page.more => request.key = after(&last.key),
            _ => return Ok(()),
        }
    }
}
