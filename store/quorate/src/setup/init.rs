//! `quorate init`: the first member of a cluster.

use std::io::Write;
use std::path::PathBuf;

use quorate_operations::token::{JoinToken, first_token_file};
use quorate_server::identity::unix_seconds;
use quorate_tls::authority::{Authorities, ClusterAuthority};
use quorate_tls::issue::write;

use super::Result;
use super::machine::{Machine, check_ports};

const TOKEN_SECONDS: u64 = 3600;

/// Make this machine the first member of a cluster, with all services, TLS and authentication
///
/// It writes a configuration, prints the command for the other machines, and then serves. Run again, it only
/// serves.
#[derive(Debug, clap::Args)]
pub struct Init {
    #[command(flatten)]
    machine: Machine,
    /// Take the master keys of another cluster, to restore its encrypted objects
    #[arg(long, value_name = "FILE")]
    master_key_file: Option<PathBuf>,
    /// Write the token to this file instead of printing it, for `quorate join --token-file`
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
}

impl Init {
    pub fn main(self) -> u8 {
        self.machine.run("init", false, || self.set_up())
    }

    fn set_up(&self) -> Result<()> {
        let machine = &self.machine;
        let settings = machine.settings(|settings| {
            let unique = format!("{}-{}", unix_seconds(), std::process::id());
            settings.set("This counts only at the first start.", "initial-cluster-token", unique);
        });
        let config = settings.resolve()?;
        check_ports(&config)?;
        let folder = machine.folder();
        if folder.admin().cert_file.exists() {
            return Err(
                "a member has run in this folder: see `quorate join --replace-lost-disk`, or name a new one"
                    .into(),
            );
        }
        self.check_token_file()?;
        let authority = machine.own_authority()?.map_or_else(ClusterAuthority::generate, Ok)?;
        let authorities = Authorities::from(authority);
        authorities.save(&folder)?;
        self.provide_master_key()?;
        let endpoints = config.advertise_client_urls.iter().map(|url| url.authority()).collect();
        let token = JoinToken::new(authorities.signer(), endpoints, unix_seconds() + TOKEN_SECONDS);
        write(&first_token_file(&folder), &token.to_string(), 0o600)?;
        self.token_file.iter().try_for_each(|path| write(path, &format!("{token}\n"), 0o600))?;
        machine.finish(&settings)?;
        eprintln!("No backup has these secrets. Keep a copy of them, apart from the backups:");
        eprintln!(
            "  {}, without which encrypted objects cannot be read",
            machine.master_key_file().display()
        );
        eprintln!("  {} and ca.pem beside it, which clients trust", folder.authority().key_file.display());
        if self.token_file.is_none() {
            eprintln!(
                "Within an hour, run this on each other machine. The token gives full control of the cluster."
            );
            quorate_ctl::make_private();
            writeln!(std::io::stdout(), "echo {token} | quorate join --data-dir DIR --address HOST")?;
        }
        Ok(())
    }

    /// Refuses to found a second cluster after the loss of the first disk, as a container's restart would.
    fn check_token_file(&self) -> Result<()> {
        let was_interrupted = self.machine.folder().authority().key_file.exists();
        let has_token = |path: &&PathBuf| path.metadata().is_ok_and(|file| file.len() > 0);
        match self.token_file.as_ref().filter(has_token) {
            Some(path) if !was_interrupted => Err(format!(
                "{} exists, so a cluster was made before: if this member has lost its data, run `quorate \
                 join --replace-lost-disk`; for a new cluster, delete that file",
                path.display()
            )
            .into()),
            _ => Ok(()),
        }
    }

    fn provide_master_key(&self) -> Result<()> {
        let own = self.machine.master_key_file();
        match &self.master_key_file {
            Some(path) => {
                let keys = std::fs::read_to_string(path)
                    .map_err(|error| format!("cannot read {}: {error}", path.display()))?;
                Ok(write(&own, &keys, 0o600)?)
            }
            None if own.exists() => Ok(()),
            None => Ok(quorate_ctl::add_master_key(&own)
                .map_err(|error| format!("cannot write {}: {error}", own.display()))?),
        }
    }
}
