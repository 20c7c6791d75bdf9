//! Goes through all settings of Valkey.

use super::frames::{items, text};
use super::request::Request;
use super::servers::{Process, Quorate, Server};
use crate::common::show;

/// The settings whose values describe the cache or its member, and need not be Valkey's defaults.
const OWN: &str = "appendfsync appendonly enable-debug-command locale-collate maxclients maxmemory port \
    replica-read-only sanitize-dump-payload slave-read-only tcp-keepalive";

#[test]
fn each_setting_of_valkey_has_its_default_or_is_refused() {
    let Some(mut oracle) = Process::start("VALKEY_SERVER") else { return };
    let mut subject = Quorate::new();
    let all = oracle.call(0, &Request::new("CONFIG GET *"));
    assert!(items(&all).len() > 400);
    for pair in items(&all).chunks(2) {
        let name = text(&pair[0]);
        let ours = subject.call(0, &Request::on("CONFIG GET _", &name));
        if items(&ours).is_empty() {
            let reply = show(&subject.call(0, &Request::on("CONFIG SET _ 1", &name)));
            assert!(reply.starts_with("-ERR") && reply.contains(&name), "{name}: {reply}");
        } else if !OWN.split(' ').any(|own| own == name) {
            assert_eq!(items(&ours), pair, "{name}");
        }
    }
}
