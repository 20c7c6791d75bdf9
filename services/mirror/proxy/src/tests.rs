//! The formats on disk and between peers. Other releases read the bytes that are spelled out here.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use quorate_mirror::{Digest, Event, FileId, Id, Name, Piece, Record};

use crate::disk::Disk;
use crate::peers::link::Pull;
use crate::peers::secret::{CERTIFICATE_NAME, Keys};
use crate::pieces::{Arriving, Checked};
use crate::web::identity::to_hex;

const PIECE: Piece = Piece { file: FileId([7; 32]), index: 1 };

fn address(port: u16) -> SocketAddr {
    ([127, 0, 0, 1], port).into()
}

async fn disk_with_piece(folder: &Path) -> Arc<Disk> {
    let (disk, _) = Disk::recover(folder).unwrap();
    let mut arriving = Arriving::create(&disk).await.unwrap();
    arriving.append("abc".into()).await.unwrap();
    arriving.seal(PIECE).await.unwrap().keep(PIECE);
    disk
}

#[tokio::test]
async fn a_checksum_covers_the_name_and_the_bytes() {
    let folder = tempfile::tempdir().unwrap();
    let disk = disk_with_piece(folder.path()).await;
    let checked = Checked::open(&disk, PIECE, 3, &mut None).await.unwrap();
    assert_eq!(checked.chunk(0).await.unwrap(), "abc");
    let path = |index| folder.path().join(format!("mirror-v1/pieces/{}-{index}", "07".repeat(32)));
    let mut bytes = fs::read(path(1)).unwrap();
    assert_eq!(to_hex(&bytes), "6162632e5d01f73afa0d9c");
    fs::write(path(2), &bytes).unwrap();
    assert!(Checked::open(&disk, Piece { index: 2, ..PIECE }, 3, &mut None).await.is_err());
    bytes[0] ^= 1;
    fs::write(path(1), &bytes).unwrap();
    assert!(checked.chunk(0).await.is_err());
    assert!(Checked::open(&disk, PIECE, 3, &mut None).await.is_err());
}

#[tokio::test]
async fn a_restart_finds_the_cache_and_spares_other_files() {
    let folder = tempfile::tempdir().unwrap();
    let disk = disk_with_piece(folder.path()).await;
    let record = Record { name: Name([1; 32]), time_us: 2, writer: Id(3), digest: Digest([4; 32]), size: 5 };
    disk.save_record(&record);
    assert!(Disk::recover(folder.path()).is_err());
    disk.close().await;
    let paths = ["pieces/a-1", "records/a", "temporary/a.part", "temporary/9.part"]
        .map(|name| folder.path().join("mirror-v1").join(name));
    for path in &paths {
        fs::write(path, "").unwrap();
    }
    let (_, events) = Disk::recover(folder.path()).unwrap();
    let expected = [Event::RecoveredPiece { piece: PIECE, bytes: 3 }, Event::RecoveredRecord(record)];
    assert_eq!(format!("{events:?}"), format!("{expected:?}"));
    assert_eq!(paths.map(|path| path.exists()), [true, true, true, false]);
}

#[test]
fn a_datagram_is_bound_to_the_secret_and_both_addresses() {
    let keys = Keys::derive(b"one").unwrap();
    let datagram = keys.seal(address(1), address(2), b"m");
    assert_eq!(to_hex(&datagram), "016d96f7745cf0057ddd876d2124db85beaffa2f73e3e01651d3f58d5d8989d40801");
    assert_eq!(keys.open(address(1), address(2), &datagram), Some(&b"m"[..]));
    assert_eq!(keys.open(address(3), address(2), &datagram), None);
    assert_eq!(keys.open(address(1), address(3), &datagram), None);
    assert_eq!(keys.open(address(1), address(2), &datagram[..9]), None);
    assert_eq!(Keys::derive(b"two").unwrap().open(address(1), address(2), &datagram), None);
}

#[test]
fn a_pull_keeps_its_encoding() {
    let pull = Pull { piece: PIECE, offset: 2, reader: address(3) };
    assert_eq!(to_hex(&pull.encode()[31..]), "07010000000200000000000000000000000000ffff7f0000010300");
    assert_eq!(Pull::decode(&pull.encode().try_into().unwrap()), pull);
}

#[tokio::test]
async fn a_holder_accepts_only_readers_that_prove_the_secret() {
    let holder = Keys::derive(b"one").unwrap();
    let careless = quorate_tls::ClientSettings { skips_verification: true, ..Default::default() };
    for (reader, is_accepted) in [
        (Keys::derive(b"one").unwrap().connector, true),
        (Keys::derive(b"two").unwrap().connector, false),
        (quorate_tls::Client::new(careless).unwrap().config().into(), false),
    ] {
        let (near, far) = tokio::io::duplex(1 << 16);
        let connecting = reader.connect(CERTIFICATE_NAME.try_into().unwrap(), near);
        let (accepted, _) = tokio::join!(holder.acceptor.accept(far), connecting);
        assert_eq!(accepted.is_ok(), is_accepted);
    }
}
