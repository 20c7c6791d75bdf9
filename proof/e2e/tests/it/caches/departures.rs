//! Clients that close their sockets while their requests wait for a busy cache.

mod long {
    use std::io::{Read, Write};
    use std::net::{Shutdown, TcpStream};
    use std::thread::sleep;
    use std::time::Duration;

    use quorate_harness::{TIMEOUT, wait_until};

    use crate::caches::client::{Redis, retry};
    use crate::caches::{json, memcached, setup, start};

    /// This many reads are more than a member takes from a client before it has answered the first.
    const PIPELINED_READS: usize = 2_500;

    /// Sends the requests on a new connection, and half-closes it.
    fn send_and_leave(port: u16, requests: &str) -> TcpStream {
        let mut socket = TcpStream::connect(("127.0.0.1", port)).expect("a connection");
        socket.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
        socket.write_all(requests.as_bytes()).expect("sent");
        socket.shutdown(Shutdown::Write).expect("half closed");
        socket
    }

    fn reads_are_dropped_and_writes_are_executed(flags: &str) {
        let cluster = start(setup(1).at_highest_level(), flags);
        let port = cluster.cache_port(0) - 1;
        json(&cluster, 0, &format!("cache set jobs --memcached-port {port}"));
        retry(&cluster, 0, "CONFIG SET busy-reply-threshold 300000");
        let [mut busy, mut killer, mut writer, mut reader, mut staying] = [0; 5].map(|at| {
            let mut redis = Redis::at(&cluster, at);
            assert_eq!(redis.call("SET key old"), "OK");
            redis
        });
        let mut memcached = memcached::connect(port);
        memcached.write_all(b"get {key}\r\n").expect("sent");
        memcached.read_exact(&mut [0; b"END\r\n".len()]).expect("a reply");

        busy.send("EVAL repeat\tuntil(false) 1 key").expect("sent");
        // The script has begun once a read gets no answer.
        staying.socket.set_read_timeout(Some(Duration::from_secs(2))).expect("a timeout");
        wait_until!(staying.try_call("EXISTS key").is_err(), TIMEOUT, "the script does not run");
        staying.socket.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
        // The pause makes the write arrive after the read has been sent to the leader.
        writer.send("EXISTS key").expect("sent");
        sleep(Duration::from_millis(300));
        writer.send("SET key new").expect("sent");
        let leave = |socket: &TcpStream| socket.shutdown(Shutdown::Write).expect("half closed");
        leave(&writer.socket);
        reader.send("GET key").expect("sent");
        sleep(Duration::from_millis(300));
        reader.send("GET key").expect("sent");
        leave(&reader.socket);
        memcached.write_all(b"get {key}\r\nquit\r\n").expect("sent");
        // The pipelines with a write come first, so they have been checked when the others are closed.
        let redis_reads = "*2\r\n$3\r\nGET\r\n$5\r\n{key}\r\n".repeat(PIPELINED_READS);
        let memcached_reads = "get {key}:of:a:pipeline\r\n".repeat(PIPELINED_READS);
        let pipelined_writers = [
            (port + 1, redis_reads.clone() + "*2\r\n$4\r\nINCR\r\n$6\r\n{key}n\r\n", ":1\r\n"),
            (port, memcached_reads.clone() + "set {key}m 0 0 1\r\nx\r\n", "STORED\r\n"),
        ]
        .map(|(port, requests, last_reply)| (send_and_leave(port, &requests), last_reply));
        sleep(Duration::from_millis(300));
        let pipelined_readers =
            [send_and_leave(port + 1, &redis_reads), send_and_leave(port, &memcached_reads)];
        for socket in [&reader.socket, &memcached].into_iter().chain(&pipelined_readers) {
            socket.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
            assert_eq!(std::io::read_to_string(socket).expect("the connection is closed"), "");
        }

        assert_eq!(killer.call("SCRIPT KILL"), "OK");
        assert_eq!(staying.receive().expect("a reply"), "1");
        assert_eq!([0; 2].map(|_| writer.receive().expect("a reply")), ["1", "OK"]);
        assert_eq!(staying.call("GET key"), "new");
        for (socket, last_reply) in pipelined_writers {
            let replies = std::io::read_to_string(socket).expect("the replies");
            assert!(replies.ends_with(last_reply) && replies.lines().count() == PIPELINED_READS + 1);
        }
    }

    #[test]
    fn at_one_cache_reads_are_dropped_and_writes_are_executed() {
        reads_are_dropped_and_writes_are_executed("");
    }

    #[test]
    fn at_a_proxy_reads_are_dropped_and_writes_are_executed() {
        reads_are_dropped_and_writes_are_executed("--shards 2 --proxy");
    }
}
