//! The console: a page for operators under `/console/` (`docs/operate/console.md`).
//!
//! The console's files are in the binary. The page fetches all its data from the JSON gateway,
//! `/metrics` and `/health`, with the rights of the user who views it, so this module needs no permission
//! checks.
//!
//! A service adds its pages by registering `FOLDER/pages.js`. The generated `services.js` imports all of
//! these, so no shared file lists the services (`docs/develop/web.md`).
//!
//! The Content Security Policy in every answer lets a browser run and show only these files: no inline
//! content, and nothing from elsewhere. The page may connect only to its own origin.

use std::collections::BTreeMap;

use axum::Router;
use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, get};
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use http::{StatusCode, header};
use sha1::{Digest, Sha1};

const ROOT: &str = "/console/";

/// The console's Content Security Policy, in the syntax of CSP Level 3.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
    connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
    require-trusted-types-for 'script'; trusted-types 'none'";

const SCRIPT: &str = "text/javascript; charset=utf-8";

pub struct File {
    /// The file's URL path, relative to `/console/`.
    pub path: &'static str,
    pub source: &'static str,
}

/// Lists files that are in `$folder`, which is relative to the calling source file.
#[macro_export]
macro_rules! console_files {
    ($($folder:literal: $($path:literal)*;)*) => {
        &[$($($crate::console::File { path: $path, source: include_str!(concat!($folder, $path)) },)*)*]
    };
}

fn media_type(path: &str) -> &'static str {
    match path.rsplit('.').next() {
        Some("js") => SCRIPT,
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => "text/html; charset=utf-8",
    }
}

/// The files of all services, as they are served.
pub struct Console {
    pub contents: BTreeMap<&'static str, String>,
    /// The `ETag`, which is the same for all files, since each release replaces all of them.
    tag: String,
}

impl Console {
    pub(crate) fn new(files: impl Iterator<Item = &'static File>) -> Console {
        let content = |File { path, source }: &File| match *path {
            "index.html" => ("", (*source).to_owned()),
            path if media_type(path) == SCRIPT => (path, without_docs(source)),
            path => (path, (*source).to_owned()),
        };
        let files = Vec::from_iter(files);
        let mut contents = BTreeMap::from_iter(files.iter().copied().map(content));
        contents.insert("services.js", services_module(&files));
        let hash = contents.values().fold(Sha1::new(), Sha1::chain_update).finalize();
        Console { contents, tag: format!("\"{}\"", BASE64_URL_SAFE_NO_PAD.encode(hash)) }
    }

    pub fn routes(&'static self) -> Router {
        route(Router::new(), get(move |request| serve(self, request)))
    }
}

/// Generates the module that exports the `service` of each `pages.js`, in the order of the registry.
fn services_module(files: &[&File]) -> String {
    let mut imports = String::new();
    let mut names = Vec::new();
    for file in files.iter().filter(|file| file.path.ends_with("/pages.js")) {
        let name = format!("service{}", names.len());
        imports += &format!("import {{ service as {name} }} from \"./{}\";\n", file.path);
        names.push(name);
    }
    format!("{imports}export const services = [{}];\n", names.join(", "))
}

/// Replaces JSDoc comments with empty lines, so that line numbers do not change. These comments make up a
/// fifth of the scripts, and only the type checker needs them. A comment that shares a line with code is
/// kept.
fn without_docs(script: &str) -> String {
    let mut kept = String::new();
    let mut rest = script;
    while let Some(line) = rest.split_inclusive('\n').next() {
        let end = if line.trim_start().starts_with("/**") { rest.find("*/") } else { None };
        let end = end.filter(|end| rest[*end..].starts_with("*/\n"));
        let (taken, after) = rest.split_at(end.map_or(line.len(), |end| end + "*/\n".len()));
        kept.extend(taken.chars().filter(|it| end.is_none() || *it == '\n'));
        rest = after;
    }
    kept
}

/// Routes the console's paths to `answer`.
pub fn route<S: Clone + Send + Sync + 'static>(router: Router<S>, answer: MethodRouter<S>) -> Router<S> {
    let paths = ["/console", ROOT, "/console/{*file}"];
    paths.into_iter().fold(router, |router, path| router.route(path, answer.clone()))
}

async fn serve(console: &'static Console, request: Request) -> Response {
    let Some(path) = request.uri().path().strip_prefix(ROOT) else {
        return (StatusCode::PERMANENT_REDIRECT, [(header::LOCATION, ROOT)]).into_response();
    };
    let Some(content) = console.contents.get(path) else {
        return StatusCode::NOT_FOUND.into_response();
    };
    let headers = [
        (header::ETAG, console.tag.clone()),
        // Browsers must revalidate the file on every use.
        (header::CACHE_CONTROL, "no-cache".into()),
        (header::CONTENT_SECURITY_POLICY, POLICY.into()),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff".into()),
        (header::REFERRER_POLICY, "no-referrer".into()),
    ];
    if has_newest(&request, &console.tag) {
        return (StatusCode::NOT_MODIFIED, headers).into_response();
    }
    (headers, [(header::CONTENT_TYPE, media_type(path))], content.as_str()).into_response()
}

fn has_newest(request: &Request, newest: &str) -> bool {
    let tags = request.headers().get_all(header::IF_NONE_MATCH).into_iter();
    let mut tags = tags.filter_map(|tags| tags.to_str().ok()).flat_map(|tags| tags.split(','));
    tags.any(|tag| matches!(tag.trim(), tag if tag == "*" || tag.trim_start_matches("W/") == newest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_comments_on_lines_of_their_own_are_left_out() {
        let code = "/** @type {A} */ (a).b();\nf(/** @type {B} */\n  b);\n";
        assert_eq!(
            without_docs(&format!("/** One. */\n  /**\n   * Two.\n   */\n{code}")),
            format!("\n\n\n\n{code}")
        );
    }
}
