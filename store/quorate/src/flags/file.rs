//! `--config-file`: reads the settings of the flags from a file in YAML or JSON (a subset of YAML).
//!
//! As in etcd, the file is the only source of settings: flags and environment variables are then ignored.
//! Keys are the flags' names; only the TLS files and the socket's options have sections of their own.
//! Durations are numbers of nanoseconds, and lists may be written as YAML lists.
//!
//! Source: etcd's `server/embed/config.go`, the struct tags of `Config`, `configYAML` and `securityConfig`.

use std::path::Path;

use yaml_rust2::{Yaml, YamlLoader};

use super::table::Kind;
use super::{FlagError, Values, canonical};

/// The nested sections of the YAML configuration file. Each lists its keys, paired with the equivalent flags.
const SECTIONS: [(&str, &[(&str, &str)]); 3] = [
    (
        "client-transport-security",
        &[
            ("cert-file", "cert-file"),
            ("key-file", "key-file"),
            ("client-cert-file", "client-cert-file"),
            ("client-key-file", "client-key-file"),
            ("client-cert-auth", "client-cert-auth"),
            ("trusted-ca-file", "trusted-ca-file"),
            ("auto-tls", "auto-tls"),
            ("allowed-hostname", "client-cert-allowed-hostname"),
        ],
    ),
    (
        "peer-transport-security",
        &[
            ("cert-file", "peer-cert-file"),
            ("key-file", "peer-key-file"),
            ("client-cert-file", "peer-client-cert-file"),
            ("client-key-file", "peer-client-key-file"),
            ("client-cert-auth", "peer-client-cert-auth"),
            ("trusted-ca-file", "peer-trusted-ca-file"),
            ("auto-tls", "peer-auto-tls"),
            ("allowed-cn", "peer-cert-allowed-cn"),
            ("allowed-hostname", "peer-cert-allowed-hostname"),
            ("skip-client-san-verification", "peer-skip-client-san-verification"),
        ],
    ),
    ("socket-options", &[("reuse-port", "socket-reuse-port"), ("reuse-address", "socket-reuse-address")]),
];

/// Reads the configuration file at `path`. The caller uses the result in place of all other settings.
pub(super) fn read(path: &str) -> Result<Values, FlagError> {
    let refuse = |why: String| FlagError::File { path: path.into(), why };
    let text = std::fs::read_to_string(Path::new(path)).map_err(|error| refuse(error.to_string()))?;
    let documents = YamlLoader::load_from_str(&text).map_err(|error| refuse(format!("not YAML: {error}")))?;
    let mut values = Values::default();
    match documents.into_iter().next() {
        None | Some(Yaml::Null) => {}
        Some(Yaml::Hash(settings)) => {
            for (key, value) in settings {
                let key = scalar(&key).unwrap_or_default();
                match SECTIONS.iter().find(|(name, _)| *name == key) {
                    Some((section, names)) => values.set_section(section, names, &value)?,
                    None => values.set_key(&key, &key, &value)?,
                }
            }
        }
        Some(_) => return Err(refuse("it must have lines of the form name: value".into())),
    }
    Ok(values)
}

impl Values {
    fn set_section(&mut self, section: &str, names: &[(&str, &str)], value: &Yaml) -> Result<(), FlagError> {
        if !matches!(value, Yaml::Hash(_) | Yaml::Null) {
            return self.set_key("", section, value);
        }
        for (key, value) in value.as_hash().into_iter().flatten() {
            let key = scalar(key).unwrap_or_default();
            let written = format!("{section}: {key}");
            let flag = names.iter().find(|(name, _)| *name == key).map_or("", |(_, flag)| flag);
            self.set_key(flag, &written, value)?;
        }
        Ok(())
    }

    /// Sets the flag `name` from the file. `written` is the key as it appears in the file.
    fn set_key(&mut self, name: &str, written: &str, value: &Yaml) -> Result<(), FlagError> {
        let Some(flag) = canonical(name, &mut self.warnings) else {
            let is_off = matches!(value, Yaml::Null | Yaml::Boolean(false)) || value.as_str() == Some("");
            if !is_off && (super::is_protective(written) || written.contains("transport-security")) {
                let why = "this is no setting, so it would protect nothing: correct or remove it".into();
                return Err(FlagError::Unsupported { flag: format!("\"{written}\" in --config-file"), why });
            }
            self.warnings.push(format!("\"{written}\" in --config-file means nothing here: it is ignored"));
            return Ok(());
        };
        let text = match value {
            Yaml::Null => return Ok(()),
            Yaml::Array(items) => {
                items.iter().map(scalar).collect::<Option<Vec<_>>>().map(|items| items.join(","))
            }
            value => match (flag.kind, whole(value)) {
                (Kind::Duration, Some(nanos)) => Some(format!("{nanos}ns")),
                (Kind::Number | Kind::Signed, Some(number)) => Some(number.to_string()),
                (Kind::Bool, _) => scalar(value).map(truth),
                _ => scalar(value),
            },
        };
        let text = text.ok_or_else(|| FlagError::Value {
            flag: written.into(),
            value: format!("{value:?}"),
            why: "write a text, a number, true or false".into(),
        })?;
        if text.is_empty() { Ok(()) } else { self.set_flag(flag, written, text) }
    }
}

