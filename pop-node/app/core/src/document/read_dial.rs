//! Reads a Dial and its nouns.

use pop_core::call::is_custom_header;
use proto::call::SipHeader;
use proto::centre::is_user;

use super::dial::{HEADERS_BYTES_MAX, read_number};
use super::enqueue::USER_RULE;
use super::read::{DAY_S, Reader, read_parameter};
use super::xml::Element;
use super::{CallEvent, Callee, Dial, Recording, Target};
use crate::job::Fault;
use crate::ring_tone::RingTone;

const CALLEES_MAX: usize = 10;
const RECORD: [&str; 7] = [
    "do-not-record",
    "false",
    "true",
    "record-from-answer",
    "record-from-answer-dual",
    "record-from-ringing",
    "record-from-ringing-dual",
];

impl Reader<'_> {
    pub(super) fn read_dial(&mut self, verb: &mut Element) -> Result<Dial, Fault> {
        let plain = Some(verb.own_text()).filter(|text| !text.is_empty());
        let plain = plain.map(|text| parse_number(verb, &text)).transpose()?;
        let mut callees = self.read_children(verb, |reader, noun| reader.read_callee(noun))?;
        callees.extend(plain.map(Target::Number).map(Callee::from));
        if !(1..=CALLEES_MAX).contains(&callees.len()) {
            return Err(verb.refuse("needs from 1 to 10 numbers"));
        }
        if verb.take("statusCallback").is_some_and(|url| !url.eq_ignore_ascii_case("false")) {
            return Err(verb.refuse("has no statusCallback: put it on <Number> or <Sip>"));
        }
        let (recording, records_ringing) = self.take_dial_recording(verb)?;
        Ok(Dial {
            callees,
            caller_id: take_caller_id(verb)?,
            ring_s: verb.take_number("timeout", 1..=600)?.unwrap_or(30),
            limit_s: verb.take_number("timeLimit", 1..=DAY_S)?.unwrap_or(4 * 3600),
            ring_tone: RingTone::of(&verb.take("ringTone").unwrap_or_default()),
            answer_on_bridge: verb.take_flag("answerOnBridge", false)?,
            recording,
            records_ringing,
            action: self.take_hook(verb, "action", "method")?,
        })
    }

    /// Also returns whether the recording includes the ringing.
    pub(super) fn take_dial_recording(
        &self,
        verb: &mut Element,
    ) -> Result<(Option<Recording>, bool), Fault> {
        let record = verb.take_keyword("record", &RECORD)?;
        let recording = Some(self.take_recording(verb, "recordingTrack")?)
            .filter(|_| !matches!(record, "do-not-record" | "false"));
        Ok((recording, record.contains("ringing")))
    }

    fn read_callee(&mut self, noun: &mut Element) -> Result<Callee, Fault> {
        let text = noun.own_text();
        let target = match noun.name.as_str() {
            "Number" => Target::Number(parse_number(noun, &text)?),
            "Sip" => Target::read_sip(&text).map_err(|why| noun.refuse(why))?,
            "Client" => self.read_client(noun, text)?,
            _ => {
                return Err(noun
                    .refuse("cannot be dialled: write <Number>, <Sip>, <Client> or <Conference>"));
            }
        };
        let digits = Callee::read_digits(&noun.take("sendDigits").unwrap_or_default());
        Ok(Callee {
            target,
            digits: digits.map_err(|why| noun.refuse(&format!("sendDigits {why}")))?,
            screening: self.take_hook(noun, "url", "method")?,
            callback: self.take_hook(noun, "statusCallback", "statusCallbackMethod")?,
            events: take_events(noun),
        })
    }

    fn read_client(&mut self, noun: &mut Element, text: String) -> Result<Target, Fault> {
        let identity = noun.children.extract_if(.., |child| child.name == "Identity").next();
        let user = identity.map_or(text, |identity| identity.own_text());
        if !is_user(&user) {
            return Err(noun.refuse(&format!("needs {USER_RULE}")));
        }
        let headers = self.read_children(noun, |_, parameter| read_header(parameter))?;
        let bytes = headers.iter().map(|header| header.name.len() + header.value.len());
        if bytes.sum::<usize>() > HEADERS_BYTES_MAX {
            return Err(noun.refuse("has more than 1024 bytes of parameters"));
        }
        Ok(Target::Client { user, headers })
    }
}

fn read_header(parameter: &mut Element) -> Result<SipHeader, Fault> {
    let (name, value) = read_parameter(parameter)?;
    let header = SipHeader { name: format!("X-{name}"), value: value.into_bytes() };
    Some(header).filter(is_custom_header).ok_or_else(|| {
        parameter.refuse("needs a name of letters, digits and -_. and a value on one line")
    })
}

fn take_caller_id(verb: &mut Element) -> Result<Option<String>, Fault> {
    match verb.take("callerId") {
        // Programs copy From, which is this word for a caller who withholds the number.
        Some(text) if text.eq_ignore_ascii_case("anonymous") => Ok(Some(text.to_lowercase())),
        Some(text) => parse_number(verb, &text).map(Some).map_err(|_| {
            verb.refuse("callerId is not a telephone number: write it as +4930123456")
        }),
        None => Ok(None),
    }
}

/// Unknown words are skipped. If none is left, the end is reported, so that the callback is requested.
fn take_events(noun: &mut Element) -> Vec<CallEvent> {
    let text = noun.take("statusCallbackEvent").unwrap_or_default();
    let read = |word| CallEvent::ALL.into_iter().find(|one| one.name().eq_ignore_ascii_case(word));
    let events: Vec<_> = text.split([' ', ',']).filter_map(read).collect();
    if events.is_empty() { vec![CallEvent::Completed] } else { events }
}

fn parse_number(element: &Element, text: &str) -> Result<String, Fault> {
    read_number(text).map_err(|why| element.refuse(why))
}
