//! Pages of a bbolt file. All numbers are little-endian.
//!
//! ```text
//! header    id (8) · kind (2) · elements (2) · further pages (4)
//! meta      header · magic (4) · version (4) · page size (4) · flags (4) · root page (8) · sequence (8)
//!           · free list (8) · number of pages (8) · transaction (8) · FNV-1a of the fields before (8)
//! leaf      header · elements: flags (4), offset (4), key length (4), value length (4) · keys and values
//! branch    header · elements: offset (4), key length (4), child page (8) · first keys of the children
//! ```
//!
//! An element's offset is the distance from the element to its key. The meta page names a root page, which is
//! the root of the tree that lists all *buckets* (bbolt's tables). Each bucket is a tree of its own. Its
//! value in the list consists of its root page (8) and its sequence number (8). If that root page is 0, the
//! bucket has only one page, which follows inline.

/// The page size of the files that this crate writes. It can also read files with other page sizes.
pub const PAGE_BYTES: usize = 4096;

pub const HEADER_BYTES: usize = 16;
pub const ELEMENT_BYTES: usize = 16;
pub const META_BYTES: usize = HEADER_BYTES + 64;

pub const BRANCH: u16 = 0x01;
pub const LEAF: u16 = 0x02;
pub const META: u16 = 0x04;

/// The flag that marks an element of a leaf page as a bbolt bucket (a nested tree).
pub const BUCKET: u32 = 0x01;

const MAGIC: u32 = 0xED0C_DAED;
const VERSION: u32 = 2;

/// Stored in a meta page if the file has no list of free pages. bbolt then builds the list on opening it.
const NO_FREE_LIST: u64 = u64::MAX;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Meta {
    pub page_bytes: u32,
    pub root: u64,
    /// The number of pages in the file.
    pub pages: u64,
    /// The transaction id. The meta page with the larger id is the current one.
    pub transaction: u64,
}

impl Meta {
    /// Encodes this value as meta page `id`.
    pub fn encode(&self, id: u64) -> [u8; META_BYTES] {
        let mut page = [0; META_BYTES];
        page[..HEADER_BYTES].copy_from_slice(&header(id, META, 0, 0));
        let words = [MAGIC, VERSION, self.page_bytes, 0];
        let numbers = [self.root, 0, NO_FREE_LIST, self.pages, self.transaction];
        let fields = words.iter().flat_map(|word| word.to_le_bytes());
        let fields: Vec<u8> = fields.chain(numbers.iter().flat_map(|number| number.to_le_bytes())).collect();
        let sum = fnv(&fields);
        page[HEADER_BYTES..META_BYTES - 8].copy_from_slice(&fields);
        page[META_BYTES - 8..].copy_from_slice(&sum.to_le_bytes());
        page
    }

    /// Decodes a meta page. Returns `None` if it is not valid.
    pub fn decode(page: &[u8]) -> Option<Meta> {
        let fields = page.get(HEADER_BYTES..META_BYTES - 8)?;
        let is_valid = u32_at(fields, 0)? == MAGIC
            && u32_at(fields, 4)? == VERSION
            && u64_at(page, META_BYTES - 8)? == fnv(fields);
        is_valid.then_some(Meta {
            page_bytes: u32_at(fields, 8)?,
            root: u64_at(fields, 16)?,
            pages: u64_at(fields, 40)?,
            transaction: u64_at(fields, 48)?,
        })
    }
}

/// Encodes a page header. `more` is the number of overflow pages.
pub fn header(id: u64, kind: u16, elements: u16, more: u32) -> [u8; HEADER_BYTES] {
    let mut header = [0; HEADER_BYTES];
    header[..8].copy_from_slice(&id.to_le_bytes());
    header[8..10].copy_from_slice(&kind.to_le_bytes());
    header[10..12].copy_from_slice(&elements.to_le_bytes());
    header[12..].copy_from_slice(&more.to_le_bytes());
    header
}

pub fn u16_at(bytes: &[u8], at: usize) -> Option<u16> {
    bytes.get(at..)?.first_chunk().copied().map(u16::from_le_bytes)
}

pub fn u32_at(bytes: &[u8], at: usize) -> Option<u32> {
    bytes.get(at..)?.first_chunk().copied().map(u32::from_le_bytes)
}

pub fn u64_at(bytes: &[u8], at: usize) -> Option<u64> {
    bytes.get(at..)?.first_chunk().copied().map(u64::from_le_bytes)
}

/// Computes the 64-bit FNV-1a hash.
fn fnv(bytes: &[u8]) -> u64 {
    let step = |sum: u64, byte: &u8| (sum ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, step)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_meta_page_is_read_back_and_a_flipped_bit_detected() {
        let meta = Meta { page_bytes: 4096, root: 7, pages: 9, transaction: 1 };
        let page = meta.encode(1);
        assert_eq!(Meta::decode(&page), Some(meta));
        for bit in HEADER_BYTES * 8..META_BYTES * 8 {
            let mut damaged = page;
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(Meta::decode(&damaged), None, "bit {bit}");
        }
        assert_eq!(Meta::decode(&page[..META_BYTES - 1]), None);
    }
}
