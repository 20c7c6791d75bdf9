//! The table of flags as a text: `quorate serve --help`, its man page, and `docs/operate/flags.md`.

use std::fmt::Write;

use quorate_server::REGISTRY;

use super::table::{ALIASES, Effect, FLAGS, Flag, Kind};

/// The names of all flags that have an effect, grouped by subject.
const SECTIONS: [(&str, &[&str]); 14] = [
    ("Member", &["name", "config-file", "data-dir", "wal-dir"]),
    (
        "Addresses",
        &[
            "listen-client-urls",
            "advertise-client-urls",
            "listen-peer-urls",
            "initial-advertise-peer-urls",
            "listen-metrics-urls",
            "listen-client-http-urls",
            "keyspace-domain",
            "first-client-port",
            "host-whitelist",
            "cors",
            "admin-token-file",
            "protect-metrics",
            "enable-grpc-gateway",
            "enable-console",
        ],
    ),
    (
        "Cluster",
        &[
            "initial-cluster",
            "initial-cluster-state",
            "initial-cluster-token",
            "protocol",
            "write-quorum",
            "election-quorum",
            "strict-reconfig-check",
            "max-learners",
            "election-priority",
            "zone",
        ],
    ),
    (
        "Timing and replication",
        &[
            "heartbeat-interval",
            "election-timeout",
            "read-lease-drift-percent",
            "snapshot-count",
            "snapshot-rate-bytes",
        ],
    ),
    (
        "Store and limits",
        &[
            "memory-limit",
            "index-memory",
            "max-connections",
            "quota-backend-bytes",
            "auto-compaction-mode",
            "auto-compaction-retention",
            "max-txn-ops",
            "max-request-bytes",
            "max-concurrent-streams",
            "watch-progress-notify-interval",
            "wal-segment-bytes",
            "unsafe-no-fsync",
        ],
    ),
    (
        "Object store",
        &[
            "s3-domains",
            "s3-master-key-file",
            "s3-trusted-proxies",
            "s3-access-log",
            "s3-stop-timeout",
            "s3-stall-timeout",
            "request-memory-bytes",
            "files-dir",
        ],
    ),
    ("Topics", &["advertise-kafka-urls", "kafka-password-urls", "kafka-auto-create"]),
    ("Caches", &["cache-memory"]),
    (
        "Repair",
        &[
            "replace-lost-disk",
            "replace-lost-files",
            "adopt-files-dir",
            "force-new-cluster",
            "surviving-members",
            "corrupt-check-time",
            "experimental-initial-corrupt-check",
            "feature-gates",
        ],
    ),
    (
        "Log and metrics",
        &[
            "log-level",
            "log-format",
            "log-outputs",
            "enable-log-rotation",
            "log-rotation-config-json",
            "logger",
            "warning-apply-duration",
            "metrics",
        ],
    ),
    ("Users", &["auth-token", "auth-token-ttl", "bcrypt-cost"]),
    (
        "TLS for clients",
        &[
            "cert-file",
            "key-file",
            "trusted-ca-file",
            "client-cert-auth",
            "client-crl-file",
            "client-cert-allowed-hostname",
            "auto-tls",
        ],
    ),
    (
        "TLS between members",
        &[
            "peer-cert-file",
            "peer-key-file",
            "peer-trusted-ca-file",
            "peer-client-cert-auth",
            "peer-client-cert-file",
            "peer-client-key-file",
            "peer-crl-file",
            "peer-cert-allowed-cn",
            "peer-cert-allowed-hostname",
            "peer-skip-client-san-verification",
            "peer-auto-tls",
            "private-peer-network",
        ],
    ),
    (
        "TLS for both",
        &[
            "tls-min-version",
            "tls-max-version",
            "cipher-suites",
            "self-signed-cert-validity",
            "authority-dir",
            "certificate-lifetime",
            "certificate-hosts",
        ],
    ),
];

