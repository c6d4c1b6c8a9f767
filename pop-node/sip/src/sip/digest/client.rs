//! The UAC side of digest: a request may pass several realms, and each wants its own answer
//! (RFC 3261 §22.3).
//!
//! Nothing is kept here: the answers in a request say all that was asked of it before.

use super::{Algorithm, Answer, AuthParams, Credentials, Qop};
use crate::sip::{HeaderName, Headers, Request, Response};

/// One request is sent again at most this often, which covers two realms and a stale nonce of each.
pub const RETRIES_MAX: u8 = 4;
/// More realms are not answered in one request.
const REALMS_MAX: usize = 4;
pub(in crate::sip) const CREDENTIALS: [HeaderName; 2] =
    [HeaderName::Authorization, HeaderName::ProxyAuthorization];
/// The headers that ask for those credentials, in the same order.
const CHALLENGES: [HeaderName; 2] = [HeaderName::WwwAuthenticate, HeaderName::ProxyAuthenticate];

/// What a realm asks is read from its challenge or from our answer to it.
struct Challenge {
    header: HeaderName,
    realm: String,
    nonce: String,
    opaque: Option<String>,
    algorithm: Algorithm,
    has_qop: bool,
    is_stale: bool,
    /// The nonce was used this often.
    count: u32,
}

impl Challenge {
    fn read(header: &HeaderName, value: &[u8]) -> Option<Self> {
        let params = AuthParams::parse(value).filter(AuthParams::offers_auth)?;
        Some(Self {
            header: header.clone(),
            realm: params.get("realm")?,
            nonce: params.get("nonce")?,
            opaque: params.get("opaque"),
            algorithm: Algorithm::from_param(params.get("algorithm").as_deref())?,
            has_qop: params.get("qop").is_some(),
            is_stale: params.get("stale").is_some_and(|stale| stale.eq_ignore_ascii_case("true")),
            count: params.get("nc").and_then(|nc| u32::from_str_radix(&nc, 16).ok()).unwrap_or(0),
        })
    }

    /// Reads one challenge for each realm, with its strongest algorithm. A forking proxy puts both kinds into
    /// one response (RFC 3261 §16.7).
    fn read_all(headers: &Headers, names: &[HeaderName; 2]) -> Vec<Self> {
        let mut all: Vec<Self> = Vec::new();
        for (name, header) in names.iter().zip(&CREDENTIALS) {
            for next in headers.get_all(name).filter_map(|value| Self::read(header, value)) {
                match all.iter_mut().find(|known| known.shares_realm(&next)) {
                    Some(known) if known.algorithm < next.algorithm => *known = next,
                    Some(_) => {}
                    None => all.push(next),
                }
            }
        }
        all
    }

    fn shares_realm(&self, other: &Self) -> bool {
        self.header == other.header && self.realm == other.realm
    }
}

/// Returns `request` with answers to a 401 or 407, and to all challenges before it; its CSeq is unchanged.
/// Returns `None` if nothing can be answered, or the password was refused. `cnonce` must be fresh.
pub fn authorize(
    request: &Request,
    challenge: &Response,
    credentials: &Credentials,
    cnonce: &str,
) -> Option<Request> {
    if !challenge.status.is_challenge() {
        return None;
    }
    let mut all = Challenge::read_all(&request.headers, &CREDENTIALS);
    let mut challenges = Challenge::read_all(&challenge.headers, &CHALLENGES);
    challenges.retain(|new| {
        let Some(old) = all.iter().find(|old| old.shares_realm(new)) else {
            return true;
        };
        // Some realms take each nonce once. If it was fresh, the password is wrong, and trying it again
        // may lock the account.
        let was_reused = if old.has_qop { old.count > 1 } else { all.len() > 1 };
        old.nonce != new.nonce && (new.is_stale || was_reused)
    });
    if challenges.is_empty() {
        return None;
    }
    all.retain(|old| !challenges.iter().any(|new| new.shares_realm(old)));
    all.extend(challenges);
    let mut again = request.clone();
    sign(&mut again, &all, credentials, cnonce);
    Some(again)
}

/// Answers in `request` the challenges that the request with the headers `before` answered.
pub fn reuse(request: &mut Request, before: &Headers, credentials: &Credentials, cnonce: &str) {
    sign(request, &Challenge::read_all(before, &CREDENTIALS), credentials, cnonce);
}

fn sign(request: &mut Request, challenges: &[Challenge], credentials: &Credentials, cnonce: &str) {
    for name in &CREDENTIALS {
        request.headers.remove(name);
    }
    let uri = request.uri.to_string();
    for challenge in challenges.iter().take(REALMS_MAX) {
        // The same count twice is a replay (RFC 7616 §3.4).
        let nc = format!("{:08x}", challenge.count.saturating_add(1));
        let answer = Answer {
            algorithm: challenge.algorithm,
            username: &credentials.username,
            realm: &challenge.realm,
            password: &credentials.password,
            method: request.method.as_str(),
            uri: &uri,
            nonce: &challenge.nonce,
            qop: challenge.has_qop.then_some(Qop { nc: &nc, cnonce }),
        };
        let value = answer.header_value(challenge.opaque.as_deref());
        request.headers.push(challenge.header.clone(), value);
    }
}
