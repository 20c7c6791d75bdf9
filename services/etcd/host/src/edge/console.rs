//! The console: a page for operators under `/console/` (`docs/operate/console.md`).
//!
//! The console's files are in the binary. The page fetches all its data from the [gateway](super::gateway),
//! `/metrics` and `/health`, with the rights of the user who views it, so this module needs no permission
//! checks.
//!
//! The Content Security Policy in every answer lets a browser run and show only these files: no inline
//! content, and nothing from elsewhere. The page may connect only to its own origin.

use std::sync::LazyLock;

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

const HTML: &str = "text/html; charset=utf-8";
const CSS: &str = "text/css; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";
const SVG: &str = "image/svg+xml";

struct File {
    /// The file's URL path, relative to [`ROOT`].
    path: &'static str,
    media_type: &'static str,
    source: &'static str,
}

/// Builds the list of files from each file's path, media type and source under `web`.
macro_rules! files {
    ($($path:literal $media_type:ident $source:literal)*) => {
        &[$(File {
            path: $path,
            media_type: $media_type,
            source: include_str!(concat!("../../../../../web/", $source)),
        }),*]
    };
}

const FILES: &[File] = files! {
    "" HTML "console/index.html"
    "base.css" CSS "style/base.css"
    "api.js" SCRIPT "console/api.js"
    "bytes.js" SCRIPT "console/bytes.js"
    "console.css" CSS "console/console.css"
    "dom.js" SCRIPT "console/dom.js"
    "findings.js" SCRIPT "console/findings.js"
    "icon.svg" SVG "console/icon.svg"
    "main.js" SCRIPT "console/main.js"
    "metrics.js" SCRIPT "console/metrics.js"
    "models/action.js" SCRIPT "console/models/action.js"
    "models/caches.js" SCRIPT "console/models/caches.js"
    "models/cluster.js" SCRIPT "console/models/cluster.js"
    "models/follow.js" SCRIPT "console/models/follow.js"
    "models/history.js" SCRIPT "console/models/history.js"
    "models/keys.js" SCRIPT "console/models/keys.js"
    "models/lists.js" SCRIPT "console/models/lists.js"
    "models/live.js" SCRIPT "console/models/live.js"
    "models/objects.js" SCRIPT "console/models/objects.js"
    "models/record.js" SCRIPT "console/models/record.js"
    "models/scope.js" SCRIPT "console/models/scope.js"
    "models/session.js" SCRIPT "console/models/session.js"
    "models/topics.js" SCRIPT "console/models/topics.js"
    "models/tree.js" SCRIPT "console/models/tree.js"
    "ranges.js" SCRIPT "console/ranges.js"
    "resp.js" SCRIPT "console/resp.js"
    "route.js" SCRIPT "console/route.js"
    "stored.js" SCRIPT "console/stored.js"
    "text/causes.js" SCRIPT "console/text/causes.js"
    "text/en.js" SCRIPT "console/text/en.js"
    "text/zh.js" SCRIPT "console/text/zh.js"
    "views/buckets.js" SCRIPT "console/views/buckets.js"
    "views/caches.js" SCRIPT "console/views/caches.js"
    "views/cluster.js" SCRIPT "console/views/cluster.js"
    "views/form.js" SCRIPT "console/views/form.js"
    "views/groups.js" SCRIPT "console/views/groups.js"
    "views/keys.js" SCRIPT "console/views/keys.js"
    "views/keyspaces.js" SCRIPT "console/views/keyspaces.js"
    "views/lists.js" SCRIPT "console/views/lists.js"
    "views/live.js" SCRIPT "console/views/live.js"
    "views/login.js" SCRIPT "console/views/login.js"
    "views/memory.js" SCRIPT "console/views/memory.js"
    "views/objects.js" SCRIPT "console/views/objects.js"
    "views/page.js" SCRIPT "console/views/page.js"
    "views/parts.js" SCRIPT "console/views/parts.js"
    "views/plot.js" SCRIPT "console/views/plot.js"
    "views/record.js" SCRIPT "console/views/record.js"
    "views/repairs.js" SCRIPT "console/views/repairs.js"
    "views/topics.js" SCRIPT "console/views/topics.js"
    "views/verdict.js" SCRIPT "console/views/verdict.js"
};