fn registered_flags() -> impl Iterator<Item = &'static str> {
    REGISTRY.ports().map(|port| port.flag).chain(REGISTRY.flags().map(|flag| flag.name))
}

fn sections() -> impl Iterator<Item = (&'static str, impl Iterator<Item = &'static Flag>)> {
    let mut sections = Vec::from(SECTIONS.map(|(title, names)| (title, names.to_vec())));
    sections.insert(2, ("Other protocols", registered_flags().collect()));
    sections.into_iter().map(|(title, names)| {
        (title, names.into_iter().filter_map(|name| FLAGS.iter().find(|flag| flag.name == name)))
    })
}

/// Returns the text of `--help`.
pub(crate) fn help() -> String {
    let mut out = String::from(
        "Usage: quorate serve [flags]\n\n\
         Run one member of a cluster. Flags are written --flag=value or --flag value, booleans --flag or\n\
         --flag=false; each can be set by an environment variable too, such as ETCD_DATA_DIR for --data-dir.\n",
    );
    for (title, flags) in sections() {
        let _ = write!(out, "\n{title}:\n");
        for flag in flags {
            let default =
                if flag.default.is_empty() { String::new() } else { format!(" [default: {}]", flag.default) };
            let _ = writeln!(out, "  --{}\n        {}{default}", flag.name, flag.help);
        }
    }
    let mut list = |title: &str, keep: fn(&Effect) -> bool| {
        let names: Vec<String> =
            FLAGS.iter().filter(|flag| keep(&flag.effect)).map(|flag| format!("--{}", flag.name)).collect();
        let _ = write!(out, "\n{title}:\n");
        for row in names.chunks(3) {
            let _ = writeln!(out, "  {}", row.join(" "));
        }
    };
    list("Accepted for etcd's sake, without effect yet", |effect| *effect == Effect::None);
    list("Refused unless set to their default, because they are not supported yet", |effect| {
        matches!(effect, Effect::Refused(_))
    });
    out.push_str("\n  --help, -h   this text\n  --version    the version\n");
    out
}

/// Describes `quorate serve` as a clap command, from which its man page is generated. The flags themselves
/// are parsed by [`super::parse`].
pub(crate) fn command() -> clap::Command {
    let described = |title: &'static str, flag: &'static Flag| {
        let arg = clap::Arg::new(flag.name).long(flag.name).help(flag.help).help_heading(title);
        let arg = if flag.default.is_empty() { arg } else { arg.default_value(flag.default) };
        match flag.kind {
            Kind::Bool => arg.num_args(0..=1).require_equals(true).value_name("BOOL"),
            kind => arg.value_name(value(kind)),
        }
    };
    let args = sections().flat_map(|(title, flags)| flags.map(move |flag| described(title, flag)));
    clap::Command::new("serve")
        .about("Run one member of a cluster, with etcd's flags")
        .display_name("quorate-serve")
        .long_about(
            "Run one member of a cluster. Each flag can be set by an environment variable, too, such as ETCD_DATA_DIR for \
             --data-dir. The flag wins.",
        )
        .override_usage("quorate serve [flags]")
        .args(args)
        .after_help(
            "Exit codes: 0 after SIGINT or SIGTERM, and for a member that was removed from its cluster; 1 if the member \
             refuses to start or cannot continue; 2 for an invalid command line.",
        )
}

/// Returns the placeholder of a value in the man page.
fn value(kind: Kind) -> &'static str {
    match kind {
        Kind::Text => "TEXT",
        Kind::Bool => "BOOL",
        Kind::Number | Kind::Signed => "NUMBER",
        Kind::Duration => "DURATION",
        Kind::Paths => "DIR,...",
        Kind::Urls => "URL,...",
        Kind::OneOf(_) => "CHOICE",
    }
}

