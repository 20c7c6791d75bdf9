//! A light load of puts that runs while members join and leave the cluster.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_harness::raw::{self, Raw};
use quorate_harness::{Cluster, TIMEOUT, wait_until};

/// Sends puts, one after the other, to any member that answers.
pub struct Load {
    over: Arc<AtomicBool>,
    acknowledged: Arc<Mutex<Vec<u64>>>,
    task: tokio::task::JoinHandle<()>,
}

impl Load {
    pub fn on(cluster: &Cluster, of: &[usize]) -> Load {
        let (over, acknowledged) = (Arc::new(AtomicBool::new(false)), Arc::new(Mutex::new(Vec::new())));
        let clients: Vec<Raw> = of.iter().map(|&at| cluster.raw(at)).collect();
        let task = tokio::spawn(put_on(clients, Arc::clone(&over), Arc::clone(&acknowledged)));
        Load { over, acknowledged, task }
    }

    fn count(&self) -> usize {
        self.acknowledged.lock().expect("list").len()
    }

    /// Waits until some more puts are acknowledged.
    pub fn goes_on(&self) {
        self.reaches(self.count() + 5);
    }

    fn reaches(&self, count: usize) {
        wait_until!(self.count() >= count, TIMEOUT, "nothing is acknowledged any more");
    }

    /// Stops the load once it has made enough puts to be meaningful, and checks that every acknowledged put
    /// is there.
    pub async fn ends_kept(self, endpoint: &str) {
        self.reaches(20);
        self.over.store(true, Ordering::SeqCst);
        self.task.await.expect("it does not panic");
        let acknowledged = self.acknowledged.lock().expect("list").clone();
        let answer = raw::at(endpoint).call(raw::range("load/", "load0")).await.expect("a range");
        let there: std::collections::BTreeSet<&[u8]> = answer.kvs.iter().map(|kv| &kv.key[..]).collect();
        for number in acknowledged {
            let key = format!("load/{number}");
            assert!(there.contains(key.as_bytes()), "{key} was acknowledged and is lost");
        }
    }
}

async fn put_on(clients: Vec<Raw>, over: Arc<AtomicBool>, acknowledged: Arc<Mutex<Vec<u64>>>) {
    for number in 0.. {
        if over.load(Ordering::SeqCst) {
            return;
        }
        let at = number as usize % clients.len();
        let put = clients[at].call(raw::put(format!("load/{number}"), ""));
        if let Ok(Ok(_)) = tokio::time::timeout(Duration::from_secs(3), put).await {
            acknowledged.lock().expect("list").push(number);
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}
