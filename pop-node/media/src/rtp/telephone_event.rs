//! telephone-event payloads (RFC 4733 §2.3): DTMF.

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Event {
    /// The codes are 0–9, 10 `*`, 11 `#`, 12–15 A–D (RFC 4733 §3.2).
    pub code: u8,
    pub end: bool,
    /// The power is in −dBm0 and has 6 bits.
    pub volume: u8,
    /// The length so far is in units of the timestamp clock.
    pub duration: u16,
}

impl Event {
    /// Returns the first event of a payload; `None` if it is shorter than one.
    pub fn decode(payload: &[u8]) -> Option<Self> {
        let [code, flags, high, low] = *payload.first_chunk::<4>()?;
        Some(Self {
            code,
            end: flags & 0x80 != 0,
            volume: flags & 0x3f,
            duration: u16::from_be_bytes([high, low]),
        })
    }

    pub fn encode(self) -> [u8; 4] {
        let [high, low] = self.duration.to_be_bytes();
        [self.code, u8::from(self.end) << 7 | self.volume & 0x3f, high, low]
    }

    /// Returns the key pressed, if the event is DTMF.
    pub fn digit(self) -> Option<char> {
        b"0123456789*#ABCD".get(usize::from(self.code)).map(|&digit| char::from(digit))
    }

    /// Returns the event of a key (RFC 4733 §3.2).
    pub fn of_digit(digit: char) -> Option<u8> {
        let digit = u8::try_from(digit.to_ascii_uppercase()).ok()?;
        b"0123456789*#ABCD".iter().position(|&d| d == digit).and_then(|n| u8::try_from(n).ok())
    }
}

/// The key was pressed and let go, however it travels.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Key {
    /// Event codes go up to [`Key::FLASH`].
    pub code: u8,
    pub duration_ms: u32,
}

impl Key {
    /// The code of a hook flash is the last one that our descriptions name.
    pub const FLASH: u8 = 16;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_read_back() {
        let event = Event { code: 11, end: true, volume: 10, duration: 800 };
        let payload = event.encode();
        assert_eq!(Event::decode(&payload), Some(event));
        assert_eq!(event.digit(), Some('#'));
        assert_eq!(Event::of_digit('#'), Some(11));
        assert_eq!(Event::of_digit('x'), None);
        assert_eq!(Event::decode(&payload[..3]), None);
    }
}
