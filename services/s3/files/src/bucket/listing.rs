//! Lists objects, versions and uploads, page by page. A folder (S3's common prefix) costs one seek in the
//! index, however many keys it contains.

use alloc::string::String;
use alloc::vec::Vec;

use quorate_protocol::codec::Decode;

use super::change::View;
use super::keys;
use crate::error::Error;
use crate::limits::MAX_PAGE;
use crate::object::{Attributes, Summary, Upload, VersionId};
use crate::query::{Entry, List, Listed, Page};
use crate::system::STORAGE_CLASS;

/// The entries (versions or uploads) of one name. Each comes with the marker by which a later page can
/// continue after it.
type Entries<T> = Result<Vec<(Option<VersionId>, T)>, Error>;

/// The fields of a version's record that precede its content.
type Head = (Summary, Attributes);

fn listed((summary, attributes): Head, is_latest: bool) -> Listed {
    let storage_class = attributes.system(STORAGE_CLASS).map(String::from);
    Listed { entry: Entry { summary, is_latest }, storage_class, checksum: attributes.checksum }
}

impl View<'_> {
    pub fn objects(&self, list: &List) -> Result<Page<Summary>, Error> {
        self.latest_records(list, |summary| summary)
    }

    pub fn listed_objects(&self, list: &List) -> Result<Page<Listed>, Error> {
        self.latest_records(list, |head| listed(head, true))
    }

    /// Lists the latest version of each object. Only the leading fields of each record are decoded, as an
    /// `R`, which `convert` turns into an entry of the page.
    fn latest_records<R: Decode, T>(&self, list: &List, convert: fn(R) -> T) -> Result<Page<T>, Error> {
        let list = &List { after_version: None, ..list.clone() };
        self.page(
            list,
            |from| self.next_latest(from, &list.prefix),
            |name, _, _| {
                Ok(self.get(&keys::latest(name))?.map(|record| (None, convert(record))).into_iter().collect())
            },
        )
    }

    pub fn versions(&self, list: &List) -> Result<Page<Entry>, Error> {
        Ok(self.listed_versions(list)?.map(|listed| listed.entry))
    }

    pub fn listed_versions(&self, list: &List) -> Result<Page<Listed>, Error> {
        // Merge the names from two tables: the latest versions and the noncurrent ones. Cache each table's
        // next name until the page reaches it. Otherwise one table would be searched again for each name of
        // the other. That is slow at an earlier revision, where a seek passes over every deleted version.
        let (mut latest, mut other) = (Some(Vec::new()), Some(Vec::new()));
        let next = |from: &[u8]| {
            let is_reached = |name: &Option<Vec<u8>>| name.as_deref().is_some_and(|name| name <= from);
            if is_reached(&latest) {
                latest = self.next_latest(from, &list.prefix);
            }
            if is_reached(&other) {
                other = self.next_in(keys::NONCURRENT, from, &list.prefix);
            }
            latest.iter().chain(&other).min().cloned()
        };
        self.page(list, next, |name, after, limit| self.versions_of(name, after, limit))
    }

    pub fn uploads(&self, list: &List) -> Result<Page<Upload>, Error> {
        self.page(
            list,
            |from| self.next_in(keys::UPLOAD, from, &list.prefix),
            |name, after, limit| {
                let prefix = keys::of_name(keys::UPLOAD, name);
                let from = match after {
                    Some(VersionId::Number(id)) => keys::after(&keys::upload(name, id)),
                    _ => prefix.clone(),
                };
                let read = |key: Vec<u8>| self.get::<Upload>(&key)?.ok_or(Error::Damaged);
                let uploads = self.keys(&from, &prefix, limit).into_iter().map(read);
                uploads
                    .map(|upload| upload.map(|upload| (Some(VersionId::Number(upload.id)), upload)))
                    .collect()
            },
        )
    }

    fn next_latest(&self, from: &[u8], prefix: &str) -> Option<Vec<u8>> {
        let mut key = self.first(&keys::latest(from), &keys::latest(prefix.as_bytes()))?;
        key.remove(0);
        Some(key)
    }

    fn next_in(&self, table: u8, from: &[u8], prefix: &str) -> Option<Vec<u8>> {
        let key = self.first(&keys::from_name(table, from), &keys::from_name(table, prefix.as_bytes()))?;
        Some(keys::name_in(&key))
    }

    /// Returns the store key under which this version of `name` is kept, or `None` if
    /// there is no such version.
    pub fn find(&self, name: &[u8], version: VersionId) -> Result<Option<Vec<u8>>, Error> {
        let has_it = |key: &[u8]| -> Result<bool, Error> {
            Ok(self.get::<Summary>(key)?.is_some_and(|it| it.version() == version))
        };
        if has_it(&keys::latest(name))? {
            return Ok(Some(keys::latest(name)));
        }
        let sequence = match version {
            VersionId::Number(sequence) => Some(sequence),
            VersionId::Null => self.noncurrent_null(name)?,
        };
        let Some(key) = sequence.map(|sequence| keys::noncurrent(name, sequence)) else { return Ok(None) };
        Ok(has_it(&key)?.then_some(key))
    }

    fn versions_of(&self, name: &[u8], after: Option<VersionId>, limit: usize) -> Entries<Listed> {
        let below = match after {
            Some(VersionId::Number(sequence)) => Some(sequence),
            // If the null version has been removed since the previous page, list the key's versions from the
            // newest again. Listing a version twice is better than omitting one.
            Some(VersionId::Null) => match self.find(name, VersionId::Null)? {
                Some(key) => self.get::<Summary>(&key)?.map(|summary| summary.sequence),
                None => None,
            },
            None => None,
        };
        let prefix = keys::of_name(keys::NONCURRENT, name);
        let from = below.map_or_else(|| prefix.clone(), |below| keys::after(&keys::noncurrent(name, below)));
        let latest = match self.get::<Summary>(&keys::latest(name))? {
            Some(_) => Some(keys::latest(name)),
            None => self.first(&prefix, &prefix),
        };
        let mut entries = Vec::new();
        for key in [keys::latest(name)].into_iter().chain(self.keys(&from, &prefix, limit)) {
            let is_next = |(summary, _): &Head| below.is_none_or(|below| summary.sequence < below);
            if let Some(head) = self.get(&key)?.filter(is_next) {
                entries.push((Some(head.0.version()), listed(head, Some(key) == latest)));
            }
        }
        Ok(entries)
    }

    /// Builds a page of a listing. `next(from)` returns the first name from `from` on that has the listing's
    /// prefix. `entries(name, marker, count)` returns the name's entries after `marker`: at least `count` of
    /// them, if there are that many.
    fn page<T>(
        &self,
        list: &List,
        mut next: impl FnMut(&[u8]) -> Option<Vec<u8>>,
        entries: impl Fn(&[u8], Option<VersionId>, usize) -> Entries<T>,
    ) -> Result<Page<T>, Error> {
        let mut page = Page { entries: Vec::new(), folders: Vec::new(), next: None, revision: self.revision };
        let mut room = list.limit.min(MAX_PAGE) as usize;
        let after = list.after.as_bytes();
        let mut from = if list.after_version.is_some() { after.to_vec() } else { keys::after(after) };
        // The version id after which the next page would continue; `None` if the last item was a folder.
        let mut last = None;
        while let Some(name) = next(&from) {
            let name = String::from_utf8(name).map_err(|_| Error::Damaged)?;
            if let Some(folder) = folder_of(&name, list) {
                from = [folder.as_bytes(), &[keys::BEYOND]].concat();
                if folder.as_bytes() > after {
                    let Some(left) = room.checked_sub(1) else { return Ok(page.continued(last)) };
                    page.folders.push(folder.into());
                    (room, last) = (left, None);
                }
                continue;
            }
            from = keys::after(name.as_bytes());
            let marker = list.after_version.filter(|_| name == list.after);
            for (marker, entry) in entries(name.as_bytes(), marker, room + 1)? {
                let Some(left) = room.checked_sub(1) else { return Ok(page.continued(last)) };
                page.entries.push((name.clone(), entry));
                (room, last) = (left, marker);
            }
        }
        Ok(page)
    }
}

