//! The TwiML of a turn.

use anyhow::Result;
use axum::response::Response;
use desk_automation::dialogue::speech::without_urls;
use desk_automation::dialogue::{Ending, Expects, Reply};
use desk_platform::mesh::hooks::{escape, twiml};
use desk_platform::now;

use super::{Next, Prompt, Query, Setup, Webhook};

/// With these, the node asks another instance when one is frozen.
const OVERRIDES: &str = "#rt=5000&rc=2&rp=all";
/// A cough or a "yeah" is shorter.
const BARGE_IN_MS: u32 = 400;
const POLLS_PER_NOTICE: u32 = 6;
const KEYS_MAX: usize = 9;

impl Setup {
    fn with_keys(&self, reply: &Reply) -> String {
        let template = self.reply(&self.settings.spoken_choice).text;
        let keys = reply.choices.iter().zip(1_usize..).map(|(label, key)| {
            let label = label.trim_end_matches(['.', '?', '？', '؟']);
            template.replace("{key}", &key.to_string()).replace("{label}", label)
        });
        // The keys of the question after an article work too, but naming them would tire the caller.
        let keys = keys.filter(|_| reply.source.is_none());
        Vec::from_iter([reply.text.clone()].into_iter().chain(keys)).join(" ")
    }

    /// The node's cache is not encrypted, so it gets only articles and fixed phrases.
    fn is_impersonal(&self, reply: &Reply) -> bool {
        let it = &self.settings;
        let fixed = [
            &it.welcome,
            &it.feedback,
            &it.offer,
            &it.try_again,
            &it.thanks,
            &it.goodbye,
            &it.cancelled,
            &it.spoken_not_understood,
            &it.spoken_handover,
            &it.spoken_wait,
            &it.spoken_repeat,
            &it.spoken_anything_else,
        ];
        let is_fixed = || fixed.into_iter().any(|text| self.reply(text).text == reply.text);
        reply.source.as_ref().map_or_else(is_fixed, |source| !source.is_generated)
    }

    fn say(&self, replies: &[Reply]) -> String {
        let say = |reply: &Reply| {
            let text =
                Some(escape(&without_urls(&self.with_keys(reply)))).filter(|it| !it.is_empty())?;
            let cache = if self.is_impersonal(reply) { "" } else { " cache=\"false\"" };
            Some(format!("<Say language=\"{}\"{cache}>{text}</Say>", self.language))
        };
        replies.iter().filter_map(say).collect()
    }

    fn gather(&self, mut replies: Vec<Reply>, expects: &Expects, action: &str) -> String {
        match (expects, replies.last_mut()) {
            (Expects::Nothing, _) => replies.push(self.reply(&self.settings.spoken_anything_else)),
            (Expects::Code, Some(question)) => {
                question.text =
                    format!("{} {}", question.text, self.reply(&self.settings.spoken_keypad).text);
            }
            _ => {}
        }
        let choices = replies.last().map_or(0, |question| question.choices.len());
        let has_article = replies.iter().any(|reply| reply.source.is_some());
        let pause = match expects {
            _ if choices > 0 => "0.5",
            Expects::Code => "1.5",
            _ => "0.8",
        };
        let takes_many_keys = choices > KEYS_MAX
            || (choices == 0 && matches!(expects, Expects::Code | Expects::Answer));
        let keys = if takes_many_keys { "finishOnKey=\"#\"" } else { "numDigits=\"1\"" };
        // A short "yes" must interrupt a question with choices.
        let barge_in = match choices == 0 || has_article {
            true => format!(" minBargeInMs=\"{BARGE_IN_MS}\""),
            false => String::new(),
        };
        // Any verb before it discards the keys that were pressed before the question.
        let pause_before =
            if *expects == Expects::Confirmation { "<Pause length=\"0.02\"/>" } else { "" };
        format!(
            "{pause_before}<Gather input=\"dtmf speech\" {keys} speechTimeout=\"{pause}\"{barge_in} maxSpeechTime=\"25\" timeout=\"8\" \
             saveInput=\"false\" actionOnEmptyResult=\"true\" language=\"{}\" hints=\"{}\" action=\"{action}\">{}</Gather>",
            self.language,
            escape(&self.packs.locale(&self.language).hints().join(", ")),
            self.say(&replies)
        )
    }
}

pub(super) fn write(
    setup: &Setup,
    hook: &Webhook,
    Prompt { mut replies, next }: Prompt,
) -> Result<Response> {
    let url = |query: Query| {
        serde_urlencoded::to_string(query).map(|it| escape(&format!("bot?{it}{OVERRIDES}")))
    };
    let last = &hook.query;
    let same =
        Query { session: Some(hook.session), since: None, polls: None, said: None, ..last.clone() };
    let verbs = match next {
        Next::Listen(expects) => {
            let action = url(Query { turn: last.turn.saturating_add(1), misses: 0, ..same })?;
            setup.gather(replies, &expects, &action)
        }
        Next::ListenAgain(expects) => {
            let action = url(Query { misses: last.misses.saturating_add(1), ..same })?;
            setup.gather(replies, &expects, &action)
        }
        Next::Poll => {
            let polls = last.polls.unwrap_or(0);
            let said = Some(last.said.unwrap_or(0).saturating_add(replies.len()));
            let since = last.since.or(Some(now()));
            let url = url(Query { since, polls: Some(polls.saturating_add(1)), said, ..same })?;
            replies.extend(
                polls
                    .is_multiple_of(POLLS_PER_NOTICE)
                    .then(|| setup.reply(&setup.settings.spoken_wait)),
            );
            format!("{}<Pause length=\"0.5\"/><Redirect>{url}</Redirect>", setup.say(&replies))
        }
        Next::End(Ending::Handover) => format!("{}<Leave/>", setup.say(&replies)),
        Next::End(Ending::Goodbye) => format!("{}<Hangup/>", setup.say(&replies)),
    };
    Ok(twiml(&verbs))
}