/// Returns the text of `docs/operate/flags.md`.
pub(crate) fn markdown() -> String {
    let mut out = String::from(
        "# Flags of `quorate serve`\n\n\
         <!-- Written by `cargo xtask flags` from the table that parses them. -->\n\n\
         Names and meanings are etcd's. A flag is written `--flag=value` or `--flag value`, a boolean `--flag` or `--flag=false`. Each has\n\
         an environment variable: `ETCD_DATA_DIR` for `--data-dir`. The flag wins. With `--config-file`, the keys of a YAML file are the\n\
         flags' names without dashes, and nothing else counts.\n",
    );
    for (title, flags) in sections() {
        let _ = write!(out, "\n## {title}\n\n| flag | default | |\n|---|---|---|\n");
        for flag in flags {
            // If a default is not a literal value, the help text describes it in a trailing `[default: ...]`.
            let described = flag.help.strip_suffix(']').and_then(|help| help.split_once(" [default: "));
            let (help, default) = match described {
                Some((help, default)) => (help, cell(default)),
                None if flag.default.is_empty() => (flag.help, String::new()),
                None => (flag.help, format!("`{}`", flag.default)),
            };
            let _ = writeln!(out, "| `--{}` | {default} | {} |", flag.name, cell(help));
        }
    }
    let names =
        |keep: &dyn Fn(&Flag) -> bool| rows(FLAGS.iter().filter(|flag| keep(flag)).map(|flag| flag.name));
    let ignored = names(&|flag| flag.effect == Effect::None);
    let _ = write!(
        out,
        "\n## Without effect\n\nAccepted with a warning, so that manifests for etcd work:\n\n{ignored}"
    );
    out.push_str(
        "\n## Refused\n\nA member does not start with these, unless they are set to their default.\n",
    );
    let mut reasons: Vec<&str> = Vec::new();
    for flag in &*FLAGS {
        match flag.effect {
            Effect::Refused(why) if !reasons.contains(&why) => reasons.push(why),
            _ => {}
        }
    }
    for why in reasons {
        let _ = write!(
            out,
            "\nInstead, {}:\n\n{}",
            cell(why),
            names(&|flag| flag.effect == Effect::Refused(why))
        );
    }
    let old = rows(ALIASES.iter().copied());
    let _ = write!(
        out,
        "\n## Old names\n\nThese may have the prefix `experimental-`, as in older releases of etcd:\n\n{old}"
    );
    out
}

/// Formats flag names, separated by commas, several on each line.
fn rows<'a>(names: impl Iterator<Item = &'a str>) -> String {
    let names: Vec<String> = names.map(|name| format!("`--{name}`")).collect();
    let rows: Vec<String> = names.chunks(4).map(|row| row.join(", ")).collect();
    rows.join(",\n") + "\n"
}

/// Formats a text as Markdown that is also safe in a table: flag names are put in backticks, and `|` and `<`
/// are escaped, because they would end the cell or begin an HTML tag.
fn cell(text: &str) -> String {
    let flag = |word: &str| {
        let end = word.find(|c: char| !c.is_ascii_alphanumeric() && c != '-').unwrap_or(word.len());
        let (name, rest) = word.split_at(end);
        if name.starts_with("--") { format!("`{name}`{rest}") } else { word.to_owned() }
    };
    let words: Vec<String> = text.split(' ').map(flag).collect();
    words.join(" ").replace('|', "\\|").replace('<', "&lt;")
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    #[test]
    fn every_flag_with_an_effect_is_in_one_section() {
        let mut listed: Vec<&str> = SECTIONS.iter().flat_map(|(_, names)| names.iter().copied()).collect();
        listed.extend(registered_flags());
        let mut flags: Vec<&str> =
            FLAGS.iter().filter(|flag| flag.effect == Effect::Honoured).map(|flag| flag.name).collect();
        listed.sort_unstable();
        flags.sort_unstable();
        assert_eq!(listed, flags, "add the flag to SECTIONS");
    }

    #[test]
    fn the_page_of_flags_is_up_to_date() {
        let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/operate/flags.md");
        let page = std::fs::read_to_string(page).expect("docs/operate/flags.md");
        assert!(page == markdown(), "docs/operate/flags.md is outdated: run `cargo xtask flags`");
    }
}
