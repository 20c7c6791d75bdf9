//! Lists a folder with ListObjectsV2.
//!
//! The `object_store` crate fails a whole listing if a single key is not a valid path, such as `in//b.log`.
//! This module instead collects such keys in `Listing::unusable`.

use std::collections::HashSet;
use std::io;

use http::Method;
use object_store::path::Path as Key;
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use serde::Deserialize;

use crate::s3::location::Location;
use crate::s3::request::run;

/// The direct children of a folder.
#[derive(Default)]
pub struct Listing {
    pub files: Vec<Location>,
    pub folders: Vec<Location>,
    /// The names of children that are not valid in a path. In this list, a folder's name ends with a slash.
    pub unusable: Vec<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Page {
    #[serde(default)]
    contents: Vec<Entry>,
    #[serde(default)]
    common_prefixes: Vec<Entry>,
    is_truncated: bool,
    next_continuation_token: Option<String>,
    encoding_type: Option<String>,
}

#[derive(Deserialize)]
struct Entry {
    #[serde(rename = "Key", alias = "Prefix")]
    key: String,
    #[serde(rename = "Size")]
    bytes: Option<u64>,
}

impl Location {
    pub fn list(&self) -> io::Result<Listing> {
        let (mut listing, mut query) = (Listing::default(), "delimiter=%2F".to_owned());
        let mut empty = HashSet::new();
        loop {
            let page = self.page(&query)?;
            for Entry { key, bytes } in page.contents.iter().chain(&page.common_prefixes) {
                let key = match page.encoding_type {
                    Some(_) => percent_decode_str(&key.replace('+', " ")).decode_utf8_lossy().into_owned(),
                    None => key.clone(),
                };
                self.add(&mut listing, &key);
                empty.extend((*bytes == Some(0)).then_some(key));
            }
            if !page.is_truncated {
                // Some tools mark a folder with an empty object of the same name. Do not list
                // such objects as files.
                let marks: HashSet<&Key> = listing
                    .folders
                    .iter()
                    .map(|folder| &folder.key)
                    .filter(|key| empty.contains(key.as_ref()))
                    .collect();
                listing.files.retain(|file| !marks.contains(&file.key));
                return Ok(listing);
            }
            let token =
                page.next_continuation_token.ok_or_else(|| io::Error::other("a listing breaks off"))?;
            query =
                format!("delimiter=%2F&continuation-token={}", utf8_percent_encode(&token, NON_ALPHANUMERIC));
        }
    }

    /// Returns true if this folder contains an object, at any depth.
    pub fn is_folder(&self) -> io::Result<bool> {
        Ok(!self.page("max-keys=1")?.contents.is_empty())
    }

    fn prefix(&self) -> String {
        if self.is_root() { String::new() } else { format!("{}/", self.key) }
    }

    fn add(&self, listing: &mut Listing, key: &str) {
        // Skip an empty name: it comes from the object `KEY/`, with which some tools mark the folder itself.
        let Some(name) = key.strip_prefix(&self.prefix()).filter(|name| !name.is_empty()) else { return };
        match Key::parse(key).ok().filter(|_| name != "/") {
            Some(key) if name.ends_with('/') => listing.folders.push(self.with_key(key)),
            Some(key) => listing.files.push(self.with_key(key)),
            None => listing.unusable.push(name.to_owned()),
        }
    }

    fn page(&self, query: &str) -> io::Result<Page> {
        let prefix = utf8_percent_encode(&self.prefix(), NON_ALPHANUMERIC).to_string();
        let target = format!("/{}?list-type=2&encoding-type=url&prefix={prefix}&{query}", self.bucket);
        let server = self.server;
        let (status, text) = run(async move { server.send(Method::GET, &target, &[]).await })?;
        if !status.is_success() {
            return Err(server.refusal(status, &text));
        }
        quick_xml::de::from_str(&text)
            .map_err(|error| io::Error::other(format!("the listing is damaged: {error}")))
    }
}
