//! `{name}` and `{agent}` in what a flow or a rule writes, as in a saved reply.

use anyhow::Result;
use desk_platform::access::users::User;
use desk_platform::store::Db;
use desk_records::conversations::Conversation;

const NAME_WORDS_MAX: usize = 5;
const NAME_CHARS_MAX: usize = 60;
const COMMAS: [char; 4] = [',', '，', '、', '،'];

#[derive(Clone, Default)]
pub(crate) struct Names {
    customer: String,
    agent: String,
}

/// Anybody can put a stranger's address beside a link or an advertisement, which we must not send there.
fn is_plausible(name: &str) -> bool {
    let is_word = |word: &str| {
        let is_odd = |c: char| {
            c.is_numeric() || (c.is_ascii_punctuation() && !"-'".contains(c)) || "。．｡".contains(c)
        };
        !word.trim_end_matches(['.', ',']).contains(is_odd)
    };
    name.chars().count() <= NAME_CHARS_MAX
        && name.split_whitespace().count() <= NAME_WORDS_MAX
        && name.split_whitespace().all(is_word)
}

/// Also removes the space or comma that sets a name off, so that no "Dear ," or "Hello,!" remains.
fn remove(text: &str, place: &str) -> String {
    let mut parts = text.split(place);
    let mut kept = parts.next().unwrap_or_default().to_owned();
    for after in parts {
        if kept.is_empty() || kept.ends_with('\n') {
            kept += after.trim_start_matches(COMMAS).trim_start_matches(' ');
            continue;
        }
        kept.truncate(kept.trim_end_matches(' ').len());
        if after.starts_with(COMMAS) || after.starts_with(['.', '!', '?', '。', '！', '？']) {
            kept.truncate(kept.trim_end_matches(COMMAS).len());
        }
        kept += after;
    }
    kept
}

impl Names {
    /// Without a `known` name, a customer is greeted by the one in their own message, which reveals nothing.
    pub(super) fn new(known: &str, conversation: Option<&Conversation>) -> Self {
        let sender = conversation.map(|it| &it.details.sender);
        let stated = sender.map(|it| it.name.as_str()).filter(|name| is_plausible(name));
        let known = Some(known)
            .filter(|it| !it.is_empty() && sender.is_none_or(|sender| sender.address != *it));
        Self { customer: known.or(stated).unwrap_or_default().to_owned(), agent: String::new() }
    }

    pub(super) async fn read_agent(
        &mut self,
        db: &mut Db,
        conversation: Option<&Conversation>,
    ) -> Result<()> {
        let agent = match conversation.and_then(|it| it.agent.as_ref()) {
            Some(id) => User::find(db, "id", id).await?,
            None => None,
        };
        self.agent = agent.map(|user| user.name).unwrap_or_default();
        Ok(())
    }

    pub(super) fn fill(&self, mut text: String) -> String {
        for (place, name) in [("{agent}", &self.agent), ("{name}", &self.customer)] {
            text = if name.is_empty() { remove(&text, place) } else { text.replace(place, name) };
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::Names;

    #[test]
    fn a_missing_name_leaves_no_stray_punctuation() {
        for (text, filled) in [
            ("Dear {name},\nthanks", "Dear,\nthanks"),
            ("Hello, {name}! Thanks, {name}, again", "Hello! Thanks, again"),
            ("{name}，您好", "您好"),
        ] {
            assert_eq!(Names::default().fill(text.to_owned()), filled);
        }
    }
}
