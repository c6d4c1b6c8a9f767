// Notes that are not saved yet. They outlast a change of page and a reload, but not their tab.
import { useStore } from "ui";
import { isOutage } from "ui/query";
import type { Item } from "voxmesh";
import { me, refreshRecord, request } from "../../platform/api";
import { t } from "../../platform/language";
import { TEXT_CHARS_MAX } from "../../platform/length";
import { SavedStore, setEntry } from "../../platform/saved";
import { callIdOf, droppedCallOf, isHandedOver } from "../../records/tickets/items";
import { onItemsChange, ownItems } from "../../records/tickets/supervision";

export interface Subject {
  contactId?: string | null;
  callId?: string;
  /** The agent's item. The draft is kept while that lasts, and then saved. */
  ticket?: string;
}

const RETRY_MS = 3000;
/** The draft of a call that is over is saved after this long without typing. */
const IDLE_MS = 60_000;

type Draft = Subject & {
  author?: string;
  text: string;
  editedAt?: number;
  /** The agent has asked to save it, and desk has not answered. */
  isOverdue?: boolean;
  /** The last request that got no answer, and that desk may have carried out. */
  attempt?: { id: string; text: string };
};

/** By call, or else by contact. */
const drafts = new SavedStore<Record<string, Draft>>(sessionStorage, "drafts", {});
/** The keys of the drafts that are on the screen. */
const open = new Set<string>();
const saving = new Map<string, Promise<void>>();

export const keyOf = ({ callId, contactId }: Subject) => callId || contactId || "";

export const useDraft = (subject: Subject) => useStore(drafts)[keyOf(subject)];

export function editDraft(subject: Subject, text: string) {
  const author = me.value?.user?.id;
  const key = keyOf(subject);
  const attempt = drafts.value[key]?.attempt;
  setEntry(
    drafts,
    key,
    text ? { ...subject, author, text, attempt, editedAt: Date.now() } : undefined,
  );
}

export function appendToDraft(subject: Subject, text: string) {
  editDraft(subject, [drafts.value[keyOf(subject)]?.text, text].filter(Boolean).join("\n"));
}

async function findContact({ contactId, callId = "" }: Subject): Promise<string> {
  const unknown = (error: unknown) => (isOutage(error) ? Promise.reject(error) : undefined);
  const found =
    contactId ??
    (await request("GET /v1/calls/{id}", { id: callId }).catch(unknown))?.call.contact_id;
  if (!found) throw new Error(t("Desk does not know this call yet. The note is kept."));
  return found;
}

async function send(key: string): Promise<void> {
  const draft = drafts.value[key];
  if (!draft) return;
  const { callId } = draft;
  if (!draft.text.trim()) return setEntry(drafts, key);
  // What was added after an attempt becomes a further note, so that no part is saved twice.
  const attempt =
    draft.attempt && draft.text.startsWith(draft.attempt.text)
      ? draft.attempt
      : // A draft is also saved when nobody looks at it, so a long one becomes several notes.
        {
          id: crypto.getRandomValues(new BigUint64Array(2)).join(),
          text: [...draft.text].slice(0, TEXT_CHARS_MAX).join(""),
        };
  setEntry(drafts, key, { ...draft, attempt });
  const { text } = attempt;
  const id = await findContact(draft);
  const body = { text, call_id: callId || undefined, draft_id: attempt.id };
  await request("POST /v1/contacts/{id}/notes", { id }, body);
  const latest = drafts.value[key];
  if (latest?.text.startsWith(text)) {
    const added = latest.text.slice(text.length).trimStart();
    setEntry(drafts, key, added ? { ...latest, text: added, attempt: undefined } : undefined);
  }
  refreshRecord({ kind: callId ? "call" : "contact", id: key });
  if (text !== draft.text && latest?.text.startsWith(text)) await send(key);
}

/** Tries again during an outage, until the agent changes the text. */
async function sendOrPostpone(key: string) {
  try {
    await send(key);
  } catch (error) {
    const draft = drafts.value[key];
    if (draft) setEntry(drafts, key, { ...draft, isOverdue: isOutage(error) });
    if (!isOutage(error)) throw error;
  }
}

/** The draft stays until desk has it. Saves take turns, so that no text is sent twice. */
export function saveDraft(key: string): Promise<void> {
  const saved: Promise<void> = (saving.get(key) ?? Promise.resolve())
    .then(() => sendOrPostpone(key))
    .finally(() => saving.get(key) === saved && saving.delete(key));
  saving.set(key, saved);
  return saved;
}

export const saveDrafts = () => Promise.allSettled(Object.keys(drafts.value).map(saveDraft));

const isInProgress = (draft?: Draft) => ownItems()?.some(({ ticket }) => ticket === draft?.ticket);

/** Marks a draft as being on the screen. The function that it returns ends that, and saves it. */
export function openDraft(key: string) {
  open.add(key);
  return () => {
    open.delete(key);
    if (!isInProgress(drafts.value[key])) saveDraft(key).catch(() => {});
  };
}

let lastItems: Item[] = [];
onItemsChange(() => {
  const items = ownItems() ?? [];
  for (const before of lastItems) {
    const after = items.find(({ ticket }) => ticket === before.ticket);
    if (isHandedOver(before, after))
      saveDraft(droppedCallOf(before) ?? callIdOf(before)).catch(() => {});
  }
  lastItems = items;
  for (const [key, draft] of Object.entries(drafts.value)) {
    const isOver = (draft.ticket || draft.callId) && isInProgress(draft) === false;
    if (isOver && !open.has(key) && !saving.has(key)) saveDraft(key).catch(() => {});
  }
});
setInterval(() => {
  for (const [key, draft] of Object.entries(drafts.value)) {
    const isIdle = Date.now() - (draft.editedAt ?? Infinity) > IDLE_MS;
    const isForgotten = isIdle && draft.callId && isInProgress(draft) === false;
    // A refusal is not repeated.
    if (isForgotten) setEntry(drafts, key, { ...draft, editedAt: undefined });
    if ((draft.isOverdue || isForgotten) && !saving.has(key)) saveDraft(key).catch(() => {});
  }
}, RETRY_MS);
me.listeners.add(() => {
  const user = me.value?.user?.id;
  for (const [key, { author }] of Object.entries(drafts.value))
    if (user && author !== user) setEntry(drafts, key);
});
addEventListener(
  "beforeunload",
  (event) => Object.keys(drafts.value).length > 0 && event.preventDefault(),
);
