//! The headers of the few kinds of WAV that recordings have.

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Encoding {
    Ulaw,
    Alaw,
    /// 16 bits at 8 kHz.
    Narrow,
    /// 16 bits at 16 kHz.
    Wide,
}

impl Encoding {
    pub const fn samples_per_ms(self) -> usize {
        if matches!(self, Self::Wide) { 16 } else { 8 }
    }

    pub const fn sample_bytes(self) -> usize {
        if matches!(self, Self::Ulaw | Self::Alaw) { 1 } else { 2 }
    }

    /// The byte that fills the time of which there is no sound.
    pub const fn silence(self) -> u8 {
        match self {
            Self::Ulaw => 0xff,
            Self::Alaw => 0xd5,
            Self::Narrow | Self::Wide => 0,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Format {
    pub encoding: Encoding,
    /// 1 or 2.
    pub channels: u8,
}

impl Format {
    pub const fn bytes_per_ms(self) -> usize {
        self.encoding.samples_per_ms() * self.encoding.sample_bytes() * self.channels as usize
    }

    /// Without a length it has the largest, and players read to the end of the file.
    pub fn header(self, data_bytes: Option<u32>) -> Vec<u8> {
        let tag = match self.encoding {
            Encoding::Ulaw => 7,
            Encoding::Alaw => 6,
            Encoding::Narrow | Encoding::Wide => 1,
        };
        let data = data_bytes.unwrap_or(u32::MAX);
        let bytes = self.encoding.sample_bytes() as u8;
        let fields: [&[u8]; 9] = [
            b"RIFF",
            &data.saturating_add(36).to_le_bytes(),
            b"WAVEfmt \x10\0\0\0",
            &[tag, 0, self.channels, 0],
            &(self.encoding.samples_per_ms() as u32 * 1_000).to_le_bytes(),
            &(self.bytes_per_ms() as u32 * 1_000).to_le_bytes(),
            &[bytes * self.channels, 0, bytes * 8, 0],
            b"data",
            &data.to_le_bytes(),
        ];
        fields.concat()
    }

    /// The format of a part, and its sound.
    pub(super) fn split(wav: &[u8]) -> Option<(Self, &[u8])> {
        let encodings = [Encoding::Ulaw, Encoding::Alaw, Encoding::Wide].into_iter();
        encodings
            .flat_map(|encoding| [1, 2].map(|channels| Self { encoding, channels }))
            .find_map(|format| Some((format, wav.strip_prefix(format.header(None).as_slice())?)))
    }
}
