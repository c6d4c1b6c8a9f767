//! Tink's AES-GCM-HKDF streaming format. Each segment's nonce holds its number and whether it is
//! the last, so segments cannot be moved, dropped or added unnoticed.

use std::io::{self, Read, Write};

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use aws_lc_rs::hkdf::{HKDF_SHA256, Salt};

use super::{KeyId, MAGIC, PrivateKey, PublicKey, UnsealError};

/// With its tag; the first one also with Tink's header.
const SEGMENT_BYTES: usize = 4_096;
const TAG_BYTES: usize = 16;
/// Tink's header: this length, a salt of 32 bytes, and the first 7 bytes of each nonce.
const HEADER_BYTES: u8 = 40;
/// A `google.crypto.tink.Keyset` of one enabled raw key, before and after the key's 32 bytes.
const KEYSET_START: &[u8] = b"\x08\x01\x12\x76\x0a\x6e\x0a\x3d\
    type.googleapis.com/google.crypto.tink.AesGcmHkdfStreamingKey\
    \x12\x2b\x12\x07\x08\x80\x20\x10\x20\x18\x03\x1a\x20";
const KEYSET_END: &[u8] = b"\x18\x01\x10\x01\x18\x01\x20\x03";

/// The key of a file, and the number of the segment that comes next.
#[derive(Debug)]
struct Segments {
    key: LessSafeKey,
    prefix: [u8; 7],
    next: u32,
}

impl Segments {
    fn new(secret: &[u8], salt: &[u8; 32], prefix: [u8; 7], context: &[u8]) -> io::Result<Self> {
        let extracted = Salt::new(HKDF_SHA256, salt).extract(secret);
        let info = [context];
        let key = extracted.expand(&info, &AES_256_GCM).map_err(io::Error::other)?;
        Ok(Self { key: LessSafeKey::new(UnboundKey::from(key)), prefix, next: 0 })
    }

    fn sealed_bytes(&self) -> usize {
        SEGMENT_BYTES - if self.next == 0 { usize::from(HEADER_BYTES) } else { 0 }
    }

    fn nonce(&self, is_last: bool) -> Nonce {
        let [a, b, c, d, e, f, g] = self.prefix;
        let [h, i, j, k] = self.next.to_be_bytes();
        Nonce::assume_unique_for_key([a, b, c, d, e, f, g, h, i, j, k, u8::from(is_last)])
    }

    fn advance(&mut self) -> io::Result<()> {
        self.next = self.next.checked_add(1).ok_or(io::ErrorKind::FileTooLarge)?;
        Ok(())
    }

    fn open(&self, sealed: &[u8], is_last: bool) -> Option<Vec<u8>> {
        let mut bytes = sealed.to_vec();
        let content = self.key.open_in_place(self.nonce(is_last), Aad::empty(), &mut bytes);
        let length = content.ok()?.len();
        bytes.truncate(length);
        Some(bytes)
    }
}

/// Seals what is written to it. It passes on whole segments only, and [`Self::finish`] the last.
/// After an error the file cannot be continued.
pub struct Sealer<W> {
    sink: W,
    segments: Segments,
    waiting: Vec<u8>,
}

impl<W: Write> Sealer<W> {
    pub fn new(key: &PublicKey, context: &[u8], mut sink: W) -> io::Result<Self> {
        let secret = random::<32>()?;
        let salt = random()?;
        let prefix = random()?;
        let segments = Segments::new(&secret, &salt, prefix, context)?;
        let wrapped = key.encrypt(&[KEYSET_START, &secret, KEYSET_END].concat());
        let wrapped =
            wrapped.ok_or_else(|| io::Error::other("cannot encrypt with the public key"))?;
        let length = u16::try_from(wrapped.len()).map_err(io::Error::other)?.to_be_bytes();
        let id = key.id().0;
        let head: [&[u8]; 7] = [MAGIC, &id, &length, &wrapped, &[HEADER_BYTES], &salt, &prefix];
        sink.write_all(&head.concat())?;
        Ok(Self { sink, segments, waiting: Vec::with_capacity(SEGMENT_BYTES) })
    }

    pub fn get_mut(&mut self) -> &mut W {
        &mut self.sink
    }

    /// Writes the end. Without it the file opens up to [`UnsealError::Cut`].
    pub fn finish(mut self) -> io::Result<W> {
        self.pass_on(true)?;
        self.sink.flush()?;
        Ok(self.sink)
    }

    fn room(&self) -> usize {
        self.segments.sealed_bytes() - TAG_BYTES - self.waiting.len()
    }

