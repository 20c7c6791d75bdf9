//! `cargo xtask package`: builds the installable packages, below `target/package`.
//!
//! | file | what |
//! |---|---|
//! | `quorate-VERSION-ARCH-linux.tar.gz` | a tree to unpack into `/usr/local` |
//! | `quorate_VERSION_ARCH.deb` | the same tree in `/usr`, with the scripts and settings of `packaging/debian` |
//! | `lab-VERSION.tar.gz` | the lab, as static files for any web server |
//!
//! Man pages, completions and the list of licences are generated here, from the binary and the libraries
//! linked into it. Nothing needs a network once Cargo has fetched the libraries.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::cargo::{capture, cargo};
use crate::lab;
use crate::tree::root;

mod debian;
mod licences;

/// The folder for everything that this command writes.
const OUTPUT: &str = "target/package";

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The files to install from `packaging/`, each as source, destination, and whether it is executable.
const FILES: [(&str, &str, bool); 25] = [
    ("packaging/backup", "lib/quorate/backup", true),
    ("packaging/serve", "lib/quorate/serve", true),
    ("packaging/quorate.service", "lib/systemd/system/quorate.service", false),
    ("packaging/quorate-backup.service", "lib/systemd/system/quorate-backup.service", false),
    ("packaging/quorate-backup.timer", "lib/systemd/system/quorate-backup.timer", false),
    ("packaging/quorate-mirror.service", "lib/systemd/system/quorate-mirror.service", false),
    ("packaging/debian/default", "share/doc/quorate/examples/default", false),
    ("packaging/Dockerfile", "share/doc/quorate/examples/Dockerfile", false),
    ("packaging/compose.yaml", "share/doc/quorate/examples/compose.yaml", false),
    ("packaging/helm/Chart.yaml", "share/doc/quorate/examples/helm/Chart.yaml", false),
    ("packaging/helm/templates/NOTES.txt", "share/doc/quorate/examples/helm/templates/NOTES.txt", false),
    (
        "packaging/helm/templates/_helpers.tpl",
        "share/doc/quorate/examples/helm/templates/_helpers.tpl",
        false,
    ),
    ("packaging/helm/templates/init.yaml", "share/doc/quorate/examples/helm/templates/init.yaml", false),
    (
        "packaging/helm/templates/members.yaml",
        "share/doc/quorate/examples/helm/templates/members.yaml",
        false,
    ),
    (
        "packaging/helm/templates/network.yaml",
        "share/doc/quorate/examples/helm/templates/network.yaml",
        false,
    ),
    ("packaging/helm/values.yaml", "share/doc/quorate/examples/helm/values.yaml", false),
    ("packaging/kubernetes/quorate.yaml", "share/doc/quorate/examples/kubernetes.yaml", false),
    ("packaging/kubernetes/init.yaml", "share/doc/quorate/examples/kubernetes-init.yaml", false),
    (
        "packaging/kubernetes/mirror-files.yaml",
        "share/doc/quorate/examples/kubernetes-mirror-files.yaml",
        false,
    ),
    ("packaging/kubernetes/mirror.yaml", "share/doc/quorate/examples/kubernetes-mirror.yaml", false),
    ("packaging/monitoring/alerts.yaml", "share/doc/quorate/examples/prometheus-alerts.yaml", false),
    ("packaging/monitoring/dashboard.json", "share/doc/quorate/examples/grafana-dashboard.json", false),
    ("README.md", "share/doc/quorate/README.md", false),
    ("LICENSE-MIT", "share/doc/quorate/LICENSE-MIT", false),
    ("LICENSE-APACHE", "share/doc/quorate/LICENSE-APACHE", false),
];

const COMPLETIONS: [(&str, &str); 3] = [
    ("bash", "share/bash-completion/completions/quorate"),
    ("zsh", "share/zsh/site-functions/_quorate"),
    ("fish", "share/fish/vendor_completions.d/quorate.fish"),
];

/// Builds the binary with this Cargo profile, and packs it as an archive and as a Debian package.
///
/// # Errors
/// Fails if any step fails. If a required program is missing, the message names it.
pub fn run(profile: &str) -> Result<(), String> {
    cargo(&["build", "--locked", "--package", "quorate", "--profile", profile, "--target-dir", "target"])?;
    let binary = root().join("target").join(profile).join("quorate");
    let output = root().join(OUTPUT);
    if output.exists() {
        fs::remove_dir_all(&output).map_err(|error| format!("cannot empty {OUTPUT}: {error}"))?;
    }
    let name = format!("quorate-{VERSION}-{}-linux", std::env::consts::ARCH);
    let tree = output.join(&name);
    fill(&tree, &binary)?;
    debian::build(&output, &tree)?;
    archive(&output, &name)?;
    match lab::has_target() {
        true => lab_archive(&output)?,
        false => eprintln!("the lab's archive is left out. {}", lab::TARGET_MISSING),
    }
    for entry in fs::read_dir(&output).map_err(|error| format!("cannot read {OUTPUT}: {error}"))?.flatten() {
        if entry.path().is_file() {
            println!("{OUTPUT}/{}", entry.file_name().to_string_lossy());
        }
    }
    Ok(())
}

