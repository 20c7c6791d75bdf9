//! Writes and reads the files of pieces in chunks, on threads that may block.
//!
//! A checksum covers the bytes first and the piece's name last, since a value's name is known only at its
//! end. A file's time of modification says when the piece arrived, and its time of access when it was used.

use std::fs::{File, FileTimes};
use std::io::{self, ErrorKind, IoSlice};
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use quorate_mirror::Piece;
use rustix::io::Errno;
use sha2::{Digest as _, Sha256};

use crate::crc::{CRC_BYTES, Crc};
use crate::disk::{self, Disk, Temporary};
use crate::net::blocking;

pub const CHUNK_BYTES: u32 = 256 << 10;
const WRITE_BYTES: u32 = 128 << 10;
const WRITE_SLICES: usize = 64;

pub type Checksum = [u8; CRC_BYTES];

pub fn checksum(of_bytes: Crc, piece: Piece) -> Checksum {
    of_bytes.and(&piece.file.0).and(&piece.index.to_le_bytes()).to_bytes()
}

/// A piece that is being received. If a call is cancelled, another task can continue at `received`.
pub struct Arriving {
    temporary: Temporary,
    crc: Crc,
    unwritten: Vec<Bytes>,
    written: u32,
    pub received: u32,
}

impl Arriving {
    pub async fn create(disk: &Arc<Disk>) -> io::Result<Arriving> {
        let temporary = disk.create().await?;
        Ok(Arriving { temporary, crc: Crc::default(), unwritten: Vec::new(), written: 0, received: 0 })
    }

    pub async fn append(&mut self, bytes: Bytes) -> io::Result<()> {
        self.crc = self.crc.and(&bytes);
        self.received += bytes.len() as u32;
        self.unwritten.push(bytes);
        if self.received - self.written >= WRITE_BYTES || self.unwritten.len() >= WRITE_SLICES {
            self.flush().await?;
        }
        Ok(())
    }

    pub fn checksum(&self, piece: Piece) -> Checksum {
        checksum(self.crc, piece)
    }

    pub async fn seal(mut self, piece: Piece) -> io::Result<Temporary> {
        self.unwritten.push(Bytes::copy_from_slice(&self.checksum(piece)));
        self.flush().await?;
        Ok(self.temporary)
    }

    /// Writes the buffered chunks to the temporary file. The file is open only during this call, since the
    /// put of a large value has hundreds of unfinished pieces at once.
    pub async fn flush(&mut self) -> io::Result<()> {
        let path = self.temporary.path.clone();
        let chunks = self.unwritten.clone();
        let mut offset = u64::from(self.written);
        let write = move || {
            let file = File::options().write(true).open(path)?;
            let mut slices: Vec<_> = chunks.iter().map(|chunk| IoSlice::new(chunk)).collect();
            let mut rest = &mut slices[..];
            while !rest.is_empty() {
                let count = rustix::io::pwritev(&file, rest, offset)?;
                IoSlice::advance_slices(&mut rest, count);
                offset += count as u64;
            }
            // Set the time explicitly, because the kernel's clock for files lags by some milliseconds.
            _ = file.set_modified(SystemTime::now());
            Ok(())
        };
        blocking(write).await.inspect_err(|error| self.temporary.warn(error))?;
        self.unwritten.clear();
        self.written = self.received;
        Ok(())
    }
}

/// The open file of a piece, which a deletion does not disturb. Its bytes have not been checked.
#[derive(Clone)]
pub struct Stored {
    file: Arc<File>,
    pub bytes: u32,
    pub checksum: Checksum,
    pub arrived: SystemTime,
}

impl Stored {
    pub async fn open(disk: &Disk, piece: Piece) -> io::Result<Stored> {
        let file = disk.open(piece).await?;
        blocking(move || Stored::of(file)).await
    }

    fn of(file: File) -> io::Result<Stored> {
        let metadata = file.metadata()?;
        let bytes = disk::piece_bytes(metadata.len()).ok_or(ErrorKind::InvalidData)?;
        let mut checksum = Checksum::default();
        file.read_exact_at(&mut checksum, bytes.into())?;
        _ = file.set_times(FileTimes::new().set_accessed(SystemTime::now()));
        Ok(Stored { file: Arc::new(file), bytes, checksum, arrived: metadata.modified()? })
    }

    pub async fn chunk(&self, index: u32) -> io::Result<Bytes> {
        let stored = self.clone();
        blocking(move || stored.read(index)).await
    }

    fn read(&self, index: u32) -> io::Result<Bytes> {
        let offset = index * CHUNK_BYTES;
        let length = (self.bytes - offset).min(CHUNK_BYTES) as usize;
        let mut chunk = Vec::with_capacity(length);
        while chunk.len() < length {
            let at = u64::from(offset) + chunk.len() as u64;
            if rustix::io::pread(&self.file, rustix::buffer::spare_capacity(&mut chunk), at)? == 0 {
                return Err(ErrorKind::UnexpectedEof.into());
            }
        }
        chunk.truncate(length);
        Ok(chunk.into())
    }
}

/// A piece that has matched its checksum. Its bytes wait in the page cache, so a slow client costs no memory.
pub struct Checked {
    pub piece: Piece,
    pub stored: Stored,
    /// The checksum's state before each chunk, and after the last.
    states: Vec<Crc>,
}

impl Checked {
    /// Reads the whole piece. If it is intact, its bytes are added to `hash`.
    pub async fn open(
        disk: &Disk,
        piece: Piece,
        bytes: u32,
        hash: &mut Option<Sha256>,
    ) -> io::Result<Checked> {
        let file = disk.open(piece).await?;
        let mut extended = hash.clone();
        let (checked, extended) = blocking(move || {
            let stored = Stored::of(file)?;
            let mut crc = Crc::default();
            let mut states = vec![crc];
            for index in 0..stored.bytes.div_ceil(CHUNK_BYTES) {
                let chunk = stored.read(index)?;
                crc = crc.and(&chunk);
                states.push(crc);
                if let Some(hash) = &mut extended {
                    hash.update(&chunk);
                }
            }
            if stored.bytes != bytes || checksum(crc, piece) != stored.checksum {
                return Err(wrong_checksum());
            }
            Ok((Checked { piece, stored, states }, extended))
        })
        .await?;
        *hash = extended;
        Ok(checked)
    }

    /// Reads the chunk at `index`. Fails if its bytes have changed since `open` verified the piece.
    pub async fn chunk(&self, index: u32) -> io::Result<Bytes> {
        let chunk = self.stored.chunk(index).await?;
        let crc = self.states[index as usize].and(&chunk);
        if crc == self.states[index as usize + 1] { Ok(chunk) } else { Err(wrong_checksum()) }
    }
}

pub fn wrong_checksum() -> io::Error {
    io::Error::new(ErrorKind::InvalidData, "wrong checksum")
}

/// Returns whether an error of a read is the file's fault. A lack of descriptors or of memory is not.
pub fn is_damage(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::InvalidData | ErrorKind::UnexpectedEof | ErrorKind::NotFound)
        || Errno::from_io_error(error) == Some(Errno::IO)
}
