//! One SIP message in 16 bytes.

use proto::time::Instant;

const METHODS: [&str; 14] = [
    "INVITE",
    "ACK",
    "BYE",
    "CANCEL",
    "OPTIONS",
    "PRACK",
    "UPDATE",
    "INFO",
    "REFER",
    "NOTIFY",
    "SUBSCRIBE",
    "MESSAGE",
    "REGISTER",
    "PUBLISH",
];

/// Peers choose a Call-ID, so only this many bytes of it count.
const CALL_ID_BYTES_MAX: usize = 256;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Step {
    pub at: Instant,
    /// A request has 0.
    pub status: u16,
    /// The low bits of the CSeq, to tell a retransmission from a new message.
    pub sequence: u16,
    pub is_sent: bool,
    pub has_sdp: bool,
    method: u8,
    /// An index into the peers of its leg.
    pub(super) peer: u8,
}

const _: () = assert!(size_of::<Step>() == 16);

pub(super) fn cut(call_id: &str) -> &str {
    call_id.split_at(call_id.floor_char_boundary(CALL_ID_BYTES_MAX)).0
}

impl Step {
    /// Returns the step and the Call-ID. It is much cheaper than the parser, and takes what that refuses:
    /// a malformed message is one that an operator wants to see.
    pub(super) fn read(text: &str, is_sent: bool, at: Instant) -> Option<(Self, &str)> {
        let mut lines = text.trim_start_matches(['\r', '\n', '\0']).lines();
        let (mut method, rest) = lines.next()?.split_once(' ')?;
        let status = if method.starts_with("SIP/") { rest.get(..3)?.parse().ok()? } else { 0 };
        let mut call_id = "";
        let mut sequence = None::<u32>;
        for line in lines.take_while(|line| !line.is_empty()) {
            if !line.starts_with(['C', 'c', 'I', 'i']) {
                continue;
            }
            let Some((name, value)) = line.split_once(':') else { continue };
            let is = |wanted: &str| name.trim_ascii_end().eq_ignore_ascii_case(wanted);
            if is("Call-ID") || is("i") {
                call_id = cut(value.trim_ascii());
            } else if is("CSeq") {
                let mut words = value.split_ascii_whitespace();
                sequence = words.next().and_then(|word| word.parse().ok());
                method = words.next().filter(|_| status != 0).unwrap_or(method);
            }
            if !call_id.is_empty() && sequence.is_some() {
                break;
            }
        }
        let has_sdp = !text.ends_with("Length: 0\r\n\r\n") && text.contains("\nv=0");
        let method = METHODS.iter().position(|known| *known == method).unwrap_or(METHODS.len());
        let method = method as u8;
        let sequence = sequence.unwrap_or(0) as u16;
        Some((Self { at, status, sequence, is_sent, has_sdp, method, peer: 0 }, call_id))
    }

    /// Returns the method; of a response, that of its request.
    pub fn method(&self) -> &'static str {
        METHODS.get(usize::from(self.method)).copied().unwrap_or("other")
    }
}
