//! The public keys in `phone.token_keys`: the base64 of a P-256 SubjectPublicKeyInfo (RFC 5480).

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

/// The DER that precedes the point in every such key.
const PREFIX: &[u8] = b"\x30\x59\x30\x13\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\
    \x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07\x03\x42\x00";

/// Returns the uncompressed point, if the text is such a key.
pub fn decode(text: &str) -> Option<[u8; 65]> {
    STANDARD.decode(text).ok()?.strip_prefix(PREFIX)?.try_into().ok()
}

pub fn encode(point: &[u8]) -> String {
    STANDARD.encode([PREFIX, point].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The output of `openssl pkey -pubout -outform DER | base64 -w0`.
    const KEY: &str = "MFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAElDM3MCDT7wKCayvrm+reqd8SsLNxaW/ACA\
    LBvtNsojPUKqKNwmt39q79hWMg793LeOLhyU2WVMOxAoKWopyZwQ==";

    #[test]
    fn only_a_whole_p256_public_key_is_read() {
        let point = decode(KEY).unwrap();
        assert_eq!(encode(&point), KEY);
        for text in [String::new(), "?".into(), encode(&point[..64]), STANDARD.encode(point)] {
            assert_eq!(decode(&text), None, "{text}");
        }
    }
}
