//! Reads the pack files (the files that hold blocks) directly from a member's disk, following their
//! documented format. So no test has to rely on a member's own report.

use std::fs::{self, File};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

const SLOT_BYTES: usize = 128;
const KIND_BLOCK: u32 = 1;

pub type Key = [u8; 24];

pub struct Block {
    pub key: Key,
    pack: PathBuf,
    offset: u32,
    length: u32,
}

fn packs(folder: &Path) -> impl Iterator<Item = PathBuf> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries
        .filter(|entry| entry.file_name().to_string_lossy().starts_with("pack-v1-"))
        .map(|entry| entry.path())
}

/// Returns the blocks in a folder, ascending by key. The member may be running.
pub fn blocks(folder: &Path) -> Vec<Block> {
    let mut blocks = Vec::new();
    for pack in packs(folder) {
        // The pack file may have been removed meanwhile.
        let Ok(file) = File::open(&pack) else { continue };
        let mut slot = [0; SLOT_BYTES];
        let slots = pack.to_string_lossy().rsplit('-').next().map(|slots| u64::from_str_radix(slots, 16));
        let mut unused = 0;
        for number in 1..slots.expect("a name").expect("a number") {
            // The index slots of a pack file, one for each block, are assigned in order, but concurrent
            // writers may fill them out of order. So an unused slot does not mark the end; stop only after a
            // long run of them.
            if unused > 256 || file.read_exact_at(&mut slot, number * SLOT_BYTES as u64).is_err() {
                break;
            }
            let word = |at: usize| u32::from_le_bytes(slot.as_chunks().0[at]);
            unused = if word(1) == 0 { unused + 1 } else { 0 };
            if word(1) == KIND_BLOCK {
                let key = slot[16..40].try_into().expect("24 bytes");
                blocks.push(Block { key, pack: pack.clone(), offset: word(2), length: word(3) });
            }
        }
    }
    blocks.sort_by_key(|block| block.key);
    blocks
}

/// Returns the disk space that is allocated to the pack files. Holes in these sparse files do not count.
pub fn allocated_bytes(folder: &Path) -> u64 {
    packs(folder).filter_map(|pack| pack.metadata().ok()).map(|metadata| metadata.blocks() * 512).sum()
}

impl Block {
    /// Flips a bit in one of the block's bytes. The random number `draw` selects the byte.
    pub fn damage(&self, draw: u64) {
        let file = File::options().read(true).write(true).open(&self.pack).expect("a pack");
        let (mut byte, at) = ([0], u64::from(self.offset) + draw % u64::from(self.length));
        file.read_exact_at(&mut byte, at).expect("a byte");
        file.write_all_at(&[byte[0] ^ 0x10], at).expect("written");
    }
}
