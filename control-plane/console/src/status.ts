// The word and tone of each state, so that all pages agree.
import type { State, Tone } from "ui";
import type { Call, Pop } from "./api";
import { words } from "./format";

const POP_TONES: Record<Pop["state"], Tone> = {
  lost: "danger",
  unhealthy: "warn",
  draining: "busy",
  drained: "idle",
  cordoned: "idle",
  serving: "ok",
  standby: "ok",
};
const WORST_FIRST: Tone[] = ["danger", "warn", "busy", "idle", "ok"];

export function popState({ state, finding }: Pop): State {
  if (state === "serving" && finding) return { tone: "warn", word: words(finding) };
  return { tone: POP_TONES[state], word: words(state) };
}

/** Sorts POPs by status. Calls are no criterion, or rows and markers would swap at every refresh. */
export function worstFirst<T extends Pop>(pops: T[]): T[] {
  // A pair is shown with the state of its active POP.
  const rank = (pop: Pop) =>
    pop.state === "standby" ? WORST_FIRST.length : WORST_FIRST.indexOf(popState(pop).tone);
  return pops.toSorted((a, b) => rank(a) - rank(b));
}

const CALL_TONES: Record<Call["call"]["state"], Tone> = {
  setting_up: "busy",
  talking: "busy",
  completed: "ok",
  failed: "danger",
  unanswered: "idle",
  moved: "idle",
};

export const callState = ({ state }: Call["call"]): State => ({
  tone: CALL_TONES[state],
  word: words(state),
});

/** The tones of the states that POPs report as free text: of paths, trunks and test results. */
const TONES: Record<string, Tone> = {
  good: "ok",
  ok: "ok",
  up: "ok",
  registered: "ok",
  proved: "ok",
  suspect: "warn",
  degraded: "warn",
  warning: "warn",
  down: "danger",
  failed: "danger",
};

export const reportedState = (name: string): State => ({
  tone: TONES[name] ?? "idle",
  word: words(name),
});
