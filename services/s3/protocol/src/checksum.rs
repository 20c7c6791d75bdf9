//! ETags, `Content-MD5`, and S3's five checksums.
//!
//! A checksum is stored in S3's own notation, which is base64. If it is composed of the checksums of N parts,
//! it has the suffix `-N`.
//!
//! An upload that names no algorithm gets a CRC64NVME, whichever checksums its parts are sent with. So the
//! stored value of such a part has two words: the client's checksum, which may be empty, and the CRC64NVME.

mod crc;

use std::ops::Range;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use crc_fast::CrcAlgorithm;
use fast_md5::Md5;
use http::HeaderMap;
use quorate_files::{Checksum, Object, ObjectPart, Part};
use s3s::crypto::{self, Checksum as _};
use s3s::{S3Result, s3_error};

use self::crc::Crc;
use crate::error::Detailed;
use crate::text::{from_hex, header, hex, set_header};

/// The checksum types of a multipart upload: the checksum is computed over all its bytes (`FULL_OBJECT`), or
/// over the checksums of its parts (`COMPOSITE`).
pub const FULL_OBJECT: &str = "FULL_OBJECT";
pub const COMPOSITE: &str = "COMPOSITE";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Algorithm {
    Crc32,
    Crc32c,
    Crc64Nvme,
    Sha1,
    Sha256,
}

impl Algorithm {
    pub const ALL: [Algorithm; 5] =
        [Algorithm::Crc32, Algorithm::Crc32c, Algorithm::Crc64Nvme, Algorithm::Sha1, Algorithm::Sha256];

    /// Returns the algorithm's name, its header, and the length of its checksums.
    fn facts(self) -> (&'static str, &'static str, usize) {
        match self {
            Algorithm::Crc32 => ("CRC32", "x-amz-checksum-crc32", 4),
            Algorithm::Crc32c => ("CRC32C", "x-amz-checksum-crc32c", 4),
            Algorithm::Crc64Nvme => ("CRC64NVME", "x-amz-checksum-crc64nvme", 8),
            Algorithm::Sha1 => ("SHA1", "x-amz-checksum-sha1", 20),
            Algorithm::Sha256 => ("SHA256", "x-amz-checksum-sha256", 32),
        }
    }

