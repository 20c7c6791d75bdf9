//! `cargo xtask lab`: builds the lab, a web page that runs the simulator, and serves it on this machine. The
//! output is a folder that any web server can serve.
//!
//! The page is hand-written (`web/lab`). Its WebAssembly modules are the simulator (`proof/web`) and the
//! scenes (`proof/scenes`), which run the same code as the server.

mod files;
mod serve;
mod wasm;

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::cargo;
use crate::tree::root;

const TARGET: &str = "wasm32-unknown-unknown";

/// The folder in which the lab's web page is built, separate from Cargo's own output.
pub const OUTPUT: &str = "target/lab-page";

/// The folders that are copied: each one's path in the repository, and its name in the output.
const FOLDERS: [(&str, &str); 2] = [("web/lab", "lab"), ("web/style", "style")];

/// The WebAssembly modules: each one's package, and the path at which the page and the tests in `web/tests`
/// expect it. The files are not committed.
const MODULES: [(&str, &str); 2] =
    [("quorate-web", "web/lab/lab.wasm"), ("quorate-scenes", "web/lab/scenes.wasm")];

/// The page at the root of the output. It leads to the lab, and keeps the part of the address after `#`.
const START: &str = "<!doctype html><meta charset=\"utf-8\"><title>Quorate</title>\
                     <script>location.replace(`lab/${location.hash}`)</script><a href=\"lab/\">The lab</a>";

/// The error message for a missing WebAssembly target. It says how to install the target.
pub const TARGET_MISSING: &str =
    "Rust cannot build for the browser yet: rustup target add wasm32-unknown-unknown";

/// Keeps link-time optimisation from inlining, which makes similar functions differ and the download a fifth
/// larger. The number cancels LLVM's bonus of 15,000 for a function with a single caller.
const NO_INLINING: &str = "-Cllvm-args=-inline-threshold=-14990";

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

/// Builds the page into [`OUTPUT`].
///
/// # Errors
/// Fails if the modules cannot be compiled, or a file cannot be copied.
pub fn build() -> Result<(), String> {
    if !has_target() {
        return Err(TARGET_MISSING.to_owned());
    }
    for (package, module) in MODULES {
        compile(package)?;
        let built = format!("target/{TARGET}/web/{}.wasm", package.replace('-', "_"));
        let linked =
            fs::read(root().join(&built)).map_err(|error| format!("cannot read {built}: {error}"))?;
        let compacted = wasm::compact(&linked).unwrap_or_else(|| {
            eprintln!("{module} is not compacted: it uses an unknown feature of WebAssembly");
            linked
        });
        fs::write(root().join(module), compacted)
            .map_err(|error| format!("cannot write {module}: {error}"))?;
    }
    let page = root().join(OUTPUT);
    if page.exists() {
        fs::remove_dir_all(&page).map_err(|error| format!("cannot empty {OUTPUT}: {error}"))?;
    }
    for (source, folder) in FOLDERS {
        copy(&root().join(source), &page.join(folder))?;
    }
    files::copy_into(&page.join("files"))?;
    fs::write(page.join("index.html"), START).map_err(|error| format!("cannot write {OUTPUT}: {error}"))
}

/// Compiles one module. Cargo does link-time optimisation only if the crate is not also built as an rlib.
fn compile(package: &str) -> Result<(), String> {
    let mut arguments = vec!["rustc", "--locked", "--package", package, "--lib", "--crate-type", "cdylib"];
    // The modules also compile with a compiler that is older than the one that the product needs.
    arguments.push("--ignore-rust-version");
    arguments.extend(["--profile", "web", "--target", TARGET, "--target-dir", "target", "--", NO_INLINING]);
    let status = cargo::command(&arguments).env("RUSTC", compiler()).status();
    match status.map_err(|error| format!("cannot run cargo: {error}"))?.success() {
        true => Ok(()),
        false => Err("the lab's WebAssembly modules do not compile".to_owned()),
    }
}

/// Returns Cargo's `--package` and `--target` arguments for building the lab's WebAssembly modules.
pub fn selection() -> Vec<&'static str> {
    MODULES.iter().flat_map(|&(package, _)| ["--package", package]).chain(["--target", TARGET]).collect()
}

/// Returns the Rust compiler for the WebAssembly modules. `QUORATE_WASM_RUSTC` selects a different compiler
/// from the one that builds the product.
fn compiler() -> std::ffi::OsString {
    ["QUORATE_WASM_RUSTC", "RUSTC"].into_iter().find_map(std::env::var_os).unwrap_or_else(|| "rustc".into())
}

/// Returns true if the standard library for the WebAssembly target is installed.
pub fn has_target() -> bool {
    let output = Command::new(compiler()).args(["--print", "target-libdir", "--target", TARGET]).output();
    output.is_ok_and(|output| Path::new(String::from_utf8_lossy(&output.stdout).trim()).exists())
}

/// Copies a folder with all that is below it.
pub fn copy(from: &Path, to: &Path) -> Result<(), String> {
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
