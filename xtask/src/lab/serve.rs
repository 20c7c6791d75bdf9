//! Serves files over HTTP for a browser on this machine. JavaScript modules need a server: a browser does not
//! load them from `file://`.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::path::{Component, Path, PathBuf};
use std::time::Duration;

const TYPES: [(&str, &str); 10] = [
    ("html", "text/html; charset=utf-8"),
    ("css", "text/css; charset=utf-8"),
    ("js", "text/javascript; charset=utf-8"),
    ("json", "application/json"),
    ("md", "text/plain; charset=utf-8"),
    ("png", "image/png"),
    ("rs", "text/plain; charset=utf-8"),
    ("txt", "text/plain; charset=utf-8"),
    ("svg", "image/svg+xml"),
    ("wasm", "application/wasm"),
];

/// The timeout for idle connections. It is needed because a browser keeps unused connections open.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Serves the files of `folder` on the loopback address until the process ends.
///
/// # Errors
/// Fails if it cannot listen on the port, for example because the port is taken.
pub fn until_stopped(folder: &Path, port: u16) -> Result<(), String> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port))
        .map_err(|error| format!("cannot listen on port {port}: {error}; choose another with --port"))?;
    println!("http://127.0.0.1:{port}/   (Ctrl-C ends it)");
    for socket in listener.incoming().flatten() {
        let folder = folder.to_owned();
        // Errors are ignored: a browser that disconnects must not stop the server.
        std::thread::spawn(move || drop(answer(&folder, socket)));
    }
    Ok(())
}

fn answer(folder: &Path, mut socket: TcpStream) -> std::io::Result<()> {
    socket.set_read_timeout(Some(TIMEOUT))?;
    let mut request = String::new();
    let mut lines = BufReader::new(socket.try_clone()?);
    lines.read_line(&mut request)?;
    while lines.read_line(&mut String::new())? > 2 {}
    let target = request.split(' ').nth(1).unwrap_or_default().split(['?', '#']).next().unwrap_or_default();
    // Redirect a folder's URL to end with a slash, or the page's relative links would resolve wrongly.
    if !target.ends_with('/') && below(folder, target).is_some_and(|path| path.is_dir()) {
        return write!(
            socket,
            "HTTP/1.1 308 Permanent Redirect\r\nLocation: {target}/\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"
        );
    }
    let (status, kind, body) = match find(folder, target) {
        Some((kind, body)) => ("200 OK", kind, body),
        None => ("404 Not Found", "text/plain", b"there is no such file\n".to_vec()),
    };
    write!(
        socket,
        "HTTP/1.1 {status}\r\nContent-Type: {kind}\r\nContent-Length: {}\r\nCache-Control: no-store\r\nConnection: close\r\n\r\n",
        body.len()
    )?;
    socket.write_all(&body)
}

/// Returns the file for the URL path `target`, or `None` if the path could lead out of `folder`.
fn below(folder: &Path, target: &str) -> Option<PathBuf> {
    let path = Path::new(target.trim_start_matches('/'));
    path.components().all(|part| matches!(part, Component::Normal(_))).then(|| folder.join(path))
}

/// Returns the MIME type and the content of the requested file.
fn find(folder: &Path, target: &str) -> Option<(&'static str, Vec<u8>)> {
    let mut path = below(folder, target)?;
    if path.is_dir() {
        path.push("index.html");
    }
    let extension = path.extension()?.to_str()?;
    let (_, kind) = TYPES.iter().find(|(known, _)| *known == extension)?;
    Some((kind, fs::read(path).ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_files_of_the_page_are_served() {
        let folder = std::env::temp_dir().join(format!("quorate-lab-page-{}", std::process::id()));
        fs::create_dir_all(folder.join("lab")).expect("a folder");
        fs::write(folder.join("lab/index.html"), "page").expect("a file");
        fs::write(folder.join("secret"), "x").expect("a file");
        let served = |target| find(&folder, target).map(|(kind, _)| kind);
        assert_eq!(served("/lab/"), Some("text/html; charset=utf-8"));
        for none in ["/secret", "/../secret.html", "/lab/../../x.html", "/none.js", "//etc/passwd"] {
            assert_eq!(served(none), None, "{none}");
        }
        fs::remove_dir_all(folder).expect("removed");
    }
}
