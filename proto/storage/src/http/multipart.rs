//! `multipart/form-data` (RFC 7578).

use sha2::{Digest as _, Sha256};

/// Returns the media type and the body of a form with a WAV file in the field `name`.
pub fn with_wav(fields: &[(String, String)], name: &str, wav: &[u8]) -> (String, Vec<u8>) {
    // No content holds its own hash.
    let hash = Sha256::new().chain_update(format!("{fields:?}")).chain_update(wav).finalize();
    let boundary: String = hash.iter().map(|byte| format!("{byte:02x}")).collect();
    let part =
        |name: &str| format!("--{boundary}\r\nContent-Disposition: form-data; name=\"{name}\"");
    let fields: String =
        fields.iter().map(|(name, value)| part(name) + "\r\n\r\n" + value + "\r\n").collect();
    let head = format!(
        "{fields}{}; filename=\"sound.wav\"\r\nContent-Type: audio/wav\r\n\r\n",
        part(name)
    );
    let bytes = [head.as_bytes(), wav, format!("\r\n--{boundary}--\r\n").as_bytes()].concat();
    (format!("multipart/form-data; boundary={boundary}"), bytes)
}
