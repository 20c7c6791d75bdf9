//! The console: a page for operators under `/console/` (`docs/operate/console.md`).
//!
//! The console's files are in the binary. All that it shows comes from the [gateway](super::gateway),
//! `/metrics` and `/version`, with the rights of the user who views it, so this module needs no permission
//! checks.
//!
//! The Content Security Policy in every answer lets a browser run and show only these files: no inline
//! content, and nothing from elsewhere. The page may connect only to the members.

use std::sync::{Arc, LazyLock};

use axum::Router;
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, get};
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use http::{StatusCode, header};
use sha1::{Digest, Sha1};

use crate::grpc::cluster::{AskedHost, members_for_clients};
use crate::keyspace::KeyspaceReplica;

const ROOT: &str = "/console/";

const HTML: &str = "text/html; charset=utf-8";
const CSS: &str = "text/css; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";
const SVG: &str = "image/svg+xml";

struct File {
    /// The path after [`ROOT`].
    path: &'static str,
    media_type: &'static str,
    content: &'static [u8],
}

/// Builds the list of files from each file's path, media type and source under `web`.
macro_rules! files {
    ($($path:literal $media_type:ident $source:literal)*) => {
        &[$(File {
            path: $path,
            media_type: $media_type,
            content: include_bytes!(concat!("../../../../../web/", $source)),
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
    "icon.svg" SVG "console/icon.svg"
    "main.js" SCRIPT "console/main.js"
    "metrics.js" SCRIPT "console/metrics.js"
    "models/follow.js" SCRIPT "console/models/follow.js"
    "models/keys.js" SCRIPT "console/models/keys.js"
    "models/lists.js" SCRIPT "console/models/lists.js"
    "models/live.js" SCRIPT "console/models/live.js"
    "models/members.js" SCRIPT "console/models/members.js"
    "models/record.js" SCRIPT "console/models/record.js"
    "models/scope.js" SCRIPT "console/models/scope.js"
    "models/session.js" SCRIPT "console/models/session.js"
    "models/tree.js" SCRIPT "console/models/tree.js"
    "ranges.js" SCRIPT "console/ranges.js"
    "route.js" SCRIPT "console/route.js"
    "stored.js" SCRIPT "console/stored.js"
    "text/en.js" SCRIPT "console/text/en.js"
    "text/zh.js" SCRIPT "console/text/zh.js"
    "views/keys.js" SCRIPT "console/views/keys.js"
    "views/lists.js" SCRIPT "console/views/lists.js"
    "views/live.js" SCRIPT "console/views/live.js"
    "views/login.js" SCRIPT "console/views/login.js"
    "views/members.js" SCRIPT "console/views/members.js"
    "views/page.js" SCRIPT "console/views/page.js"
    "views/parts.js" SCRIPT "console/views/parts.js"
    "views/plot.js" SCRIPT "console/views/plot.js"
    "views/record.js" SCRIPT "console/views/record.js"
};

/// The `ETag`, which is the same for all files, since each release replaces all of them.
static TAG: LazyLock<String> = LazyLock::new(|| {
    let hash = FILES.iter().fold(Sha1::new(), |hash, file| hash.chain_update(file.content)).finalize();
    format!("\"{}\"", BASE64_URL_SAFE_NO_PAD.encode(hash))
});

pub fn routes(group: &Arc<KeyspaceReplica>) -> Router {
    route(Router::new(), get(serve)).with_state(Arc::clone(group))
}

/// Routes the console's paths to `answer`.
pub fn route<S: Clone + Send + Sync + 'static>(router: Router<S>, answer: MethodRouter<S>) -> Router<S> {
    let paths = ["/console", ROOT, "/console/{*file}"];
    paths.into_iter().fold(router, |router, path| router.route(path, answer.clone()))
}

async fn serve(State(group): State<Arc<KeyspaceReplica>>, request: Request) -> Response {
    let Some(path) = request.uri().path().strip_prefix(ROOT) else {
        return (StatusCode::PERMANENT_REDIRECT, [(header::LOCATION, ROOT)]).into_response();
    };
    let Some(file) = FILES.iter().find(|file| file.path == path) else {
        return StatusCode::NOT_FOUND.into_response();
    };
    let headers = [
        (header::ETAG, TAG.clone()),
        // Browsers must revalidate the file on every use.
        (header::CACHE_CONTROL, "no-cache".into()),
        (header::CONTENT_SECURITY_POLICY, policy(&members(&group, request.extensions().get()))),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff".into()),
        (header::REFERRER_POLICY, "no-referrer".into()),
    ];
    if has_newest(&request) {
        return (StatusCode::NOT_MODIFIED, headers).into_response();
    }
    (headers, [(header::CONTENT_TYPE, file.media_type)], file.content).into_response()
}

fn has_newest(request: &Request) -> bool {
    let tags = request.headers().get_all(header::IF_NONE_MATCH).into_iter();
    let mut tags = tags.filter_map(|tags| tags.to_str().ok()).flat_map(|tags| tags.split(','));
    tags.any(|tag| matches!(tag.trim(), tag if tag == "*" || tag.trim_start_matches("W/") == *TAG))
}

/// Returns the client URLs of all members.
fn members(group: &KeyspaceReplica, asked: Option<&AskedHost>) -> Vec<String> {
    members_for_clients(group, asked).into_iter().flat_map(|member| member.client_ur_ls).collect()
}

/// Returns the page's Content Security Policy (level 3), which allows connections to these member URLs.
fn policy(members: &[String]) -> String {
    // Leave out URLs with unusual characters, since one such as `;` would end the `connect-src` directive.
    // Brackets are allowed for IPv6 addresses.
    let is_source = |url: &&String| {
        url.starts_with("http")
            && url.bytes().all(|byte| byte.is_ascii_alphanumeric() || b":/.-_[]".contains(&byte))
    };
    let sources: String = members.iter().filter(is_source).map(|url| format!(" {url}")).collect();
    format!(
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'{sources}; base-uri 'none'; \
         form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"
    )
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
        let bytes: usize = FILES.iter().map(|file| file.content.len()).sum();
        assert!(bytes <= 150_000, "the console has {bytes} bytes");
    }

    #[test]
    fn the_policy_names_the_members_and_cannot_be_extended_by_them() {
        let policy = policy(&[
            "http://10.0.0.1:2379".into(),
            "https://[fd00::1]:2379".into(),
            "http://a;script-src *".into(),
            "unix://socket".into(),
        ]);
        assert!(
            policy.contains("; connect-src 'self' http://10.0.0.1:2379 https://[fd00::1]:2379; "),
            "{policy}"
        );
        assert!(!policy.contains("unsafe") && !policy.contains('*') && !policy.contains("unix"), "{policy}");
    }
}
