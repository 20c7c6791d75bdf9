//! Tests `quorate follow` with a source that is written without a pause, or is far from the target.

use std::time::Duration;

use quorate_api::proto::etcdserverpb as pb;
use quorate_harness::{Process, TIMEOUT, raw, wait_until};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::Instant;

use super::{Follower, KEPT, MAX_AHEAD, grant_kept, keep_alive, leases, level, revision};
use crate::common::{quorate, start};

/// The round-trip time to a distant cluster.
const ROUND_TRIP: Duration = Duration::from_millis(200);

/// Returns an endpoint that forwards to `endpoint`, and delays everything sent there by [`ROUND_TRIP`].
async fn distant(endpoint: &str) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let url = format!("http://{}", listener.local_addr().expect("an address"));
    let address = endpoint.trim_start_matches("http://").to_owned();
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(forward(client, TcpStream::connect(&address).await.expect("a connection")));
        }
    });
    url
}

async fn forward(mut client: TcpStream, mut server: TcpStream) -> std::io::Result<()> {
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let (mut requests, mut to_client) = client.split();
    let (mut answers, mut to_server) = server.split();
    let (sender, mut delayed) = mpsc::unbounded_channel();
    let read = async {
        let mut buffer = vec![0; 64 << 10];
        while let Ok(count @ 1..) = requests.read(&mut buffer).await {
            let _ = sender.send((Instant::now() + ROUND_TRIP, buffer[..count].to_vec()));
        }
    };
    let write = async {
        while let Some((due, chunk)) = delayed.recv().await {
            tokio::time::sleep_until(due).await;
            to_server.write_all(&chunk).await?;
        }
        Ok(())
    };
    tokio::select! {
        () = read => Ok(()),
        written = write => written,
        copied = tokio::io::copy(&mut answers, &mut to_client) => copied.map(drop),
    }
}

/// Writes to the source as fast as the target copies, until the source refuses a write.
fn keep_ahead(from: &str, to: &str) -> JoinHandle<()> {
    let source = raw::at(from);
    let [from, to] = [from, to].map(str::to_owned);
    tokio::spawn(async move {
        loop {
            let mut puts = JoinSet::new();
            for _ in revision(&from).await..revision(&to).await + MAX_AHEAD {
                let source = source.clone();
                puts.spawn(async move { source.call(raw::put("busy", "")).await.is_ok() });
            }
            if puts.join_all().await.contains(&false) {
                return;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    })
}

/// Moves the clients of a busy source. `far` is the index of the distant cluster: 0 is the source.
async fn switch_with_distant(far: usize) {
    let [old, new] = [0, 1].map(|_| start(1));
    let [from, to] = [&old, &new].map(|cluster| cluster.endpoint(0));
    old.ok(0, &["put", "k", "v"]);
    Follower::start(&from, &to).stop();
    let writer = keep_ahead(&from, &to);
    wait_until!(revision(&from).await > revision(&to).await + 100, TIMEOUT, "the source is not written");
    let mut endpoints = [from.clone(), to.clone()];
    endpoints[far] = distant(&endpoints[far]).await;
    let words = ["follow", "--from", &endpoints[0], "--to", &endpoints[1], "--switch"];
    Process::start(quorate().args(words)).ends_with(0, &["moved at revision"]);
    writer.await.expect("the source is closed");
    level(&from, &to).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_move_from_a_distant_source() {
    switch_with_distant(0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_move_to_a_distant_target() {
    switch_with_distant(1).await;
}

mod long {
    use super::*;

    /// One after the other, the calls for these leases would take longer than the time to live of [`KEPT`].
    #[tokio::test(flavor = "multi_thread")]
    async fn ended_leases_are_revoked_at_a_target_that_is_always_behind_while_a_short_one_is_renewed() {
        let [old, new] = [0, 1].map(|_| start(1));
        let [from, to] = [&old, &new].map(|cluster| cluster.endpoint(0));
        let source = raw::at(&from);
        let ending = 100..200;
        for id in ending.clone() {
            source.call(pb::LeaseGrantRequest { id, ttl: 600 }).await.expect("a lease");
        }
        source.call(pb::PutRequest { lease: ending.start, ..raw::put("leased", "") }).await.expect("a put");
        Follower::start(&from, &to).stop();
        grant_kept(&from).await;
        let place = watch::Sender::new(from.clone());
        let keeper = tokio::spawn(keep_alive(place.subscribe()));
        source.call(pb::PutRequest { lease: KEPT, ..raw::put("kept", "") }).await.expect("a put");
        let writer = keep_ahead(&from, &to);
        for id in ending.clone() {
            source.call(pb::LeaseRevokeRequest { id }).await.expect("revoked");
        }
        assert_eq!(leases(&to).await, Vec::from_iter(ending));
        let follower =
            Process::start(quorate().args(["follow", "--from", &from, "--to", &distant(&to).await]));
        wait_until!(leases(&to).await == [KEPT], TIMEOUT, "{}", follower.everything());
        writer.abort();
        let _ = writer.await;
        level(&from, &to).await;
        place.send_replace(String::new());
        keeper.await.expect("the lease was always there");
    }
}
