//! Writes B+trees of ascending keys as a stream of pages.
//!
//! A page is written once it is full, and its first key is then added to its parent page. So only one page
//! for each level of the tree is in memory, and the root is written last.

use std::io::{self, Write};

use crate::page::{BRANCH, BUCKET, ELEMENT_BYTES, HEADER_BYTES, LEAF, PAGE_BYTES, header};

/// Writes pages in the order of their numbers.
pub struct Pages<W> {
    out: W,
    next: u64,
    /// The page that is being written.
    buffer: Vec<u8>,
}

impl<W: Write> Pages<W> {
    /// Creates a writer whose first page has the number `first`.
    pub fn new(out: W, first: u64) -> Self {
        Pages { out, next: first, buffer: Vec::new() }
    }

    /// Returns the number that the next written page will get.
    pub fn next(&self) -> u64 {
        self.next
    }

    /// Writes a node of the B+tree and empties it. Returns its page number.
    fn write(&mut self, node: &mut Node, kind: u16) -> io::Result<u64> {
        let id = self.next;
        let pages = node.bytes().div_ceil(PAGE_BYTES);
        let elements = u16::try_from(node.elements.len()).map_err(io::Error::other)?;
        let more = u32::try_from(pages - 1).map_err(io::Error::other)?;
        self.buffer.clear();
        self.buffer.extend_from_slice(&header(id, kind, elements, more));
        let mut at = 0;
        for (index, element) in node.elements.iter().enumerate() {
            let offset = (node.elements.len() - index) * ELEMENT_BYTES + at;
            let offset = u32::try_from(offset).map_err(io::Error::other)?;
            at += (element.key_len + element.value_len) as usize;
            match kind {
                BRANCH => {
                    let place = [offset, element.key_len];
                    place.iter().for_each(|word| self.buffer.extend_from_slice(&word.to_le_bytes()));
                    self.buffer.extend_from_slice(&element.tag.to_le_bytes());
                }
                _ => {
                    let fields = [element.tag as u32, offset, element.key_len, element.value_len];
                    fields.iter().for_each(|word| self.buffer.extend_from_slice(&word.to_le_bytes()));
                }
            }
        }
        self.buffer.extend_from_slice(&node.data);
        self.buffer.resize(pages * PAGE_BYTES, 0);
        self.out.write_all(&self.buffer)?;
        self.next += pages as u64;
        node.elements.clear();
        node.data.clear();
        Ok(id)
    }
}

/// The elements of a page of bbolt's B+tree.
#[derive(Default)]
struct Node {
    elements: Vec<Element>,
    /// The bytes of the elements, in order: each key is followed by its value.
    data: Vec<u8>,
}

struct Element {
    key_len: u32,
    value_len: u32,
    /// In a leaf, the element's flags. In a branch, the number of the child page.
    tag: u64,
}

impl Node {
    fn bytes(&self) -> usize {
        HEADER_BYTES + self.elements.len() * ELEMENT_BYTES + self.data.len()
    }

    /// Returns true if another element fits. An element that is larger than a page gets overflow pages of its
    /// own.
    fn has_room(&self, bytes: usize) -> bool {
        self.elements.is_empty() || self.bytes() + ELEMENT_BYTES + bytes <= PAGE_BYTES
    }

    fn push(&mut self, key: &[u8], value: &[u8], tag: u64) -> io::Result<()> {
        let len = |bytes: &[u8]| u32::try_from(bytes.len()).map_err(io::Error::other);
        self.elements.push(Element { key_len: len(key)?, value_len: len(value)?, tag });
        self.data.extend_from_slice(key);
        self.data.extend_from_slice(value);
        Ok(())
    }

    fn first_key(&self) -> Vec<u8> {
        let len = self.elements.first().map_or(0, |element| element.key_len as usize);
        self.data[..len].to_vec()
    }
}

/// A tree under construction.
pub struct Tree {
    /// The page that is being filled on each level of the tree, starting with the leaf level.
    levels: Vec<Node>,
}

impl Default for Tree {
    fn default() -> Self {
        Tree { levels: vec![Node::default()] }
    }
}

impl Tree {
    /// Adds a key, which must be greater than those before.
    pub fn push<W: Write>(&mut self, pages: &mut Pages<W>, key: &[u8], value: &[u8]) -> io::Result<()> {
        self.push_at(pages, 0, key, value, 0)
    }

    /// Adds a bbolt bucket (table), which is a nested tree. `root` is the number of that tree's root page.
    pub fn push_bucket<W: Write>(&mut self, pages: &mut Pages<W>, name: &str, root: u64) -> io::Result<()> {
        let value = [root.to_le_bytes(), [0; 8]].concat();
        self.push_at(pages, 0, name.as_bytes(), &value, BUCKET.into())
    }

    /// Writes the remaining pages. Returns the number of the root page.
    pub fn finish<W: Write>(mut self, pages: &mut Pages<W>) -> io::Result<u64> {
        let mut level = 0;
        while level + 1 < self.levels.len() {
            self.flush(pages, level)?;
            level += 1;
        }
        pages.write(&mut self.levels[level], kind(level))
    }

    fn push_at<W: Write>(
        &mut self,
        pages: &mut Pages<W>,
        level: usize,
        key: &[u8],
        value: &[u8],
        tag: u64,
    ) -> io::Result<()> {
        if level == self.levels.len() {
            self.levels.push(Node::default());
        }
        if !self.levels[level].has_room(key.len() + value.len()) {
            self.flush(pages, level)?;
        }
        self.levels[level].push(key, value, tag)
    }

    /// Writes the current page of one level of the tree, and adds it to the level above.
    fn flush<W: Write>(&mut self, pages: &mut Pages<W>, level: usize) -> io::Result<()> {
        let first = self.levels[level].first_key();
        let id = pages.write(&mut self.levels[level], kind(level))?;
        self.push_at(pages, level + 1, &first, &[], id)
    }
}

fn kind(level: usize) -> u16 {
    if level == 0 { LEAF } else { BRANCH }
}
