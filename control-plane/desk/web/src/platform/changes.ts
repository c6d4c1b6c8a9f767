// Which queries a change concerns. Each operation names the kinds of records that it shows.
import type { Source } from "ui/query";
import type { Operations } from "../schema";

export interface Change {
  kind: string;
  id: string;
}

/** A topic is an id or a kind, as `GET /v1/changes` takes them. */
export interface Topics {
  ids: string[];
  kinds: string[];
}

export interface Listener extends Topics {
  handle: (change: Change) => void;
}

const kindsShown = new Map<string, string[]>();
const kindFollowed = new Map<string, string>();
export const listeners = new Set<Listener>();
export const requestListeners = new Set<() => void>();

/** Makes an operation's queries read again when a record of these kinds with their `id` changes. */
export function shows(operation: keyof Operations, ...kinds: string[]) {
  kindsShown.set(operation, kinds);
}

/** Makes an operation's queries read again when any record of a kind changes. */
export function followsKind(operation: keyof Operations, kind: string) {
  kindFollowed.set(operation, kind);
}

export const showsRecords = ({ operation }: Source) =>
  kindsShown.has(operation) || kindFollowed.has(operation);

const idOf = ({ params }: Source) => (params() as { id?: string } | null)?.id;

export function concerns({ kind, id }: Change, source: Source) {
  const isShown = kindsShown.get(source.operation)?.includes(kind);
  return (!!isShown && idOf(source) === id) || kindFollowed.get(source.operation) === kind;
}

/** Returns what these queries and all listeners need to hear of. */
export function topicsOf(sources: Source[]): Topics {
  const shown = sources.filter(({ operation }) => kindsShown.has(operation));
  const ids = [...shown.map(idOf), ...[...listeners].flatMap(({ ids }) => ids)];
  const kinds = [...kindFollowed.values(), ...[...listeners].flatMap(({ kinds }) => kinds)];
  return { ids: [...new Set(ids.flatMap((id) => id || []))], kinds: [...new Set(kinds)] };
}

/** A signal's id begins with that of its record or user, and a dot. */
export function notify(change: Change) {
  const [id = ""] = change.id.split(".");
  for (const { ids, kinds, handle } of [...listeners])
    if (ids.includes(id) || kinds.includes(change.kind)) handle(change);
}

/** A request may belong to a new query, whose record the stream does not name yet. */
export function noteRequest() {
  for (const listener of requestListeners) listener();
}
