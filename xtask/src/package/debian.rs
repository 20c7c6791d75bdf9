//! Builds the Debian package. It contains the files to install in `/usr`, and the scripts and settings from
//! `packaging/debian`. It declares a dependency on each package whose shared libraries the binary needs.

use std::fs;
use std::path::Path;
use std::process::Command;

use super::{VERSION, copy, write};
use crate::cargo::capture;
use crate::tree::root;

/// The shared libraries that the binary may need, each with the Debian package that provides it.
const LIBRARIES: [(&str, &str); 4] =
    [("libc.so", "libc6"), ("libm.so", "libc6"), ("ld-linux", "libc6"), ("libgcc_s.so", "libgcc-s1")];

const MAINTAINER: &str = "The Quorate authors <authors@quorate.invalid>";

/// Builds the package from `tree`, the directory of the files to install in `/usr`.
///
/// # Errors
/// Fails if any step of the build fails. If a required program is missing, the message names it.
pub fn build(output: &Path, tree: &Path) -> Result<(), String> {
    let missing = |error| format!("{error}\nthis needs Debian's packages dpkg and binutils");
    let architecture = capture(Command::new("dpkg").arg("--print-architecture")).map_err(missing)?;
    let needed = capture(Command::new("objdump").arg("-p").arg(tree.join("bin/quorate"))).map_err(missing)?;
    let staged = output.join("debian");
    fs::create_dir_all(&staged).map_err(|error| format!("cannot create a folder: {error}"))?;
    capture(Command::new("cp").arg("--archive").arg(tree).arg(staged.join("usr")))?;
    follow_policy(&staged)?;
    let size =
        capture(Command::new("du").args(["--summarize", "--apparent-size", "--block-size=1K"]).arg(&staged))?;
    let size = size.split_whitespace().next().unwrap_or("0");
    let control = format!(
        "Package: quorate\nVersion: {}\nArchitecture: {}\nMaintainer: {MAINTAINER}\nInstalled-Size: {size}\n\
         Depends: {}, adduser\nSection: database\nPriority: optional\n\
         Description: replicated cluster for keys, objects, topics, caches and queues\n \
         Quorate speaks the protocols of etcd, S3, Kafka, Redis and RabbitMQ.\n \
         By default, a write is acknowledged once a majority of its replicas has it\n \
         on disk.\n .\n \
         One program is a member of the cluster, its command-line client, and a\n \
         peer-to-peer mirror for downloads and build caches.\n",
        VERSION.replace('-', "~"),
        architecture.trim(),
        dependencies(&needed)?,
    );
    write(&staged.join("DEBIAN/control"), &control)?;
    write(&staged.join("DEBIAN/conffiles"), "/etc/default/quorate\n")?;
    for script in ["postinst", "prerm", "postrm"] {
        copy(&root().join("packaging/debian").join(script), &staged.join("DEBIAN").join(script), true)?;
    }
    capture(Command::new("dpkg-deb").args(["--root-owner-group", "--build"]).arg(&staged).arg(output))?;
    fs::remove_dir_all(staged).map_err(|error| format!("cannot remove the tree: {error}"))
}

/// Adapts the staged files to Debian's policy: adds the default settings, the copyright file and the
/// changelog, moves zsh's completions to Debian's folder for them, and removes our licence texts.
fn follow_policy(staged: &Path) -> Result<(), String> {
    copy(&root().join("packaging/debian/default"), &staged.join("etc/default/quorate"), false)?;
    let shared = staged.join("usr/share");
    copy(&root().join("packaging/debian/copyright"), &shared.join("doc/quorate/copyright"), false)?;
    let changes = shared.join("doc/quorate/changelog");
    copy(&root().join("CHANGELOG.md"), &changes, false)?;
    capture(Command::new("gzip").args(["--best", "--no-name"]).arg(changes))?;
    let moved = fs::rename(shared.join("zsh/site-functions"), shared.join("zsh/vendor-completions"))
        // The `copyright` file names the licences, so their texts are removed.
        .and_then(|()| fs::remove_file(shared.join("doc/quorate/LICENSE-APACHE")))
        .and_then(|()| fs::remove_file(shared.join("doc/quorate/LICENSE-MIT")));
    moved.map_err(|error| format!("cannot arrange the tree: {error}"))
}

/// Returns the value of the package's `Depends` field for the shared libraries that the binary needs.
/// `objdump` is the output of `objdump -p` for the binary.
fn dependencies(objdump: &str) -> Result<String, String> {
    let mut packages = Vec::new();
    for library in objdump.lines().filter_map(|line| line.trim().strip_prefix("NEEDED")).map(str::trim) {
        let package = LIBRARIES.iter().find(|(name, _)| library.starts_with(name));
        let (_, package) =
            package.ok_or_else(|| format!("the binary needs {library}, which no package here has"))?;
        packages.push(*package);
    }
    packages.sort_unstable();
    packages.dedup();
    let versions = objdump.split_whitespace().filter_map(|word| word.strip_prefix("GLIBC_"));
    let numbers =
        |version: &str| version.split('.').map(|part| part.parse().ok()).collect::<Option<Vec<u32>>>();
    let glibc = versions.filter_map(|version| Some((numbers(version)?, version))).max();
    let (_, glibc) = glibc.ok_or("the binary names no version of glibc")?;
    Ok(packages.join(", ").replace("libc6", &format!("libc6 (>= {glibc})")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_symbol_decides_about_glibc() {
        let binary = "  NEEDED               libgcc_s.so.1\n  NEEDED               libc.so.6\n  NEEDED  libm.so.6\n\
                      Version References:\n  required from libc.so.6:\n    0x09691a75 0x00 03 GLIBC_2.2.5\n\
                      0x0 0x00 07 GLIBC_2.34\n    0x0 0x00 07 GLIBC_2.9\n    0x0 0x00 07 GLIBC_PRIVATE\n";
        assert_eq!(dependencies(binary).as_deref(), Ok("libc6 (>= 2.34), libgcc-s1"));
        assert!(dependencies("NEEDED libssl.so.3").is_err_and(|why| why.contains("libssl.so.3")));
    }
}