    pub fn name(self) -> &'static str {
        self.facts().0
    }

    pub fn header(self) -> &'static str {
        self.facts().1
    }

    /// Parses an algorithm from its name or its header.
    pub fn parse(text: &str) -> S3Result<Algorithm> {
        let is_named =
            |it: &Algorithm| [it.name(), it.header()].iter().any(|name| name.eq_ignore_ascii_case(text));
        Algorithm::ALL.into_iter().find(is_named).ok_or_else(|| {
            s3_error!(
                NotImplemented,
                "the checksum {text:?} is not one of CRC32, CRC32C, CRC64NVME, SHA1, SHA256"
            )
        })
    }

    fn crc(self) -> Option<CrcAlgorithm> {
        match self {
            Algorithm::Crc32 => Some(CrcAlgorithm::Crc32IsoHdlc),
            Algorithm::Crc32c => Some(CrcAlgorithm::Crc32Iscsi),
            Algorithm::Crc64Nvme => Some(CrcAlgorithm::Crc64Nvme),
            Algorithm::Sha1 | Algorithm::Sha256 => None,
        }
    }

    /// Returns the checksum type of a multipart upload, [`FULL_OBJECT`] or [`COMPOSITE`]. If `wanted` is
    /// `None`, returns the algorithm's default. Fails if the algorithm does not support the wanted type.
    pub fn kind(self, wanted: Option<&str>) -> S3Result<&'static str> {
        match (wanted, self) {
            (None, Algorithm::Crc64Nvme) => Ok(FULL_OBJECT),
            (Some(FULL_OBJECT), _) if self.crc().is_some() => Ok(FULL_OBJECT),
            (None | Some(COMPOSITE), _) if self != Algorithm::Crc64Nvme => Ok(COMPOSITE),
            _ => Err(s3_error!(InvalidRequest, "{} has no checksum of this type", self.name())),
        }
    }

    fn decode(self, value: &str) -> S3Result<Vec<u8>> {
        let (_, header, length) = self.facts();
        let bytes = STANDARD.decode(value).ok().filter(|bytes| bytes.len() == length);
        bytes.ok_or_else(|| s3_error!(InvalidRequest, "{header} must be {length} bytes in base64"))
    }

    fn encode(self, bytes: &[u8]) -> Checksum {
        Checksum { algorithm: self.name().into(), value: STANDARD.encode(bytes) }
    }

    fn crc_bytes(self, crc: u64) -> Vec<u8> {
        crc.to_be_bytes()[8 - self.facts().2..].into()
    }

    /// Computes the checksum of an object from the checksums of its parts.
    pub fn combine(self, kind: &str, parts: &[&Part]) -> S3Result<Checksum> {
        let of_part = |part: &&Part| match part.checksum.as_ref().map(|it| (&it.algorithm, words(&it.value)))
        {
            Some((algorithm, (sent, _))) if algorithm == self.name() => self.decode(sent),
            Some((_, (_, Some(default)))) if self == Algorithm::Crc64Nvme => self.decode(default),
            _ => Err(s3_error!(InvalidPart, "part {} has no {}", part.number, self.name())),
        };
        let sums = parts.iter().map(of_part).collect::<S3Result<Vec<_>>>()?;
        if let Some(crc) = self.crc().filter(|_| kind == FULL_OBJECT) {
            let whole = sums.iter().zip(parts).fold(0, |before, (sum, part)| {
                let sum = sum.iter().fold(0, |sum, byte| sum << 8 | u64::from(*byte));
                crc_fast::checksum_combine(crc, before, sum, part.blob.size)
            });
            return Ok(self.encode(&self.crc_bytes(whole)));
        }
        let mut hasher = Hasher::new(self);
        hasher.update(&sums.concat());
        let checksum = self.encode(&hasher.finish());
        Ok(Checksum { value: format!("{}-{}", checksum.value, parts.len()), ..checksum })
    }
}

enum Hasher {
    Crc(Algorithm, Crc),
    Sha1(crypto::Sha1),
    Sha256(crypto::Sha256),
}

impl Hasher {
    fn new(algorithm: Algorithm) -> Hasher {
        match algorithm.crc() {
            Some(crc) => Hasher::Crc(algorithm, Crc::new(crc)),
            None if algorithm == Algorithm::Sha1 => Hasher::Sha1(crypto::Sha1::new()),
            None => Hasher::Sha256(crypto::Sha256::new()),
        }
    }

    fn update(&mut self, data: &[u8]) {
        match self {
            Hasher::Crc(_, digest) => digest.update(data),
            Hasher::Sha1(digest) => digest.update(data),
            Hasher::Sha256(digest) => digest.update(data),
        }
    }

    fn finish(self) -> Vec<u8> {
        match self {
            Hasher::Crc(algorithm, crc) => algorithm.crc_bytes(crc.value()),
            Hasher::Sha1(digest) => digest.finalize().into(),
            Hasher::Sha256(digest) => digest.finalize().into(),
        }
    }
}

/// Computes the ETag of an object that is not uploaded in parts.
pub struct ETagHasher(Md5);

impl Default for ETagHasher {
    fn default() -> Self {
        ETagHasher(Md5::new())
    }
}

impl ETagHasher {
    pub fn update(&mut self, data: &[u8]) {
        self.0.update(data);
    }

    pub fn finish(self) -> String {
        hex(&self.0.finalize())
    }
}

/// Hashes a body, and compares the results with the values that the client sends.
#[derive(Default)]
pub struct Verifier {
    md5: ETagHasher,
    expected_md5: Option<Vec<u8>>,
    hasher: Option<(Algorithm, Hasher)>,
    /// Computes the default checksum (CRC64NVME) that is stored after the client's checksum of a part.
    appended: Option<Hasher>,
    expected: Option<Vec<u8>>,
    has_trailer: bool,
}

