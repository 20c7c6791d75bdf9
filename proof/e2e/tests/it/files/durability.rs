//! Acknowledged writes survive the crash of any member, and of all members.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use quorate_harness::s3::Request;
use quorate_harness::{Cluster, TIMEOUT};

use super::store::{
    BLOCK_BYTES, BUCKET, INLINE_BYTES, Objects, Roaming, Store, block_count, content, scaled, small_blobs,
};

quorate_harness::under_each_protocol!(
    kills_during_uploads_lose_nothing_acknowledged,
    the_last_member_goes_on_alone_with_its_objects,
    everything_is_there_after_a_restart_of_all_members
);

fn kills_during_uploads_lose_nothing_acknowledged(protocol: &str) {
    let sizes = [0, 100, INLINE_BYTES, INLINE_BYTES + 1, 100_000, scaled(1, 5) * BLOCK_BYTES + 1];
    let mut store = Store::start(protocol);
    // Use a separate writer for each size, so that large uploads do not delay small ones.
    let puts = store.under_kills(sizes.len(), |writer, mut roaming, is_enough| {
        let mut puts = Vec::new();
        while !is_enough.load(Ordering::SeqCst) {
            let (key, size) = (format!("{writer}/{}", puts.len()), sizes[writer]);
            let result = roaming.once(|client| client.put(BUCKET, &key, &content(&key, size)));
            puts.push((key, size, result.map(|_| Instant::now())));
            // Limit the amount of data, because the test reads all of it back.
            std::thread::sleep(Duration::from_millis(30));
        }
        puts
    });
    let (mut objects, mut times, mut unknown) = (Objects::new(), Vec::new(), 0);
    let mut roaming = store.roaming(0);
    for (key, size, result) in puts.into_iter().flatten() {
        match result {
            Ok(time) => times.push(time),
            Err(failure) if !failure.is_transient() => panic!("{key}: {failure}"),
            Err(failure) if !failure.is_outcome_unknown() => continue,
            Err(_) => {
                unknown += 1;
                if roaming.retry(|client| client.get(BUCKET, &key)).is_none() {
                    continue;
                }
            }
        }
        objects.insert(key, size);
    }
    times.sort();
    let gap = times.windows(2).map(|pair| pair[1] - pair[0]).max().expect("PUTs have succeeded");
    println!("{} PUTs acknowledged, {unknown} unknown; at most {gap:.2?} between two successes", times.len());
    store.verify(0, BUCKET, &objects);

    // Every member must get the blocks that it has missed. Sweep first, so that the blocks of failed uploads
    // are not counted.
    (0..2).for_each(|_| _ = store.cluster.ok(0, &["files", "sweep"]));
    let blocks = block_count(&objects);
    assert_eq!(store.await_copies(blocks).len(), blocks);
    store.verify(2, BUCKET, &objects);
}

/// An S3 multipart upload in progress.
pub struct Multipart {
    path: String,
    id: String,
    etags: Vec<String>,
}

impl Multipart {
    pub fn begin(roaming: &mut Roaming, bucket: &str, key: &str) -> Multipart {
        let path = format!("/{bucket}/{key}");
        let begun = roaming.retry(|client| client.send(&Request::new("POST", &path).query("uploads", "")));
        Multipart { path, id: begun.element("UploadId").expect("an id"), etags: Vec::new() }
    }

    pub fn request<'a>(&self, method: &'a str) -> Request<'a> {
        Request::new(method, &self.path).query("uploadId", &self.id)
    }

    pub fn add(&mut self, roaming: &mut Roaming, part: &[u8]) {
        let request = self.request("PUT").query("partNumber", &(self.etags.len() + 1).to_string()).body(part);
        self.etags.push(roaming.retry(|client| client.send(&request)).etag().into());
    }

    fn complete(&self, roaming: &mut Roaming) {
        let part =
            |(etag, number)| format!("<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>");
        let parts: String = self.etags.iter().zip(1..).map(part).collect();
        let xml = format!("<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>");
        roaming.retry(|client| client.send(&self.request("POST").body(xml.as_bytes())));
    }
}

/// Checks that the access key, buckets, objects, deletions and an upload in progress all survive a restart,
/// first after a graceful stop and then after a kill.
fn everything_is_there_after_a_restart_of_all_members(protocol: &str) {
    let mut store = Store::start(protocol);
    let mut objects = Objects::new();
    for (round, end) in [Cluster::stop, Cluster::kill].into_iter().enumerate() {
        let mut added = small_blobs(&format!("{round}/blob-"), scaled(20, 1_000));
        added.extend([(format!("{round}/empty"), 0), (format!("{round}/inline"), INLINE_BYTES)]);
        store.fill(BUCKET, &added);
        let mut roaming = store.roaming(0);
        let (deleted, _) = added.pop_first().expect("an object");
        roaming.retry(|client| client.delete(BUCKET, &deleted));
        objects.extend(added);
        let (key, size) = (format!("{round}/in-parts"), BLOCK_BYTES + 7);
        let mut upload = Multipart::begin(&mut roaming, BUCKET, &key);
        upload.add(&mut roaming, &content(&key, size));

        (0..3).for_each(|at| end(&mut store.cluster, at));
        store.cluster.start_all();
        // A sweep right after the restart must not free the blocks of the objects or of the
        // unfinished upload.
        (0..2).for_each(|_| _ = store.cluster.retry(&[0], &["files", "sweep"], TIMEOUT));
        upload.complete(&mut roaming);
        let across = BLOCK_BYTES - 3..BLOCK_BYTES + 3;
        let range =
            roaming.retry(|client| client.get_range(BUCKET, &key, across.start as u64..across.end as u64));
        assert_eq!(range, content(&key, size)[across]);
        objects.insert(key, size);
        (0..3).for_each(|at| store.verify(at, BUCKET, &objects));
    }
}

fn the_last_member_goes_on_alone_with_its_objects(protocol: &str) {
    let mut store = Store::start(protocol);
    let mut objects = small_blobs("old/", 10);
    objects.insert("inline".into(), INLINE_BYTES);
    store.fill(BUCKET, &objects);
    store.await_copies(10);
    // `verify` makes a linearizable read, which ensures that member 1 has the metadata of every object in the
    // bucket before that member continues alone.
    store.verify(1, BUCKET, &objects);
    (0..3).for_each(|at| store.cluster.kill(at));

    store.cluster.launch_with(1, &["--force-new-cluster"]);
    store.cluster.await_ready(1);
    let added = small_blobs("new/", 10);
    store.fill(BUCKET, &added);
    objects.extend(added);
    (0..2).for_each(|_| _ = store.cluster.retry(&[1], &["files", "sweep"], TIMEOUT));
    store.verify(1, BUCKET, &objects);
}
