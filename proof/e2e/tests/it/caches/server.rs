//! What must reach a cache's leader, or come from it, through every member.

use quorate_harness::{TIMEOUT, wait_until};

use super::client::{Redis, retry};
use super::{leader, said, setup, start};

#[test]
fn kills_warnings_and_timeouts_work_at_every_member() {
    let cluster = start(setup(3), "");
    let follower = (leader(&cluster) + 1) % 3;
    assert_eq!(retry(&cluster, follower, "CONFIG SET lua-time-limit 300000 list-compress-depth 2"), "OK");
    let mut author = Redis::at(&cluster, follower);
    for at in 0..3 {
        author.send("EVAL redis.call('set','k','v')while(1)do\nend 0").unwrap();
        let mut killer = Redis::at(&cluster, at);
        wait_until!(killer.call("SCRIPT KILL") == "OK", TIMEOUT, "m{at} cannot kill the script");
        assert!(author.receive().unwrap().contains("Script killed by user"));
        assert_eq!(killer.call("EXISTS k"), "0");
    }
    let is_named =
        || said(&cluster.run(&[follower], &["status"])).contains("list-compress-depth is 0, not 2");
    wait_until!(is_named(), TIMEOUT, "the status does not name the setting");
    assert_eq!(author.call("CONFIG SET timeout 1"), "OK");
    assert_eq!(author.receive().unwrap_err().kind(), std::io::ErrorKind::UnexpectedEof);
}
