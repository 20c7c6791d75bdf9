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

#[test]
fn a_script_does_not_hold_up_new_clients_of_other_shards() {
    let cluster = start(setup(1).at_highest_level(), "--shards 2 --proxy");
    for line in ["MSET a 1 b 2", "CONFIG SET lua-time-limit 300000", "ACL SETUSER reader on >p +get ~*"] {
        assert_eq!(retry(&cluster, 0, line), "OK");
    }
    let connect = || Redis::at(&cluster, 0);
    // A script without keys runs at the shard that checks logins. The other shard has the key `a`.
    let mut author = connect();
    author.send("EVAL while(1)do\nend 0").unwrap();
    wait_until!(connect().call("FUNCTION KILL").contains("is busy"), TIMEOUT, "the script does not run");
    for login in ["AUTH reader p", "HELLO 2 AUTH reader p"] {
        let mut reader = connect();
        reader.call(login);
        assert_eq!(reader.call("GET a"), "1");
        assert!(reader.call("DEL a").contains("NOPERM"));
    }
    let mut killer = connect();
    assert_eq!(["GET a", "SCRIPT KILL", "GET b"].map(|line| killer.call(line)), ["1", "OK", "2"]);
}