/// Fills the directory `tree` with the files that will be installed in `/usr`.
fn fill(tree: &Path, binary: &Path) -> Result<(), String> {
    let installed = tree.join("bin/quorate");
    copy(binary, &installed, true)?;
    capture(Command::new("strip").arg(&installed))?;
    for (source, destination, is_program) in FILES {
        copy(&root().join(source), &tree.join(destination), is_program)?;
    }
    copy_pages(&root().join("docs"), &tree.join("share/doc/quorate/docs"))?;
    for (shell, destination) in COMPLETIONS {
        write(&tree.join(destination), &capture(Command::new(&installed).args(["completions", shell]))?)?;
    }
    let pages = tree.join("share/man/man1");
    capture(Command::new(&installed).arg("manual").arg(&pages))?;
    let libraries = tree.join("share/doc/quorate/libraries.txt");
    write(&libraries, &licences::collect(&["--package", "quorate"])?)?;
    let mut compress = Command::new("gzip");
    let pages = fs::read_dir(pages).map_err(|error| format!("no man pages: {error}"))?;
    compress.args(["--best", "--no-name"]).arg(libraries).args(pages.flatten().map(|page| page.path()));
    capture(&mut compress).map(drop)
}

/// Copies the Markdown files of a folder and of all folders below it.
fn copy_pages(source: &Path, destination: &Path) -> Result<(), String> {
    let entries = fs::read_dir(source).map_err(|error| format!("cannot read {}: {error}", source.display()));
    for entry in entries?.flatten() {
        let path = entry.path();
        let installed = destination.join(entry.file_name());
        if path.is_dir() {
            copy_pages(&path, &installed)?;
        } else if path.extension().is_some_and(|extension| extension == "md") {
            copy(&path, &installed, false)?;
        }
    }
    Ok(())
}

/// Packs the folder `name` into an archive. First changes the paths in its systemd units to `/usr/local`,
/// where the archive will be unpacked.
fn archive(output: &Path, name: &str) -> Result<(), String> {
    let units = output.join(name).join("lib/systemd/system");
    for unit in ["quorate.service", "quorate-backup.service", "quorate-mirror.service"] {
        let text =
            fs::read_to_string(units.join(unit)).map_err(|error| format!("cannot read {unit}: {error}"))?;
        write(&units.join(unit), &text.replace("ExecStart=/usr/", "ExecStart=/usr/local/"))?;
    }
    pack(output, name)
}

/// Builds the lab, and packs it with the licences of all that it contains.
fn lab_archive(output: &Path) -> Result<(), String> {
    lab::build()?;
    let name = format!("lab-{VERSION}");
    let tree = output.join(&name);
    lab::copy(&root().join(lab::OUTPUT), &tree)?;
    for licence in ["LICENSE-MIT", "LICENSE-APACHE"] {
        copy(&root().join(licence), &tree.join(licence), false)?;
    }
    write(&tree.join("libraries.txt"), &licences::collect(&lab::selection())?)?;
    pack(output, &name)
}

/// Replaces the folder `name` by an archive of it.
fn pack(output: &Path, name: &str) -> Result<(), String> {
    let mut tar = Command::new("tar");
    tar.arg("--mode=a+rX");
    tar.args(["--create", "--gzip", "--sort=name", "--owner=0", "--group=0", "--numeric-owner", "--file"]);
    capture(tar.arg(format!("{name}.tar.gz")).arg(name).current_dir(output))?;
    fs::remove_dir_all(output.join(name)).map_err(|error| format!("cannot remove {name}: {error}"))
}

/// Copies a file, and makes the copy world-readable regardless of the umask.
fn copy(source: &Path, destination: &Path, is_program: bool) -> Result<(), String> {
    let bytes = fs::read(source).map_err(|error| format!("cannot read {}: {error}", source.display()))?;
    place(destination, &bytes, is_program)
}

fn write(destination: &Path, text: &str) -> Result<(), String> {
    place(destination, text.as_bytes(), false)
}

fn place(destination: &Path, bytes: &[u8], is_program: bool) -> Result<(), String> {
    let mode = if is_program { 0o755 } else { 0o644 };
    let folder = destination.parent().map(PathBuf::from).unwrap_or_default();
    let written = fs::create_dir_all(folder)
        .and_then(|()| fs::write(destination, bytes))
        .and_then(|()| fs::set_permissions(destination, fs::Permissions::from_mode(mode)));
    written.map_err(|error| format!("cannot write {}: {error}", destination.display()))
}
