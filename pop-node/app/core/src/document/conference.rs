//! A Dial whose noun is a Conference.

use super::read::{DAY_S, Reader};
use super::xml::Element;
use super::{Hook, Recording};
use crate::job::Fault;

pub(crate) const PARTICIPANTS_MAX: u32 = 32;
/// Programs name the limit of other providers, which only means that they want none.
const PARTICIPANTS_ACCEPTED_MAX: u32 = 250;
const NAME_CHARS_MAX: usize = 128;

#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Conference {
    pub(crate) name: String,
    pub(crate) label: String,
    pub(crate) is_muted: bool,
    /// The `CallSid` of the only participant who hears this one.
    pub(crate) coached: Option<String>,
    pub(crate) beeps_on_enter: bool,
    pub(crate) beeps_on_exit: bool,
    pub(crate) starts_on_enter: bool,
    pub(crate) ends_on_exit: bool,
    pub(crate) participants_max: u32,
    pub(crate) wait: WaitSound,
    pub(crate) callback: Option<Hook>,
    /// One bit for each [`ConferenceEvent`] that the callback wants.
    pub(crate) events: u32,
    /// One participant records the conference from its start.
    pub(crate) recording: Option<Recording>,
    /// The Dial's own recording of this call. The fields below are the Dial's too.
    pub(crate) call_recording: Option<Recording>,
    pub(crate) leaves_on_star: bool,
    pub(crate) limit_s: u32,
    pub(crate) action: Option<Hook>,
}

#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) enum WaitSound {
    #[default]
    Music,
    Silence,
    Url(Hook),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ConferenceEvent {
    Start,
    End,
    Join,
    Leave,
}

impl ConferenceEvent {
    pub(crate) const fn bit(self) -> u32 {
        1 << self as u32
    }

    pub(crate) const fn label(self) -> &'static str {
        match self {
            Self::Start => "conference-start",
            Self::End => "conference-end",
            Self::Join => "participant-join",
            Self::Leave => "participant-leave",
        }
    }
}

impl Reader<'_> {
    pub(super) fn read_conference(&mut self, verb: &mut Element) -> Result<Conference, Fault> {
        if !verb.own_text().is_empty() {
            return Err(verb.refuse("cannot have a number beside <Conference>"));
        }
        // These are about ringing somebody.
        for name in ["callerId", "timeout", "answerOnBridge"] {
            verb.take(name);
        }
        let conference = Conference {
            call_recording: self.take_dial_recording(verb)?.0,
            leaves_on_star: verb.take_flag("hangupOnStar", false)?,
            limit_s: verb.take_number("timeLimit", 1..=DAY_S)?.unwrap_or(4 * 3600),
            action: self.take_hook(verb, "action", "method")?,
            ..self.read_only_child(verb, Self::read_conference_noun)?
        };
        if conference.call_recording.is_some() && conference.recording.is_some() {
            return Err(verb.refuse("cannot have record if its <Conference> has it too"));
        }
        Ok(conference)
    }

    fn read_conference_noun(&mut self, noun: &mut Element) -> Result<Conference, Fault> {
        if noun.name != "Conference" {
            return Err(noun.refuse("cannot be dialled together with <Conference>"));
        }
        let name = noun.own_text();
        let label = noun.take("participantLabel").unwrap_or_default();
        if name.is_empty() || name.chars().count().max(label.chars().count()) > NAME_CHARS_MAX {
            return Err(noun.refuse("needs a name, and it and the label may have 128 characters"));
        }
        // The delay adapts by itself, and the app's domain decides where a conference runs.
        noun.take("jitterBufferSize");
        noun.take("region");
        let beep = noun.take_keyword("beep", &["true", "false", "onEnter", "onExit"])?;
        let participants = noun.take_number("maxParticipants", 2..=PARTICIPANTS_ACCEPTED_MAX)?;
        let record = noun.take_keyword("record", &["do-not-record", "record-from-start"])?;
        let trims_silence = noun.take("trim").is_some_and(|trim| trim == "trim-silence");
        let recording = Recording { trims_silence, ..self.take_recording(noun, "")? };
        Ok(Conference {
            name,
            label,
            is_muted: noun.take_flag("muted", false)?,
            coached: noun.take("coach"),
            beeps_on_enter: matches!(beep, "true" | "onEnter"),
            beeps_on_exit: matches!(beep, "true" | "onExit"),
            starts_on_enter: noun.take_flag("startConferenceOnEnter", true)?,
            ends_on_exit: noun.take_flag("endConferenceOnExit", false)?,
            participants_max: participants.unwrap_or(u32::MAX).min(PARTICIPANTS_MAX),
            wait: self.take_wait_sound(noun)?,
            callback: self.take_hook(noun, "statusCallback", "statusCallbackMethod")?,
            events: take_events(noun),
            recording: Some(recording).filter(|_| record == "record-from-start"),
            ..Conference::default()
        })
    }

    fn take_wait_sound(&self, noun: &mut Element) -> Result<WaitSound, Fault> {
        let is_given = noun.attributes.iter().any(|(name, _)| name == "waitUrl");
        Ok(match self.take_hook(noun, "waitUrl", "waitMethod")? {
            Some(hook) => WaitSound::Url(hook),
            None if is_given => WaitSound::Silence,
            None => WaitSound::Music,
        })
    }
}

/// The other events, such as `mute`, follow from the Participants API, and never happen here.
fn take_events(noun: &mut Element) -> u32 {
    use ConferenceEvent::{End, Join, Leave, Start};
    let text = noun.take("statusCallbackEvent").unwrap_or_else(|| "start end".into());
    let known = [("start", Start), ("end", End), ("join", Join), ("leave", Leave)];
    let is_named = |name| text.split([' ', ',']).any(|word| word.eq_ignore_ascii_case(name));
    known.into_iter().filter(|(name, _)| is_named(name)).map(|(_, event)| event.bit()).sum()
}