/// The response body for each entry of [`FILES`], in the same order.
static CONTENTS: LazyLock<Vec<String>> = LazyLock::new(|| {
    let content =
        |file: &File| if file.media_type == SCRIPT { without_docs(file.source) } else { file.source.into() };
    FILES.iter().map(content).collect()
});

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

/// The `ETag`, which is the same for all files, since each release replaces all of them.
static TAG: LazyLock<String> = LazyLock::new(|| {
    let hash = CONTENTS.iter().fold(Sha1::new(), Sha1::chain_update).finalize();
    format!("\"{}\"", BASE64_URL_SAFE_NO_PAD.encode(hash))
});

pub fn routes() -> Router {
    route(Router::new(), get(serve))
}

/// Routes the console's paths to `answer`.
pub fn route<S: Clone + Send + Sync + 'static>(router: Router<S>, answer: MethodRouter<S>) -> Router<S> {
    let paths = ["/console", ROOT, "/console/{*file}"];
    paths.into_iter().fold(router, |router, path| router.route(path, answer.clone()))
}

async fn serve(request: Request) -> Response {
    let Some(path) = request.uri().path().strip_prefix(ROOT) else {
        return (StatusCode::PERMANENT_REDIRECT, [(header::LOCATION, ROOT)]).into_response();
    };
    let Some((file, content)) = FILES.iter().zip(&*CONTENTS).find(|(file, _)| file.path == path) else {
        return StatusCode::NOT_FOUND.into_response();
    };
    let headers = [
        (header::ETAG, TAG.clone()),
        // Browsers must revalidate the file on every use.
        (header::CACHE_CONTROL, "no-cache".into()),
        (header::CONTENT_SECURITY_POLICY, POLICY.into()),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff".into()),
        (header::REFERRER_POLICY, "no-referrer".into()),
    ];
    if has_newest(&request) {
        return (StatusCode::NOT_MODIFIED, headers).into_response();
    }
    (headers, [(header::CONTENT_TYPE, file.media_type)], content.as_str()).into_response()
}

fn has_newest(request: &Request) -> bool {
    let tags = request.headers().get_all(header::IF_NONE_MATCH).into_iter();
    let mut tags = tags.filter_map(|tags| tags.to_str().ok()).flat_map(|tags| tags.split(','));
    tags.any(|tag| matches!(tag.trim(), tag if tag == "*" || tag.trim_start_matches("W/") == *TAG))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    #[test]
    fn every_file_of_the_page_is_served_and_all_are_small() {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../web/console");
        let mut folders = vec![folder.clone()];
        while let Some(inner) = folders.pop() {
            for entry in std::fs::read_dir(inner).expect("a folder") {
                let path = entry.expect("an entry").path();
                if path.is_dir() {
                    folders.push(path);
                    continue;
                }
                let name = path.strip_prefix(&folder).expect("inside").to_str().expect("text");
                let name = if name == "index.html" { "" } else { name };
                assert!(FILES.iter().any(|file| file.path == name), "{name} is not in the table");
            }
        }
        let bytes: usize = CONTENTS.iter().map(String::len).sum();
        assert!(bytes <= 200_000, "the console has {bytes} bytes");
    }

    #[test]
    fn only_comments_on_lines_of_their_own_are_left_out() {
        let code = "/** @type {A} */ (a).b();\nf(/** @type {B} */\n  b);\n";
        assert_eq!(
            without_docs(&format!("/** One. */\n  /**\n   * Two.\n   */\n{code}")),
            format!("\n\n\n\n{code}")
        );
    }
}