/// Reads an integer. Helm writes large ones with an exponent, as `8.589934592e+09`.
fn whole(value: &Yaml) -> Option<i64> {
    match value {
        Yaml::Integer(number) => Some(*number),
        Yaml::Real(text) => {
            let number: f64 = text.parse().ok()?;
            (number.fract() == 0.0 && number.abs() < EXACT).then_some(number as i64)
        }
        _ => None,
    }
}

/// The bound up to which `f64` represents every integer exactly.
const EXACT: f64 = (1_u64 << 53) as f64;

/// Converts YAML 1.1's other spellings of booleans, which etcd accepts, to `true` and `false`.
fn truth(text: String) -> String {
    match text.as_str() {
        "y" | "Y" | "yes" | "Yes" | "YES" | "on" | "On" | "ON" => "true".into(),
        "n" | "N" | "no" | "No" | "NO" | "off" | "Off" | "OFF" => "false".into(),
        _ => text,
    }
}

fn scalar(value: &Yaml) -> Option<String> {
    match value {
        Yaml::String(text) | Yaml::Real(text) => Some(text.clone()),
        Yaml::Integer(number) => Some(number.to_string()),
        Yaml::Boolean(value) => Some(value.to_string()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Parsed, Serve, parse};
    use super::*;

    fn serve(text: &str) -> Result<Serve, FlagError> {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("etcd.yaml");
        std::fs::write(&path, text).expect("written");
        let line = [format!("--config-file={}", path.display()), "--name=ignored".into()];
        match parse(&line, [("ETCD_MAX_TXN_OPS".into(), "7".into())])? {
            Parsed::Values(values) => values.resolve(),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_file_stands_alone() {
        let text = "
name: n1
data-dir: /d
heartbeat-interval: 50
watch-progress-notify-interval: 5000000000
listen-client-urls: https://127.0.0.1:1,http://127.0.0.1:2
advertise-client-urls: https://a:1
log-outputs: [stderr, stdout]
strict-reconfig-check: false
wal-dir:
nonsense: 1
client-transport-security:
  cert-file: c.pem
  key-file: k.pem
  client-cert-auth: true
  trusted-ca-file: ca.pem
peer-transport-security: {auto-tls: true}
socket-options: {foo: 1}
listen-peer-urls: https://127.0.0.1:3
";
        let Serve { config, log, warnings } = serve(text).expect("a good file");
        assert_eq!((config.name.as_str(), config.heartbeat_interval_ms, config.max_txn_ops), ("n1", 50, 128));
        assert_eq!(
            (config.watch_progress_notify_interval.as_secs(), config.strict_reconfig_check),
            (5, false)
        );
        assert_eq!((config.listen_client_urls.len(), log.len()), (2, 2));
        assert_eq!(config.client_tls.trusted_ca_file.as_deref(), Some(Path::new("ca.pem")));
        assert!(config.client_tls.client_cert_auth && config.peer_tls.auto);
        let warnings = warnings.join("\n");
        for word in ["\"nonsense\"", "\"socket-options: foo\"", "--name"] {
            assert!(warnings.contains(word), "{warnings}");
        }
    }

    #[test]
    fn values_of_yaml_1_1_are_etcds() {
        let text = "
strict-reconfig-check: no
unsafe-no-fsync: On
enable-pprof: no
quota-backend-bytes: 8.589934592e+09
snapshot-count: 1_000
max-request-bytes: 0x1000
experimental-watch-progress-notify-interval: 5e+09
";
        let Serve { config, warnings, .. } = serve(text).expect("what etcd takes");
        assert!(!config.strict_reconfig_check && config.unsafe_no_fsync);
        assert_eq!((config.quota_bytes(), config.snapshot_count), (Some(8 << 30), 1000));
        assert_eq!((config.max_request_bytes, config.watch_progress_notify_interval.as_secs()), (4096, 5));
        assert!(!warnings.join(" ").contains("pprof"), "{warnings:?}");
        serve("max-txn-ops: 1.5").expect_err("half an operation");
    }

    #[test]
    fn the_folders_of_blocks_are_a_list() {
        let odd = tempfile::Builder::new().prefix("a,b").tempdir().expect("a directory");
        let config = serve(&format!("files-dir: [/a, {:?}, ' /b']", odd.path())).expect("a list").config;
        assert_eq!(config.files_directories(), [Path::new("/a"), odd.path(), Path::new("/b")]);
    }

    #[test]
    fn json_is_yaml_and_mistakes_are_named() {
        let config = serve(r#"{"name": "j", "quota-backend-bytes": -1}"#).expect("JSON").config;
        assert_eq!((config.name.as_str(), config.quota_bytes()), ("j", None));
        assert_eq!(serve("").expect("an empty file").config.name, "default");
        for (text, word) in [
            ("name: [", "not YAML"),
            ("- name", "name: value"),
            ("heartbeat-interval: soon", "heartbeat-interval"),
            ("name: {a: b}", "write a text"),
            ("peer-transport-security: {foo: 1}", "would protect nothing"),
            ("client-transport-security: [client-cert-auth: true]", "would protect nothing"),
        ] {
            let error = serve(text).expect_err(text).to_string();
            assert!(error.contains(word), "{text}: {error}");
        }
    }
}
