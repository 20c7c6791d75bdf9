//! `quorate dev`: a whole cluster in one process, for trying things out.
//!
//! The members are the same as with `quorate serve`: each has its own log and state on disk and talks to the
//! others over TCP; only the process is shared. Member i (from 0) serves clients on the client port plus
//! `10 * i`, peers on the port after that, and [`s3`] on a third port. Without `--data-dir` the data lives in
//! a new temporary directory that is removed at the end. With `--tls`, certificates are created in the data
//! directory, and the members accept no connection without a client certificate. If the user gives a
//! [`command`] to run, the cluster stops when that command exits.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fmt::Write as _;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use quorate_server::config::{Config, FileSettings, LogFormat, Url};
use quorate_server::{Node, Protocol};

use crate::ending::{End, ExitReasons};
use crate::flags::LogTarget;
use crate::logging::{self, Level};
use cluster::Cluster;
use home::{Home, name};
use ports::Announced;
use tls::Certificates;

mod cluster;
mod command;
mod home;
mod kafka;
mod ports;
mod redis;
mod s3;
mod tls;

/// Distance between the client ports of two members.
const PORT_STEP: u16 = 10;
const HOST: &str = "127.0.0.1";
const DEFAULT_PORT: u16 = 2379;
const DEFAULT_NODES: u16 = 3;
const MAX_NODES: u16 = 9;

/// Run a whole cluster in this process, for trying things out
#[derive(Debug, Clone, Args)]
pub(crate) struct Dev {
    /// Number of nodes [default: 3, or the number of nodes already in --data-dir]
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=i64::from(MAX_NODES)))]
    nodes: Option<u16>,
    /// The consensus protocol
    #[arg(
        long,
        default_value_t,
        value_parser = PossibleValuesParser::new(Protocol::NAMES).try_map(|name| name.parse::<Protocol>())
    )]
    protocol: Protocol,
    /// Number of nodes that must store each write; for --protocol paxos [default: a majority]
    #[arg(long)]
    write_quorum: Option<u32>,
    /// Client port of the first node; each further node adds 10. A node's peer port is its client port plus 1
    #[arg(long, default_value_t = DEFAULT_PORT, value_parser = clap::value_parser!(u16).range(1..=65_400))]
    client_port: u16,
    /// S3 port of the first node; each further node adds 10 [default: the client port plus 7, or a free port
    /// if that port is in use]
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=65_400))]
    s3_port: Option<u16>,
    /// Port for Kafka's clients [default: 9092, or with --client-port that port plus 8; if it is taken, any
    /// free one]
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    kafka_port: Option<u16>,
    /// The address that Kafka's clients are told, if they connect through a forwarded port
    #[arg(long, value_name = "URL")]
    advertise_kafka_url: Option<Url>,
    /// Use TLS: generate certificates, and require a certificate from every client and peer
    #[arg(long)]
    tls: bool,
    /// Let every user of this machine act as a node, past all logins. For a sandbox whose kernel does not
    /// name the owners of sockets
    #[arg(long)]
    private_peer_network: bool,
    /// Keyspaces (separate sets of keys) to create in addition to `default`, separated by commas
    #[arg(long, value_delimiter = ',', value_name = "NAME,…")]
    keyspaces: Vec<String>,
    /// Directory in which to keep the data across runs [default: a temporary directory, removed at the end]
    #[arg(long)]
    data_dir: Option<PathBuf>,
    /// Least severe level of log lines to show
    #[arg(long, value_enum, default_value_t = Level::Error)]
    log_level: Level,
    /// Set the AWS_* environment variables of COMMAND to this cluster's S3 endpoint and access key,
    /// overriding your own AWS credentials
    #[arg(long, requires = "command")]
    aws_env: bool,
    /// Run this command, and stop the cluster when the command exits. The command gets the cluster's
    /// addresses in ETCDCTL_ENDPOINTS, and in variables such as REDIS_URL unless these are set. For example:
    /// quorate dev -- quorate put a b
    #[arg(last = true, value_name = "COMMAND")]
    command: Vec<OsString>,
}

const EXAMPLES: &str = "\nTry, from another terminal:";

/// Runs `quorate dev`. Returns the exit code.
pub(crate) fn main(dev: &Dev) -> u8 {
    if let Err(why) = logging::start(dev.log_level.into(), LogFormat::Console, &[LogTarget::Stderr]) {
        eprintln!("quorate dev: {why}");
        return 1;
    }
    crate::panics::end_process();
    let ended = Home::new(dev.data_dir.as_ref()).and_then(|home| run(dev, &home));
    logging::flush();
    match ended {
        Ok(code) => code,
        Err(why) => {
            eprintln!("quorate dev: {why}");
            1
        }
    }
}

