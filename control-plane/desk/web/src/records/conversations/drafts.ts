// A user's unsent reply and note. desk stores them, and the tab keeps what desk does not have yet.
import { useLayoutEffect } from "preact/hooks";
import { Store, useStore } from "ui";
import { asProblem, isOutage, type Problem } from "ui/query";
import { me, onUserChange, request, type Schemas } from "../../platform/api";
import { SavedStore, setEntry } from "../../platform/saved";

const SAVE_DELAY_MS = 2000;
const RETRY_MS = 5000;

export type Draft = Pick<
  Schemas["Draft"],
  "reply" | "recipients" | "attachments" | "note" | "note_attachments"
>;

const EMPTY: Draft = {
  reply: "",
  recipients: null,
  attachments: [],
  note: "",
  note_attachments: [],
};

/** All of these are by conversation. */
const stored = new Store<Record<string, Draft>>({});
const edits = new SavedStore<Record<string, { author?: string; change: Partial<Draft> }>>(
  sessionStorage,
  "conversation-drafts",
  {},
);
const failures = new Store<Record<string, Problem>>({});
const timers = new Map<string, ReturnType<typeof setTimeout>>();
const queues = new Map<string, Promise<void>>();

/** By conversation and half: the last request that got no answer, and that desk may have carried out. */
export const attempts = new SavedStore<Record<string, { json: string; id: string }>>(
  sessionStorage,
  "attempts",
  {},
);

export const draftOf = (id: string): Draft => ({
  ...EMPTY,
  ...stored.value[id],
  ...edits.value[id]?.change,
});

/** Requests take turns, so that a late save cannot bring back a text that was sent. */
function enqueue(id: string, step: () => Promise<void>): Promise<void> {
  const done = (queues.get(id) ?? Promise.resolve()).then(step);
  const settled: Promise<void> = done
    .catch(() => {})
    .then(() => void (queues.get(id) === settled && queues.delete(id)));
  queues.set(id, settled);
  return done;
}

async function load(id: string) {
  const { reply, recipients, attachments, note, note_attachments } = await request(
    "GET /v1/conversations/{id}/draft",
    { id },
  );
  setEntry(stored, id, { reply, recipients, attachments, note, note_attachments });
}

async function store(id: string) {
  if (!edits.value[id]) return;
  // A save replaces the whole draft, so it must not lack the other half.
  if (!stored.value[id]) await load(id);
  const saved = edits.value[id];
  const draft = draftOf(id);
  if (JSON.stringify(draft) !== JSON.stringify(stored.value[id]))
    await request("PUT /v1/conversations/{id}/draft", { id }, draft);
  setEntry(stored, id, draft);
  if (edits.value[id] === saved) setEntry(edits, id);
}

async function save(id: string) {
  clearTimeout(timers.get(id));
  timers.delete(id);
  try {
    await enqueue(id, () => store(id));
    if (failures.value[id]) setEntry(failures, id);
  } catch (cause) {
    const error = asProblem(cause);
    // The conversation was erased.
    if (error.status === 404) return setEntry(edits, id);
    setEntry(failures, id, error);
    if (isOutage(error)) saveLater(id, RETRY_MS);
  }
}

function saveLater(id: string, delayMs: number) {
  if (!timers.has(id))
    timers.set(
      id,
      setTimeout(() => save(id), delayMs),
    );
}

export const saveReplyDrafts = () => Promise.all(Object.keys(edits.value).map(save));

export function editDraft(id: string, change: Partial<Draft>) {
  // A text that is written anew is a new message, even if it equals the last one.
  for (const half of ["reply", "note"] as const)
    if (change[half] && !draftOf(id)[half]) setEntry(attempts, `${id} ${half}`);
  const author = me.value?.user?.id;
  setEntry(edits, id, { author, change: { ...edits.value[id]?.change, ...change } });
  saveLater(id, SAVE_DELAY_MS);
}

/** Runs `send`, and then removes what it has sent. What was added meanwhile stays. */
export function sendDraft(id: string, isNote: boolean, sent: Draft, send: () => Promise<unknown>) {
  const [text, files] = isNote
    ? (["note", "note_attachments"] as const)
    : (["reply", "attachments"] as const);
  return enqueue(id, async () => {
    await send();
    const now = draftOf(id);
    const recipients = isNote ? {} : { recipients: null };
    const known = stored.value[id];
    if (known) setEntry(stored, id, { ...known, ...recipients, [text]: "", [files]: [] });
    editDraft(id, {
      ...recipients,
      [text]: now[text].replace(sent[text], ""),
      [files]: now[files].filter((file) => !sent[files].some((other) => other.id === file.id)),
    });
  });
}

export function useDraft(id: string) {
  useLayoutEffect(() => {
    enqueue(id, () => load(id)).catch(() => {});
    return () => void save(id);
  }, [id]);
  useStore(stored);
  return { draft: draftOf(id), isSaved: !useStore(edits)[id], error: useStore(failures)[id] };
}

/** Returns whether a conversation has a draft, if this tab has had it open. */
export function useHasDraft(id: string): boolean | undefined {
  const draft = useStore(stored)[id];
  return draft && Boolean(draft.reply.trim() || draft.note.trim());
}

onUserChange(() => {
  stored.set({});
  attempts.set({});
});
me.listeners.add(() => {
  const user = me.value?.user?.id;
  for (const [id, { author }] of user ? Object.entries(edits.value) : [])
    if (author === user) saveLater(id, SAVE_DELAY_MS);
    else setEntry(edits, id);
});
document.addEventListener("visibilitychange", () => document.hidden && saveReplyDrafts());
addEventListener(
  "beforeunload",
  (event) => Object.keys(edits.value).some((id) => failures.value[id]) && event.preventDefault(),
);
