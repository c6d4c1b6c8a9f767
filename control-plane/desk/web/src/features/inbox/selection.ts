// The rows that are selected for a bulk action.
import { Store } from "ui";
import { request } from "../../platform/api";
import type { Conversation } from "../../records/conversations/names";
import { listed } from "./next";
import type { List } from "./views";

/** That of `POST /v1/conversation-changes`. */
export const SELECTED_MAX = 100;

export const selection = new Store<Conversation[]>([]);

export const isSelected = (id: string) => selection.value.some((other) => other.id === id);

/** With `isRange`, it also selects the rows between this one and the one that was selected last. */
export function toggleSelected(conversation: Conversation, isRange: boolean) {
  const selected = selection.value;
  if (isSelected(conversation.id))
    return selection.set(selected.filter(({ id }) => id !== conversation.id));
  const rows = listed();
  const ends = [conversation, selected.at(-1)].map((end) =>
    rows.findIndex(({ id }) => id === end?.id),
  );
  const between = isRange ? rows.slice(Math.min(...ends), Math.max(...ends)) : [];
  const added = between.filter(({ id }) => id !== conversation.id && !isSelected(id));
  selection.set([...selected, ...added, conversation].slice(0, SELECTED_MAX));
}

/** It includes the rows behind "Show more". */
export async function selectAll(list: List) {
  const before = selection.value;
  const all = new Map<string, Conversation>();
  let cursor: string | null = null;
  do {
    const page = await readPage(list, cursor);
    for (const { conversation } of page.items) all.set(conversation.id, conversation);
    cursor = page.next;
  } while (cursor && all.size < SELECTED_MAX);
  // Otherwise the user has cleared it meanwhile, or opened another list.
  if (selection.value === before) selection.set([...all.values()].slice(0, SELECTED_MAX));
}

function readPage({ view, params }: List, cursor: string | null) {
  return request("GET /v1/inbox", { ...params, view, cursor: cursor ?? undefined });
}
