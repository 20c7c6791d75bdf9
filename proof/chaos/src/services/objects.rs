//! S3: a put of a new object, and a get. The buckets keep versions, which count an object's puts.
//!
//! No command shows the leader of a bucket. So the clients use several buckets in turn, and most members
//! lead one.

mod careless;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use quorate_harness::dial::Dialer;
use quorate_harness::s3::{self, KEY_ID, Request, SECRET};
use quorate_harness::{Cluster, TIMEOUT};

use super::{Client, Position, Service, parse_entry};
use crate::careless::Habit;
use crate::history::{Description, Entry, Streaming, WriteId};
use crate::testbed::{RECOVERY_TIMEOUT, Testbed};
use crate::{MEMBERS, Result, retry};

const BUCKETS: [&str; 4] = ["chaos-0", "chaos-1", "chaos-2", "chaos-3"];

/// The name and the size of each sort of object. One of up to 8 KiB is kept in its bucket's record.
const SIZES: [(&str, usize); 2] = [("s3-inline", 128), ("s3-blocks", 10 << 10)];

#[derive(Clone)]
pub struct Objects {
    name: &'static str,
    object_bytes: usize,
    dialers: Vec<Dialer>,
    /// For each member, the number of its client's successful puts. So a client that fails stays with that
    /// bucket, and its pause is that of the bucket.
    puts: Arc<[AtomicUsize; MEMBERS]>,
}

impl Objects {
    pub fn create(testbed: &Testbed) -> Result<[Objects; 2]> {
        testbed.operate(&format!("files key create chaos --admin * --id {KEY_ID} --secret {SECRET}"))?;
        let dialers = testbed.dialers(Cluster::s3_port);
        let mut client = s3::Client::dialing(dialers[0].clone(), KEY_ID, SECRET);
        for bucket in BUCKETS {
            testbed.operate(&format!("files bucket create {bucket}"))?;
            let body = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
            let request = Request::new("PUT", &format!("/{bucket}")).query("versioning", "").body(body);
            retry(TIMEOUT, || Ok(client.send(&request)?))?;
        }
        Ok(SIZES.map(|(name, object_bytes)| Objects {
            name,
            object_bytes,
            dialers: dialers.clone(),
            puts: Arc::default(),
        }))
    }

    /// The code is the cluster's, so only one of the two services changes it.
    fn changes_code(&self, testbed: &Testbed) -> bool {
        testbed.has_erasure && self.name == SIZES[1].0
    }

    fn client(&self, member: usize) -> s3::Client {
        s3::Client::dialing(self.dialers[member].clone(), KEY_ID, SECRET)
    }

    fn key(&self, id: WriteId) -> String {
        format!("{}/{id}", self.name)
    }

    fn body(&self, id: WriteId) -> Vec<u8> {
        id.to_be_bytes().repeat(self.object_bytes / size_of::<WriteId>())
    }
}

impl Service for Objects {
    fn describe(&self) -> Description {
        let groups = BUCKETS.map(|bucket| format!("bucket {bucket}")).into();
        Description { name: self.name, groups, partitions: 1, streaming: Streaming::None }
    }

    /// With 2+2, one of the five members can be drained.
    fn begin_change(&self, testbed: &Testbed) -> Result<()> {
        if !self.changes_code(testbed) {
            return Ok(());
        }
        if testbed.operate("files erasure")?["code"].is_string() {
            return testbed.operate("files erasure off --rate 100kB").map(drop);
        }
        testbed.operate("files erasure 2+2 --rate 100MB")?;
        testbed.operate("files sweep --code").map(drop)
    }

    fn await_change(&self, testbed: &Testbed) -> Result<()> {
        if !self.changes_code(testbed) {
            return Ok(());
        }
        testbed.operate("files erasure --rate 100MB")?;
        testbed.await_conversion(RECOVERY_TIMEOUT)
    }

    fn store_bulk(&self, testbed: &Testbed) -> Result<()> {
        careless::store_bulk(self, testbed)
    }

    fn misbehave(&self, habit: Habit, member: usize, round: u64) -> Result<()> {
        careless::misbehave(self, habit, member, round)
    }

    fn connect(&self, member: usize) -> Result<Box<dyn Client>> {
        Ok(Box::new(Connection { objects: self.clone(), member, client: self.client(member) }))
    }

    fn connect_idle(&self, member: usize) -> Result<Box<dyn Client>> {
        let mut client = self.client(member);
        client.get(BUCKETS[0], "absent")?;
        Ok(Box::new(Connection { objects: self.clone(), member, client }))
    }
}

struct Connection {
    objects: Objects,
    member: usize,
    client: s3::Client,
}

impl Connection {
    fn is_intact(&mut self, bucket: &str, id: WriteId) -> Result<bool> {
        let object = self.client.get(bucket, &self.objects.key(id))?;
        Ok(object.is_some_and(|object| object.body == self.objects.body(id)))
    }

    fn versions(&mut self, bucket: &str) -> Result<Vec<Entry>> {
        let prefix = format!("{}/", self.objects.name);
        let first = Request::new("GET", &format!("/{bucket}"))
            .query("versions", "")
            .query("prefix", &prefix)
            .query("max-keys", "100");
        let mut next = Some(first.clone());
        let mut entries = Vec::new();
        while let Some(request) = next {
            let page = self.client.send(&request)?;
            for key in s3::elements(&page.text(), "Key") {
                entries.push(parse_entry(0, key.trim_start_matches(&prefix).as_bytes())?);
            }
            let markers = page.element("NextKeyMarker").zip(page.element("NextVersionIdMarker"));
            next = markers.map(|(key, version)| {
                first.clone().query("key-marker", &key).query("version-id-marker", &version)
            });
        }
        Ok(entries)
    }
}

impl Client for Connection {
    fn write(&mut self, id: WriteId) -> Result<Position> {
        let puts = &self.objects.puts[self.member];
        let bucket = (self.member + puts.load(Ordering::Relaxed)) % BUCKETS.len();
        self.client.put(BUCKETS[bucket], &self.objects.key(id), &self.objects.body(id))?;
        puts.fetch_add(1, Ordering::Relaxed);
        Ok(vec![bucket as i64])
    }

    fn read(&mut self, id: WriteId, at: &Position) -> Result<bool> {
        self.is_intact(BUCKETS[at[0] as usize], id)
    }

    fn contents(&mut self) -> Result<Vec<Entry>> {
        let mut entries = Vec::new();
        for bucket in BUCKETS {
            for entry in self.versions(bucket)? {
                if self.is_intact(bucket, entry.id)? {
                    entries.push(entry);
                }
            }
        }
        Ok(entries)
    }
}
