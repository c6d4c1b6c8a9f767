// A chosen outcome stays in the browser until the router or desk has it. The router takes one only
// during the wrap-up, and desk at any time afterwards.
import { Store, useStore } from "ui";
import { asProblem, type Problem } from "ui/query";
import type { Agent, Item } from "voxmesh";
import { can, me, refreshRecord, request } from "../../platform/api";
import { DAY_MS } from "../../platform/format";
import { SavedStore, setEntry } from "../../platform/saved";
import { callAgent } from "./supervision";

const CHECK_INTERVAL_MS = 500;
/** The router ends a wrap-up without an outcome, so a chosen one is sent this much earlier. */
const LEAD_MS = 1500;
/** The time in which to correct a slip, as "Do not call" cannot be taken back. */
const SETTLE_MS = 4000;
const RETRY_MS = 5000;
const MAX_AGE_MS = 7 * DAY_MS;

interface Choice {
  user: string;
  callId: string;
  code: string;
  chosenAt: number;
  /** When to send it next. */
  dueAt: number;
}

const choices = new SavedStore<Record<string, Choice>>(localStorage, "outcomes", {});
const refusal = new Store<{ ticket: string; error: Problem } | undefined>(undefined);

const ownChoice = (ticket: string) =>
  [choices.value[ticket]].find((choice) => choice?.user === me.value?.user?.id);

/** Returns the outcome that is not saved yet, and why desk has not taken it. */
export function useOutcome(ticket: string) {
  useStore(choices);
  const refused = useStore(refusal);
  return {
    unsaved: ownChoice(ticket)?.code,
    error: refused?.ticket === ticket ? refused.error : undefined,
  };
}

export function chooseOutcome(ticket: string, callId: string, code: string) {
  const user = me.value?.user?.id ?? "";
  const chosenAt = Date.now();
  refusal.set(undefined);
  setEntry(choices, ticket, { user, callId, code, chosenAt, dueAt: chosenAt + SETTLE_MS });
}

/** Keeps a choice that was made while the last one was being sent. */
function forget(ticket: string, sent: Choice | undefined) {
  if (choices.value[ticket]?.chosenAt === sent?.chosenAt) setEntry(choices, ticket);
}

export async function finishWrapUp(agent: Agent, { ticket, state, until }: Item) {
  const choice = ownChoice(ticket);
  await agent.done(ticket, choice?.code || undefined);
  // The router also confirms a `done` that comes too late.
  if (state === "wrap_up" && agent.now() < (until ?? 0)) forget(ticket, choice);
}

async function save(ticket: string, choice: Choice) {
  try {
    await request("PUT /v1/tickets/{id}/disposition", { id: ticket }, { disposition: choice.code });
    refusal.set(undefined);
    refreshRecord({ kind: "call", id: choice.callId });
    forget(ticket, choice);
  } catch (cause) {
    const error = asProblem(cause);
    const isFinal = [400, 403, 409].includes(error.status);
    refusal.set({ ticket, error });
    if (isFinal) forget(ticket, choice);
  }
}

/** Sends the outcomes that are due. Before a logout, all are. */
export async function sendOutcomes(isLeaving = false) {
  const agent = callAgent();
  // Until the router has answered, any ticket may still be in progress.
  if (can("phone") && !agent?.state && !isLeaving) return;
  const now = Date.now();
  const sent = Object.entries(choices.value).map(([ticket, choice]) => {
    if (now - choice.chosenAt > MAX_AGE_MS) return forget(ticket, choice);
    if (!ownChoice(ticket)) return undefined;
    const item = agent?.state?.items.find((item) => item.ticket === ticket);
    const isExpiring =
      agent && item?.state === "wrap_up" && agent.now() > (item.until ?? 0) - LEAD_MS;
    const isDue = now >= choice.dueAt && (!item || (isExpiring && choice.code));
    if (!isDue && !isLeaving) return undefined;
    setEntry(choices, ticket, { ...choice, dueAt: now + RETRY_MS });
    if (agent && item?.state === "wrap_up") return finishWrapUp(agent, item).catch(() => {});
    return choice.code ? save(ticket, choice) : forget(ticket, choice);
  });
  await Promise.all(sent);
}

setInterval(() => sendOutcomes(), CHECK_INTERVAL_MS);
