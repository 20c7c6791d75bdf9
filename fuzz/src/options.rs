//! The fuzz target for the command line, the environment and the configuration file of `quorate serve`.
//!
//! | first byte | what follows |
//! |---|---|
//! | 0 | one argument per line; a line that begins with `ETCD_` sets an environment variable instead |
//! | 1 | a file for `--config-file` |
//!
//! The module `flags` belongs to a binary crate, so it cannot be imported: `fuzz/` includes its source by
//! path. The tests of `flags` include this file in the same way.

use crate::flags::{Parsed, parse};

pub fn run(data: &[u8]) {
    let Some((&kind, content)) = data.split_first() else { return };
    let text = String::from_utf8_lossy(content);
    if kind == 0 {
        // The input could name a pipe as its configuration file, and reading that would never end.
        if text.contains("config-file") || text.contains("ETCD_CONFIG_FILE") {
            return;
        }
        let (variables, line): (Vec<&str>, Vec<&str>) =
            text.lines().partition(|line| line.starts_with("ETCD_"));
        let pairs = variables.iter().filter_map(|variable| variable.split_once('='));
        return check(
            &line.into_iter().map(String::from).collect::<Vec<_>>(),
            pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
        );
    }
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, content).expect("written");
    check(&[format!("--config-file={}", file.path().display())], Vec::new());
}

fn check(line: &[String], environment: Vec<(String, String)>) {
    if let Ok(Parsed::Values(values)) = parse(line, environment)
        && let Ok(serve) = values.resolve()
    {
        let _ = serve.config.validate();
    }
}

pub fn seeds() -> Vec<Vec<u8>> {
    let line = "--name=n2\n-data-dir\n/d\n--listen-client-urls=https://127.0.0.1:1,http://[::1]:1\n\
                --advertise-client-urls=http://n2:1\n--initial-cluster=n1=http://n1:2,n2=http://n2:2\n\
                --auto-compaction-mode=revision\n--auto-compaction-retention=1000\n--feature-gates=a=true\n\
                --auth-token=jwt,sign-method=RS256,pub-key=a,priv-key=b,ttl=10m\nETCD_MAX_TXN_OPS=7\n\
                ETCD_WATCH_PROGRESS_NOTIFY_INTERVAL=1h2m3.5s\n--cipher-suites=TLS_AES_128_GCM_SHA256";
    let file = "name: n1\nheartbeat-interval: 50\nwatch-progress-notify-interval: 5000000000\n\
                log-outputs: [stderr, stdout]\nclient-transport-security:\n  cert-file: &a c.pem\n  key-file: *a\n\
                peer-transport-security: {auto-tls: true}\nmax-txn-ops: 0x10\n";
    let json = r#"{"name": "n1", "data-dir": "\u00e4", "socket-options": {"reuse-port": true}}"#;
    [(0, line), (1, file), (1, json)].map(|(kind, text)| [&[kind], text.as_bytes()].concat()).to_vec()
}
