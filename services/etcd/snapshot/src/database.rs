//! Reads a bbolt file.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

use sha2::{Digest, Sha256};

use crate::page::{
    BRANCH, BUCKET, ELEMENT_BYTES, HEADER_BYTES, LEAF, META_BYTES, Meta, u16_at, u32_at, u64_at,
};
use crate::{HASH_BYTES, SnapshotError};

/// The maximum depth of a tree. A deeper tree counts as damaged; no valid file comes close.
const MAX_DEPTH: usize = 32;

/// The page sizes that a file may have. bbolt uses the memory page size of the system that created it.
const PAGE_SIZES: [u64; 7] = [1 << 10, 1 << 11, 1 << 12, 1 << 13, 1 << 14, 1 << 15, 1 << 16];

pub struct Database {
    file: File,
    path: PathBuf,
    meta: Meta,
    /// The number of pages that may still be read. This limit ends the traversal of a damaged tree whose
    /// pages form a cycle.
    budget: u64,
}

/// A bbolt bucket: a B+tree of keys and values within the file.
pub enum Bucket {
    Page(u64),
    /// A bbolt bucket (table) that is stored inline: the content of its only page.
    Inline(Vec<u8>),
}

/// A callback that is called for each entry of a bbolt B+tree, with its key, its value and its flags.
type Visit<'v> = &'v mut dyn FnMut(&[u8], &[u8], u32) -> Result<(), SnapshotError>;

/// A callback for a key and its value. It returns `None` if they are malformed.
type VisitPair<'v> = &'v mut dyn FnMut(&[u8], &[u8]) -> Option<()>;

/// Opens a snapshot, and verifies its hash unless `skip_hash_check` is set.
///
/// # Errors
/// Fails if the file is not a snapshot, or is damaged.
pub fn open(path: &Path, skip_hash_check: bool) -> Result<Database, SnapshotError> {
    open_file(File::open(path)?, path, skip_hash_check)
}

/// Like [`open`], for a file that is already open. Errors refer to the file as `path`.
///
/// # Errors
/// Fails in the same cases as `open`.
pub fn open_file(mut file: File, path: &Path, skip_hash_check: bool) -> Result<Database, SnapshotError> {
    file.seek(SeekFrom::Start(0))?;
    let bytes = file.metadata()?.len();
    // The database is a whole number of pages, so if `HASH_BYTES` bytes are left over, they are the hash.
    let has_hash = bytes % 512 == HASH_BYTES;
    if !skip_hash_check {
        if !has_hash {
            return Err(SnapshotError::NoHash { path: path.to_owned() });
        }
        let mut hash = Sha256::new();
        let mut content = (&mut file).take(bytes - HASH_BYTES);
        let mut buffer = vec![0; 1 << 16];
        loop {
            match content.read(&mut buffer)? {
                0 => break,
                read => hash.update(&buffer[..read]),
            }
        }
        let mut expected = [0; HASH_BYTES as usize];
        file.read_exact(&mut expected)?;
        if hash.finalize()[..] != expected {
            return Err(SnapshotError::WrongHash { path: path.to_owned() });
        }
    }
    let path = path.to_owned();
    let meta = newest_meta(&mut file)?.ok_or_else(|| damaged(&path, "it has no valid meta page"))?;
    let budget = 2 * bytes / u64::from(meta.page_bytes) + 2;
    Ok(Database { file, path, meta, budget })
}

/// Returns the newer of the valid meta pages. The second meta page is at an offset of one page, but only the
/// meta pages record the page size. So every possible page size is tried.
fn newest_meta(file: &mut File) -> io::Result<Option<Meta>> {
    let mut found: Option<Meta> = None;
    for at in std::iter::once(0).chain(PAGE_SIZES) {
        let mut page = [0; META_BYTES];
        file.seek(SeekFrom::Start(at))?;
        match file.read_exact(&mut page) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => continue,
            result => result?,
        }
        let is_right = |meta: &Meta| {
            let bytes = u64::from(meta.page_bytes);
            PAGE_SIZES.contains(&bytes) && (at == 0 || at == bytes)
        };
        let meta = Meta::decode(&page).filter(is_right);
        if let Some(meta) = meta.filter(|meta| found.is_none_or(|found| meta.transaction > found.transaction))
        {
            found = Some(meta);
        }
    }
    Ok(found)
}

pub(crate) fn damaged(path: &Path, what: &'static str) -> SnapshotError {
    SnapshotError::Damaged { path: path.to_owned(), what }
}

impl Database {
    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn damaged(&self, what: &'static str) -> SnapshotError {
        damaged(&self.path, what)
    }

