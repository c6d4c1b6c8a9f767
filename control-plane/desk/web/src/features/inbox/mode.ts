// Whether the composer writes a reply or a note. Only the agent changes it from a note to a reply.
import { useRef } from "preact/hooks";
import { useStore } from "ui";
import { onUserChange } from "../../platform/api";
import { SavedStore } from "../../platform/saved";

export type Mode = "reply" | "note";

const CONVERSATIONS_MAX = 200;

/** By conversation. It is not shared with other tabs, whose choice would change it under an agent who types. */
const chosen = new SavedStore<Record<string, Mode>>(sessionStorage, "conversation-modes", {});
onUserChange(() => chosen.set({}));

export function chooseMode(id: string, mode: Mode) {
  if (chosen.value[id] === mode) return;
  const others = Object.entries(chosen.value).filter(([other]) => other !== id);
  chosen.set(Object.fromEntries([...others.slice(-CONVERSATIONS_MAX), [id, mode]]));
}

/** Without a choice, it is a note from the first `prefersNote` until the agent takes the conversation. */
export function useMode(id: string, prefersNote: boolean, isTaking: boolean) {
  const choice = useStore(chosen)[id];
  const hasPreferred = useRef(false);
  hasPreferred.current = !isTaking && (hasPreferred.current || prefersNote);
  const mode: Mode = choice ?? (prefersNote || hasPreferred.current ? "note" : "reply");
  return { mode, isChosen: Boolean(choice) };
}
