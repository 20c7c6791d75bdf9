//! A small file with a checksum, which is replaced as a whole.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use quorate_protocol::codec::{Decode, Encode, Reader, Writer};

/// Returns `None` if there is no such file. If it is damaged, fails with `InvalidData` and this `remedy`.
pub fn read<T: Decode>(folder: &Path, name: &str, remedy: &str) -> io::Result<Option<T>> {
    let bytes = match fs::read(folder.join(name)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        read => read?,
    };
    let is_intact = |(crc, body): &(&[u8; 4], &[u8])| u32::from_le_bytes(**crc) == quorate_crc::crc32c(body);
    let body = bytes.split_first_chunk().filter(is_intact).map(|(_, body)| body.to_vec());
    let record = body.and_then(|body| Reader::whole(body.into()).ok());
    let damaged =
        || io::Error::new(io::ErrorKind::InvalidData, format!("the file `{name}` is damaged: {remedy}"));
    record.map(Some).ok_or_else(damaged)
}

pub fn write(folder: &Path, name: &str, record: &impl Encode) -> io::Result<()> {
    let body = Writer::whole(record);
    let new = folder.join(name).with_extension("new");
    let mut file = File::options().write(true).create(true).truncate(true).mode(0o600).open(&new)?;
    file.write_all(&[&quorate_crc::crc32c(&body).to_le_bytes(), &body[..]].concat())?;
    file.sync_all()?;
    fs::rename(new, folder.join(name))?;
    File::open(folder)?.sync_all()
}
