//! Reader of `testdata/torture.txt`, whose head describes the format.
//!
//! The end-to-end tests include this file by its path, so it uses the standard library only.

const CORPUS: &str = include_str!("../../../../testdata/torture.txt");

/// The placeholders that stand for fixed text, which may contain `{id}` and `{length}`.
const SNIPPETS: [(&str, &str); 4] = [
    ("{via}", "Via: SIP/2.0/TCP 192.0.2.31;branch=z9hG4bK{id}"),
    ("{parties}", "From: <sip:omar@example.org>;tag=1\nTo: <sip:nora@example.org>\nCall-ID: {id}"),
    ("{end}", "Content-Length: 0\n"),
    (
        "{sdp}",
        "Content-Type: application/sdp\nContent-Length: {length}\n\nv=0\n\
         o=- 1 1 IN IP4 192.0.2.31\ns=-\nc=IN IP4 192.0.2.31\nt=0 0\nm=audio 4000 RTP/AVP 0",
    ),
];

pub(super) struct Case {
    pub(super) name: &'static str,
    pub(super) bytes: Vec<u8>,
    expectations: &'static str,
}

impl Case {
    /// Returns the value of `key` in the first line of the case.
    pub(super) fn expected(&self, key: &str) -> Option<&'static str> {
        self.expectations.split(' ').find_map(|pair| pair.strip_prefix(key)?.strip_prefix('='))
    }
}

/// Returns all cases. `run` goes into Call-IDs and branches, so that the messages of one run are not
/// taken for retransmissions of another's.
pub(super) fn cases(run: &str) -> Vec<Case> {
    CORPUS.split("\n== ").skip(1).map(|text| read_case(text, run)).collect()
}

fn read_case(text: &'static str, run: &str) -> Case {
    let mut lines = text.lines().filter(|line| !line.starts_with('#'));
    let (name, expectations) = lines.next().unwrap_or_default().split_once(' ').unwrap_or_default();
    let mut message = format!("{}\n", lines.collect::<Vec<_>>().join("\n").trim_end());
    for (placeholder, snippet) in SNIPPETS {
        message = message.replace(placeholder, snippet);
    }
    let message = message
        .replace("{id}", &format!("{name}.{run}"))
        .replace("{long}", &"w".repeat(600))
        .replace('\n', "\r\n");
    let length = message.split_once("\r\n\r\n").map_or(0, |(_, body)| unescape(body).len());
    let bytes = unescape(&message.replace("{length}", &length.to_string()));
    Case { name, bytes, expectations }
}

fn unescape(text: &str) -> Vec<u8> {
    let mut pieces = text.split("\\x");
    let mut bytes = pieces.next().unwrap_or_default().as_bytes().to_vec();
    for piece in pieces {
        let (digits, rest) = piece.split_at(2);
        let byte = u8::from_str_radix(digits, 16);
        assert!(byte.is_ok(), "\\x{digits} is no byte");
        bytes.extend(byte);
        bytes.extend_from_slice(rest.as_bytes());
    }
    bytes
}
