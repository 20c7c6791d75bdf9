//! Opens a file as UTF-8 text, whatever its compression and encoding.

use std::io::{self, BufReader, Read};
use std::path::Path;

use encoding_rs::{DecoderResult, Encoding, UTF_8, UTF_16BE, UTF_16LE};
use quorate_filesystem::File;
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Serialize)]
pub enum Compression {
    Gzip,
    Bzip2,
    Xz,
    Zstd,
}

const MAGIC: [(&[u8], Compression); 3] = [
    (b"\x1f\x8b", Compression::Gzip),
    (b"\xfd7zXZ\0", Compression::Xz),
    (b"\x28\xb5\x2f\xfd", Compression::Zstd),
];

/// The magic bytes of binary formats that cannot be read as text, each with its error message.
const OTHERS: [(&[u8], &str); 5] = [
    (b"PAR1\x15", "this is a Parquet file: read it with the option format=parquet"),
    (b"PK\x03\x04", "this is a workbook or another ZIP archive: save the sheet as CSV, or unpack it"),
    (b"\xd0\xcf\x11\xe0", "this is a workbook of Excel: save the sheet as CSV"),
    (b"%PDF", "this is a PDF, not a table"),
    (b"SQLite format 3\0", "this is a database of SQLite: export the table as CSV"),
];

fn compression(head: &[u8]) -> Option<Compression> {
    // Bzip2's magic bytes are `BZh`, but plain text can begin with them too. So also check the marker that
    // follows, which begins either the first block or the end of the stream.
    if let [b'B', b'Z', b'h', _, b'1', b'A', b'Y', ..] | [b'B', b'Z', b'h', _, 0x17, b'r', b'E', ..] = head {
        return Some(Compression::Bzip2);
    }
    MAGIC.iter().find(|(magic, _)| head.starts_with(magic)).map(|(_, kind)| *kind)
}

/// How the bytes of a file are to be read.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
pub struct FileEncoding {
    pub compression: Option<Compression>,
    /// The encoding; `None` for UTF-8.
    pub encoding: Option<String>,
    /// Whether the text begins with a byte order mark.
    pub has_mark: bool,
}

impl FileEncoding {
    /// Detects the compression and encoding from the beginning of a file.
    pub fn detect(path: &Path, encoding: Option<&str>) -> io::Result<Self> {
        let mut head = vec![];
        File::open_range(path, 0..64)?.read_to_end(&mut head)?;
        let compression = compression(&head);
        if compression.is_some() {
            head.clear();
            decompressed(File::open(path)?, compression)?.take(64).read_to_end(&mut head)?;
        }
        if let Some((_, cause)) = OTHERS.iter().find(|(magic, _)| head.starts_with(magic)) {
            return Err(io::Error::other(*cause));
        }
        let (found, mark) = match Encoding::for_bom(&head) {
            Some((encoding, length)) => (encoding, length),
            None => (without_mark(&head), 0),
        };
        let given = encoding.and_then(|name| Encoding::for_label(name.as_bytes()));
        let encoding = if mark > 0 { found } else { given.unwrap_or(found) };
        let encoding = (encoding != UTF_8).then(|| encoding.name().to_owned());
        Ok(FileEncoding { compression, encoding, has_mark: mark > 0 })
    }

    /// Returns true if a file begins with something other than text.
    pub fn is_binary(path: &Path) -> bool {
        let mut head = vec![];
        let read = Self::detect(path, None)
            .and_then(|coding| coding.open(path, None)?.take(4096).read_to_end(&mut head));
        match read {
            Ok(_) => head.contains(&0),
            Err(error) => OTHERS.iter().any(|(_, cause)| error.to_string() == *cause),
        }
    }

    /// Returns true if the file is uncompressed UTF-8, so that it can be read from any offset.
    pub fn is_plain(&self) -> bool {
        self.compression.is_none() && self.encoding.is_none()
    }

