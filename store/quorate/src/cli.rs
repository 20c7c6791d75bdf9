//! The command line of `quorate`.
//!
//! `serve` is special: it takes etcd's flags in etcd's syntax ([`crate::flags`]). If the binary is invoked
//! under the name `etcd`, it acts as `serve`, for scripts that expect that name. All other commands are
//! parsed by clap, with the help of [`etcdctl_compat`] for the command lines that etcdctl accepts and clap
//! does not.

use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;

use clap::error::ErrorKind;
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use quorate_client::Options;
use quorate_ctl::Output;

use crate::{dev, flags, manual, mirror, restore, setup};

mod etcdctl_compat;

/// One replicated cluster for keys, objects, topics, caches and queues that speaks the protocols of etcd, S3,
/// Kafka, Redis and RabbitMQ
#[derive(Debug, Parser)]
#[command(
    name = "quorate",
    arg_required_else_help = true,
    max_term_width = 100,
    after_help = "quorate --version prints the version."
)]
struct Cli {
    #[command(flatten)]
    options: Options,
    #[command(flatten)]
    output: Output,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    Init(setup::Init),
    Join(setup::Join),

    /// Run one member of a cluster, with etcd's flags
    #[command(disable_help_flag = true)]
    Serve {
        /// See quorate serve --help
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        flags: Vec<String>,
    },
    Dev(dev::Dev),
    Mirror(Box<mirror::Mirror>),
    #[command(flatten)]
    Client(quorate_ctl::Command),
    Follow(Box<quorate_ctl::follow::Follow>),
    Bench(quorate_bench::BenchArgs),
    /// Print a tab-completion script for a shell
    #[command(visible_alias = "completion")]
    Completions {
        /// For example: quorate completions bash > /etc/bash_completion.d/quorate
        shell: clap_complete::Shell,
        /// Ignored; accepted for compatibility with etcdctl
        #[arg(long)]
        no_descriptions: bool,
    },
    /// Print the version, in the formats of both `etcd --version` and `etcdctl version`
    Version,
    #[command(hide = true)]
    Manual(manual::Manual),
}

/// Commands of etcdctl that do not exist here, and what to do instead. `docs/etcd/command-line.md` has the
/// whole table.
const INSTEAD: [(&str, &str); 4] = [
    ("check", "`quorate bench put` measures a cluster"),
    (
        "make-mirror",
        "`quorate follow` copies a cluster with its revisions and leases, and moves its clients; `quorate watch --prefix '' \
         --rev 1 -w json` prints every change, for a program that copies some",
    ),
    ("migrate", "there is no v2 store here"),
    ("status", "`etcdutl snapshot status` examines a file of `quorate snapshot save`"),
];

/// Runs the binary. Returns the exit code.
pub(crate) fn main() -> ExitCode {
    let line: Vec<OsString> = std::env::args_os().collect();
    let program = line.first().map(Path::new).and_then(Path::file_name);
    if program.is_some_and(|name| name == "etcd") {
        return serve(line.into_iter().skip(1)).into();
    }
    if program.is_some_and(|name| name == quorate_ctl::lock_guard::NAME) {
        return quorate_ctl::lock_guard::main(&line[1..]).into();
    }
    let word = |at: usize| line.get(at).and_then(|word| word.to_str());
    match word(1) {
        Some("--version" | "-V") if line.len() == 2 => {
            print!("{}", version());
            return ExitCode::SUCCESS;
        }
        // `serve` is not parsed by clap, because etcd's flags may have one dash or two, as is usual in Go.
        Some("serve") => return serve(line.into_iter().skip(2)).into(),
        _ => {}
    }
    match parse(line) {
        Ok(cli) => run(cli).into(),
        Err(error) => {
            let _ = error.print();
            if let Some(instead) = instead(&error) {
                eprintln!("\n{instead}");
            }
            // clap reports a request for help as an error, with exit code 0.
            ExitCode::from(error.exit_code() as u8)
        }
    }
}

fn parse(line: Vec<OsString>) -> Result<Cli, clap::Error> {
    let (mut command, line) = etcdctl_compat::apply(Cli::command(), line);
    let matches = command.try_get_matches_from_mut(line.clone()).map_err(|error| match error.kind() {
        ErrorKind::DisplayHelp => {
            let help = with_short_help(Cli::command()).try_get_matches_from(line);
            help.err().unwrap_or(error)
        }
        _ => error,
    });
    Cli::from_arg_matches_mut(&mut matches?).map_err(|error| error.format(&mut command))
}