/// Runs the cluster until it ends. Returns the exit code.
fn run(dev: &Dev, home: &Home) -> Result<u8, String> {
    let endings = ExitReasons::listen().map_err(|error| format!("cannot listen to signals: {error}"))?;
    let found = home.nodes(dev.nodes)?;
    let mut configs = dev.configs(home.path(), &found);
    if let Some(first) = configs.first_mut() {
        dev.apply_kafka_flags(first);
        dev.add_registered_ports(first)?;
    }
    let certificates = dev.tls.then(|| Certificates::make(&home.path().join("tls"))).transpose();
    let certificates = certificates.map_err(|error| error.to_string())?;
    if let Some(certificates) = &certificates {
        configs.iter_mut().for_each(|config| certificates.secure(config));
    }
    if dev.s3_port.is_none() {
        s3::avoid_taken_ports(&mut configs)?;
    }
    configs.iter().try_for_each(Config::validate).map_err(|error| error.to_string())?;
    move_members(&mut configs)?;
    let cache_port = dev.cache_port(&configs)?;
    s3::provide_master_key(home.path(), &mut configs)?;
    let mut cluster = Cluster::start(home, &endings, configs)?;
    let end = match cluster.until_ready() {
        Some(end) => end,
        None => {
            if let Err(why) = dev.create_keyspaces(&cluster.nodes) {
                cluster.stop();
                return Err(why);
            }
            let cache_urls = redis::provide(&cluster.nodes, cache_port);
            if dev.command.is_empty() {
                let text = dev.text(home, &cluster.nodes, &cache_urls, certificates.as_ref());
                let _ = std::io::stdout().lock().write_all(text.as_bytes());
                cluster.wait()
            } else {
                let variables = dev.variables(&cluster.nodes, &cache_urls, certificates.as_ref());
                match command::run(&dev.command, variables, &mut cluster) {
                    Ok(code) => {
                        cluster.stop();
                        return Ok(code);
                    }
                    Err(end) => end,
                }
            }
        }
    };
    match end {
        End::Signal(_) => {
            cluster.stop();
            Ok(0)
        }
        End::Removed { why, .. } => Err(why),
        End::Fatal(why) => {
            cluster.abandon();
            Err(why)
        }
    }
}

/// Tells each member the current addresses of all members, because a cluster that has run before may have had
/// other ports or other certificates.
fn move_members(configs: &mut [Config]) -> Result<(), String> {
    let mut urls = BTreeMap::new();
    for config in &*configs {
        let member = quorate_server::member_in(&config.data_dir, config.protocol);
        if let Some(member) = member.map_err(|error| error.to_string())? {
            urls.insert(member, config.initial_advertise_peer_urls.clone());
        }
    }
    configs.iter_mut().for_each(|config| config.moved_members = urls.clone());
    Ok(())
}

/// All members share one admin token, so that a command may use any of them.
fn admin_token_file(home: &Path) -> PathBuf {
    let file = crate::flags::admin_token_file().unwrap_or_else(|| home.join("admin.token"));
    std::path::absolute(&file).unwrap_or(file)
}

impl Dev {
    /// Returns the configuration of each member. `found` lists the members whose data is in `home`; it is
    /// empty for a new cluster.
    fn configs(&self, home: &Path, found: &[u16]) -> Vec<Config> {
        let new: Vec<u16> = (0..self.nodes.unwrap_or(DEFAULT_NODES)).collect();
        let nodes = if found.is_empty() { &new } else { found };
        let client = |at: u16| Url::http(HOST, self.client_port + at * PORT_STEP);
        let peer = |at: u16| Url::http(HOST, self.client_port + at * PORT_STEP + 1);
        let s3_port = self.s3_port.unwrap_or(self.client_port + s3::PORT_DISTANCE);
        let cluster: Vec<(String, Vec<Url>)> = nodes.iter().map(|&at| (name(at), vec![peer(at)])).collect();
        let config = |&at: &u16| Config {
            name: name(at),
            data_dir: home.join(name(at)),
            listen_client_urls: vec![client(at)],
            advertise_client_urls: vec![client(at)],
            files: FileSettings {
                listen_s3_urls: vec![Url::http(HOST, s3_port + at * PORT_STEP)],
                s3_root_key: Some((s3::KEY_ID.into(), s3::SECRET.into())),
                ..FileSettings::default()
            },
            listen_peer_urls: vec![peer(at)],
            initial_advertise_peer_urls: vec![peer(at)],
            has_private_peer_network: self.private_peer_network,
            initial_cluster: cluster.clone(),
            initial_cluster_token: "quorate-dev".into(),
            protocol: self.protocol,
            write_quorum: self.write_quorum,
            // Several members share a disk here and write little, so small log segments are enough.
            wal_segment_bytes: 16 << 20,
            nodes_in_process: nodes.len(),
            admin_token_file: Some(admin_token_file(home)),
            first_client_port: Some(self.client_port),
            ..Config::default()
        };
        nodes.iter().map(config).collect()
    }

