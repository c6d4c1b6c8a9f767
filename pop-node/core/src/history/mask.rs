//! Takes secrets out of a SIP message that is to be shown. They become as many `x`, so lengths stay right.

use std::collections::BTreeSet;

use proto::profile::headers::split_secret;

use crate::view::View;

/// A header is taken for a secret if its name has one of these.
const SECRET_WORDS: [&str; 7] =
    ["auth", "cookie", "key", "passw", "secret", "token", "user-to-user"];
/// Credential parameters that do not help to guess the password.
const OPEN_PARAMETERS: [&str; 7] = ["algorithm", "nc", "nonce", "qop", "realm", "uri", "username"];
/// In a session description, the rest of the line is a key.
const KEY_ATTRIBUTES: [&str; 3] = ["a=ice-pwd:", "a=key-mgmt:", "k="];

/// Returns the headers that any trunk sets, in lower case: one trunk may pass what another has set.
pub(super) fn secret_headers(view: &View) -> BTreeSet<String> {
    let options = view.trunks().filter_map(|(_, trunk)| trunk.profile.as_ref()?.headers.as_ref());
    let rules = options.flat_map(|options| &options.rules);
    let names = rules.filter_map(|rule| split_secret(rule)?.0.split_whitespace().last());
    names.map(str::to_ascii_lowercase).collect()
}

pub(super) fn mask(message: &str, secrets: &BTreeSet<String>) -> String {
    let mut masked = String::with_capacity(message.len());
    let mut is_body = false;
    let mut is_secret = false;
    let mut is_sdp = false;
    for whole in message.trim_start_matches(['\r', '\n']).split_inclusive('\n') {
        let (line, ending) = whole.split_at(whole.trim_end_matches(['\r', '\n']).len());
        is_body |= line.is_empty();
        let shown = if is_body {
            is_sdp = line == "v=0" || is_sdp && !line.starts_with("--");
            mask_body(line, is_sdp)
        } else if line.starts_with([' ', '\t']) {
            if is_secret { hide_from(line, 1) } else { mask_uris(line) }
        } else {
            let name = line.split([':', ' ', '\t']).next().unwrap_or(line).to_ascii_lowercase();
            is_secret = secrets.contains(&name)
                || SECRET_WORDS.iter().any(|word| name.contains(word))
                    && !["proxy-authenticate", "www-authenticate"].contains(&name.as_str());
            if is_secret { mask_header(line, name.len()) } else { mask_uris(line) }
        };
        // A peer must not steer the terminal of whoever reads this.
        masked += &shown.replace(|c: char| c.is_control() && c != '\t', "?");
        masked.push_str(ending);
    }
    masked
}

fn hide_from(text: &str, start: usize) -> String {
    let (open, secret) = text.split_at_checked(start).unwrap_or((text, ""));
    open.to_owned() + &"x".repeat(secret.len())
}

fn mask_header(line: &str, name_bytes: usize) -> String {
    let value = line.split_at(name_bytes).1.trim_start_matches([':', ' ', '\t']);
    let Some(parameters) = value.strip_prefix("Digest ") else {
        return hide_from(line, line.len() - value.len());
    };
    let masked = parameters.split(',').map(|parameter| match parameter.split_once('=') {
        // Without a comma between them, the response would pass as a part of another parameter.
        Some((name, value))
            if OPEN_PARAMETERS.contains(&name.trim()) && !value.contains("response") =>
        {
            mask_uris(parameter)
        }
        Some((name, _)) => hide_from(parameter, name.len() + 1),
        None => hide_from(parameter, 0),
    });
    line.split_at(line.len() - parameters.len()).0.to_owned()
        + &masked.collect::<Vec<_>>().join(",")
}

/// Hides the password in `sip:user:password@host`.
fn mask_uris(line: &str) -> String {
    let mask = |part: &str| {
        let before = part.strip_suffix('@')?;
        let uri = before.rsplit(['<', ' ', '"']).next()?;
        let password = uri.split_once("sip")?.1.splitn(3, ':').nth(2)?;
        Some(hide_from(before, before.len() - password.len()) + "@")
    };
    line.split_inclusive('@').map(|part| mask(part).unwrap_or_else(|| part.to_owned())).collect()
}

/// Bodies other than session descriptions hold keys that were pressed, texts, and where somebody is.
fn mask_body(line: &str, is_sdp: bool) -> String {
    let lower = line.to_ascii_lowercase();
    let start = if !is_sdp {
        let is_frame = ["--", "content-", "sip/2.0 "].iter().any(|word| lower.starts_with(word));
        (!is_frame).then_some(0)
    } else if let Some(at) = lower.find("inline:") {
        Some(at + "inline:".len())
    } else {
        KEY_ATTRIBUTES.iter().find(|name| lower.starts_with(**name)).map(|name| name.len())
    };
    hide_from(line, start.unwrap_or(line.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_go_and_the_rest_stays() {
        // What stands between bars is to go.
        for marked in [
            "INVITE sip:bob:|pw|@b:5060 SIP/2.0\r\nFrom: <sips:a:|pw|@a>\r\nt:sip:b@b\r\n",
            "authorization : Digest username=\"a\", response=|\"12\"|,\r\n |cnonce=1|\r\nTo: b\r\n",
            "Proxy-Authorization: |Bearer abc|\nX-Api-Key:|k|\nX-ACCOUNT: |7|\nX-Other: 7\n",
            "Authorization: Digest username=|\"a\" response=\"12\"|",
            "WWW-Authenticate: Digest realm=\"r\", stale=true\r\n",
            "c: application/sdp\r\n\r\nv=0\r\na=crypto:1 AES INLINE:|a;inline:b|\r\nk=|clear:c|\r\n",
            "c: application/dtmf-relay\r\n\r\n|Signal=5|\r\n|d=5|",
            "c: multipart/mixed\n\n--b\nContent-Type: a\n\nv=0\ns=-\n--b\n\n|<pos>1 2</pos>|\n--b--",
        ] {
            let parts = marked.split('|').enumerate();
            let wanted =
                parts.map(|(n, s)| if n % 2 == 1 { "x".repeat(s.len()) } else { s.into() });
            let secrets = BTreeSet::from(["x-account".to_owned()]);
            assert_eq!(mask(&marked.replace('|', ""), &secrets), wanted.collect::<String>());
        }
        assert_eq!(mask("s: \u{1b}[2J\rü\r\n", &BTreeSet::new()), "s: ?[2J?ü\r\n");
    }

    proptest::proptest! {
        #[test]
        fn any_text_keeps_its_length(
            // Line ends before the first line are left out, so the text begins with something else.
            start in "A|SIP/2\\.0 (200|20|ü)?",
            rest in "( |:|,|=|@|ü|1|\r\n|sip:|key|Digest |nc|v=0|inline:|\r\nCSeq:|SIP/2\\.0 ){0,40}",
        ) {
            let text = format!("{start}{rest}");
            super::super::Step::read(&text, false, proto::time::Instant::ZERO);
            assert_eq!(mask(&text, &BTreeSet::new()).len(), text.len());
        }
    }
}
