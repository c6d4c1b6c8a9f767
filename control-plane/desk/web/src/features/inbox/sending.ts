// Sends a draft, and uploads its files.
import { type Body, request, type Schemas } from "../../platform/api";
import { language, t } from "../../platform/language";
import { setEntry } from "../../platform/saved";
import { attempts, draftOf, editDraft, sendDraft } from "../../records/conversations/drafts";
import { isExchanged } from "../../records/conversations/log";
import { findMentions } from "../../records/conversations/mentions";

const FILE_BYTES_MAX = 25 << 20;

type Content = Body<"POST /v1/conversations/{id}/messages">;

/** An unchanged text has the same id at every attempt, so it is never sent twice. */
async function post(id: string, content: Content, conditions: Content = {}) {
  const json = JSON.stringify(content);
  const key = `${id} ${content.is_note ? "note" : "reply"}`;
  const earlier = attempts.value[key];
  const attempt = earlier?.json === json ? earlier : { json, id: crypto.randomUUID() };
  setEntry(attempts, key, attempt);
  const body = { ...content, ...conditions, draft_id: attempt.id };
  await request("POST /v1/conversations/{id}/messages", { id }, body);
  setEntry(attempts, key);
}

export function sendNote(id: string, colleagues: Schemas["Colleague"][]) {
  const draft = draftOf(id);
  const content = {
    text: draft.note,
    attachments: draft.note_attachments.map((file) => file.id),
    mentions: findMentions(draft.note, colleagues),
    is_note: true,
  };
  return sendDraft(id, true, draft, () => post(id, content));
}

/** desk refuses it if there is a newer message than those of `shown`. `to` is the language to translate into. */
export function sendReply(
  shown: Schemas["Transcript"],
  to: string | undefined,
  effect: Pick<Content, "change" | "actions">,
) {
  const { id } = shown.conversation;
  const draft = draftOf(id);
  const content = {
    text: draft.reply,
    attachments: draft.attachments.map((file) => file.id),
    recipients: (shown.mail?.may_edit && draft.recipients) || undefined,
    translate: to ? { from: language, to } : undefined,
  };
  const last_seen = shown.messages.findLast(isExchanged)?.id;
  return sendDraft(id, false, draft, () => post(id, content, { ...effect, last_seen }));
}

export async function upload(id: string, half: "attachments" | "note_attachments", files: File[]) {
  for (const file of files) {
    const { name, size } = file;
    if (size > FILE_BYTES_MAX) throw new Error(t("{0} is larger than 25 MB.", name));
    const done = await request("POST /v1/conversations/{id}/attachments", { id, name }, file);
    editDraft(id, { [half]: [...draftOf(id)[half], { id: done.id, name, size }] });
  }
}