impl Verifier {
    /// Returns a verifier that expects only `Content-MD5`.
    pub fn of_md5(headers: &HeaderMap) -> S3Result<Verifier> {
        let decode = |value: &str| {
            let md5 = STANDARD.decode(value).ok().filter(|md5| md5.len() == 16);
            md5.ok_or_else(|| {
                s3_error!(InvalidDigest, "Content-MD5 must be 16 bytes in base64").with("Content-MD5", value)
            })
        };
        Ok(Verifier {
            expected_md5: header(headers, "content-md5").map(decode).transpose()?,
            ..Verifier::default()
        })
    }

    pub fn new(headers: &HeaderMap) -> S3Result<Verifier> {
        let mut verifier = Verifier::of_md5(headers)?;
        for (name, _) in headers.iter().filter(|(name, _)| name.as_str().starts_with("x-amz-")) {
            let value = || header(headers, name.as_str()).unwrap_or_default();
            match name.as_str() {
                "x-amz-sdk-checksum-algorithm" | "x-amz-checksum-algorithm" | "x-amz-trailer" => {
                    verifier.compute(Algorithm::parse(value())?)?;
                    verifier.has_trailer |= name == "x-amz-trailer";
                }
                name => {
                    if let Some(algorithm) = Algorithm::ALL.into_iter().find(|it| it.header() == name) {
                        verifier.compute(algorithm)?;
                        verifier.expected = Some(algorithm.decode(value())?);
                    }
                }
            }
        }
        Ok(verifier)
    }

    /// Makes the verifier compute this checksum, even if the client sends none. Must be called before any
    /// data is hashed.
    pub fn compute(&mut self, wanted: Algorithm) -> S3Result<()> {
        match self.hasher.get_or_insert_with(|| (wanted, Hasher::new(wanted))).0 {
            algorithm if algorithm == wanted => Ok(()),
            other => Err(s3_error!(
                InvalidRequest,
                "the checksum is {} and {} at once",
                other.name(),
                wanted.name()
            )),
        }
    }

    /// Makes the verifier compute S3's default checksum, unless the client has chosen another.
    pub fn compute_default(&mut self) {
        self.hasher.get_or_insert_with(|| (Algorithm::Crc64Nvme, Hasher::new(Algorithm::Crc64Nvme)));
    }

    /// Makes the verifier append S3's default checksum to the client's.
    pub fn append_default(&mut self) {
        self.appended = Some(Hasher::new(Algorithm::Crc64Nvme));
    }

    pub fn update(&mut self, data: &[u8]) {
        self.md5.update(data);
        if let Some(hasher) = &mut self.appended {
            hasher.update(data);
        }
        if let Some((_, hasher)) = &mut self.hasher {
            hasher.update(data);
        }
    }

    /// Verifies the body, and returns its ETag and checksum.
    pub fn finish(mut self, trailers: Option<&HeaderMap>) -> S3Result<(String, Option<Checksum>)> {
        let Some(appended) = self.appended.take() else { return self.verify(trailers) };
        let (etag, sent) = self.verify(trailers)?;
        let (algorithm, sent) = sent.map(|it| (it.algorithm, it.value)).unwrap_or_default();
        let value = format!("{sent} {}", STANDARD.encode(appended.finish()));
        Ok((etag, Some(Checksum { algorithm, value })))
    }

    fn verify(self, trailers: Option<&HeaderMap>) -> S3Result<(String, Option<Checksum>)> {
        let md5 = self.md5.0.finalize();
        if let Some(expected) = self.expected_md5.filter(|expected| *expected != md5) {
            let error = s3_error!(BadDigest, "Content-MD5 is not that of the bytes that have arrived");
            return Err(error
                .with("ExpectedDigest", STANDARD.encode(expected))
                .with("CalculatedDigest", STANDARD.encode(md5)));
        }
        let Some((algorithm, hasher)) = self.hasher else { return Ok((hex(&md5), None)) };
        let trailer = match trailers.and_then(|trailers| header(trailers, algorithm.header())) {
            Some(value) => Some(algorithm.decode(value)?),
            None if self.has_trailer => {
                return Err(s3_error!(IncompleteBody, "the trailer {} is missing", algorithm.header()));
            }
            None => None,
        };
        let sum = hasher.finish();
        if [self.expected, trailer].into_iter().flatten().any(|expected| expected != sum) {
            return Err(s3_error!(
                BadDigest,
                "the {} is not that of the bytes that have arrived",
                algorithm.name()
            ));
        }
        Ok((hex(&md5), Some(algorithm.encode(&sum))))
    }
}

