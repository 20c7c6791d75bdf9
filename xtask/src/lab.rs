//! `cargo xtask lab`: builds the lab, a web page that runs the simulator, and serves it on this machine. The
//! output is a folder that any web server can serve.
//!
//! The page is hand-written (`web/lab`). Its WebAssembly module is the simulator (`proof/web`), which runs
//! the same consensus cores as the server.

mod serve;

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::cargo;
use crate::tree::root;

const TARGET: &str = "wasm32-unknown-unknown";

/// The folder in which the lab's web page is built, separate from Cargo's own output.
const OUTPUT: &str = "target/lab-page";

/// The folders that are copied into the output: each one's path in the repository, and its name there.
const FOLDERS: [(&str, &str); 2] = [("web/lab", "lab"), ("web/style", "style")];

/// The path at which the lab's web page expects the WebAssembly module. The tests in `web/tests` load it from
/// the same path. The file is not committed.
const MODULE: &str = "web/lab/lab.wasm";

const PORT: u16 = 8931;

/// Builds the lab's web page, and serves it until Ctrl-C. With `--build`, it only builds the page.
///
/// # Errors
/// Fails if a build or the server fails. For a missing prerequisite, the message says how to get it.
pub fn run(arguments: &[&str]) -> Result<(), String> {
    let port = match arguments {
        [] => Some(PORT),
        ["--build"] => None,
        ["--port", port] => Some(port.parse().map_err(|_| format!("{port} is not a port"))?),
        _ => return Err("usage: cargo xtask lab [--build | --port N]".to_owned()),
    };
    build()?;
    println!("{OUTPUT} has the page; any web server can serve it");
    port.map_or(Ok(()), |port| serve::until_stopped(&root().join(OUTPUT), port))
}

fn build() -> Result<(), String> {
    if !has_target() {
        return Err(format!("Rust cannot build for the browser yet: rustup target add {TARGET}"));
    }
    cargo::cargo(&[
        "build",
        "--locked",
        "--package",
        "quorate-web",
        "--lib",
        "--profile",
        "web",
        "--target",
        TARGET,
        "--target-dir",
        "target",
    ])?;
    let built = root().join("target").join(TARGET).join("web/quorate_web.wasm");
    fs::copy(&built, root().join(MODULE))
        .map_err(|error| format!("cannot copy {} to {MODULE}: {error}", built.display()))?;
    let page = root().join(OUTPUT);
    if page.exists() {
        fs::remove_dir_all(&page).map_err(|error| format!("cannot empty {OUTPUT}: {error}"))?;
    }
    for (source, folder) in FOLDERS {
        copy(&root().join(source), &page.join(folder))?;
    }
    let start = "<!doctype html><meta charset=\"utf-8\"><title>Quorate</title><meta http-equiv=\"refresh\" content=\"0; url=lab/\">";
    fs::write(page.join("index.html"), start).map_err(|error| format!("cannot write {OUTPUT}: {error}"))
}

/// Returns true if the standard library for the WebAssembly target is installed.
fn has_target() -> bool {
    let rustc = std::env::var_os("RUSTC").unwrap_or_else(|| "rustc".into());
    let output = Command::new(rustc).args(["--print", "target-libdir", "--target", TARGET]).output();
    output.is_ok_and(|output| Path::new(String::from_utf8_lossy(&output.stdout).trim()).exists())
}

fn copy(from: &Path, to: &Path) -> Result<(), String> {
    let failed = |error| format!("cannot copy {}: {error}", from.display());
    fs::create_dir_all(to).map_err(failed)?;
    for entry in fs::read_dir(from).map_err(failed)? {
        let entry = entry.map_err(failed)?;
        let (path, name) = (entry.path(), entry.file_name());
        match path.is_dir() {
            true => copy(&path, &to.join(name))?,
            false => drop(fs::copy(&path, to.join(name)).map_err(failed)?),
        }
    }
    Ok(())
}
