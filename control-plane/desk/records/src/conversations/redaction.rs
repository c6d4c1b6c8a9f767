//! Masks a customer's message before anything of it is stored.

use anyhow::Result;
use desk_platform::packs::Packs;
use desk_platform::redaction::text;
use desk_platform::store::Db;

use super::Conversation;
use super::channel::Incoming;
use super::message::{Content, Kind};

/// Applies the rules that need no other message. Files other than an e-mail's HTML are not read.
pub(super) fn mask(incoming: &mut Incoming, packs: &Packs) {
    let subject = text::mask(&incoming.subject, packs);
    if subject != incoming.subject {
        incoming.subject = subject;
        remove_originals(&mut incoming.content);
    }
    let from = incoming.content.mail.iter_mut().flat_map(|headers| &mut headers.from);
    let files = incoming.content.attachments.iter_mut().map(|file| &mut file.name);
    for name in from.map(|it| &mut it.name).chain(files).chain([&mut incoming.sender.name]) {
        *name = text::mask_cards_in_field(name);
    }
    let masked = text::mask(&incoming.content.text, packs);
    set_text(&mut incoming.content, masked);
    incoming.content.html.iter_mut().for_each(|html| html.edit_text(text::mask_cards));
}

fn set_text(content: &mut Content, masked: String) {
    if masked != content.text {
        // Tags may stand between the characters of the secret.
        content.html = None;
        content.text = masked;
        remove_originals(content);
    }
}

/// Removes the forwarded and original e-mails that the text was read from.
fn remove_originals(content: &mut Content) {
    let count = content.attachments.len();
    content.attachments.retain(|file| !file.name.to_lowercase().ends_with(".eml"));
    if content.attachments.len() < count {
        let why = "the .eml files were not kept, because a secret was masked: open the e-mail in the mailbox";
        content.problem = Some(why.to_owned());
    }
}

/// Masks more if our last message had a trigger.
pub(super) async fn mask_answer(
    db: &mut Db,
    conversation: &Conversation,
    content: &mut Content,
    packs: &Packs,
) -> Result<()> {
    let masked = text::mask_answer(&content.text);
    if masked != content.text {
        let earlier = conversation.messages(db, (i64::MAX, ""), 5).await?;
        let last = earlier.iter().rfind(|message| message.kind == Kind::Outbound);
        if last.is_some_and(|message| text::has_trigger(&message.content.text, packs)) {
            set_text(content, masked);
        }
    }
    Ok(())
}
