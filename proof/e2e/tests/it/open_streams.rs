//! Some clients do not close their side of a gRPC stream until they have the answer. A call that takes a
//! single request must therefore be answered without waiting for the end of the stream.

use quorate_api::schema::Schema;
use quorate_harness::TIMEOUT;
use quorate_harness::raw::{self, Raw};
use tokio::time::timeout;
use tonic::Status;

use crate::common::{ok, start};

/// Sends an empty message, and waits for the first answer. Requests and answers have the type `()`, which
/// encodes no field and ignores all fields.
async fn call(raw: &Raw, path: &str, keyspace: &str) -> Result<Option<()>, Status> {
    raw.with_keyspace(keyspace).converse_at(path.parse().expect("a path"), &()).await?.next().await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_answer_does_not_wait_for_the_end_of_the_requests() {
    let cluster = start(2);
    let endpoint = cluster.endpoint(0);
    ok(&["keyspace", "create", "t", "--replicas", "1", "--endpoints", &endpoint]);
    let methods = Schema::get().methods().iter().filter(|method| !method.client_streaming);
    // Leave out the calls that would block. `Lock` and `Campaign` succeed only once for the same name, and
    // `Observe` waits for a leader.
    let methods = methods.filter(|method| !["Lock", "Campaign", "Observe"].contains(&&*method.name));
    let paths: Vec<String> = methods.map(|method| format!("/{}/{}", method.service, method.name)).collect();
    assert!(paths.len() > 50, "{paths:?}");
    // One of the members has no replica of the keyspace, and passes the calls on.
    for endpoint in cluster.endpoints() {
        let raw = raw::at(&endpoint);
        for path in &paths {
            for keyspace in ["default", "t"] {
                // This timeout must expire before the client's own timeout, whose error would look like an
                // answer.
                let answered = timeout(TIMEOUT / 2, call(&raw, path, keyspace)).await;
                assert!(answered.is_ok(), "{path} is not answered in the keyspace {keyspace}");
            }
        }
        let status = call(&raw, "/etcdserverpb.Maintenance/Status", "t").await;
        assert!(status.is_ok(), "{status:?}");
    }
}