    /// Returns the bbolt bucket (table) with this name.
    ///
    /// # Errors
    /// Fails if the file cannot be read, or is damaged.
    pub fn bucket(&mut self, name: &str) -> Result<Option<Bucket>, SnapshotError> {
        let mut found = None;
        self.visit(&Bucket::Page(self.meta.root), &mut |key, value, flags| {
            if key == name.as_bytes() && flags & BUCKET != 0 {
                found = Some(value.to_vec());
            }
            Ok(())
        })?;
        let Some(value) = found else { return Ok(None) };
        match (u64_at(&value, 0), value.get(HEADER_BYTES..)) {
            (Some(0), Some(page)) => Ok(Some(Bucket::Inline(page.to_vec()))),
            (Some(root), _) => Ok(Some(Bucket::Page(root))),
            _ => Err(self.damaged("a bucket is too short")),
        }
    }

    /// Visits all keys of a bbolt bucket (table), in ascending order.
    ///
    /// # Errors
    /// Fails if the file cannot be read or is damaged, or if `visit` fails.
    pub fn visit(&mut self, bucket: &Bucket, visit: Visit<'_>) -> Result<(), SnapshotError> {
        match bucket {
            Bucket::Page(root) => self.visit_page(*root, 0, visit),
            Bucket::Inline(page) => self.visit_leaf(page, visit),
        }
    }

    /// Visits all keys of the named bbolt bucket (table), in ascending order. A missing bucket counts as
    /// empty. `visit` returns `None` for a malformed entry. The file then counts as damaged, and `what` is
    /// the description in the error.
    ///
    /// # Errors
    /// Fails if the file cannot be read, or is damaged.
    pub fn visit_named(
        &mut self,
        name: &str,
        what: &'static str,
        visit: VisitPair<'_>,
    ) -> Result<(), SnapshotError> {
        let Some(bucket) = self.bucket(name)? else { return Ok(()) };
        let path = self.path.clone();
        self.visit(&bucket, &mut |key, value, _| visit(key, value).ok_or_else(|| damaged(&path, what)))
    }

    fn visit_page(&mut self, id: u64, depth: usize, visit: Visit<'_>) -> Result<(), SnapshotError> {
        let page = self.page(id)?;
        match u16_at(&page, 8) {
            Some(LEAF) => self.visit_leaf(&page, visit),
            Some(BRANCH) if depth < MAX_DEPTH => {
                for index in 0..usize::from(u16_at(&page, 10).unwrap_or(0)) {
                    let child = u64_at(&page, HEADER_BYTES + index * ELEMENT_BYTES + 8);
                    let child = child.ok_or_else(|| self.damaged("a page is too short"))?;
                    self.visit_page(child, depth + 1, visit)?;
                }
                Ok(())
            }
            _ => Err(self.damaged("a page is of the wrong kind")),
        }
    }

    fn visit_leaf(&self, page: &[u8], visit: Visit<'_>) -> Result<(), SnapshotError> {
        let element = |index: usize| {
            let at = HEADER_BYTES + index * ELEMENT_BYTES;
            let field = |number: usize| u32_at(page, at + 4 * number);
            let key_at = at + field(1)? as usize;
            let value_at = key_at.checked_add(field(2)? as usize)?;
            let end = value_at.checked_add(field(3)? as usize)?;
            Some((page.get(key_at..value_at)?, page.get(value_at..end)?, field(0)?))
        };
        for index in 0..usize::from(u16_at(page, 10).unwrap_or(0)) {
            let (key, value, flags) = element(index).ok_or_else(|| self.damaged("a page is too short"))?;
            visit(key, value, flags)?;
        }
        Ok(())
    }

    /// Reads a page with its overflow pages.
    fn page(&mut self, id: u64) -> Result<Vec<u8>, SnapshotError> {
        let page_bytes = u64::from(self.meta.page_bytes);
        let mut page = self.read(id, page_bytes)?;
        let pages = u64::from(u32_at(&page, 12).unwrap_or(0)) + 1;
        self.budget = match self.budget.checked_sub(pages) {
            Some(left) if id + pages <= self.meta.pages => left,
            _ => return Err(self.damaged("its pages refer to each other")),
        };
        if pages > 1 {
            page = self.read(id, pages * page_bytes)?;
        }
        Ok(page)
    }

    fn read(&mut self, id: u64, bytes: u64) -> Result<Vec<u8>, SnapshotError> {
        if id >= self.meta.pages {
            return Err(self.damaged("a page is missing"));
        }
        let at = id.checked_mul(u64::from(self.meta.page_bytes));
        self.file.seek(SeekFrom::Start(at.ok_or_else(|| self.damaged("a page is missing"))?))?;
        // Do not preallocate the buffer: a damaged page may claim a size far greater than the file.
        let mut page = Vec::new();
        (&mut self.file).take(bytes).read_to_end(&mut page)?;
        match page.len() as u64 == bytes {
            true => Ok(page),
            false => Err(self.damaged("it ends too early")),
        }
    }
}