    /// Opens the text from its beginning, without a byte order mark. For `version`, see
    /// [`File::open_version`].
    pub fn open(&self, path: &Path, version: Option<&str>) -> io::Result<Box<dyn Read + Send>> {
        let mut bytes = decompressed(File::open_version(path, 0..u64::MAX, version)?, self.compression)?;
        let Some(encoding) = self.encoding.as_deref().and_then(|name| Encoding::for_label(name.as_bytes()))
        else {
            if self.has_mark {
                bytes.read_exact(&mut [0; 3])?;
            }
            return Ok(bytes);
        };
        let decoder = encoding.new_decoder_with_bom_removal();
        Ok(Box::new(Decoded { input: bytes, decoder, bytes: vec![], text: vec![], at: 0, has_ended: false }))
    }

    /// Opens a byte range of a file, skipping a byte order mark. `is_plain` must be true for the file.
    pub fn open_part(
        &self,
        path: &Path,
        from: u64,
        to: u64,
        version: Option<&str>,
    ) -> io::Result<Box<dyn Read + Send>> {
        let from = if from == 0 { self.mark_bytes() } else { from };
        Ok(Box::new(File::open_version(path, from..to, version)?))
    }

    /// Returns the offset at which the text of an uncompressed UTF-8 file begins: after the byte order mark,
    /// if any.
    pub fn mark_bytes(&self) -> u64 {
        if self.has_mark { 3 } else { 0 }
    }
}

/// Guesses the encoding of text without a byte order mark. UTF-16 is recognized by the zero bytes in its
/// ASCII characters.
fn without_mark(head: &[u8]) -> &'static Encoding {
    let zeros = |from: usize| head.iter().skip(from).step_by(2).filter(|byte| **byte == 0).count();
    let half = head.len() / 2;
    match (zeros(0), zeros(1)) {
        (0, odd) if half > 1 && odd * 4 > half * 3 => UTF_16LE,
        (even, 0) if half > 1 && even * 4 > half * 3 => UTF_16BE,
        _ => UTF_8,
    }
}

fn decompressed(file: File, compression: Option<Compression>) -> io::Result<Box<dyn Read + Send>> {
    let file = BufReader::with_capacity(1 << 17, file);
    Ok(match compression {
        None => Box::new(file),
        Some(Compression::Gzip) => Box::new(flate2::bufread::MultiGzDecoder::new(file)),
        Some(Compression::Bzip2) => Box::new(bzip2::bufread::MultiBzDecoder::new(file)),
        Some(Compression::Xz) => Box::new(liblzma::bufread::XzDecoder::new_multi_decoder(file)),
        Some(Compression::Zstd) => Box::new(zstd::Decoder::with_buffer(file)?),
    })
}

/// A reader that converts text from another encoding to UTF-8.
struct Decoded<R> {
    input: R,
    decoder: encoding_rs::Decoder,
    bytes: Vec<u8>,
    text: Vec<u8>,
    /// The number of bytes of `text` that have been read.
    at: usize,
    has_ended: bool,
}

impl<R: Read> Decoded<R> {
    const PIECE_BYTES: u64 = 1 << 16;

    fn decode(&mut self) -> io::Result<()> {
        let read = self.input.by_ref().take(Self::PIECE_BYTES).read_to_end(&mut self.bytes)?;
        self.has_ended = read == 0;
        let needed = self.decoder.max_utf8_buffer_length_without_replacement(self.bytes.len());
        self.text.clear();
        self.text.resize(needed.unwrap_or_default(), 0);
        let decoded =
            self.decoder.decode_to_utf8_without_replacement(&self.bytes, &mut self.text, self.has_ended);
        let (DecoderResult::InputEmpty, _, written) = decoded else {
            let name = self.decoder.encoding().name();
            return Err(io::Error::other(format!("the text is not in the encoding {name}")));
        };
        self.bytes.clear();
        self.text.truncate(written);
        self.at = 0;
        Ok(())
    }
}

impl<R: Read> Read for Decoded<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while self.at == self.text.len() {
            if self.has_ended {
                return Ok(0);
            }
            self.decode()?;
        }
        let length = out.len().min(self.text.len() - self.at);
        out[..length].copy_from_slice(&self.text[self.at..self.at + length]);
        self.at += length;
        Ok(length)
    }
}
