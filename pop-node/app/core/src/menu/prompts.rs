//! The sound files of a menu, and the texts that replace them.

use std::collections::BTreeSet;

use proto::control::{Menu, MenuPrompt};
use proto::menu::{MINUTES, POSITION};
use url::Url;

use super::queue::fill;
use crate::job::{Phrase, Prompt};
use crate::webhook::urls;

fn all(menu: &Menu) -> impl Iterator<Item = &MenuPrompt> {
    menu.steps.iter().flat_map(|step| &step.prompts)
}

fn file_of(prompt: &MenuPrompt) -> Option<Prompt> {
    match prompt.play.strip_prefix("file:") {
        Some(path) => Some(Prompt::File(path.to_owned())),
        None => urls::parse(&prompt.play, None).ok().map(Prompt::Url),
    }
}

/// Returns the URLs that a node may fetch before a call. Recordings are personal, and are left out.
pub fn file_urls(menu: &Menu) -> BTreeSet<Url> {
    let url = |prompt| match file_of(prompt)? {
        Prompt::Url(url) if !url.path().contains("/Recordings/RE") => Some(url),
        _ => None,
    };
    all(menu).filter_map(url).collect()
}

/// Returns the `say` beside this `play`. It is not part of the saved document.
pub(crate) fn find_fallback(menu: &Menu, file: &Prompt) -> Option<Phrase> {
    all(menu).filter(|prompt| file_of(prompt).as_ref() == Some(file)).find_map(|prompt| {
        let text = fill(&prompt.say, &[(POSITION, None), (MINUTES, None)]);
        let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
        let language = prompt.language.clone();
        (!text.is_empty()).then_some(Phrase {
            text,
            voice: String::new(),
            language,
            is_cached: true,
        })
    })
}
