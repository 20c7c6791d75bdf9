//! What `init` and `join` share: their flags, and the files in the data directory.

use std::fs::{DirBuilder, File};
use std::net::{IpAddr, Ipv4Addr, TcpListener};
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;

use quorate_server::config::Url;
use quorate_server::{Config, REGISTRY};
use quorate_tls::KeyPair;
use quorate_tls::authority::{ClusterAuthority, Folder};
use quorate_tls::issue::write;
use quorate_tls::rustls::pki_types::ServerName;

use super::Result;
use super::settings::Settings;

pub const CLIENT_PORT: u16 = 2379;
const PEER_PORT: u16 = 2380;

#[derive(Debug, clap::Args)]
pub struct Machine {
    /// The folder for the member's data, configuration and secrets
    #[arg(long, value_name = "DIR", value_parser = |text: &str| std::path::absolute(text))]
    pub data_dir: PathBuf,
    /// The host name or IP address at which clients and other members reach this machine
    #[arg(long, value_name = "HOST", value_parser = host)]
    address: String,
    /// The rack or building of this machine; replicas are spread over zones
    #[arg(long)]
    zone: Option<String>,
    /// The member's name [default: its address]
    #[arg(long)]
    name: Option<String>,
    /// The IP address to listen on [default: --address if that is one, and otherwise 0.0.0.0]
    #[arg(long, value_name = "IP")]
    listen: Option<IpAddr>,
    /// Put a flag of `quorate serve` into the configuration, such as memory-limit=8GB; can be repeated. Once
    /// the member is set up, it overrides the configuration for this run only
    #[arg(long, value_name = "FLAG=VALUE", value_parser = assignment)]
    set: Vec<(String, String)>,
    /// The certificate of an authority of your own, followed by its chain
    #[arg(long, value_name = "FILE", requires = "authority_key")]
    authority_cert: Option<PathBuf>,
    /// The key of --authority-cert
    #[arg(long, value_name = "FILE", requires = "authority_cert")]
    authority_key: Option<PathBuf>,
    /// Only write the configuration, for a service manager to run `quorate serve --config-file`
    #[arg(long)]
    no_start: bool,
}

fn host(text: &str) -> Result<String, &'static str> {
    let host = text.trim_matches(['[', ']']).to_ascii_lowercase();
    if host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified()) {
        return Err("others cannot reach this address: give it to --listen instead");
    }
    ServerName::try_from(&*host)
        .map_err(|_| "write a host name or an IP address, without scheme and port")?;
    Ok(host)
}

fn assignment(text: &str) -> Result<(String, String), &'static str> {
    match text.trim_start_matches('-').split_once('=') {
        Some(("data-dir" | "authority-dir" | "config-file", _)) => Err("this follows from --data-dir"),
        Some((flag, value)) => Ok((flag.into(), value.into())),
        None => Err("write FLAG=VALUE"),
    }
}

/// Quotes a word for a POSIX shell.
fn quoted(word: impl ToString) -> String {
    format!("'{}'", word.to_string().replace('\'', r"'\''"))
}

impl Machine {
    fn config_file(&self) -> PathBuf {
        self.data_dir.join("quorate.yaml")
    }

    pub fn folder(&self) -> Folder {
        Folder(self.data_dir.join("tls"))
    }

    pub fn master_key_file(&self) -> PathBuf {
        self.data_dir.join("master.key")
    }

    pub fn own_authority(&self) -> Result<Option<ClusterAuthority>> {
        let files = self.authority_cert.clone().zip(self.authority_key.clone());
        Ok(files
            .map(|(cert_file, key_file)| ClusterAuthority::load(&KeyPair { cert_file, key_file }))
            .transpose()?)
    }

    /// Calls `set_up` unless the member has a configuration, and then serves. With `is_replacing`, a
    /// configuration whose log is lost does not count. Returns the exit code.
    pub fn run(&self, command: &str, is_replacing: bool, set_up: impl FnOnce() -> Result<()>) -> u8 {
        if let Err(error) = self.prepare(is_replacing, set_up) {
            eprintln!("quorate {command}: {error}");
            return 1;
        }
        let file = self.config_file().display().to_string();
        if self.no_start {
            eprintln!("Start the member with: quorate serve --config-file {}", quoted(file));
            return 0;
        }
        crate::serve::from_file(&file, &self.set)
    }