/// Returns the ETag of a multipart object: the MD5 of the parts' MD5s, with the suffix `-N` for N parts.
/// Returns `None` if a part's ETag is not hexadecimal.
pub fn etag_of_parts(parts: &[(u32, String)]) -> Option<String> {
    let sums = parts.iter().map(|(_, etag)| from_hex(etag)).collect::<Option<Vec<_>>>()?;
    Some(format!("{}-{}", hex(&fast_md5::digest(&sums.concat())), parts.len()))
}

/// Splits a part's stored checksum into the client's checksum and the CRC64NVME appended to it, if any.
fn words(value: &str) -> (&str, Option<&str>) {
    value.split_once(' ').map_or((value, None), |(sent, default)| (sent, Some(default)))
}

/// Returns the checksum that the client has sent or asked for with a part.
pub fn without_default(part: &Part) -> Option<Checksum> {
    let Checksum { algorithm, value } = part.checksum.as_ref().filter(|it| !it.algorithm.is_empty())?;
    Some(Checksum { algorithm: algorithm.clone(), value: words(value).0.into() })
}

pub fn checksum_of_part(object: &Object, part: &ObjectPart) -> Option<Checksum> {
    let algorithm = object.attributes.checksum.as_ref()?.algorithm.clone();
    let (sent, default) = words(part.checksum.as_ref()?);
    let value = default.filter(|_| algorithm == Algorithm::Crc64Nvme.name()).unwrap_or(sent).into();
    Some(Checksum { algorithm, value })
}

/// Returns the checksum of the part that covers exactly the bytes in `range`, if there is such a part.
pub fn checksum_of_range(object: &Object, range: &Range<u64>) -> Option<Checksum> {
    let mut start = 0;
    for part in object.parts() {
        if *range == (start..start + part.size) {
            return checksum_of_part(object, &part);
        }
        start += part.size;
    }
    None
}

pub fn kind_of(checksum: &Checksum) -> &'static str {
    if checksum.value.contains('-') { COMPOSITE } else { FULL_OBJECT }
}

pub fn set_checksum_headers(headers: &mut HeaderMap, checksum: Option<&Checksum>) {
    if let Some(checksum) = checksum
        && let Ok(algorithm) = Algorithm::parse(&checksum.algorithm)
    {
        set_header(headers, algorithm.header(), &checksum.value);
        set_header(headers, "x-amz-checksum-type", kind_of(checksum));
    }
}

/// `s3s` has a field for each algorithm in many structures. This macro lists those fields, in the order of
/// [`Algorithm::ALL`].
macro_rules! checksum_fields {
    ($value:ident) => {
        [
            &mut $value.checksum_crc32,
            &mut $value.checksum_crc32c,
            &mut $value.checksum_crc64nvme,
            &mut $value.checksum_sha1,
            &mut $value.checksum_sha256,
        ]
    };
}
pub(crate) use checksum_fields;

pub type Fields<'a> = [&'a mut Option<String>; 5];

pub fn fill(fields: Fields, checksum: Option<&Checksum>) {
    for (field, algorithm) in fields.into_iter().zip(Algorithm::ALL) {
        *field = checksum.filter(|it| it.algorithm == algorithm.name()).map(|it| it.value.clone());
    }
}

/// Returns true if `fields` has a checksum from the client that differs from `checksum`. The client may omit
/// the suffix `-N`, which gives the number of parts.
pub fn is_contradicted(checksum: Option<&Checksum>, fields: Fields) -> bool {
    fields.into_iter().zip(Algorithm::ALL).any(|(field, algorithm)| {
        let own = checksum.filter(|it| it.algorithm == algorithm.name()).map(|it| it.value.as_str());
        let claimed = field.as_deref().filter(|claimed| !claimed.is_empty());
        claimed.is_some() && claimed != own && claimed != own.and_then(|own| own.split('-').next())
    })
}

#[cfg(test)]
mod tests {
    use quorate_files::{Blob, BlobId};

    use super::*;
    use crate::text::tests::headers;