/// The commands that are not clients of a cluster, so that the connection flags do not apply to them.
const LOCAL: [&str; 8] = ["completions", "dev", "init", "join", "manual", "mirror", "serve", "version"];

/// Hides the shared flags in the help of each command, so that only the help of `quorate` itself lists them.
fn with_short_help(mut command: clap::Command) -> clap::Command {
    command.build();
    let shared = command.get_arguments().filter(|arg| arg.is_global_set());
    let shared = Vec::from_iter(shared.map(|arg| arg.get_id().clone()));
    command.mut_subcommands(|command| match LOCAL.contains(&command.get_name()) {
        true => without_shared_flags(command, &shared, None),
        false => without_shared_flags(command, &shared, Some(SHARED_FLAGS)),
    })
}

/// Returns clap's definition of all commands, from which the man pages are generated.
fn described() -> clap::Command {
    let command = with_short_help(Cli::command().disable_help_subcommand(true));
    command.mut_subcommand("serve", |_| flags::command())
}

const SHARED_FLAGS: &str = "The flags for connections (such as --endpoints and --user), TLS and output (-w) are the same \
                            for all commands: see quorate --help.";

/// Hides the `shared` flags. A flag that is global only within one command, such as `queue --vhost`, stays.
fn without_shared_flags(
    command: clap::Command,
    shared: &[clap::Id],
    note: Option<&'static str>,
) -> clap::Command {
    let is_shared = |arg: &clap::Arg| arg.is_global_set() && shared.contains(arg.get_id());
    let command = command.mut_args(|arg| if is_shared(&arg) { arg.hide(true) } else { arg });
    let command = command.mut_subcommands(|command| without_shared_flags(command, shared, note));
    match note {
        Some(note) => command.after_help(note),
        None => command,
    }
}

/// If the unknown command is an etcdctl command, returns advice on what to use instead.
fn instead(error: &clap::Error) -> Option<&'static str> {
    use clap::error::{ContextKind, ContextValue};
    if error.kind() != ErrorKind::InvalidSubcommand {
        return None;
    }
    let Some(ContextValue::String(word)) = error.get(ContextKind::InvalidSubcommand) else { return None };
    INSTEAD.iter().find(|(name, _)| name == word).map(|(_, instead)| *instead)
}

fn run(Cli { options, output, command }: Cli) -> u8 {
    match command {
        Command::Serve { flags } => serve(flags.into_iter().map(OsString::from)),
        Command::Init(init) => init.main(),
        Command::Join(join) => join.main(),
        Command::Dev(dev) => dev::main(&dev),
        Command::Mirror(mirror) => mirror::main(*mirror, output),
        Command::Client(command) => quorate_ctl::run(command, &options, output, restore::run),
        Command::Follow(follow) => quorate_ctl::follow::main(&follow, &options),
        Command::Bench(args) => {
            // The process may hold thousands of connections.
            quorate_server::raise_file_limit();
            quorate_bench::main(&args, &options)
        }
        Command::Completions { shell, no_descriptions: _ } => {
            clap_complete::generate(shell, &mut Cli::command(), "quorate", &mut std::io::stdout());
            0
        }
        Command::Version => {
            print!("{}{}", version(), etcdctls_version());
            0
        }
        Command::Manual(manual) => manual.run(&described()),
    }
}

/// Runs `quorate serve`. Bytes of an argument that are not valid UTF-8 are replaced with U+FFFD.
fn serve(words: impl Iterator<Item = OsString>) -> u8 {
    let words: Vec<String> = words.map(|word| word.to_string_lossy().into_owned()).collect();
    crate::serve::main(&words)
}

/// Returns the output of `--version`. It has the same four lines as etcd's, because scripts parse the first
/// line. The other lines identify Quorate.
pub(crate) fn version() -> String {
    let arch = match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    };
    format!(
        "etcd Version: {}\nGit SHA: quorate-{}\nGo Version: none (Quorate is written in Rust)\nGo OS/Arch: {}/{arch}\n",
        quorate_api::version::VERSION,
        env!("CARGO_PKG_VERSION"),
        std::env::consts::OS,
    )
}

/// Returns the output of `etcdctl version`.
fn etcdctls_version() -> String {
    let version = quorate_api::version::VERSION;
    let api = version.rsplit_once('.').map_or(version, |(minor, _)| minor);
    format!("etcdctl version: {version}\nAPI version: {api}\n")
}

#[cfg(test)]
mod tests;