    fn pass_on(&mut self, is_last: bool) -> io::Result<()> {
        let nonce = self.segments.nonce(is_last);
        self.segments.advance()?;
        let key = &self.segments.key;
        let sealed = key.seal_in_place_append_tag(nonce, Aad::empty(), &mut self.waiting);
        let written =
            sealed.map_err(io::Error::other).and_then(|()| self.sink.write_all(&self.waiting));
        self.waiting.clear();
        written
    }
}

impl<W: Write> Write for Sealer<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        // Only now is it known that a full segment is not the last.
        if self.room() == 0 && !bytes.is_empty() {
            self.pass_on(false)?;
        }
        let taken = bytes.get(..self.room()).unwrap_or(bytes);
        self.waiting.extend_from_slice(taken);
        Ok(taken.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.sink.flush()
    }
}

/// Reads a sealed file. It gives no byte that it has not checked, but only a read that reaches
/// the end without an error shows that the file is whole.
pub struct Opener<R> {
    source: R,
    segments: Segments,
    /// What was read beyond the segment before.
    sealed: Vec<u8>,
    content: io::Cursor<Vec<u8>>,
    end: Option<Result<(), UnsealError>>,
}

impl<R: Read> Opener<R> {
    pub fn new(keys: &[PrivateKey], context: &[u8], mut source: R) -> io::Result<Self> {
        let (id, wrapped) = read_head(&mut source)?;
        let key =
            keys.iter().find(|key| key.public().id() == id).ok_or(UnsealError::OtherKey(id))?;
        let keyset = key.decrypt(&wrapped).ok_or(UnsealError::Changed)?;
        let secret = keyset.strip_prefix(KEYSET_START).and_then(|key| key.strip_suffix(KEYSET_END));
        let (Some(secret), [HEADER_BYTES]) = (secret, take::<1>(&mut source)?) else {
            return Err(UnsealError::Changed.into());
        };
        let segments = Segments::new(secret, &take(&mut source)?, take(&mut source)?, context)?;
        Ok(Self { source, segments, sealed: Vec::new(), content: io::Cursor::default(), end: None })
    }

    fn open_next(&mut self) -> io::Result<()> {
        let size = self.segments.sealed_bytes();
        // One byte more tells whether this segment is the last.
        let missing = size + 1 - self.sealed.len();
        self.source.by_ref().take(missing as u64).read_to_end(&mut self.sealed)?;
        let is_last = self.sealed.len() <= size;
        let sealed = self.sealed.get(..size).unwrap_or(&self.sealed);
        let (content, end) = match self.segments.open(sealed, is_last) {
            Some(content) => (content, is_last.then_some(Ok(()))),
            None if sealed.is_empty() => (Vec::new(), Some(Err(UnsealError::Cut))),
            None => match self.segments.open(sealed, false) {
                Some(content) => (content, Some(Err(UnsealError::Cut))),
                None => (Vec::new(), Some(Err(UnsealError::Changed))),
            },
        };
        let used = sealed.len();
        self.sealed.drain(..used);
        self.content = io::Cursor::new(content);
        self.end = end;
        self.segments.advance()
    }
}

impl<R: Read> Read for Opener<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            let length = self.content.read(buffer)?;
            match self.end {
                _ if length > 0 || buffer.is_empty() => return Ok(length),
                Some(end) => return Ok(end.map(|()| 0)?),
                None => self.open_next()?,
            }
        }
    }
}

/// Where the last whole segment ends in a file of `length` bytes whose writer died. Shortened to
/// that, the file reads as cut and not as changed. No key is needed.
pub fn whole_segments(file: &mut dyn Read, length: u64) -> io::Result<u64> {
    let (id, wrapped) = read_head(file)?;
    let head = (MAGIC.len() + id.0.len() + 2 + wrapped.len()) as u64;
    Ok(length - length.saturating_sub(head) % SEGMENT_BYTES as u64)
}

fn read_head(source: &mut dyn Read) -> io::Result<(KeyId, Vec<u8>)> {
    if take::<8>(source)? != *MAGIC {
        return Err(UnsealError::NotSealed.into());
    }
    let id = KeyId(take(source)?);
    let mut wrapped = vec![0; usize::from(u16::from_be_bytes(take(source)?))];
    fill(source, &mut wrapped)?;
    Ok((id, wrapped))
}

fn take<const N: usize>(source: &mut dyn Read) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    fill(source, &mut bytes).map(|()| bytes)
}

fn fill(source: &mut dyn Read, bytes: &mut [u8]) -> io::Result<()> {
    source.read_exact(bytes).map_err(|error| match error.kind() {
        io::ErrorKind::UnexpectedEof => UnsealError::Cut.into(),
        _ => error,
    })
}

fn random<const N: usize>() -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    aws_lc_rs::rand::fill(&mut bytes).map(|()| bytes).map_err(io::Error::other)
}
