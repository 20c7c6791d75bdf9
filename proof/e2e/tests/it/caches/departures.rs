//! Clients that close their sockets while their requests wait for a busy cache.

mod long {
    use std::io::{Read, Write};
    use std::net::{Shutdown, TcpStream};
    use std::thread::sleep;
    use std::time::Duration;

    use quorate_harness::{TIMEOUT, wait_until};

    use crate::caches::client::{Redis, retry};
    use crate::caches::{json, memcached, setup, start};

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
        for socket in [&reader.socket, &memcached] {
            socket.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
            assert_eq!(std::io::read_to_string(socket).expect("the connection is closed"), "");
        }

        assert_eq!(killer.call("SCRIPT KILL"), "OK");
        assert_eq!(staying.receive().expect("a reply"), "1");
        assert_eq!([0; 2].map(|_| writer.receive().expect("a reply")), ["1", "OK"]);
        assert_eq!(staying.call("GET key"), "new");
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