    fn create_keyspaces(&self, nodes: &[(Config, Node)]) -> Result<(), String> {
        let Some((_, node)) = nodes.first() else { return Ok(()) };
        self.keyspaces.iter().try_for_each(|name| {
            node.create_keyspace(name)
                .map_err(|error| format!("cannot create the keyspace \"{name}\": {error}"))
        })
    }

    /// Returns the environment variables by which a command finds this cluster.
    fn variables(
        &self,
        nodes: &[(Config, Node)],
        cache_urls: &[String],
        certificates: Option<&Certificates>,
    ) -> command::Variables {
        let urls: Vec<String> =
            nodes.iter().map(|(config, _)| config.advertise_client_urls[0].to_string()).collect();
        let mut variables = certificates.map(Certificates::variables).unwrap_or_default();
        variables.push(("ETCDCTL_ENDPOINTS", Some(urls.join(",").into())));
        let token_file = nodes.first().and_then(|(config, _)| config.admin_token_file.clone());
        variables.push((crate::flags::ADMIN_TOKEN_VARIABLE, token_file.map(Into::into)));
        let server = nodes.first().and_then(|(config, _)| kafka::bootstrap_server(config));
        variables.push(("QUORATE_KAFKA_SERVER", server.map(Into::into)));
        variables.push(("REDIS_URL", std::env::var_os("REDIS_URL").or(cache_urls.first().map(Into::into))));
        for port in nodes.iter().flat_map(|(config, _)| ports::announced(config)) {
            variables.push((port.variable, std::env::var_os(port.variable).or(Some(port.url.into()))));
        }
        if let Some((config, _)) = nodes.first().filter(|_| self.aws_env) {
            variables.extend(s3::variables(
                &config.files.listen_s3_urls[0],
                certificates.map(Certificates::authority),
            ));
        }
        variables
    }

    /// Returns the text that is printed once all members are serving.
    fn text(
        &self,
        home: &Home,
        nodes: &[(Config, Node)],
        cache_urls: &[String],
        certificates: Option<&Certificates>,
    ) -> String {
        let rows: Vec<Row> = nodes
            .iter()
            .enumerate()
            .map(|(at, (config, node))| Row {
                name: config.name.clone(),
                endpoint: config.advertise_client_urls[0].to_string(),
                s3_endpoint: config.files.listen_s3_urls[0].to_string(),
                kafka_server: kafka::bootstrap_server(config),
                other_ports: ports::announced(config),
                cache_url: cache_urls.get(at).cloned(),
                leads: node.leader() == Some(node.id()),
            })
            .collect();
        let data = format!("{} ({})", home.path().display(), home.fate());
        let variable =
            format!("{}={}", crate::flags::ADMIN_TOKEN_VARIABLE, admin_token_file(home.path()).display());
        let text = self.announcement(&data, &rows, certificates);
        text.replacen(
            EXAMPLES,
            &format!("\nTo administer buckets and caches: export {variable}\n{EXAMPLES}"),
            1,
        )
    }