    fn prepare(&self, is_replacing: bool, set_up: impl FnOnce() -> Result<()>) -> Result<()> {
        let dir = self.data_dir.display();
        let unusable = |error| format!("cannot use {dir}: {error}");
        let create = |path| DirBuilder::new().recursive(true).mode(0o700).create(path).map_err(unusable);
        let has = |name| self.data_dir.join(name).try_exists().map_err(unusable);
        let is_set_up = || {
            Ok::<_, String>(has("quorate.yaml")? && !(is_replacing && has("tls/admin.pem")? && !has("wal")?))
        };
        if !is_set_up()? {
            if has("wal")? || has("member")? {
                return Err(format!(
                    "{dir} has the data of a member that was set up with flags: see `quorate serve`"
                )
                .into());
            }
            create(self.folder().0)?;
            let lock = File::open(self.folder().0).map_err(unusable)?;
            lock.try_lock().map_err(|_| format!("another command is setting {dir} up"))?;
            if !is_set_up()? {
                return set_up();
            }
        }
        eprintln!(
            "The member is set up already, so its settings are those in {}.",
            self.config_file().display()
        );
        Ok(())
    }

    /// Returns the settings that all members have, then what `add` sets, and then those of `--set`.
    pub fn settings(&self, add: impl FnOnce(&mut Settings)) -> Settings {
        let listen = self.listen.or(self.address.parse().ok()).unwrap_or(Ipv4Addr::UNSPECIFIED.into());
        let mut settings = Settings::default();
        settings.set(
            "This member, and where the others and the clients reach it.",
            "name",
            self.name.as_ref().unwrap_or(&self.address),
        );
        self.zone.iter().for_each(|zone| settings.set("", "zone", zone));
        settings.set("", "data-dir", self.data_dir.display());
        settings.set("", "advertise-client-urls", Url::https(&self.address, CLIENT_PORT));
        settings.set("", "initial-advertise-peer-urls", Url::https(&self.address, PEER_PORT));
        settings.set("Its ports.", "listen-peer-urls", Url::https(listen.to_string(), PEER_PORT));
        settings.set("", "listen-client-urls", Url::https(listen.to_string(), CLIENT_PORT));
        for port in REGISTRY.ports() {
            settings.set("", port.flag, Url::https(listen.to_string(), port.usual));
        }
        settings.set(
            "Such as http://127.0.0.1:2381. Metrics need no login there, and name what all applications own.",
            "listen-metrics-urls",
            "",
        );
        settings.set(
            "The member issues and renews its certificates itself.",
            "authority-dir",
            self.folder().0.display(),
        );
        settings.set("", "s3-master-key-file", self.master_key_file().display());
        settings.set("How long keyspaces keep their history.", "auto-compaction-retention", "1h");
        add(&mut settings);
        self.set.iter().for_each(|(flag, value)| settings.set("From --set.", flag, value));
        settings
    }

    /// Writes `admin.env`, and then the configuration.
    pub fn finish(&self, settings: &Settings) -> Result<()> {
        let folder = self.folder();
        let endpoints =
            Vec::from_iter(settings.resolve()?.advertise_client_urls.iter().map(Url::to_string)).join(",");
        let mut text = "# Load this file with `.` to run commands as the user root.\n".to_owned();
        text +=
            &format!("unset ETCDCTL_USER ETCDCTL_PASSWORD\nexport ETCDCTL_ENDPOINTS={}\n", quoted(endpoints));
        for (name, path) in [
            ("CACERT", folder.authority().cert_file),
            ("CERT", folder.admin().cert_file),
            ("KEY", folder.admin().key_file),
        ] {
            text += &format!("export ETCDCTL_{name}={}\n", quoted(path.display()));
        }
        let file = self.data_dir.join("admin.env");
        write(&file, &text, 0o600)?;
        write(&self.config_file(), &settings.to_yaml(), 0o600)?;
        eprintln!("The configuration is in {}.", self.config_file().display());
        eprintln!("To administer the cluster from this machine: . {}", quoted(file.display()));
        Ok(())
    }
}

/// Checks that the member could listen, before the cluster or the disk records a wrong address.
pub fn check_ports(config: &Config) -> Result<()> {
    let listeners = config.listeners();
    let urls = listeners.iter().flat_map(|(_, urls)| *urls).chain(&config.listen_peer_urls);
    for address in urls.filter_map(Url::bind_address) {
        TcpListener::bind(address)
            .map_err(|error| format!("cannot listen on {address}: {error}; see --listen and --set"))?;
    }
    Ok(())
}