    fn verify(
        said: &[(&str, &str)],
        trailers: &[(&str, &str)],
        data: &[u8],
    ) -> Result<Option<Checksum>, String> {
        let verify = || {
            let mut verifier = Verifier::new(&headers(said))?;
            data.chunks(4).for_each(|piece| verifier.update(piece));
            verifier.finish(Some(&headers(trailers)))
        };
        verify().map(|(_, checksum)| checksum).map_err(|error| error.code().as_str().into())
    }

    fn computed(algorithm: Algorithm, data: &[u8]) -> Option<Checksum> {
        verify(&[("x-amz-sdk-checksum-algorithm", algorithm.name())], &[], data).unwrap()
    }

    fn part(algorithm: Algorithm, data: &[u8]) -> Part {
        let blob = Blob { id: BlobId::default(), size: data.len() as u64, block_bytes: 1 };
        Part { number: 1, modified_ms: 0, etag: String::new(), checksum: computed(algorithm, data), blob }
    }

    #[test]
    fn each_algorithm_takes_its_check_value_and_no_other() {
        for (name, sum) in [
            ("content-md5", "25f9e794323b453885f5181f1b624d0b"),
            ("x-amz-checksum-crc32", "cbf43926"),
            ("x-amz-checksum-crc32c", "e3069283"),
            ("x-amz-checksum-crc64nvme", "ae8b14860a799888"),
            ("x-amz-checksum-sha1", "f7c3bc1d808e04732adf679965ccc34ca7ae3441"),
            ("x-amz-checksum-sha256", "15e2b0d3c33891ebb0f1ef609ec419420c20e320ce94c65fbc8c3312448eb225"),
        ] {
            let said = [(name, &*STANDARD.encode(from_hex(sum).unwrap()))];
            assert!(verify(&said, &[], b"123456789").is_ok(), "{name}");
            assert_eq!(verify(&said, &[], b"123456780"), Err("BadDigest".into()), "{name}");
        }
    }

    #[test]
    fn an_announced_trailer_must_come_and_be_right() {
        let (said, trailer) =
            ([("x-amz-trailer", "x-amz-checksum-crc32")], [("x-amz-checksum-crc32", "y/Q5Jg==")]);
        assert!(verify(&said, &trailer, b"123456789").is_ok());
        assert_eq!(verify(&said, &trailer, b"12345678"), Err("BadDigest".into()));
        assert_eq!(verify(&said, &[], b"123456789"), Err("IncompleteBody".into()));
    }

    #[test]
    fn what_cannot_be_compared_is_refused() {
        let refusal = |said: &[(&str, &str)]| verify(said, &[], b"").unwrap_err();
        assert_eq!(refusal(&[("content-md5", "AAAA")]), "InvalidDigest");
        assert_eq!(refusal(&[("x-amz-checksum-sha1", "AAAAAA==")]), "InvalidRequest");
        assert_eq!(refusal(&[("x-amz-trailer", "x-amz-checksum-sha512")]), "NotImplemented");
        let both = [("x-amz-checksum-crc32", "AAAAAA=="), ("x-amz-checksum-crc32c", "AAAAAA==")];
        assert_eq!(refusal(&both), "InvalidRequest");
    }

    #[test]
    fn the_crcs_of_parts_give_that_of_the_whole() {
        for algorithm in [Algorithm::Crc32, Algorithm::Crc32c, Algorithm::Crc64Nvme] {
            let parts = [&b"1234"[..], b"56789", b""].map(|data| part(algorithm, data));
            assert_eq!(
                algorithm.combine(FULL_OBJECT, &parts.each_ref()).ok(),
                computed(algorithm, b"123456789")
            );
        }
    }

    #[test]
    fn a_composite_checksum_is_that_of_the_parts_checksums() {
        let (algorithm, sum) = (Algorithm::Crc32, [0xcb, 0xf4, 0x39, 0x26]);
        let part = part(algorithm, b"123456789");
        let expected = computed(algorithm, &sum.repeat(2)).unwrap().value + "-2";
        assert_eq!(algorithm.combine(COMPOSITE, &[&part, &part]).unwrap().value, expected);
        assert!(Algorithm::Crc32c.combine(COMPOSITE, &[&part]).is_err());
    }
}
