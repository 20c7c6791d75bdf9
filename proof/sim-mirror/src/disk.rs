//! What a machine keeps across a restart.

use std::collections::BTreeMap;

use quorate_mirror::{File, Name, Piece, Record};
use quorate_protocol::Random;

/// Stands for the bytes of a piece.
#[derive(Clone, Copy, Debug)]
pub struct Content {
    /// The piece that these bytes really belong to, whatever name they are stored under.
    pub piece: Piece,
    pub bytes: u32,
    /// The origin has sent wrong bytes. Only the file's digest shows that.
    pub is_forged: bool,
    /// The bytes no longer match their checksum.
    pub is_damaged: bool,
}

impl Content {
    pub fn of(file: File, index: u32) -> Self {
        Content {
            piece: file.piece(index),
            bytes: file.piece_bytes(index),
            is_forged: false,
            is_damaged: false,
        }
    }
}

#[derive(Default)]
pub struct Disk {
    pieces: BTreeMap<Piece, Content>,
    bytes: u64,
    pub records: BTreeMap<Name, Record>,
    pub full_until: u64,
}

impl Disk {
    pub fn pieces(&self) -> &BTreeMap<Piece, Content> {
        &self.pieces
    }

    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    pub fn has_all_of(&self, file: File) -> bool {
        (0..file.piece_count()).all(|index| self.pieces.contains_key(&file.piece(index)))
    }

    pub fn write(&mut self, piece: Piece, content: Content) {
        self.delete(piece);
        self.bytes += u64::from(content.bytes);
        self.pieces.insert(piece, content);
    }

    pub fn delete(&mut self, piece: Piece) {
        self.bytes -= self.pieces.remove(&piece).map_or(0, |content| u64::from(content.bytes));
    }

    /// Damages about a fifth of the pieces.
    pub fn flip_bits(&mut self, random: &mut Random) {
        self.pieces.values_mut().for_each(|content| content.is_damaged |= random.percent(20));
    }

    /// Simulates a power failure. The mirror never syncs, so any of its files can be damaged or lost.
    pub fn lose_power(&mut self, random: &mut Random) {
        self.flip_bits(random);
        self.records.retain(|_, _| random.percent(80));
        let lost: Vec<Piece> = self.pieces.keys().copied().filter(|_| random.percent(20)).collect();
        lost.into_iter().for_each(|piece| self.delete(piece));
    }
}
