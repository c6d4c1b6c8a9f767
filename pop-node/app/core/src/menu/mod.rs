//! Turns a menu into documents, as a web server would.
//!
//! The caller's position is entirely in the URL, `menu:/STEP?language=de&tried=1&typed=20`, so a
//! menu has no state beside the program's. Menus were checked when they were stored.

#[cfg(test)]
mod tests;

use prost::Message as _;
use proto::control::{Menu, MenuStep};
use proto::menu::START;
use quick_xml::escape::partial_escape;
use url::Url;
use url::form_urlencoded::Serializer;

const TRIES: u32 = 3;
const KEY_S: u32 = 5;
const RING_S: u32 = 30;
const MESSAGE_S: u32 = 120;
const HANGUP: &str = "<Hangup/>";

/// Returns the document for `menu:/`, or for the result of the step that the URL names.
pub fn render(
    menu: &[u8],
    url: &Url,
    params: &[(String, String)],
    unix_s: u64,
) -> Result<String, String> {
    let menu = Menu::decode(menu).map_err(|error| format!("the menu cannot be read: {error}"))?;
    let query: Vec<_> = url.query_pairs().into_owned().collect();
    let language = find(&query, "language").or(menu.languages.first().map(String::as_str));
    let mut visit = MenuSession {
        menu: &menu,
        unix_ms: unix_s.saturating_mul(1_000),
        language: language.unwrap_or_default(),
        tried: find(&query, "tried").and_then(|tried| tried.parse().ok()).unwrap_or(0),
        typed: find(&query, "typed").unwrap_or_default().to_owned(),
    };
    let verbs = match url.path().trim_start_matches('/') {
        "" => visit.enter(START)?,
        name => visit.leave(name, params)?,
    };
    Ok(format!("<Response>{verbs}</Response>"))
}

fn find<'a>(pairs: &'a [(String, String)], name: &str) -> Option<&'a str> {
    pairs.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str())
}

fn or_default(given: u32, default: u32) -> u32 {
    if given == 0 { default } else { given }
}

struct MenuSession<'a> {
    menu: &'a Menu,
    unix_ms: u64,
    language: &'a str,
    /// How often this step's prompt was played without a valid choice.
    tried: u32,
    /// The digits of an extension typed so far.
    typed: String,
}

impl<'a> MenuSession<'a> {
    fn find_step(&self, name: &str) -> Result<&'a MenuStep, String> {
        self.menu.step(name).ok_or_else(|| format!("the menu has no step {name}"))
    }

    /// Returns the verbs of the first step from this one on that does something.
    fn enter(&mut self, mut name: &'a str) -> Result<String, String> {
        self.tried = 0;
        self.typed = String::new();
        for _ in 0..=self.menu.steps.len() {
            if name.is_empty() {
                return Ok(HANGUP.into());
            }
            let step = self.find_step(name)?;
            if !step.language.is_empty() {
                self.language = &step.language;
            }
            if !step.is_open(&self.menu.time_zone, self.unix_ms)? {
                name = &step.closed;
            } else if step.prompts.is_empty() && step.dial.is_empty() && step.voicemail.is_empty() {
                name = &step.next;
            } else {
                return Ok(self.write_step(step));
            }
        }
        Err(format!("step {name} of the menu leads back to itself"))
    }

    /// Returns the verbs that follow from the result of a step.
    fn leave(&mut self, name: &str, params: &[(String, String)]) -> Result<String, String> {
        let step = self.find_step(name)?;
        if !step.dial.is_empty()
            && matches!(find(params, "DialCallStatus"), Some("completed" | "answered"))
        {
            return Ok(HANGUP.into());
        }
        if step.keys.is_empty() {
            return self.enter(&step.next);
        }
        let digits = find(params, "Digits").unwrap_or_default();
        self.typed.push_str(digits);
        if let Some(key) = step.keys.iter().find(|key| key.digits == self.typed) {
            return self.enter(&key.step);
        }
        if digits.is_empty() || self.count_missing_keys(step).is_none() {
            self.tried = self.tried.saturating_add(1);
            self.typed = String::new();
        }
        if self.tried >= or_default(step.tries, TRIES) {
            return self.enter(&step.next);
        }
        Ok(self.write_step(step))
    }

    /// Returns the fewest keys that can complete the input. Gathering only these means that a caller who
    /// presses 1 need not wait for the rest of an extension.
    fn count_missing_keys(&self, step: &MenuStep) -> Option<usize> {
        step.keys.iter().filter_map(|key| key.digits.strip_prefix(&self.typed)).map(str::len).min()
    }

    fn write_step(&self, step: &MenuStep) -> String {
        let prompt = if self.typed.is_empty() { self.write_prompt(step) } else { String::new() };
        let action = self.write_url(step);
        if let Some(keys) = self.count_missing_keys(step) {
            let seconds = or_default(step.seconds, KEY_S);
            format!(
                "<Gather action='{action}' numDigits='{keys}' timeout='{seconds}' finishOnKey='' \
                 actionOnEmptyResult='true'>{prompt}</Gather>"
            )
        } else if !step.dial.is_empty() {
            let targets: String = step.dial.iter().map(|target| write_target(target)).collect();
            let seconds = or_default(step.seconds, RING_S);
            format!("{prompt}<Dial action='{action}' timeout='{seconds}'>{targets}</Dial>")
        } else if !step.voicemail.is_empty() {
            let to = quick_xml::escape::escape(&step.voicemail);
            let seconds = or_default(step.seconds, MESSAGE_S);
            // A Record that hears nothing goes on with the next verb.
            format!(
                "{prompt}<Record action='{action}' sendTo='{to}' maxLength='{seconds}'/>\
                 <Redirect>{action}</Redirect>"
            )
        } else {
            format!("{prompt}<Redirect>{action}</Redirect>")
        }
    }

    fn write_prompt(&self, step: &MenuStep) -> String {
        let heard =
            self.menu.languages.iter().filter(|tag| step.all_languages || *tag == self.language);
        let prompts =
            heard.filter_map(|tag| step.prompts.iter().find(|prompt| prompt.language == *tag));
        let verbs = prompts.map(|prompt| match prompt.play.as_str() {
            "" => {
                format!("<Say language='{}'>{}</Say>", prompt.language, partial_escape(&prompt.say))
            }
            sound => format!("<Play>{}</Play>", partial_escape(sound)),
        });
        verbs.collect()
    }

    fn write_url(&self, step: &MenuStep) -> String {
        let mut query = Serializer::new(String::new());
        query.append_pair("language", self.language);
        query.append_pair("tried", &self.tried.to_string()).append_pair("typed", &self.typed);
        format!("menu:/{}?{}", step.name, partial_escape(query.finish()))
    }
}

fn write_target(target: &str) -> String {
    let noun = if target.starts_with("sip:") { "Sip" } else { "Number" };
    format!("<{noun}>{}</{noun}>", partial_escape(target))
}
