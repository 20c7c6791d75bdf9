//! Lifecycle rules delete the objects that they match, and nothing else. The test uses an expiry date in the
//! past, so that objects expire at the next sweep.

use quorate_harness::s3::{Request, elements};

use super::store::{BUCKET, Store};

const RULES: &str = "<LifecycleConfiguration>\
    <Rule><Status>Enabled</Status><Filter><Prefix>logs/</Prefix></Filter>\
        <Expiration><Date>2020-01-01T00:00:00Z</Date></Expiration></Rule>\
    <Rule><Status>Enabled</Status><Filter><Tag><Key>keep</Key><Value>no</Value></Tag></Filter>\
        <Expiration><Date>2020-01-01T00:00:00Z</Date></Expiration></Rule>\
    <Rule><Status>Enabled</Status><Filter><Prefix></Prefix></Filter>\
        <NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration></Rule>\
    </LifecycleConfiguration>";

const VERSIONING: &str = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";

#[test]
fn objects_expire_by_prefix_and_by_tag() {
    let store = Store::start("raft");
    let mut roaming = store.roaming(0);
    let mut send = |request: Request| roaming.retry(|client| client.send(&request)).text();
    let at = |method, key: &str| Request::new(method, &format!("/{BUCKET}{key}"));
    send(at("PUT", "").query("versioning", "").body(VERSIONING.as_bytes()));
    send(at("PUT", "").query("lifecycle", "").body(RULES.as_bytes()));
    for (key, tags) in
        [("/logs/a", "a=b"), ("/logs2", "a=b"), ("/tagged", "keep=no"), ("/wanted", "keep=yes")]
    {
        send(at("PUT", key).header("x-amz-tagging", tags).body(b"x"));
    }
    // Deleting a key that never existed creates a delete marker without any version behind it.
    send(at("DELETE", "/logs/never"));

    // The first sweep expires objects by adding delete markers. The second must keep these markers, because
    // the versions behind them are less than a day old and stay, too.
    (0..2).for_each(|_| _ = store.cluster.ok(0, &["files", "sweep"]));
    assert_eq!(elements(&send(at("GET", "")), "Key"), ["logs2", "wanted"]);
    let mut versions = elements(&send(at("GET", "").query("versions", "")), "Key");
    versions.sort();
    assert_eq!(versions, ["logs/a", "logs/a", "logs2", "tagged", "tagged", "wanted"]);
}
