//! Why a peer ended a call: its Reason header (RFC 3326), passed on to the other peer.

use pop_sip::sip::{HeaderName, Headers, Response, Status};
use proto::call::{CallReject, Cause};

/// At most this many values of one message are passed on.
const CAUSES_MAX: usize = 4;
/// A protocol's name, or a text, has at most this many characters.
const TEXT_MAX: usize = 80;

/// Returns the causes that a message gives. What cannot be read is left out.
pub(crate) fn read(headers: &Headers) -> Vec<Cause> {
    let lines = headers.get_all(&HeaderName::Reason).filter_map(|v| std::str::from_utf8(v).ok());
    lines.flat_map(|line| split(line, ',')).filter_map(parse).take(CAUSES_MAX).collect()
}

/// Splits at each `separator` that is not in a quoted string.
fn split(text: &str, separator: char) -> impl Iterator<Item = &str> {
    let mut quoted = false;
    let mut escaped = false;
    text.split(move |c: char| {
        quoted ^= c == '"' && !escaped;
        escaped = c == '\\' && !escaped;
        c == separator && !quoted
    })
}

fn parse(value: &str) -> Option<Cause> {
    let param = |name: &str| {
        let mut params = split(value, ';').filter_map(|param| param.split_once('='));
        params.find(|(key, _)| key.trim().eq_ignore_ascii_case(name)).map(|(_, is)| is.trim())
    };
    let protocol = split(value, ';').next().map(str::trim).filter(|name| is_protocol(name))?;
    let text = clean(param("text").unwrap_or_default());
    Some(Cause { protocol: protocol.to_owned(), number: param("cause")?.parse().ok()?, text })
}

fn is_protocol(name: &str) -> bool {
    (1..=TEXT_MAX).contains(&name.len())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || ".-_".contains(c))
}

fn clean(text: &str) -> String {
    text.chars().filter(|c| !c.is_control() && !matches!(c, '"' | '\\')).take(TEXT_MAX).collect()
}

/// Returns the value of a Reason header with these causes. They may come from another POP, so they are
/// checked again.
pub(crate) fn write<'a>(causes: impl IntoIterator<Item = &'a Cause>) -> Option<String> {
    let causes = causes.into_iter().filter(|cause| is_protocol(&cause.protocol)).take(CAUSES_MAX);
    let values = causes.map(|Cause { protocol, number, text }| match clean(text).as_str() {
        "" => format!("{protocol};cause={number}"),
        text => format!("{protocol};cause={number};text=\"{text}\""),
    });
    values.reduce(|all, value| format!("{all}, {value}"))
}

/// Adds to the caller's final response the Reason and Retry-After of the trunk's refusal.
pub(crate) fn put_refusal(refusal: &CallReject, response: &mut Response) {
    // The SIP cause of a response is its status (RFC 6432).
    let others = refusal.causes.iter().filter(|cause| !cause.protocol.eq_ignore_ascii_case("SIP"));
    if let Some(reason) = write(others) {
        response.headers.push(HeaderName::Reason, reason);
    }
    // With these it is about the callee (RFC 3261 §20.33). With a 5xx the caller would avoid us.
    let is_about_callee = matches!(
        Status::from_u32(refusal.status),
        Some(
            Status::NOT_FOUND
                | Status::TEMPORARILY_UNAVAILABLE
                | Status::BUSY_HERE
                | Status::BUSY_EVERYWHERE
                | Status::DECLINE
        )
    );
    if refusal.retry_after_s != 0 && is_about_callee {
        response.headers.push(HeaderName::RetryAfter, refusal.retry_after_s);
    }
}

/// A phone that is cancelled with this lists no missed call (RFC 3326 §3.1).
pub(crate) fn answered_elsewhere() -> Cause {
    Cause {
        protocol: "SIP".to_owned(),
        number: Status::OK.into(),
        text: "Call completed elsewhere".to_owned(),
    }
}

/// Returns the cause of the telephone network among them.
pub(crate) fn q850(causes: &[Cause]) -> Option<u8> {
    let cause = causes.iter().find(|cause| cause.protocol.eq_ignore_ascii_case("Q.850"))?;
    u8::try_from(cause.number).ok().filter(|number| (1..=127).contains(number))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rfc3326_values_are_read_leniently_and_written_strictly() {
        for (said, passed) in [
            ("Q.850 ; Cause = 017", Some("Q.850;cause=17")),
            (
                r#"SIP;text="a, \"b;cause=1";cause=200,q.850;cause=26;text=not you"#,
                Some(r#"SIP;cause=200;text="a, b;cause=1", q.850;cause=26;text="not you""#),
            ),
            ("Q.850;cause=busy, ;cause=1, a b;cause=2, SIP", None),
        ] {
            let mut headers = Headers::new();
            headers.push(HeaderName::Reason, said);
            assert_eq!(write(&read(&headers)).as_deref(), passed);
        }
        let broken = Cause { protocol: "SIP".into(), number: 1, text: "a\"\r\nb".into() };
        assert_eq!(write([&broken]).as_deref(), Some("SIP;cause=1;text=\"ab\""));
    }
}