impl<T> Page<T> {
    /// Sets where the next page begins. An empty page (a limit of 0) has no next page, as in S3.
    fn continued(mut self, marker: Option<VersionId>) -> Self {
        let last = self.entries.last().map(|(name, _)| name).max(self.folders.last());
        self.next = last.map(|name| (name.clone(), marker));
        self
    }
}

fn folder_of<'a>(name: &'a str, list: &List) -> Option<&'a str> {
    let rest = name.strip_prefix(&list.prefix).filter(|_| !list.delimiter.is_empty())?;
    name.get(..list.prefix.len() + rest.find(&list.delimiter)? + list.delimiter.len())
}

#[cfg(test)]
mod tests {
    use core::cell::Cell;

    use bytes::Bytes;
    use quorate_kv::{KeyRange, MemoryStorage, State};

    use super::*;
    use crate::bucket::apply;
    use crate::bucket::change::Store;
    use crate::command::{Command, Condition, NewObject, Operation};
    use crate::object::Content;

    /// A store that counts its index seeks, except for seeks within the noncurrent versions of a single
    /// object.
    struct Counting(State<MemoryStorage>, Cell<usize>);

    impl Store for Counting {
        fn value(&self, key: &[u8], revision: i64) -> Option<Bytes> {
            self.0.value(key, revision)
        }

        fn scan(&self, from: &[u8], prefix: &[u8], revision: i64, visit: &mut dyn FnMut(&[u8]) -> bool) {
            self.1.set(self.1.get() + usize::from(prefix == [keys::NONCURRENT]));
            self.0.scan(from, prefix, revision, visit);
        }

        fn count_present(&self, range: &KeyRange) -> u64 {
            self.0.count_present(range)
        }
    }

    #[test]
    fn a_page_passes_the_deleted_versions_of_a_later_name_once() {
        let mut store = Counting(State::restore(MemoryStorage::default()), Cell::new(0));
        let content = Content::Inline(Bytes::new());
        let object = NewObject { etag: String::new(), attributes: Attributes::default(), content };
        let put = |key| Operation::Put { key, object: object.clone(), condition: Condition::Always };
        let puts = (0..100).map(|number| put(alloc::format!("{number}"))).collect();
        apply(&mut store.0, 1, 1, Command::Change(puts)).expect("they are written");
        let view = View { store: &store, revision: store.0.revision() };
        let page = view.versions(&List { limit: MAX_PAGE, ..List::default() }).expect("a page");
        assert_eq!((page.entries.len(), store.1.get()), (100, 1));
    }
}