    fn announcement(&self, data: &str, rows: &[Row], certificates: Option<&Certificates>) -> String {
        let flags = certificates.map(Certificates::flags).unwrap_or_default();
        let mut out = format!("{} nodes serve client requests; data in {data}\n\n", rows.len());
        for row in rows {
            let _ =
                writeln!(out, "  {}  {}{}", row.name, row.endpoint, if row.leads { "  leads" } else { "" });
        }
        let s3_endpoints: Vec<&str> = rows.iter().map(|row| row.s3_endpoint.as_str()).collect();
        let _ = write!(out, "\nS3: {}\n", s3_endpoints.join(" "));
        let kafka_server = rows.iter().find_map(|row| row.kafka_server.as_deref());
        out.extend(kafka_server.map(|server| format!("Kafka: {server}\n")));
        let cache_urls: Vec<&str> = rows.iter().filter_map(|row| row.cache_url.as_deref()).collect();
        if !cache_urls.is_empty() {
            let _ = writeln!(out, "Redis: {}", cache_urls.join(" "));
        }
        let other_ports = || rows.iter().flat_map(|row| &row.other_ports);
        out.extend(other_ports().map(|port| format!("{}: {}\n", port.protocol, port.url)));
        // Omit the console's URL with `--tls`, because a browser would need a client certificate.
        if let Some(row) = rows.first().filter(|_| !self.tls) {
            let _ = writeln!(out, "In a browser: {}/console/", row.endpoint);
        }
        let program = std::env::args().next().unwrap_or_else(|| "quorate".into());
        let endpoints: Vec<&str> = rows.iter().map(|row| row.endpoint.as_str()).collect();
        let option = if self.client_port == DEFAULT_PORT && rows.len() <= 3 && !self.tls {
            String::new()
        } else {
            format!(" --endpoints {}{flags}", endpoints.join(","))
        };
        let _ = write!(
            out,
            "{EXAMPLES}\n\n  {program} put greeting hello{option}\n  \
             {program} get greeting{option}\n\n"
        );
        if let Some(name) = self.keyspaces.first() {
            let _ =
                write!(out, "Each keyspace is an etcd of its own: add --keyspace {name}, for example.\n\n");
        }
        if self.tls {
            out.push_str("etcdctl takes the same flags.\n\n");
        }
        if let Some(endpoint) = s3_endpoints.first() {
            out.push_str(&s3::examples(endpoint, certificates.map(Certificates::authority)));
        }
        out.extend(kafka_server.filter(|_| !self.tls).map(kafka::examples));
        out.extend(cache_urls.first().map(|url| redis::examples(url, &flags)));
        out.extend(other_ports().filter(|_| !self.tls).map(|port| port.examples.as_str()));
        if cfg!(debug_assertions) {
            out.push_str("This is a debug build. For speed, use `cargo run --release -- dev`.\n");
        }
        out.push_str("Ctrl-C ends it.\n");
        out
    }
}

/// One member's row in the table that is printed at the start.
struct Row {
    name: String,
    endpoint: String,
    s3_endpoint: String,
    kafka_server: Option<String>,
    cache_url: Option<String>,
    other_ports: Vec<Announced>,
    leads: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn dev(nodes: u16, client_port: u16) -> Dev {
        Dev {
            nodes: Some(nodes),
            protocol: Protocol::default(),
            write_quorum: None,
            client_port,
            s3_port: None,
            kafka_port: None,
            advertise_kafka_url: None,
            aws_env: false,
            tls: false,
            private_peer_network: false,
            keyspaces: Vec::new(),
            data_dir: None,
            log_level: Level::Warn,
            command: Vec::new(),
        }
    }

    #[test]
    fn configurations_are_valid_and_ports_as_promised() {
        for nodes in 1..=9 {
            let configs = dev(nodes, 65_400).configs(Path::new("/d"), &[]);
            assert_eq!(configs.len(), usize::from(nodes));
            for config in &configs {
                config.validate().expect("valid");
            }
        }
        let ports: Vec<(u16, u16)> = dev(3, 2379)
            .configs(Path::new("/d"), &[])
            .iter()
            .map(|config| (config.listen_client_urls[0].port(), config.listen_peer_urls[0].port()))
            .collect();
        assert_eq!(ports, [(2379, 2380), (2389, 2390), (2399, 2400)]);
    }

    #[test]
    fn the_announcement_says_who_leads_and_what_to_try() {
        let rows = |port: u16| {
            let url = |port| format!("http://127.0.0.1:{port}");
            let kafka_server = Some(format!("127.0.0.1:{}", port + 8));
            [Row {
                name: "n1".into(),
                endpoint: url(port),
                s3_endpoint: url(port + 7),
                kafka_server,
                cache_url: None,
                other_ports: Vec::new(),
                leads: true,
            }]
        };
        let text = dev(1, 2379).announcement("/d (kept)", &rows(2379), None);
        assert!(text.contains("http://127.0.0.1:2379  leads"), "{text}");
        assert!(text.contains("In a browser: http://127.0.0.1:2379/console/\n"), "{text}");
        assert!(text.contains("put greeting hello\n") && text.contains("get greeting\n"), "{text}");
        assert_eq!(text.contains("--release"), cfg!(debug_assertions), "{text}");
        let text = dev(1, 9).announcement("/d (kept)", &rows(9), None);
        assert!(text.contains("get greeting --endpoints http://127.0.0.1:9"), "{text}");
        assert!(text.contains("Kafka: 127.0.0.1:17\n") && text.contains("kcat -b 127.0.0.1:17 "), "{text}");
    }
}
