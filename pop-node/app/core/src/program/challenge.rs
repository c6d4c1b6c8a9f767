//! The challenge of call screening: a menu that asks for one key, before the app hears of the call.

use prost::Message as _;
use proto::control::{Challenge, Menu, MenuKey, MenuPrompt, MenuStep};
use proto::menu::START;
use proto::time::Instant;

use super::{Context, Method, Program, Source};

const PASSED: &str = "passed";

/// The first document of the app, as the state keeps it during the challenge. One field is set.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct PostponedDocument {
    #[prost(string, tag = "1")]
    url: String,
    #[prost(string, tag = "2")]
    xml: String,
    #[prost(bytes = "bytes", tag = "3")]
    menu: bytes::Bytes,
}

fn write_menu(challenge: &Challenge) -> Menu {
    let Challenge { say, language, play, .. } = challenge.clone();
    let digit = challenge.digit();
    let language = if language.is_empty() { "en".to_owned() } else { language };
    let is_given = !say.is_empty() || !play.is_empty();
    let say = if is_given { say } else { format!("To continue, press {digit}.") };
    let step = MenuStep {
        name: START.into(),
        prompts: vec![MenuPrompt { language: language.clone(), say, play }],
        keys: vec![MenuKey { digits: digit.into(), step: PASSED.into() }],
        // Each further try helps a dialler that guesses.
        tries: 2,
        ..MenuStep::default()
    };
    let passed = MenuStep { name: PASSED.into(), ..MenuStep::default() };
    Menu { languages: vec![language], steps: vec![step, passed], ..Menu::default() }
}

impl Program {
    /// Starts a program that goes on with `source` only if the caller presses the key.
    pub(crate) fn start_with_challenge(
        context: Context,
        challenge: &Challenge,
        source: Source,
        now: Instant,
    ) -> Self {
        let mut program = Self::new(context, now);
        program.load(Source::Menu(write_menu(challenge).encode_to_vec().into()));
        program.state.postponed = Some(match source {
            Source::Url { url, .. } => PostponedDocument { url, ..PostponedDocument::default() },
            Source::Xml(xml) => PostponedDocument { xml, ..PostponedDocument::default() },
            Source::Menu(menu) => PostponedDocument { menu, ..PostponedDocument::default() },
        });
        program.settle();
        program
    }

    pub(crate) const fn is_challenging(&self) -> bool {
        self.state.postponed.is_some()
    }

    /// Goes on with the app if the running request brings the right key, and returns whether it did.
    pub(super) fn pass_challenge(&mut self) -> bool {
        let Some(digits) =
            self.state.params.get("Digits").filter(|_| self.state.postponed.is_some())
        else {
            return false;
        };
        let menu = Menu::decode(self.state.menu.clone()).unwrap_or_default();
        let is_right =
            menu.steps.iter().flat_map(|step| &step.keys).any(|key| key.digits == *digits);
        is_right && self.leave_challenge()
    }

    /// Goes on with the app, and returns whether there was a challenge.
    pub(super) fn leave_challenge(&mut self) -> bool {
        let Some(PostponedDocument { url, xml, menu }) = self.state.postponed.take() else {
            return false;
        };
        self.typed_ahead.clear();
        self.state.url.clear();
        self.load(match (url.is_empty(), xml.is_empty()) {
            (false, _) => Source::Url { url, method: Method::Post },
            (_, false) => Source::Xml(xml),
            _ => Source::Menu(menu),
        });
        true
    }
}
