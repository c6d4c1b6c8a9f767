// What the saved reply in a draft does when it is sent. Only this tab knows it.
import { useStore } from "ui";
import { me, onUserChange } from "../../platform/api";
import { SavedStore, setEntry } from "../../platform/saved";
import type { Actions } from "../../records/conversations/summary";
import type { Change } from "./changes";

/** By conversation. */
const macros = new SavedStore<Record<string, Actions>>(sessionStorage, "conversation-macros", {});
onUserChange(() => macros.set({}));

export const useMacro = (id: string) => useStore(macros)[id];
export const setMacro = (id: string, actions?: Actions) => setEntry(macros, id, actions);

export const isMacro = (actions?: Actions) =>
  Object.values(actions ?? {}).some((value) => (Array.isArray(value) ? value.length : value));

/**
 * What Send does besides sending. The status that the agent has `chosen` comes before the macro's.
 * Without either, an e-mail waits for the customer, unless the macro passes it on.
 */
export function effectOfSending(
  isMail: boolean,
  macro?: Actions,
  chosen?: Change,
): { change?: Change; actions?: Actions } {
  const own = me.value?.user?.id ?? null;
  const isPassedOn = macro?.agent ? macro.agent !== own : macro?.queue;
  const waits = isMail && !macro?.status && !isPassedOn;
  const change: Change | undefined = chosen ?? (waits ? { status: "pending" } : undefined);
  if (!macro) return { change };
  if (!change?.status) return { actions: macro };
  const { status, snoozed_until } = change;
  const needsOwner = macro.queue && (status === "pending" || status === "snoozed");
  return {
    actions: {
      ...macro,
      status,
      agent: macro.agent ?? (needsOwner ? own : null),
      snooze_minutes: snoozed_until ? Math.ceil((snoozed_until - Date.now()) / 60_000) : null,
      is_spam: macro.is_spam && status === "resolved",
    },
  };
}
