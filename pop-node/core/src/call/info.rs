//! INFO (RFC 6086 §1, legacy usage): keys out of band reach the other peer in the way that it takes.
//!
//! Only the two bodies that phones use for keys pass, and only while the call is answered. Bodies are short,
//! at most [`WAITING_MAX`] wait, and one transaction runs at a time, so that keys stay in order. Info
//! Packages are deliberately absent.

use std::collections::VecDeque;

use pop_media::media::MediaCommand;
use pop_media::rtp::telephone_event::{Event, Key};
use pop_sip::sip::answers::plain;
use pop_sip::sip::digest::RETRIES_MAX;
use pop_sip::sip::{ClientTx, HeaderName, Method, Request, Response, Status};
use proto::call::CallInfo;
use proto::control::DtmfMode;
use proto::time::{Duration, Instant};

use super::Turn;
use super::session::Session;

const DTMF_RELAY: &str = "application/dtmf-relay";
/// Duration of a DTMF key whose INFO gives none.
const DURATION_MS: u32 = 160;
/// An INFO may carry these types.
const TYPES: [&str; 2] = [DTMF_RELAY, "application/dtmf"];
/// A key and its duration are 30 bytes.
const BODY_MAX: usize = 256;
/// Maximum number of DTMF keys queued behind an unanswered INFO.
const WAITING_MAX: usize = 16;
/// The INFO and the telephone event of one key are no further apart.
const DOUBLE_WITHIN: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(crate) struct Infos {
    waiting: VecDeque<CallInfo>,
    sent: Option<Box<PendingInfo>>,
    /// The last key of each code.
    passed: Vec<RelayedKey>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum DtmfTransport {
    Info,
    Event,
}

#[derive(Debug)]
struct RelayedKey {
    code: u8,
    transport: DtmfTransport,
    at: Instant,
}

#[derive(Debug)]
struct PendingInfo {
    tx: ClientTx,
    request: Request,
    /// How often it was resent with credentials.
    retries: u8,
}

impl Infos {
    /// Notes a key; false if it has just come in the other way, as some phones use both.
    fn admit(
        &mut self,
        Key { code, duration_ms }: Key,
        transport: DtmfTransport,
        now: Instant,
    ) -> bool {
        // An INFO may be sent when the key goes down, but an event is reported when it is over.
        let held = Duration::from_millis(if transport == DtmfTransport::Event {
            duration_ms.into()
        } else {
            0
        });
        let last = self.passed.iter().find(|last| last.code == code);
        if last
            .is_some_and(|last| last.transport != transport && now < last.at + held + DOUBLE_WITHIN)
        {
            return false;
        }
        self.passed.retain(|last| last.code != code);
        self.passed.push(RelayedKey { code, transport, at: now });
        true
    }

    pub(super) fn is_sent(&self, tx: ClientTx) -> bool {
        self.sent.as_ref().is_some_and(|sent| sent.tx == tx)
    }
}

/// Returns the answer to an INFO, and what to relay to the other peer.
pub(super) fn take(request: &Request) -> (Response, Option<CallInfo>) {
    if request.headers.has(&HeaderName::new("Info-Package")) {
        // The package is not one that we name, since we name none (RFC 6086 §4.2.2).
        let refused =
            plain(request, Status::BAD_INFO_PACKAGE).with_header(HeaderName::new("Recv-Info"), "");
        return (refused, None);
    }
    if request.body.is_empty() {
        return (plain(request, Status::OK), None);
    }
    if request.body.len() > BODY_MAX {
        return (plain(request, Status::REQUEST_ENTITY_TOO_LARGE), None);
    }
    let kind = request.headers.content_type().unwrap_or_default();
    let Some(kind) = TYPES.iter().find(|known| **known == kind) else {
        let refused = Response::to_request(request, Status::UNSUPPORTED_MEDIA_TYPE);
        return (refused.with_header(HeaderName::Accept, &TYPES.join(", ")), None);
    };
    let info = CallInfo { content_type: (*kind).to_owned(), body: request.body.to_vec() };
    (plain(request, Status::OK), Some(info))
}

/// Returns the key in a body: `Signal=5` and `Duration=160` on two lines, or the key alone.
pub fn read(body: &[u8]) -> Option<Key> {
    let text = std::str::from_utf8(body).ok()?;
    let field = |wanted: &str| {
        let mut fields = text.lines().filter_map(|line| line.split_once('='));
        fields
            .find(|(name, _)| name.trim().eq_ignore_ascii_case(wanted))
            .map(|(_, value)| value.trim())
    };
    let code = match field("Signal").unwrap_or(text.trim()) {
        "!" | "hf" => Key::FLASH,
        // Some phones write the event code: 10 for *, 11 for #.
        signal => signal.parse::<u8>().ok().or_else(|| Event::of_digit(signal.parse().ok()?))?,
    };
    let duration_ms = field("Duration").and_then(|ms| ms.parse().ok()).unwrap_or(DURATION_MS);
    (code <= Key::FLASH).then_some(Key { code, duration_ms })
}

/// Returns the INFO for a key.
fn write(Key { code, duration_ms }: Key) -> CallInfo {
    let digit = Event { code, end: true, volume: 0, duration: 0 }.digit();
    let signal = digit.map_or_else(|| code.to_string(), String::from);
    let body = format!("Signal={signal}\r\nDuration={duration_ms}\r\n");
    CallInfo { content_type: DTMF_RELAY.to_owned(), body: body.into_bytes() }
}

impl Session {
    /// Handles an INFO of the near peer.
    pub(super) fn handle_info(&mut self, request: &Request, turn: &mut Turn<'_>) -> Response {
        let (response, info) = take(request);
        if let Some(info) = info {
            turn.send_key(info);
        }
        response
    }

    /// Passes an INFO on to the near peer.
    pub(super) fn pass_info(&mut self, info: CallInfo, turn: &mut Turn<'_>) {
        let leg = &turn.half.leg;
        let can_play = leg.media.agreed.is_some_and(|agreed| {
            let as_tones = leg.media.treatment.sends_tones(agreed.telephone_event, agreed.codec);
            (agreed.telephone_event || as_tones) && agreed.direction.sends()
        });
        match read(&info.body) {
            // Few peers take a hook flash as an event: RFC 4733 has none.
            Some(key) if !leg.media.treatment.sends_info(can_play && key.code != Key::FLASH) => {
                turn.resources.media(MediaCommand::PlayKey { leg: leg.id, key });
            }
            Some(key) if !self.infos.admit(key, DtmfTransport::Info, turn.now) => {
                turn.resources.counters.infos_dropped += 1
            }
            None if leg.media.treatment.dtmf == DtmfMode::Rtp => {
                turn.resources.counters.infos_dropped += 1
            }
            Some(_) | None => self.queue_info(info, turn),
        }
    }

    /// Handles a telephone event of the other party, for a near peer that takes keys by INFO.
    pub(super) fn pass_key(&mut self, key: Key, turn: &mut Turn<'_>) {
        if self.infos.admit(key, DtmfTransport::Event, turn.now) {
            self.queue_info(write(key), turn);
        } else {
            turn.resources.counters.infos_dropped += 1;
        }
    }

    /// Sends an INFO to the near peer, after those that wait.
    fn queue_info(&mut self, info: CallInfo, turn: &mut Turn<'_>) {
        let known = TYPES.contains(&info.content_type.as_str()) && info.body.len() <= BODY_MAX;
        if !known || self.infos.waiting.len() >= WAITING_MAX {
            turn.resources.counters.infos_dropped += 1;
            return;
        }
        self.infos.waiting.push_back(info);
        if self.infos.sent.is_none() {
            self.send_info(turn);
        }
    }

    fn send_info(&mut self, turn: &mut Turn<'_>) {
        self.infos.sent = None;
        let Some(info) = self.infos.waiting.pop_front() else { return };
        let Some(kind) = TYPES.iter().find(|known| **known == info.content_type) else { return };
        let mut request = self.dialog.request(Method::Info);
        request.set_body(kind, info.body.into());
        self.transmit_info(request, 0, turn);
    }

    fn transmit_info(&mut self, request: Request, retries: u8, turn: &mut Turn<'_>) {
        let flow = turn.dialog_flow(&self.dialog);
        let tx = turn.request(request.clone(), flow);
        self.infos.sent = tx.map(|tx| Box::new(PendingInfo { tx, request, retries }));
        turn.resources.counters.infos_dropped += u64::from(self.infos.sent.is_none());
    }

    /// The one sent has a final response (`None`: will have none).
    pub(super) fn finish_info(&mut self, response: Option<&Response>, turn: &mut Turn<'_>) {
        if let Some(challenge) = response.filter(|response| response.status.is_challenge())
            && let Some(sent) = self.infos.sent.take_if(|sent| sent.retries < RETRIES_MAX)
            && let Some(mut again) = turn.authorize(&sent.request, challenge)
        {
            self.dialog.renumber(&mut again);
            return self.transmit_info(again, sent.retries + 1, turn);
        }
        match response.map(|response| response.status) {
            Some(status) if status.is_provisional() => return,
            Some(status) if status.is_success() => {}
            Some(Status::REQUEST_TIMEOUT | Status::CALL_DOES_NOT_EXIST) | None => {
                self.liveness.probe_soon(turn)
            }
            Some(_) => turn.resources.counters.infos_dropped += 1,
        }
        self.send_info(turn);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_read_as_phones_write_them() {
        for (body, code, duration_ms) in [
            ("Signal=5\r\nDuration=250\r\n", 5, 250),
            ("duration = 90\nsignal= #", 11, 90),
            ("Signal=10\r\nDuration=soon", 10, 160),
            ("Signal=d", 15, 160),
            ("Signal=!", 16, 160),
            ("*\r\n", 10, 160),
        ] {
            let key = Key { code, duration_ms };
            assert_eq!(read(body.as_bytes()), Some(key), "{body}");
            assert_eq!(read(&write(key).body), Some(key), "{body}");
        }
        for body in ["", "Signal=", "Signal=17", "Signal=x", "Signal=1#", "Duration=5"] {
            assert_eq!(read(body.as_bytes()), None, "{body}");
        }
        assert_eq!(write(Key { code: 11, duration_ms: 80 }).body, b"Signal=#\r\nDuration=80\r\n");
    }
}
